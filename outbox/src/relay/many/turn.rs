//! The task that serves one of many outboxes, in turns.
//!
//! A turn is a drain that is told to stop after a while: it releases what has not started, and the outbox waits behind the others.
//! Handlers that run go on beside the next turn, on the same connection.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use tokio::{
    sync::{Semaphore, mpsc},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Many, OneOfMany};
use crate::{
    DatabasePool, Error, Health, Origin,
    relay::{
        Common, Mode, Run, Setup,
        config::LONGEST,
        connection::{SharedSession, within},
        deliver::settle,
        health::Operation,
        upkeep::purge,
    },
    router::forwards::kept,
};

/// How long a turn lasts. One in which no handler has started goes on for up to the store timeout: its rows would lose their place
/// among those that wait for a slot.
const TURN: Duration = Duration::from_secs(1);

/// For how many poll intervals at most an outbox is left alone whose turns start nothing, such as behind a pause.
const LONGEST_BACKOFF: u32 = 5;

/// An outbox that was idle for this long gives up the memory of its statements.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// What the outboxes of one database share.
pub(super) struct Database {
    pub(super) pool: Arc<dyn DatabasePool>,
    /// Outboxes get them in the order in which they ask.
    pub(super) turns: Semaphore,
}

/// An outbox as the survey holds it. Dropped, it gets no more turns, but for that of a drain.
pub(super) struct Member {
    pub(super) name: &'static str,
    wake: mpsc::UnboundedSender<()>,
    is_busy: Arc<AtomicBool>,
    _stop: Option<DropGuard>,
}

impl Member {
    pub(super) fn start<S: Send + Sync + 'static>(
        many: &Arc<Many<S>>,
        database: &Arc<Database>,
        origin: Origin,
    ) -> Self {
        let (wake, woken) = mpsc::unbounded_channel();
        let (name, stop) = (kept(&origin.to_string()), many.common.stop.child_token());
        let member = Self {
            name,
            wake,
            is_busy: Arc::default(),
            _stop: (many.mode == Mode::Serve).then(|| stop.clone().drop_guard()),
        };
        let turns = Turns {
            many: Arc::clone(many),
            database: Arc::clone(database),
            origin,
            name,
            stop,
            setup: None,
            is_checked: false,
            purged_at: None,
            in_vain: 0,
            ending: JoinSet::new(),
        };
        many.spawn(turns.run(woken, Arc::clone(&member.is_busy)));
        if many.setup.subscribed.has_names() {
            // Its handlers subscribe before another service hands out a message.
            member.wake();
        }
        member
    }

    /// Whether it has its turn, waits for it, or is backed off.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy.load(Relaxed)
    }

    pub(super) fn wake(&self) {
        if !self.is_busy.swap(true, Relaxed) {
            // Its task is gone only after a stop.
            let _ = self.wake.send(());
        }
    }
}

struct Turns<S: 'static> {
    many: Arc<Many<S>>,
    database: Arc<Database>,
    origin: Origin,
    name: &'static str,
    stop: CancellationToken,
    setup: Option<Arc<Setup<S>>>,
    /// Its tables and the relay's rights on them were found as they have to be.
    is_checked: bool,
    purged_at: Option<Instant>,
    /// How often in a row it was woken and started nothing.
    in_vain: u32,
    /// Earlier turns whose handlers still run, and purges.
    ending: JoinSet<()>,
}

/// How a turn ended.
#[derive(Default)]
struct Ended {
    has_started: bool,
    is_cut_short: bool,
}

impl<S: Send + Sync + 'static> Turns<S> {
    async fn run(mut self, mut woken: mpsc::UnboundedReceiver<()>, is_busy: Arc<AtomicBool>) {
        while self.beside_endings(woken.recv()).await.flatten().is_some() {
            self.serve().await;
            if self.many.mode == Mode::Serve {
                let polls = self.in_vain.saturating_sub(1).min(LONGEST_BACKOFF);
                self.beside_endings(sleep(self.many.setup.config.poll_interval * polls))
                    .await;
            }
            is_busy.store(false, Relaxed);
        }
        while self.ending.join_next().await.is_some() {}
        self.disconnect().await;
        self.forget();
        self.many
            .note(Operation::SurveyingOutbox(self.name), Ok(()));
    }

    /// Waits for something, and meanwhile gives up what the outbox does not need any more. `None` after a stop.
    async fn beside_endings<T>(&mut self, wait: impl Future<Output = T>) -> Option<T> {
        tokio::pin!(wait);
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return None,
                Some(_) = self.ending.join_next() => self.disconnect().await,
                done = &mut wait => return Some(done),
                () = sleep(FORGET_AFTER), if self.setup.is_some() && self.ending.is_empty() => self.forget(),
            }
        }
    }

    /// Takes turns until one has come to its end.
    async fn serve(&mut self) {
        let database = Arc::clone(&self.database);
        self.in_vain = self.in_vain.saturating_add(1);
        while let Some(_turn) = self.beside_endings(database.turns.acquire()).await {
            // Boxed, since most outboxes are idle.
            let ended = Box::pin(self.turn()).await;
            let ended = self.report(ended);
            self.disconnect().await;
            if ended.has_started {
                self.in_vain = 0;
            }
            if !ended.is_cut_short {
                return;
            }
        }
    }

    async fn turn(&mut self) -> Result<Ended, Error> {
        let setup = self.checked_setup().await?;
        let common = Common {
            stop: self.stop.child_token(),
            ..self.many.common.clone()
        };
        let (run, drain) = Run::begin(&setup, Mode::Drain, common);
        let (mut drain, began) = (Box::pin(drain), Instant::now());
        let has_started = || run.started.get().is_some();
        let is_cut_short = loop {
            if let Ok(drained) = timeout(TURN, &mut drain).await {
                drained?;
                break false;
            }
            if self.many.mode == Mode::Serve
                && (has_started() || began.elapsed() > setup.config.store_timeout)
            {
                run.stop.cancel();
                // The next turn meets the same error, if there is one.
                self.ending.spawn(async { drop(drain.await) });
                break true;
            }
        };
        self.purge(&run);
        Ok(Ended {
            has_started: has_started(),
            is_cut_short,
        })
    }

    fn purge(&mut self, run: &Arc<Run<S>>) {
        let config = &run.setup.config;
        let interval = purge::interval(config.retention, config.poll_interval);
        let is_due = self.purged_at.is_none_or(|at| at.elapsed() >= interval);
        if self.many.mode == Mode::Drain || !config.retention.purges() || !is_due {
            return;
        }
        self.purged_at = Some(Instant::now());
        let (run, stop) = (Arc::clone(run), self.stop.clone());
        self.ending.spawn(async move {
            if let Some(purged) = stop.run_until_cancelled(purge::once(&run)).await {
                run.setup
                    .health_state
                    .note(Operation::Purging, purged.map(drop));
            }
        });
    }

    async fn checked_setup(&mut self) -> Result<Arc<Setup<S>>, Error> {
        let setup = match &self.setup {
            Some(setup) => Arc::clone(setup),
            None => Arc::new(self.new_setup()?),
        };
        self.setup = Some(Arc::clone(&setup));
        if !self.is_checked {
            within(
                setup.config.store_timeout,
                "checking the tables",
                setup.preflight(),
            )
            .await?;
            self.is_checked = setup.checked.load(Relaxed);
        }
        Ok(setup)
    }

    fn new_setup(&self) -> Result<Setup<S>, Error> {
        let of_relay = &self.many.setup;
        let outbox = of_relay.outbox.in_table(self.origin.place().clone());
        let mut setup =
            self.many
                .builder
                .setup(Arc::clone(&of_relay.state), outbox, &*self.database.pool)?;
        // The routes of one handler have one limiter.
        let mut limiters = HashMap::new();
        for (served, of_relay) in setup.served.iter_mut().zip(&of_relay.served) {
            let limiter = limiters.entry(Arc::as_ptr(&of_relay.limiter));
            served.limiter =
                Arc::clone(limiter.or_insert_with(|| Arc::new(of_relay.limiter.sibling())));
        }
        // The end of a turn ends no handler; the stop of the relay does.
        setup.config.grace = LONGEST;
        setup.config.outboxes = None;
        setup.health_state = Arc::new(of_relay.health_state.of_outbox());
        setup.checked = AtomicBool::new(self.is_checked);
        setup.one_of_many = Some(OneOfMany {
            origin: self.origin.clone(),
            session: SharedSession::new(settle::limits(setup.config.store_timeout)),
        });
        Ok(setup)
    }

    /// Tells the relay's health of the turn's error, or else of the outbox's first trouble.
    fn report(&mut self, ended: Result<Ended, Error>) -> Ended {
        let operation = Operation::ServingOutbox(self.name);
        let ended = match ended {
            Ok(ended) => ended,
            Err(error) => {
                Operation::Claiming.count_failure();
                self.many.note(operation, Err(error));
                return Ended::default();
            }
        };
        let trouble = match self.setup.as_ref().map(|setup| setup.health_state.health()) {
            Some(Health::Degraded(troubles)) => troubles.into_iter().next(),
            _ => None,
        };
        self.many
            .setup
            .health_state
            .note(operation, trouble.map_or(Ok(()), Err));
        ended
    }

    /// Closes the connection, unless an earlier turn still needs it.
    async fn disconnect(&self) {
        if let Some(setup) = self.setup.as_ref().filter(|_| self.ending.is_empty()) {
            setup
                .connection(setup.config.store_timeout)
                .close_shared()
                .await;
        }
    }

    /// With nothing to deliver, it has no trouble either.
    fn forget(&mut self) {
        self.setup = None;
        self.many.note(Operation::ServingOutbox(self.name), Ok(()));
    }
}
