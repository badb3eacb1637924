//! One of the relay's own connections, which is replaced whenever its state becomes uncertain.
//!
//! Renewals and heartbeats have a connection of their own. All other tasks share one, and spares are opened while they wait for it too long.
//! A borrowed session waits only briefly for a lock, and `with_session!` then repeats the operation up to the task's own limit. **Every
//! operation must therefore be safe to repeat after a lock error.** On SQLite, each task keeps a connection of its own.

mod lender;
mod operation;
pub(super) mod server;
mod stopping;

use std::{
    future::Future,
    ops::{Deref, DerefMut},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tokio::time::Instant;

pub(super) use self::{lender::SessionLender, operation::with_session, stopping::until_stopped};
use self::{lender::Slot, server::ServerTracker};
use super::support::breaks::Breaks;
use crate::{
    Error,
    error::{Context as _, Kind},
    store::{DbTime, Fault, Limits, ServerId, Session, Store, fault, is_forbidden, is_outdated},
};

/// One task's access to the database, through a session of its own or through borrowed ones.
pub(super) struct Connection {
    store: Arc<dyn Store>,
    tracker: Arc<ServerTracker>,
    breaks: Arc<Breaks>,
    session: Kept,
    /// Whether the task has state that is only valid on one server.
    reports_moves: bool,
    /// The server of the previous operation.
    server: Option<ServerId>,
    /// How many of the lender's sessions had been lost by then.
    losses: u64,
    /// Holds the session between operations, unless this task has one of its own.
    lender: Option<Arc<SessionLender>>,
    /// Whether the last operation left a session with the lender.
    has_returned_session: bool,
    /// Whether the most recently taken session was newly opened.
    is_new: bool,
    /// When this task last took a session.
    taken_at: Instant,
    /// How long one operation may take.
    limits: Limits,
}

/// A session between operations.
type Kept = Option<OpenSession>;

pub(super) struct OpenSession {
    session: Box<dyn Session>,
    generation: u64,
    used_at: Instant,
    checked_at: Instant,
    /// How many checks the tracker had requested by `checked_at`.
    check_requests: u64,
    expires_at: Instant,
    /// When a missing privilege last put its user in doubt.
    doubted_at: Option<Instant>,
}

impl Deref for OpenSession {
    type Target = dyn Session;

    fn deref(&self) -> &Self::Target {
        &*self.session
    }
}

impl DerefMut for OpenSession {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut *self.session
    }
}

impl OpenSession {
    /// Closes the connection gracefully, unless the server is slow.
    async fn retire(self) {
        let _ = tokio::time::timeout(ANSWER, self.session.close()).await;
    }
}

/// A session that has been idle for longer than this is pinged before use, because the server or the network may have dropped it
/// silently. A relay that polls every second never needs the ping.
const IDLE: Duration = Duration::from_millis(1_500);

/// Time limit for that ping.
const ANSWER: Duration = Duration::from_secs(1);

const SHORT_LOCK_WAIT: Duration = Duration::from_millis(100);

/// How often a session checks its own server. The heartbeat usually finds a change first, but drains and surveys have none.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

impl Connection {
    pub(super) fn new(
        store: Arc<dyn Store>,
        tracker: Arc<ServerTracker>,
        breaks: Arc<Breaks>,
        limits: impl Into<Limits>,
    ) -> Self {
        Self {
            store,
            tracker,
            breaks,
            reports_moves: false,
            server: None,
            losses: 0,
            session: None,
            lender: None,
            has_returned_session: false,
            is_new: false,
            taken_at: Instant::now(),
            limits: limits.into(),
        }
    }

    /// Connects, unless there is a connection already. Safe to cancel.
    pub(super) async fn connect(&mut self) -> Result<(), Error> {
        let slot = self.borrow_session().await;
        let session = self.take().await?;
        self.keep(session);
        self.return_session(slot);
        Ok(())
    }

    /// A number that grows whenever one of the relay's connections is interrupted. A session that has been idle would be replaced without
    /// an error by the next operation, so this does that now.
    pub(super) async fn interruptions(&mut self) -> Result<u64, Error> {
        if self.taken_at.elapsed() >= IDLE {
            Box::pin(self.connect()).await?;
        }
        Ok(self.tracker.interruptions())
    }

    /// Fails if the server has become read-only. Returns the database's time.
    pub(super) async fn check_server(&mut self) -> Result<DbTime, Error> {
        let slot = self.borrow_session().await;
        let mut session = self.take().await?;
        let now = self.check(&mut session).await?;
        self.keep(session);
        self.return_session(slot);
        Ok(now)
    }

    /// Makes the first operation on another server fail like a lost connection, so that the task drops its watermarks and lanes.
    pub(super) fn reporting_moves(self) -> Self {
        Self {
            reports_moves: true,
            ..self
        }
    }

    /// Makes the connection borrow a session for each operation, instead of keeping its own.
    pub(super) fn borrowing_from(self, lender: Option<Arc<SessionLender>>) -> Self {
        Self { lender, ..self }
    }

    /// Waits for a session of the lender, if there is a lender, and moves it into this connection.
    async fn borrow_session(&mut self) -> Option<Slot> {
        stopping::before_operation().await;
        let (session, slot) = Box::pin(self.lender.as_ref()?.borrow()).await;
        self.session = session;
        self.has_returned_session = false;
        Some(slot)
    }

    fn return_session(&mut self, slot: Option<Slot>) {
        if let Some((lender, slot)) = self.lender.as_ref().zip(slot) {
            self.has_returned_session = self.session.is_some();
            lender.give_back(self.session.take(), slot);
        }
    }

    /// Makes the next operation use a new session, even if sessions are borrowed.
    pub(super) async fn replace(&mut self) {
        match &self.lender {
            Some(lender) => drop(lender.replacements.fetch_add(1, Relaxed)),
            None => self.close().await,
        }
    }

    /// Returns the pause before another try of an operation that found a lock. A borrowed session waits only briefly for a lock, so a
    /// task with a longer limit spends the rest of it on retries, between which the other tasks use the session.
    fn lock_retry(&self, error: Option<&Error>, began: Instant) -> Option<Duration> {
        let error = error?;
        let short = self.transparent()?.limits.lock;
        let is_locked = error.is_retryable() && self.fault(error) == Fault::Locked;
        (is_locked && began.elapsed() + short < self.limits.lock).then_some(short / 4)
    }

    /// Takes the session for one operation, connecting if necessary. If the operation is dropped halfway, the session is dropped
    /// with it, which closes the connection.
    async fn take(&mut self) -> Result<OpenSession, Error> {
        let now = Instant::now();
        self.is_new = false;
        self.taken_at = now;
        let session = match self.session.take() {
            Some(open)
                if self.is_current(&open)
                    && self.is_checked(&open)
                    && now < (open.used_at + IDLE).min(open.expires_at) =>
            {
                open
            }
            kept => self.verified(kept).await?,
        };
        let before = self.server.replace(session.server());
        // If the server has no id, a lost connection is the only sign of a failover, and another task may have been the one to lose it.
        let may_have_moved = self.has_new_losses() && self.server == Some(ServerId::default());
        if self.reports_moves && before.is_some() && (before != self.server || may_have_moved) {
            session.retire().await;
            return Err(Error::new(Kind::Moved));
        }
        Ok(session)
    }

    fn has_new_losses(&mut self) -> bool {
        let losses = self.transparent().map_or(0, SessionLender::losses);
        std::mem::replace(&mut self.losses, losses) != losses
    }

    fn transparent(&self) -> Option<&SessionLender> {
        self.lender
            .as_deref()
            .filter(|lender| lender.is_transparent)
    }

    /// Changes whenever the open sessions have to be replaced.
    fn generation(&self) -> u64 {
        self.tracker.generation()
            + self
                .lender
                .as_ref()
                .map_or(0, |lender| lender.replacements.load(Relaxed))
    }

    fn is_checked(&self, session: &OpenSession) -> bool {
        session.checked_at.elapsed() < CHECK_INTERVAL
            && session.check_requests == self.tracker.check_requests()
    }

    fn is_current(&self, session: &OpenSession) -> bool {
        session.generation == self.generation()
    }

    /// Returns the session if it passes the checks that are due, and otherwise a new one. Boxed, because every operation awaits it.
    fn verified(&mut self, kept: Kept) -> BoxFuture<'_, Result<OpenSession, Error>> {
        Box::pin(async move {
            if let Some(mut session) = kept {
                let tracker = Arc::clone(&self.tracker);
                if self.is_current(&session)
                    && session.expires_at <= Instant::now()
                    && tracker.request_login()
                    && let Ok(_replacing) = tracker.replacing.try_lock()
                {
                    match self.open().await {
                        Ok(mut new) => {
                            new.doubted_at = session.doubted_at;
                            session.retire().await;
                            return Ok(new);
                        }
                        // A session can outlive its password, and is then worth keeping.
                        Err(error) => tracing::warn!(
                            "keeping a connection beyond `max_connection_age`: {error}"
                        ),
                    }
                    session.expires_at = self.tracker.next_expiry();
                }
                if !self.is_current(&session) {
                    session.retire().await;
                } else if (session.used_at.elapsed() < IDLE || self.answers(&mut *session).await)
                    && (self.is_checked(&session) || self.check(&mut session).await.is_ok())
                    && self.is_current(&session)
                {
                    return Ok(session);
                } else {
                    self.tracker.lost_connection();
                }
            }
            let opened = self.open().await;
            if opened.as_ref().is_err_and(Error::is_read_only) {
                // The other connections may be on the primary, if the address leads to a replica only for a moment.
                self.tracker.check_all();
            }
            opened
        })
    }

    async fn open(&mut self) -> Result<OpenSession, Error> {
        let limits = Limits {
            ignores_read_only: self.tracker.ignores_read_only,
            is_replaceable: true,
            ..self
                .lender
                .as_ref()
                .map_or(self.limits, |lender| lender.limits)
        };
        let _expected = self.breaks.expect(self.late_at());
        self.tracker.prepare_login().await?;
        let session = within(
            self.limits.statement,
            "connecting the relay",
            self.store.open(limits),
        )
        .await
        .inspect_err(|error| {
            if !error.is_down() {
                self.tracker.forget_login();
            }
        })?;
        self.tracker.reached(session.server());
        self.is_new = true;
        Ok(OpenSession {
            session,
            generation: self.generation(),
            used_at: Instant::now(),
            checked_at: Instant::now(),
            check_requests: self.tracker.check_requests(),
            expires_at: self.tracker.next_expiry(),
            doubted_at: None,
        })
    }

    async fn check(&mut self, session: &mut OpenSession) -> Result<DbTime, Error> {
        let status = self
            .finish("checking the server", session.server_status())
            .await?;
        status
            .check_writable(self.tracker.ignores_read_only)
            .inspect_err(|error| self.failed(error))?;
        // A pooler can change servers without closing the connection.
        self.tracker.reached(status.id);
        session.checked_at = Instant::now();
        session.check_requests = self.tracker.check_requests();
        Ok(status.now)
    }

    fn failed(&self, error: &Error) {
        if error.is_read_only() {
            self.tracker.reconnect_all();
        }
    }

    /// When an operation that begins now is late. If blocking handlers starved it until its timeout, the relay would lose its connection,
    /// and with it its lanes and the rows of a claim.
    fn late_at(&self) -> Instant {
        Instant::now() + self.limits.statement / 3
    }

    fn keep(&mut self, mut session: OpenSession) {
        session.used_at = Instant::now();
        self.session = Some(session);
    }

    async fn answers(&self, session: &mut dyn Session) -> bool {
        // Replacing a session is cheap, so do not wait long for a slow one.
        let answer = ANSWER.min(self.limits.statement / 4);
        matches!(
            tokio::time::timeout(answer, session.ping()).await,
            Ok(Ok(()))
        )
    }

    /// Waits for an operation on the taken session, up to the statement timeout.
    async fn finish<T>(
        &mut self,
        name: &'static str,
        operation: BoxFuture<'_, Result<T, sqlx::Error>>,
    ) -> Result<T, Error> {
        let _expected = self.breaks.expect(self.late_at());
        let _sent = stopping::during_statement();
        let operation = async { operation.await.context(name) };
        within(self.limits.statement, name, operation).await
    }

    /// Puts the session back, unless the operation's result shows that it is unsafe to reuse. After a timeout, for example, the
    /// response may still arrive and be mistaken for that of the next operation.
    ///
    /// Returns true if the caller should immediately retry on a new session, because the operation had no effect and the old
    /// session caused the failure.
    async fn put_back(&mut self, mut session: OpenSession, error: Option<&Error>) -> bool {
        let Some(error) = error else {
            self.keep(session);
            return false;
        };
        self.failed(error);
        // A session outlives its user, so try a new one. The role may simply lack the privilege, so do that rarely.
        if is_forbidden(error)
            && session
                .doubted_at
                .is_none_or(|at| at.elapsed() >= CHECK_INTERVAL)
        {
            session.doubted_at = Some(Instant::now());
            if !self.is_new {
                session.expires_at = Instant::now();
                self.tracker.forget_login();
            }
        }
        // The ping sends the rollback of a failed transaction. Postgres also reports an error before it releases the row locks, so a retry on
        // another session would skip those rows.
        if fault(error) != Fault::Connection
            && Box::pin(self.finish("ending a failed statement", session.ping()))
                .await
                .is_ok()
        {
            self.keep(session);
        } else {
            self.tracker.lost_connection();
            if let Some(lender) = &self.lender {
                lender.lost_one();
                // This task learns of the loss through the error.
                self.has_new_losses();
            }
        }
        !self.is_new && is_outdated(error)
    }

    /// Whether the last operation left a session that the next one can use.
    pub(super) fn is_usable(&self) -> bool {
        self.session.is_some() || self.has_returned_session
    }

    /// Classifies the error of the last operation. If there is no usable session, the fault is always a connection fault: an
    /// error with which the server rejects a connection says nothing about the operation.
    pub(super) fn fault(&self, error: &Error) -> Fault {
        if self.is_usable() {
            fault(error)
        } else {
            Fault::Connection
        }
    }

    /// Whether the error of the last operation is likely to hit any other operation too, whichever rows that concerns.
    pub(super) fn affects_all(&self, error: &Error) -> bool {
        matches!(self.fault(error), Fault::Connection | Fault::Busy)
    }

    /// Leaves the lender's sessions open for the other tasks.
    pub(super) async fn close(&mut self) {
        if let Some(OpenSession { session, .. }) = self.session.take() {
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

/// The timeouts of a session that works for many rows or tasks, so that one locked row cannot stall them all.
pub(super) fn with_short_lock_wait(timeout: Duration) -> Limits {
    Limits {
        lock: SHORT_LOCK_WAIT.min(timeout / 4),
        ..timeout.into()
    }
}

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
