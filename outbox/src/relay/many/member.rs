//! The task that serves one of many outboxes, in turns.
//!
//! An outbox that has work gets an ordinary run, which ends when it is idle. The run claims only during its turn. If other
//! outboxes are waiting, the turn ends once all claimed rows have started. An outbox without a turn therefore holds a connection
//! only while its handlers run.

use std::{
    collections::HashMap,
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{RwLock, Semaphore, SemaphorePermit, mpsc, watch},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::TaskTracker,
};

use super::{
    Many,
    arrival::{Arrival, POLLS_FOR_OTHERS, Sibling, inherit, sample},
};
use crate::{
    DatabasePool, Error,
    error::Context as _,
    handler::origin::Origin,
    relay::{
        Counts, Health, Mode,
        connection::{SessionLender, with_short_lock_wait, within},
        run::{Common, Run},
        setup::{Setup, assemble::setup_of, one_of_many::OneOfMany},
        status::health::Operation,
        support::{spawn_boxed, unwrapped},
    },
    router::forwards::kept,
    store::{self, Table},
};

/// How long an outbox may claim while others wait.
const TURN: Duration = Duration::from_secs(1);

/// How often this task checks the state of its run.
const TICK: Duration = Duration::from_millis(5);

/// Maximum backoff, in poll intervals, for an outbox whose runs claim nothing, for example because its topics are paused.
const LONGEST_BACKOFF: u32 = 5;

/// An outbox that has been idle for this long frees the memory of its SQL statements.
const FORGET_AFTER: Duration = Duration::from_mins(1);

/// The state that the outboxes of one database share.
pub(super) struct Database {
    pool: Arc<dyn DatabasePool>,
    /// One permit per turn. Outboxes get their turns in the order in which they ask.
    turns: Semaphore,
    waiting: TaskTracker,
    /// An outbox that a new one in another database can take as its sibling.
    pub(super) sibling: Mutex<Option<Table>>,
}

impl Database {
    pub(super) fn new(pool: Arc<dyn DatabasePool>, turns: usize) -> Self {
        Self {
            pool,
            turns: Semaphore::new(turns),
            waiting: TaskTracker::new(),
            sibling: Mutex::default(),
        }
    }

    /// Waits for a turn. Always returns `Some`, because the semaphore is never closed.
    async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        let _waits = self.waiting.token();
        self.turns.acquire().await.ok()
    }

    fn others_wait(&self) -> bool {
        !self.waiting.is_empty() && self.turns.available_permits() == 0
    }
}

/// Why an outbox is woken.
pub(super) enum Reason {
    Work,
    Purge,
}

/// The survey's handle to an outbox. Once it is dropped, the outbox gets no more turns, except for its one turn in a drain.
pub(super) struct Member {
    pub(super) name: &'static str,
    wake: mpsc::UnboundedSender<Reason>,
    is_busy: Arc<AtomicBool>,
    _stop: Option<DropGuard>,
}

impl Member {
    pub(super) fn start(
        many: &Arc<Many>,
        database: &Arc<Database>,
        origin: Origin,
        arrival: Arrival,
    ) -> Self {
        let (wake, woken) = mpsc::unbounded_channel();
        let name = kept(&origin.to_string());
        let stop = many.common.stop.child_token();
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
            empty_claims: 0,
            running: None,
        };
        many.spawn(turns.run(arrival, woken, Arc::clone(&member.is_busy)));
        member
    }

    /// Whether the outbox has a turn, is waiting for one, or is backed off.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy.load(Relaxed)
    }

    pub(super) fn wake(&self, reason: Reason) {
        if !self.is_busy.swap(true, Relaxed) {
            // Sending fails only after a shutdown, when the outbox's task has ended.
            let _ = self.wake.send(reason);
        }
    }
}

struct Turns {
    many: Arc<Many>,
    database: Arc<Database>,
    origin: Origin,
    name: &'static str,
    stop: CancellationToken,
    setup: Option<Arc<Setup>>,
    /// Whether the outbox's tables, and the relay's privileges on them, have passed the preflight checks.
    is_checked: bool,
    /// How many times in a row the outbox was woken but claimed nothing.
    empty_claims: u32,
    running: Option<Running>,
}

struct Running {
    run: Arc<Run>,
    task: JoinHandle<Result<Counts, Error>>,
}

/// Why a turn has ended.
enum Ended {
    /// The outbox has no work, or cannot make progress.
    Idle,
    OthersWait,
}

impl Turns {
    async fn run(
        mut self,
        arrival: Arrival,
        woken: mpsc::UnboundedReceiver<Reason>,
        is_busy: Arc<AtomicBool>,
    ) {
        let stop = self.stop.clone();
        let serving = async {
            if Box::pin(self.arrive(arrival)).await {
                self.serve(woken, &is_busy).await;
            }
        };
        stop.run_until_cancelled(serving).await;
        self.join().await;
        self.forget();
        self.many
            .note(Operation::SurveyingOutbox(self.name), Ok(()));
    }

    /// Registers the relay's handlers without waiting for work, so that they are known before another service fans out a message.
    /// Returns false if a drain has failed to.
    async fn arrive(&mut self, mut arrival: Arrival) -> bool {
        let many = Arc::clone(&self.many);
        let poll_interval = many.setup.config.poll_interval;
        for failures in 1.. {
            let registered = self.register(&arrival).await;
            if let Err(error) = &registered {
                // If the tables do not exist yet, other services are waiting for them too.
                arrival.is_late |= error.is_schema_mismatch();
                Operation::Claiming.count_failure();
            }
            let (has_failed, is_done) = (registered.is_err(), matches!(registered, Ok(true)));
            many.note(Operation::ServingOutbox(self.name), registered.map(drop));
            if many.mode == Mode::Drain {
                return !has_failed;
            } else if is_done {
                break;
            }
            sleep(poll_interval * failures.min(LONGEST_BACKOFF)).await;
        }
        if arrival.is_late && many.setup.subscribed.has_names() {
            sleep(poll_interval * POLLS_FOR_OTHERS).await;
        }
        true
    }

    /// Returns false if the database was busy. For an unnamed handler that has served the outbox before, this takes one statement.
    async fn register(&mut self, arrival: &Arrival) -> Result<bool, Error> {
        const READING: &str = "reading the outbox's topics";
        let (many, database) = (Arc::clone(&self.many), Arc::clone(&self.database));
        let _turn = database.turn().await;
        let timeout = many.setup.config.store_timeout;
        let outbox = many.setup.outbox.in_table(self.origin.place().clone());
        let store = store::reach(outbox.prepared(), &*database.pool)?;
        let topics = async { store.admin().topics().await.context(READING) };
        let recorded = match within(timeout, READING, topics).await {
            Ok(recorded) => recorded,
            // The checks know the likely causes, and what to do about them.
            Err(error) => {
                let setup = self.setup()?;
                within(timeout, "checking the tables", setup.check_database()).await?;
                return Err(error);
            }
        };
        let subscribed = &many.setup.subscribed;
        if !subscribed.has_names() && subscribed.is_recorded(&recorded) {
            return Ok(true);
        }
        let topics = subscribed.topics();
        let new = Vec::from_iter(topics.filter(|topic| !recorded.contains_key(*topic)));
        if !new.is_empty() {
            let (setup, siblings) = (self.setup()?, self.siblings(arrival));
            within(
                timeout,
                "registering subscribers",
                inherit(&setup, &new, &siblings),
            )
            .await?;
        }
        self.checked_setup().await?;
        Ok(self.is_checked)
    }

    /// The siblings are in other databases only if this one has none.
    fn siblings(&self, arrival: &Arrival) -> Vec<Sibling> {
        let sibling = |database: &Database, table, patience| Sibling {
            pool: Arc::clone(&database.pool),
            table,
            patience,
        };
        if !arrival.siblings.is_empty() {
            let tables = arrival.siblings.iter().cloned();
            return tables
                .map(|table| sibling(&self.database, table, None))
                .collect();
        }
        let config = &self.many.setup.config;
        let patience = (config.poll_interval * POLLS_FOR_OTHERS).min(config.store_timeout / 2);
        let databases = self.many.databases.lock();
        let others = databases.iter().filter_map(Weak::upgrade);
        let others = others.filter(|other| !Arc::ptr_eq(other, &self.database));
        sample(others.filter_map(|other| {
            Some(sibling(
                &other,
                other.sibling.lock().clone()?,
                Some(patience),
            ))
        }))
    }

    async fn serve(&mut self, mut woken: mpsc::UnboundedReceiver<Reason>, is_busy: &AtomicBool) {
        loop {
            match timeout(FORGET_AFTER, woken.recv()).await {
                Ok(Some(Reason::Work)) => {}
                Ok(Some(Reason::Purge)) => self.empty_claims = 0,
                Ok(None) => return,
                Err(_) => {
                    self.forget();
                    continue;
                }
            }
            self.empty_claims = self.empty_claims.saturating_add(1);
            // The future is boxed to save memory, because most outboxes are idle.
            if let Err(error) = Box::pin(self.take_turns()).await {
                Operation::Claiming.count_failure();
                self.many
                    .note(Operation::ServingOutbox(self.name), Err(error));
            }
            if self.many.mode == Mode::Drain {
                return;
            }
            let polls = self.empty_claims.saturating_sub(1).min(LONGEST_BACKOFF);
            sleep(self.many.setup.config.poll_interval * polls).await;
            is_busy.store(false, Relaxed);
        }
    }

    /// Takes turns until the outbox is idle. A drain takes a single turn of unlimited length.
    async fn take_turns(&mut self) -> Result<(), Error> {
        let database = Arc::clone(&self.database);
        loop {
            let _turn = self.beside_handlers(database.turn()).await;
            let run = self.begin().await?;
            if self.many.mode == Mode::Drain {
                self.join().await;
            } else if let Ended::OthersWait = self.turn(&run).await {
                continue;
            }
            self.end(&run).await;
            return Ok(());
        }
    }

    /// Awaits `wait`. In the meantime, ends the current run once its last outcome has been recorded.
    async fn beside_handlers<T>(&mut self, wait: impl Future<Output = T>) -> T {
        let mut wait = pin!(wait);
        while let Some(Running { run, .. }) = &self.running {
            let run = Arc::clone(run);
            if let Ok(done) = timeout(TICK, &mut wait).await {
                return done;
            }
            if run.admission.in_flight.is_empty() {
                self.end(&run).await
            } else {
                self.report(&run)
            }
        }
        wait.await
    }

    /// Returns the current run, or starts a new one, and allows it to claim.
    async fn begin(&mut self) -> Result<Arc<Run>, Error> {
        let setup = match &self.running {
            Some(running) => Arc::clone(&running.run.context.setup),
            None => self.checked_setup().await?,
        };
        allow_claims(&setup, true).await;
        let running = self.running.get_or_insert_with(|| {
            let common = Common {
                stop: self.stop.child_token(),
                ..self.many.common.clone()
            };
            let (run, work) = Run::begin(&setup, self.many.mode, common);
            Running {
                run,
                task: spawn_boxed(work),
            }
        });
        Ok(Arc::clone(&running.run))
    }

    async fn turn(&self, run: &Run) -> Ended {
        let began = Instant::now();
        let mut was_idle = false;
        let is_stuck =
            || !run.context.setup.health_state.is_well() && !run.context.activity.has_claimed();
        let is_idle = || run.context.activity.is_idle() && run.admission.in_flight.is_empty();
        loop {
            sleep(TICK).await;
            self.report(run);
            // The run must be idle twice in a row, because one of its tasks may just have woken another.
            let stays_idle = std::mem::replace(&mut was_idle, is_idle()) && was_idle;
            let is_over = (began.elapsed() >= TURN || is_stuck())
                && run.context.activity.has_looked()
                && self.database.others_wait()
                && !run.admission.permits.pauses_others();
            allow_claims(&run.context.setup, !stays_idle && !is_over).await;
            let has_panicked = self
                .running
                .as_ref()
                .is_none_or(|running| running.task.is_finished());
            if has_panicked || (stays_idle && is_idle()) || (is_over && is_stuck()) {
                return Ended::Idle;
            }
            if is_over
                && !run
                    .context
                    .setup
                    .served
                    .iter()
                    .any(|served| served.limiter.waiting() > 0)
            {
                return Ended::OthersWait;
            }
        }
    }

    /// Ends a run that has nothing in flight, and closes its connection.
    async fn end(&mut self, run: &Run) {
        run.context.stop.cancel();
        self.join().await;
        self.report(run);
        if run.context.activity.has_claimed() {
            self.empty_claims = 0;
        }
        run.close_connections().await;
    }

    /// Waits for the end of the run, if there is one. Safe to cancel.
    async fn join(&mut self) {
        let Some(running) = &mut self.running else {
            return;
        };
        let ended = unwrapped((&mut running.task).await).await;
        self.running = None;
        if let Err(error) = ended {
            self.many
                .note(Operation::ServingOutbox(self.name), Err(error));
        }
    }

    fn setup(&mut self) -> Result<Arc<Setup>, Error> {
        let setup = match &self.setup {
            Some(setup) => Arc::clone(setup),
            None => Arc::new(self.new_setup()?),
        };
        self.setup = Some(Arc::clone(&setup));
        Ok(setup)
    }

    async fn checked_setup(&mut self) -> Result<Arc<Setup>, Error> {
        let setup = self.setup()?;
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

    fn new_setup(&self) -> Result<Setup, Error> {
        let of_relay = &self.many.setup;
        let outbox = of_relay.outbox.in_table(self.origin.place().clone());
        let mut setup = setup_of(
            &self.many.builder,
            of_relay.state.clone(),
            outbox,
            &*self.database.pool,
        )?;
        // All routes of a handler share one limiter.
        let mut limiters = HashMap::new();
        for (served, of_relay) in setup.served.iter_mut().zip(&of_relay.served) {
            let limiter = limiters.entry(Arc::as_ptr(&of_relay.limiter));
            served.limiter =
                Arc::clone(limiter.or_insert_with(|| Arc::new(of_relay.limiter.sibling())));
        }
        setup.config.outboxes = None;
        setup.breaks = Arc::clone(&of_relay.breaks);
        setup.health_state = Arc::new(of_relay.health_state.of_outbox());
        setup.checked = AtomicBool::new(self.is_checked);
        setup.one_of_many = Some(OneOfMany {
            origin: self.origin.clone(),
            has_turn: watch::Sender::new(false),
            claiming: RwLock::default(),
            session: SessionLender::single(with_short_lock_wait(setup.config.store_timeout)),
        });
        Ok(setup)
    }

    /// Reports the outbox's first failing operation in the relay's health.
    fn report(&self, run: &Run) {
        let trouble = match run.context.setup.health_state.health() {
            Health::Degraded(troubles) => troubles.into_iter().next(),
            _ => None,
        };
        let operation = Operation::ServingOutbox(self.name);
        self.many
            .setup
            .health_state
            .note(operation, trouble.map_or(Ok(()), Err));
    }

    /// Drops the outbox's setup. Also clears its failure from the relay's health, because it has nothing to deliver.
    fn forget(&mut self) {
        self.setup = None;
        self.many.note(Operation::ServingOutbox(self.name), Ok(()));
    }
}

/// Allows or forbids claims. When it forbids them, it also waits for any claim in progress.
async fn allow_claims(setup: &Setup, may_claim: bool) {
    if let Some(OneOfMany {
        has_turn, claiming, ..
    }) = &setup.one_of_many
        && has_turn.send_replace(may_claim)
        && !may_claim
    {
        drop(claiming.write().await);
    }
}
