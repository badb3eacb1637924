//! Lends sessions to tasks, for one operation at a time.
//!
//! Tasks use one *main* session, one at a time. If they spend too much time waiting for it, *spare* sessions are opened in the background.
//! Spares are used only while that congestion lasts, or the occasional collision would keep them open forever.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{self, Notify, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep, timeout},
};

use super::{Connection, Kept, OpenSession};
use crate::{relay::scheduler::congestion::Congestion, store::Limits};

/// A spare is closed once it has been unused for this long.
const SPARE_KEPT_FOR: Duration = Duration::from_secs(4);

/// During a congestion, a task waits this long for an open session before it asks for another one.
const SPARE_WANTED_AFTER: Duration = Duration::from_millis(5);

/// The pause after the server has refused a spare.
const REFUSED_FOR: Duration = Duration::from_secs(5);

pub(in crate::relay) struct SessionLender {
    main: Arc<sync::Mutex<Kept>>,
    /// The limits to set on the server, regardless of which task connects.
    pub(super) limits: Limits,
    /// Whether each task should see the same lock waits and lost connections as on a session of its own.
    pub(super) is_transparent: bool,
    most_spares: usize,
    /// The spares that no task is using, most recently used last.
    spares: Mutex<Vec<(OpenSession, OwnedSemaphorePermit)>>,
    spare_added: Notify,
    spare_wanted: Notify,
    congestion: Mutex<Congestion>,
    /// How many sessions were lost.
    losses: AtomicU64,
    /// How often a task has asked to replace all sessions.
    pub(super) replacements: AtomicU64,
}

/// The place to which a borrowed session returns.
pub(in crate::relay) enum Slot {
    Main(OwnedMutexGuard<Kept>),
    /// The permit counts the spare as open.
    Spare(OwnedSemaphorePermit),
}

impl SessionLender {
    /// A single session, for a source or for one of many outboxes.
    pub(in crate::relay) fn single(limits: Limits) -> Arc<Self> {
        Self::new(limits, 0, false)
    }

    /// The sessions of a relay for one outbox. Spares need a task that runs [`Connection::maintain_spares`].
    pub(in crate::relay) fn with_spares(limits: Limits, most: usize) -> Arc<Self> {
        Self::new(limits, most, true)
    }

    fn new(limits: Limits, most_spares: usize, is_transparent: bool) -> Arc<Self> {
        Arc::new(Self {
            main: Arc::default(),
            limits,
            is_transparent,
            most_spares,
            spares: Mutex::default(),
            spare_added: Notify::new(),
            spare_wanted: Notify::new(),
            congestion: Mutex::new(Congestion::new(Instant::now())),
            losses: AtomicU64::new(0),
            replacements: AtomicU64::new(0),
        })
    }

    /// Allows spares without a wait.
    pub(in crate::relay) fn expect_backlog(&self) {
        self.congestion.lock().begin(Instant::now());
    }

    pub(in crate::relay) fn has_spares(&self) -> bool {
        self.most_spares > 0
    }

    /// Waits for a session. The main one may have to be opened first. Safe to cancel.
    pub(super) async fn borrow(&self) -> (Kept, Slot) {
        let began = Instant::now();
        tokio::select! {
            biased;
            mut main = Arc::clone(&self.main).lock_owned() => {
                self.congestion.lock().waited(began, Instant::now());
                (main.take(), Slot::Main(main))
            }
            (spare, permit) = self.spare(), if self.has_spares() => (Some(spare), Slot::Spare(permit)),
        }
    }

    async fn spare(&self) -> (OpenSession, OwnedSemaphorePermit) {
        let patience = self.congestion.lock().patience(Instant::now());
        if let Some(patience) = patience {
            sleep(patience).await;
            self.congestion.lock().begin(Instant::now());
        }
        loop {
            let added = self.spare_added.notified();
            if let Some(spare) = self.spares.lock().pop() {
                return spare;
            }
            // A request is ignored while another spare is being opened or closed, so it is repeated.
            if timeout(SPARE_WANTED_AFTER, added).await.is_err() {
                self.spare_wanted.notify_waiters();
            }
        }
    }

    pub(super) fn give_back(&self, session: Kept, slot: Slot) {
        match slot {
            Slot::Main(mut main) => *main = session,
            Slot::Spare(permit) => {
                self.spares
                    .lock()
                    .extend(session.map(|session| (session, permit)));
                self.spare_added.notify_waiters();
            }
        }
    }

    pub(super) fn lost_one(&self) {
        self.losses.fetch_add(1, Relaxed);
    }

    pub(super) fn losses(&self) -> u64 {
        self.losses.load(Relaxed)
    }

    /// Closes the sessions, once their tasks have ended.
    pub(in crate::relay) async fn close(&self) {
        self.close_spares(Duration::ZERO).await;
        if let Some(main) = self.main.lock().await.take() {
            main.retire().await;
        }
    }

    async fn close_spares(&self, unused_for: Duration) {
        let unused: Vec<_> = self
            .spares
            .lock()
            .extract_if(.., |(spare, _)| spare.used_at.elapsed() >= unused_for)
            .collect();
        for (spare, _permit) in unused {
            spare.retire().await;
        }
    }
}

impl Connection {
    /// Opens spares on demand, and closes unused ones. The relay works without them, so a failure is only logged.
    pub(in crate::relay) async fn maintain_spares(mut self) {
        let Some(lender) = self.lender.clone() else {
            return;
        };
        let permits = Arc::new(Semaphore::new(lender.most_spares));
        loop {
            let wanted = timeout(SPARE_KEPT_FOR / 2, lender.spare_wanted.notified());
            if wanted.await.is_ok()
                && let Ok(permit) = Arc::clone(&permits).try_acquire_owned()
            {
                match self.open().await {
                    Ok(spare) => lender.give_back(Some(spare), Slot::Spare(permit)),
                    Err(error) => {
                        tracing::debug!("continuing without a further connection: {error}");
                        sleep(REFUSED_FOR).await;
                    }
                }
            }
            lender.close_spares(SPARE_KEPT_FOR).await;
        }
    }
}
