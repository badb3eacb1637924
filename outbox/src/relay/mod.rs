//! The relay claims messages, delivers them and records their outcomes.
//!
//! Start with [`Relay::builder`]. [Run relays](crate::docs::running_relays) explains how to deploy one.

// A `Run` has several tasks, and `run` starts and stops them all. `claim` fetches rows. `deliver` runs their handlers,
// renews their leases and records their outcomes. `ordered` claims and delivers the messages of ordered topics, and `fan_out` gives
// each subscriber its copy. `wake` signals the claiming task when there may be new rows, `receive` stores the records of
// sources, and `upkeep` purges old rows.

mod activity;
mod around;
mod assemble;
mod builder;
mod claim;
mod config;
mod connection;
mod counts;
mod dead_letter_hook;
mod deliver;
#[cfg(feature = "testing")]
mod deliver_one;
mod drain;
mod environment;
mod error_text;
mod failing;
mod fan_out;
mod handle;
mod health;
mod log_limit;
mod many;
mod ordered;
mod peers;
mod polling;
mod preflight;
mod receive;
mod rehearsal;
mod report;
mod run;
mod scheduler;
#[cfg(feature = "schedule")]
mod schedules;
mod served;
mod server;
mod service_file;
#[cfg(test)]
mod simulation;
mod sink_check;
mod state;
#[cfg(feature = "testing")]
mod testing;
mod traffic;
mod upkeep;
mod variants;
mod wake;

use std::{
    collections::HashMap,
    fmt,
    future::Future,
    marker::PhantomData,
    sync::{Arc, atomic::AtomicBool},
};

use tokio::{
    sync::{Mutex, RwLockReadGuard, mpsc},
    task::{JoinError, JoinHandle},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use uuid::Uuid;

#[cfg(feature = "testing")]
pub(crate) use self::deliver_one::Receiver;
use self::{
    activity::Activity,
    builder::AnyBuilder,
    config::Config,
    connection::{Connection, SharedSessions},
    counts::Counters,
    dead_letter_hook::OnDeadLetter,
    deliver::{blocking::Breaks, in_flight::InFlight},
    environment::Environment,
    error_text::ErrorTexts,
    fan_out::subscribed::Subscribed,
    health::{HealthState, Running},
    log_limit::LogLimiter,
    many::OneOfMany,
    ordered::keys::TopicState,
    peers::Peers,
    receive::plan::Plan,
    scheduler::{
        Scheduler,
        memory::{Budget, QueueBudget},
        slots::Slots,
    },
    served::{Ordered, Part, Served},
    server::ServerTracker,
    traffic::tally::Tallies,
    wake::Wake,
};
pub use self::{
    builder::RelayBuilder,
    counts::Counts,
    dead_letter_hook::Died,
    failing::Failing,
    handle::RelayHandle,
    health::{Health, Trouble},
    many::Outboxes,
    receive::status::{SourceState, SourceStatus},
    rehearsal::{Rehearsal, RehearsalGroup, RehearsalReport},
    state::{HasState, NeedsState, StateOf},
};
use crate::{
    Error, Origin, Outbox,
    handler::{AnyState, PoolDemand},
    row::route::Route,
    store::{Handle, ListenerFactory, Settlement, Store},
};
pub use crate::{
    operator::retention::Retention,
    store::{Credentials, ListenerAddress, Login},
};

/// Delivers committed messages to the handlers of a router. Cheap to clone.
///
/// Any number of relays can serve the same outbox, from any host. They do not need a leader.
#[must_use = "a relay does nothing until you call `run_until`, `spawn` or `drain`"]
pub struct Relay<S: 'static = ()> {
    setup: Arc<Setup>,
    /// If the relay serves many outboxes, the builder from which it creates each outbox's setup.
    many: Option<Arc<AnyBuilder>>,
    state_type: PhantomData<Arc<S>>,
}

/// The state that all runs of a relay share.
struct Setup {
    name: Option<String>,
    database: Handle,
    store: Arc<dyn Store>,
    server: Arc<ServerTracker>,
    breaks: Arc<Breaks>,
    outbox: Outbox,
    /// The routes of unordered topics. The last ones are the subscriber routes of unnamed handlers, which are used once their
    /// topics have other subscribers.
    routes: Vec<Route>,
    subscribed: Arc<Subscribed>,
    /// One entry per route, in the same order, followed by the entries of ordered topics.
    served: Vec<Served>,
    ordered: Vec<Ordered>,
    sources: Arc<[Arc<Plan>]>,
    state: AnyState,
    config: Config,
    /// Opens the connections that listen for commits. `None` if the relay only polls.
    listeners: Option<Arc<dyn ListenerFactory>>,
    health_state: Arc<HealthState>,
    on_dead_letter: Option<OnDeadLetter>,
    error_texts: Arc<ErrorTexts>,
    pool_demand: Arc<PoolDemand>,
    environment: Arc<Environment>,
    #[cfg(feature = "schedule")]
    schedules: Arc<Vec<crate::schedule::Scheduled>>,
    /// Whether the tables are known to have a format that this build can use.
    checked: AtomicBool,
    one_of_many: Option<OneOfMany>,
}

impl Setup {
    /// Whether the relay may claim from this outbox. Always true unless the relay serves many outboxes.
    fn has_turn(&self) -> bool {
        self.one_of_many
            .as_ref()
            .is_none_or(|one| *one.has_turn.borrow())
    }

    /// Returns a guard to hold from the check of [`has_turn`](Self::has_turn) until the claimed rows are in flight.
    async fn claiming(&self) -> Option<RwLockReadGuard<'_, ()>> {
        Some(self.one_of_many.as_ref()?.claiming.read().await)
    }

    async fn next_turn(&self) {
        if let Some(one) = &self.one_of_many {
            // This cannot fail, because `self` owns the sender.
            let _ = one
                .has_turn
                .subscribe()
                .wait_for(|has_turn| *has_turn)
                .await;
        }
    }

    fn origin(&self) -> Option<Origin> {
        self.one_of_many.as_ref().map(|one| one.origin.clone())
    }

    /// The unordered routes from which the relay currently claims.
    fn routes(&self) -> &[Route] {
        match self.subscribed.with_others() {
            true => &self.routes,
            false => &self.routes[..self.routes.len() - self.subscribed.without_names()],
        }
    }

    /// The ordered topics whose lanes this relay may hold.
    fn ordered(&self) -> impl Iterator<Item = &Ordered> {
        self.ordered.iter().filter(|ordered| ordered.is_active())
    }

    /// All routes that the relay serves, ordered and unordered.
    fn all_routes(&self) -> Vec<Route> {
        self.active()
            .map(|route| self.served[route].route)
            .collect()
    }

    /// The indexes in `served` of [`all_routes`](Self::all_routes).
    fn active(&self) -> impl Iterator<Item = usize> {
        let has_handler =
            |ordered: &&Ordered| ordered.part != Part::Published { has_handler: false };
        (0..self.routes().len()).chain(self.ordered().filter(has_handler).flat_map(Ordered::served))
    }
}

/// One run of a relay, from its start to its last settle.
struct Run {
    /// The run's id in the register of live relays.
    id: Uuid,
    setup: Arc<Setup>,
    mode: Mode,
    in_flight: InFlight,
    slots: Arc<Slots>,
    /// The budget of each entry of `Setup::served`. The routes of one queue share theirs.
    budgets: Vec<Arc<QueueBudget>>,
    activity: Activity,
    outcomes: mpsc::UnboundedSender<Settlement>,
    scheduler: Scheduler,
    /// `None` if each task has a connection of its own.
    sessions: Option<Arc<SharedSessions>>,
    /// For the rare statements of deliveries, such as the report of an outage. It is opened on first use.
    delivery_connection: Mutex<Connection>,
    /// The in-flight messages of each ordered topic.
    ordered_topics: Vec<TopicState>,
    /// Holds back the messages that have an earlier one in another topic of their order group.
    gate: ordered::group::Gate,
    counters: Arc<Counters>,
    tallies: Tallies,
    /// Signals that a message may have been committed.
    wake: Wake,
    peers: Peers,
    /// Cancelled to stop claiming, and to release the messages that have not started.
    stop: CancellationToken,
    /// Cancelled when the grace period ends, which drops the running handlers.
    kill: CancellationToken,
    deliveries: TaskTracker,
    /// Whether the table may show leases as expired although this relay still holds them.
    renews_late: AtomicBool,
    /// Limits the rate of log lines about lost leases.
    losses: LogLimiter,
    /// The first error after which a drain has continued.
    drain_error: std::sync::Mutex<Option<Error>>,
    /// Marks the relay as running in its health state, until the run is dropped.
    _running: Running,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Runs until it is stopped.
    Serve,
    /// Runs until no message remains that was due at the start.
    Drain,
}

/// The state that the runs of a relay with many outboxes share.
#[derive(Clone)]
struct Common {
    slots: Arc<Slots>,
    budget: Arc<Budget>,
    counters: Arc<Counters>,
    stop: CancellationToken,
}

impl Common {
    fn new(config: &Config, counters: Arc<Counters>, stop: CancellationToken) -> Self {
        Self {
            slots: Arc::new(Slots::new(config.concurrency)),
            budget: Budget::new(config.prefetch_bytes),
            counters,
            stop,
        }
    }

    /// Whether any message is in flight, or is being claimed.
    fn holds_messages(&self) -> bool {
        self.budget.is_in_use()
    }
}

impl Run {
    /// Creates a run, and returns it with the future that drives it.
    fn begin(
        setup: &Arc<Setup>,
        mode: Mode,
        common: Common,
    ) -> (
        Arc<Self>,
        impl Future<Output = Result<Counts, Error>> + Send + use<>,
    ) {
        let (run, outcomes) = Self::new(setup, mode, common);
        (Arc::clone(&run), run.run(outcomes))
    }

    fn new(
        setup: &Arc<Setup>,
        mode: Mode,
        common: Common,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Settlement>) {
        let Common {
            slots,
            budget,
            counters,
            stop,
        } = common;
        let mut of_queues = HashMap::new();
        let budgets = setup.served.iter().map(|served| {
            Arc::clone(
                of_queues
                    .entry(served.name)
                    .or_insert_with(|| budget.for_queue()),
            )
        });
        let (outcomes, settled) = mpsc::unbounded_channel();
        let sessions = setup.shared_sessions();
        let run = Arc::new(Self {
            id: Uuid::now_v7(),
            setup: Arc::clone(setup),
            mode,
            in_flight: InFlight::new(setup.config.prefetch()),
            slots,
            budgets: budgets.collect(),
            activity: Activity::default(),
            outcomes,
            scheduler: Scheduler::new(setup, mode),
            delivery_connection: Mutex::new(
                setup
                    .connection(setup.config.store_timeout)
                    .sharing(sessions.clone()),
            ),
            sessions,
            ordered_topics: setup
                .ordered
                .iter()
                .map(|_| TopicState::default())
                .collect(),
            gate: ordered::group::Gate::default(),
            counters,
            tallies: Tallies::of(&setup.served),
            wake: Wake::default(),
            peers: Peers::of(setup),
            stop,
            kill: CancellationToken::new(),
            deliveries: TaskTracker::new(),
            renews_late: AtomicBool::new(false),
            losses: LogLimiter::default(),
            drain_error: None.into(),
            _running: setup.health_state.begin(),
        });
        (run, settled)
    }
}

impl<S: Send + Sync + 'static> Relay<S> {
    /// Delivers messages until `shutdown` completes, and then shuts down gracefully.
    ///
    /// To shut down, the relay stops claiming, releases the messages that have not started, and waits for running handlers until
    /// the grace period ends. If a handler does not finish in time, its message is delivered again when its lease expires.
    ///
    /// While the database is unreachable, the relay keeps trying to reconnect. If you drop this future, the relay shuts down in
    /// the same way in the background. It then logs a warning if messages are in flight, because the process may exit first.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay, shutdown: impl Future<Output = ()> + Send) -> Result<(), outbox::Error> {
    /// // `shutdown` is a future that completes on Ctrl-C or SIGTERM, for example.
    /// let counts = relay.run_until(shutdown).await?;
    /// println!("delivered {}", counts.delivered);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// This method currently returns no errors, because `build` has already checked the configuration.
    pub async fn run_until(
        &self,
        shutdown: impl Future<Output = ()> + Send,
    ) -> Result<Counts, Error> {
        let stop = CancellationToken::new();
        let _stop_if_dropped = stop.clone().drop_guard();
        let common = Common::new(&self.setup.config, Arc::default(), stop.clone());
        let mut warning = WarnIfDropped(Some(common.clone()));
        let mut run = spawn(&self.setup, self.many.as_ref(), Mode::Serve, common);
        tokio::select! {
            biased;
            () = shutdown => stop.cancel(),
            // The run ends on its own only if it panics, and a panic should surface without waiting for the shutdown.
            ended = &mut run => return unwrapped(ended).await,
        }
        let result = joined(run).await;
        warning.0 = None;
        result
    }

    /// Delivers messages in the background until you shut down the returned handle.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// let handle = relay.spawn();
    /// // … the web server runs …
    /// handle.shutdown().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn spawn(&self) -> RelayHandle {
        let (stop, counters) = (CancellationToken::new(), Arc::default());
        let run = self.start(Mode::Serve, stop.clone(), Arc::clone(&counters));
        RelayHandle {
            stop,
            counters,
            health_state: Arc::clone(&self.setup.health_state),
            sources: Arc::clone(&self.setup.sources),
            run: Some(run),
        }
    }

    /// Delivers all messages that are currently due, waits for their handlers, and returns the counts.
    ///
    /// A drain skips messages that are in backoff, leased to another relay or locked by another transaction. It also skips
    /// messages that are published while it runs. During an outage, it makes a few trials within about 2 s, or within 8 s if only some
    /// messages may be affected. [`Counts::remaining`] then says how many due messages it leaves.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// let counts = relay.drain().await?;
    /// assert_eq!((counts.delivered, counts.dead), (3, 0)); // in a test that has published three
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] or [`Error::is_timeout`] if the database is unreachable. The drain waits for the handlers that it
    /// has started before it returns the error.
    pub async fn drain(&self) -> Result<Counts, Error> {
        let stop = CancellationToken::new();
        let _stop_if_dropped = stop.clone().drop_guard();
        joined(self.start(Mode::Drain, stop, Arc::default())).await
    }

    /// Returns the relay's health: live, degraded or stopped. A degraded relay reports which operations fail, why, and since
    /// when. This method does no I/O, so a health check can call it at any rate.
    ///
    /// A relay that cannot reach its database is degraded. It keeps trying, so you do not need to restart it. The result covers
    /// all runs of this relay and of its clones.
    ///
    /// ```
    /// use outbox::relay::Health;
    ///
    /// /// The HTTP status for a health route. Only a stopped relay needs a restart.
    /// fn status(relay: &outbox::Relay) -> u16 {
    ///     if relay.health() == Health::Stopped { 503 } else { 200 }
    /// }
    /// ```
    #[must_use]
    pub fn health(&self) -> Health {
        self.setup.health_state.health()
    }

    /// Returns whether the relay is running and can use its database, for a readiness check. This method does no I/O.
    ///
    /// A relay is not ready before its first heartbeat, or while its database is unreachable, read-only or refuses its login. Handlers,
    /// destinations, sources and the listener never affect the result. With [many outboxes](crate::docs::many_outboxes), it only says
    /// whether the relay can look for work in the database of its pool.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.setup.health_state.is_ready()
    }

    /// Returns the handlers and sinks that keep failing, by topic. This method does no I/O.
    ///
    /// A handler is listed when at least three attempts have failed over a period of at least 3 s, and fewer of the topic's
    /// messages succeeded than failed in that period. The relay also logs a warning for each such handler, at most once a minute.
    ///
    /// Failing handlers do not affect [`health`](Self::health), because the relay itself works and a restart would not help.
    ///
    /// ```
    /// fn report(relay: &outbox::Relay) {
    ///     for failing in relay.failing() {
    ///         println!("{}: {} failures, last {}", failing.topic, failing.failures, failing.last_error);
    ///     }
    /// }
    /// ```
    #[must_use]
    pub fn failing(&self) -> Vec<Failing> {
        self.setup.health_state.handlers.failing()
    }

    fn start(
        &self,
        mode: Mode,
        stop: CancellationToken,
        counters: Arc<Counters>,
    ) -> JoinHandle<Result<Counts, Error>> {
        let common = Common::new(&self.setup.config, counters, stop);
        spawn(&self.setup, self.many.as_ref(), mode, common)
    }
}

/// Notices that the future of `run_until` is dropped, as the losing branch of a `select!` is.
struct WarnIfDropped(Option<Common>);

impl Drop for WarnIfDropped {
    fn drop(&mut self) {
        if self.0.as_ref().is_some_and(Common::holds_messages) && !std::thread::panicking() {
            tracing::warn!(
                "`run_until` dropped with messages in flight, which are delivered again if the process exits now; \
                 use `relay.spawn()` instead of `select!`, and call `shutdown().await` before `main` returns"
            );
        }
    }
}

/// Starts a run. This function is not generic, so that the relay's tasks are compiled in this crate only.
fn spawn(
    setup: &Arc<Setup>,
    many: Option<&Arc<AnyBuilder>>,
    mode: Mode,
    common: Common,
) -> JoinHandle<Result<Counts, Error>> {
    match many {
        None => tokio::spawn(Run::begin(setup, mode, common).1),
        Some(builder) => tokio::spawn(many::run(setup, builder, mode, common)),
    }
}

/// Waits for one of the relay's tasks, and returns its result.
async fn joined<T>(task: JoinHandle<T>) -> T {
    unwrapped(task.await).await
}

/// Returns a task's result, or resumes its panic. The relay never aborts a task that it joins, so there is no other error to report.
async fn unwrapped<T>(ended: Result<T, JoinError>) -> T {
    match ended.map_err(JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and this task with it.
        Err(Err(_)) => std::future::pending().await,
    }
}

impl<S> Clone for Relay<S> {
    fn clone(&self) -> Self {
        Self {
            setup: Arc::clone(&self.setup),
            many: self.many.clone(),
            state_type: PhantomData,
        }
    }
}

impl<S> fmt::Debug for Relay<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Relay")
            .field("routes", &self.setup.all_routes())
            .field("config", &self.setup.config)
            .finish_non_exhaustive()
    }
}
