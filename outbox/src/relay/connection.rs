//! A connection of the relay's own, made anew whenever it can't be trusted any more.

use std::{
    future::Future,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::{
    Error,
    error::{Context as _, Kind},
    store::{Fault, Limits, Session, Store, fault, is_outdated},
};

/// One of the relay's connections. Each has a single user, so a slow statement of one kind holds up
/// no other kind.
pub(super) struct Connection {
    store: Arc<dyn Store>,
    session: Kept,
    /// Where the session is between operations, if other tasks use it as well.
    shared: Option<SharedSession>,
    /// The last operation has left a session there.
    has_shared: bool,
    /// The session that was taken last had been opened for that.
    is_new: bool,
    /// How long one operation may take.
    limits: Limits,
}

/// A session between operations, with the time when it was of use last.
type Kept = Option<(Instant, Box<dyn Session>)>;

/// The one session on which all tasks of an outbox take turns, where a relay serves many.
#[derive(Clone)]
pub(super) struct SharedSession {
    kept: Arc<Mutex<Kept>>,
    /// What the server is told, whichever task connects.
    limits: Limits,
}

impl SharedSession {
    pub(super) fn new(limits: Limits) -> Self {
        let kept = Arc::default();
        Self { kept, limits }
    }
}

/// A session that was of no use for longer than this is asked whether it lives: the server may have ended it, or a network
/// forgotten it, and neither tells. A relay that polls each second has nothing to ask.
const IDLE: Duration = Duration::from_millis(1_500);

/// How long it may take to answer.
const ANSWER: Duration = Duration::from_secs(1);

impl Connection {
    pub(super) fn new(store: Arc<dyn Store>, limits: impl Into<Limits>) -> Self {
        Self {
            store,
            session: None,
            shared: None,
            has_shared: false,
            is_new: false,
            limits: limits.into(),
        }
    }

    /// Connects, if there is no connection. Safe to cancel.
    pub(super) async fn connect(&mut self) -> Result<(), Error> {
        let shared = self.lock_shared().await;
        let session = self.take().await?;
        self.session = Some((Instant::now(), session));
        self.unlock_shared(shared);
        Ok(())
    }

    /// Uses this session in place of one of its own.
    pub(super) fn sharing(self, shared: Option<SharedSession>) -> Self {
        Self { shared, ..self }
    }

    /// Waits for the shared session, if there is one, and makes it its own.
    pub(super) async fn lock_shared(&mut self) -> Option<OwnedMutexGuard<Kept>> {
        let mut kept = Arc::clone(&self.shared.as_ref()?.kept).lock_owned().await;
        (self.session, self.has_shared) = (kept.take(), false);
        Some(kept)
    }

    pub(super) fn unlock_shared(&mut self, kept: Option<OwnedMutexGuard<Kept>>) {
        if let Some(mut kept) = kept {
            *kept = self.session.take();
            self.has_shared = kept.is_some();
        }
    }

    /// Closes the session even if it is shared; [`close`](Self::close) leaves that one to the other tasks.
    pub(super) async fn close_shared(&mut self) {
        let _locked = self.lock_shared().await;
        self.close().await;
    }

    /// Takes the session for one operation, connecting if need be. If the operation is dropped
    /// halfway, so is the session, and with it the connection.
    pub(super) async fn take(&mut self) -> Result<Box<dyn Session>, Error> {
        if let Some((used_at, mut session)) = self.session.take()
            && (used_at.elapsed() < IDLE || self.answers(&mut *session).await)
        {
            self.is_new = false;
            return Ok(session);
        }
        let of_shared = self.shared.as_ref().map(|shared| shared.limits);
        let open = self.store.open(of_shared.unwrap_or(self.limits));
        let session = within(self.limits.statement, "connecting the relay", open).await?;
        self.is_new = true;
        Ok(session)
    }

    async fn answers(&self, session: &mut dyn Session) -> bool {
        // One that is slow to answer is replaced, which costs little.
        let answer = ANSWER.min(self.limits.statement / 4);
        matches!(
            tokio::time::timeout(answer, session.ping()).await,
            Ok(Ok(()))
        )
    }

    /// Waits for an operation on the session that was taken.
    pub(super) async fn finish<T>(
        &mut self,
        name: &'static str,
        operation: impl Future<Output = Result<T, sqlx::Error>>,
    ) -> Result<T, Error> {
        let operation = async { operation.await.context(name) };
        within(self.limits.statement, name, operation).await
    }

    /// Puts the session back, unless the operation's result says that it can't be trusted: one that
    /// timed out may still get its answer, which must not be taken for the next one's. True if the same operation is to be
    /// tried on a new session at once: nothing was done, and the old one was to blame.
    pub(super) fn put_back<T>(
        &mut self,
        session: Box<dyn Session>,
        result: &Result<T, Error>,
    ) -> bool {
        let Err(error) = result else {
            self.session = Some((Instant::now(), session));
            return false;
        };
        if fault(error) != Fault::Connection {
            self.session = Some((Instant::now(), session));
        }
        !self.is_new && is_outdated(error)
    }

    /// Whether the last operation has left a session for the next one.
    pub(super) fn is_usable(&self) -> bool {
        self.session.is_some() || self.has_shared
    }

    /// What kind of trouble the error of the last operation is. Whatever the server says to one that it does not let in, it
    /// says nothing of the operation.
    pub(super) fn fault(&self, error: &Error) -> Fault {
        match self.is_usable() {
            true => fault(error),
            false => Fault::Connection,
        }
    }

    pub(super) async fn close(&mut self) {
        if let Some((_, session)) = self.session.take() {
            let close = async {
                session.close().await;
                Ok(())
            };
            let _ = within(
                self.limits.statement,
                "closing the relay's connection",
                close,
            )
            .await;
        }
    }
}

/// Runs one operation of a session on a [`Connection`]: `with_session!(connection, "claiming", |s| s.claim(&c))`.
macro_rules! with_session {
    ($connection:expr, $doing:literal, |$session:ident| $operation:expr) => {{
        let connection: &mut Connection = &mut $connection;
        let shared = connection.lock_shared().await;
        loop {
            let (result, again) = match connection.take().await {
                Err(error) => (Err(error), false),
                Ok(mut $session) => {
                    let result = connection.finish($doing, $operation).await;
                    let again = connection.put_back($session, &result);
                    (result, again)
                }
            };
            if !again {
                connection.unlock_shared(shared);
                break result;
            }
        }
    }};
}
pub(super) use with_session;

/// Waits for an operation up to its timeout.
pub(super) async fn within<T>(
    timeout: Duration,
    doing: &'static str,
    operation: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::time::timeout(timeout, operation)
        .await
        .unwrap_or_else(|_| {
            Err(Error::new(Kind::Timeout {
                doing,
                after: timeout,
            }))
        })
}
