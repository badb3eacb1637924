//! The relay: claim → deliver → settle, with leases renewed beside it.
//!
//! A [`Run`] has one task per connection, and [`run`] starts and stops them all: [`claim`] fetches
//! rows, [`deliver`] runs their handlers, renews their leases and records their outcomes, [`wake`]
//! tells the claiming task that there may be more, and [`upkeep`] purges old rows.

mod activity;
mod assemble;
mod backoff;
mod builder;
mod claim;
mod config;
mod connection;
mod counts;
mod dead_letter_hook;
mod deliver;
mod environment;
mod error_text;
mod failing;
mod fan_out;
mod health;
mod log_limit;
mod many;
mod ordered;
mod preflight;
mod report;
mod run;
#[cfg(feature = "schedule")]
mod schedules;
mod served;
mod sink_check;
mod state;
mod tags;
#[cfg(feature = "testing")]
mod testing;
mod upkeep;
mod wake;

use std::{
    fmt,
    future::Future,
    sync::{Arc, atomic::AtomicBool},
};

use tokio::{
    sync::{RwLockReadGuard, Semaphore, mpsc},
    task::{JoinError, JoinHandle},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use uuid::Uuid;

use self::{
    activity::Activity,
    config::Config,
    connection::Connection,
    counts::Counters,
    dead_letter_hook::OnDeadLetter,
    deliver::in_flight::InFlight,
    environment::Environment,
    error_text::ErrorTexts,
    fan_out::subscribed::Subscribed,
    health::{HealthState, Running},
    log_limit::LogLimiter,
    many::OneOfMany,
    ordered::deliver::Hand,
    served::{Ordered, Part, Served},
    wake::Wake,
};
pub use self::{
    builder::RelayBuilder,
    counts::Counts,
    dead_letter_hook::Died,
    failing::Failing,
    health::{Health, Trouble},
    many::Outboxes,
    state::{HasState, NeedsState, StateOf},
};
use crate::{
    Error, Origin, Outbox,
    handler::PoolDemand,
    store::{Limits, ListenerFactory, Route, Settlement, Store, relay_id},
};

/// Delivers committed messages to the handlers of a router. Cheap to clone.
///
/// Any number of relays may run anywhere, on the same table, without a leader.
#[must_use = "a relay does nothing until it is told to: `run_until`, `spawn` or `drain`"]
pub struct Relay<S: 'static = ()> {
    setup: Arc<Setup<S>>,
    /// If it serves many outboxes, what the setup of each is made of.
    many: Option<Arc<RelayBuilder<S, ()>>>,
}

/// What all runs of a relay share.
struct Setup<S: 'static> {
    name: Option<String>,
    store: Arc<dyn Store>,
    outbox: Outbox,
    /// Those without an order. The last ones are for handlers without names, from whom others have subscribed to their topics.
    routes: Vec<Route>,
    subscribed: Arc<Subscribed>,
    /// One per route, in the same order, and then those of the ordered topics.
    served: Vec<Served<S>>,
    ordered: Vec<Ordered>,
    state: Arc<S>,
    config: Config,
    /// Where it listens for commits; none if it only polls.
    listeners: Option<Arc<dyn ListenerFactory>>,
    health_state: Arc<HealthState>,
    on_dead_letter: Option<OnDeadLetter>,
    error_texts: Arc<ErrorTexts>,
    pool_demand: Arc<PoolDemand>,
    environment: Arc<Environment>,
    #[cfg(feature = "schedule")]
    schedules: Arc<Vec<crate::schedule::Scheduled>>,
    /// Its tables are known to be those that this build can use.
    checked: AtomicBool,
    one_of_many: Option<OneOfMany>,
}

impl<S> Setup<S> {
    /// A connection for one task.
    fn connection(&self, limits: impl Into<Limits>) -> Connection {
        let shared = self.one_of_many.as_ref().map(|one| one.session.clone());
        Connection::new(Arc::clone(&self.store), limits).sharing(shared)
    }

    /// Whether it may claim: always, unless it is one of many outboxes.
    fn has_turn(&self) -> bool {
        self.one_of_many
            .as_ref()
            .is_none_or(|one| *one.has_turn.borrow())
    }

    /// To be held from the look at [`has_turn`](Self::has_turn) until the claimed rows are in flight.
    async fn claiming(&self) -> Option<RwLockReadGuard<'_, ()>> {
        Some(self.one_of_many.as_ref()?.claiming.read().await)
    }

    async fn next_turn(&self) {
        if let Some(one) = &self.one_of_many {
            // The sender is right here.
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

    /// Those that it claims from without an order.
    fn routes(&self) -> &[Route] {
        match self.subscribed.with_others() {
            true => &self.routes,
            false => &self.routes[..self.routes.len() - self.subscribed.without_names()],
        }
    }

    /// What it takes lanes of.
    fn ordered(&self) -> impl Iterator<Item = &Ordered> {
        self.ordered.iter().filter(|ordered| ordered.is_active())
    }

    /// All that it serves, ordered or not.
    fn all_routes(&self) -> Vec<Route> {
        let has_handler =
            |ordered: &&Ordered| ordered.part != Part::Published { has_handler: false };
        let ordered = self.ordered().filter(has_handler);
        let ordered = ordered.flat_map(|ordered| &self.served[ordered.served()]);
        let ordered = ordered.map(|served| served.route);
        self.routes().iter().copied().chain(ordered).collect()
    }
}

/// One run of a relay, from its start to its last settle.
struct Run<S: 'static> {
    /// Its name in the register of live relays.
    id: Uuid,
    setup: Arc<Setup<S>>,
    mode: Mode,
    in_flight: InFlight,
    /// One permit per handler that may run.
    slots: Arc<Semaphore>,
    activity: Activity,
    outcomes: mpsc::UnboundedSender<Settlement>,
    /// Those of ordered topics, which are recorded in the order of their messages.
    in_order: mpsc::UnboundedSender<Settlement>,
    /// What it has in hand of each ordered topic.
    hands: Vec<Hand<S>>,
    counters: Arc<Counters>,
    /// Something may have been committed.
    wake: Wake,
    /// No more claims; what has not started goes back.
    stop: CancellationToken,
    /// The grace is over: running handlers are dropped.
    kill: CancellationToken,
    deliveries: TaskTracker,
    /// Leases may stand in the table as expired that this relay still holds.
    renews_late: AtomicBool,
    /// Lost leases in the log.
    losses: LogLimiter,
    /// Tells that it runs, until it is dropped.
    _running: Running,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Until it is told to stop.
    Serve,
    /// Until nothing is left that was due when it began.
    Drain,
}

/// What the runs of a relay with many outboxes have in common.
#[derive(Clone)]
struct Common {
    slots: Arc<Semaphore>,
    counters: Arc<Counters>,
    stop: CancellationToken,
}

impl<S: Send + Sync + 'static> Run<S> {
    /// A new run, and its work.
    fn begin(
        setup: &Arc<Setup<S>>,
        mode: Mode,
        common: Common,
    ) -> (
        Arc<Self>,
        impl Future<Output = Result<Counts, Error>> + Send + use<S>,
    ) {
        let Common {
            slots,
            counters,
            stop,
        } = common;
        let (outcomes, settled) = mpsc::unbounded_channel();
        let (in_order, settled_in_order) = mpsc::unbounded_channel();
        let run = Arc::new(Self {
            id: relay_id::of_run(setup.name.as_deref()),
            setup: Arc::clone(setup),
            mode,
            in_flight: InFlight::new(setup.config.prefetch()),
            slots,
            activity: Activity::default(),
            outcomes,
            in_order,
            hands: setup.ordered.iter().map(|_| Hand::default()).collect(),
            counters,
            wake: Wake::default(),
            stop,
            kill: CancellationToken::new(),
            deliveries: TaskTracker::new(),
            renews_late: AtomicBool::new(false),
            losses: LogLimiter::default(),
            _running: setup.health_state.begin(),
        });
        (Arc::clone(&run), run.run(settled, settled_in_order))
    }
}

impl<S: Send + Sync + 'static> Relay<S> {
    /// Delivers until `shutdown` resolves; then claims nothing more, releases what has not
    /// started, and waits up to the grace for the handlers that run. Their messages, if they don't
    /// finish, are delivered again once their leases expire.
    ///
    /// While the database can't be reached it goes on trying. If this future is dropped, the relay
    /// stops in the background, in the same orderly way.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay, shutdown: impl Future<Output = ()> + Send) -> Result<(), outbox::Error> {
    /// // `shutdown` is a future that ends on Ctrl-C or SIGTERM, for example.
    /// let counts = relay.run_until(shutdown).await?;
    /// println!("delivered {}", counts.delivered);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// None at present: what can be wrong was found by `build`.
    pub async fn run_until(
        &self,
        shutdown: impl Future<Output = ()> + Send,
    ) -> Result<Counts, Error> {
        let stop = CancellationToken::new();
        let _stop_if_dropped = stop.clone().drop_guard();
        let mut run = self.start(Mode::Serve, stop.clone(), Arc::default());
        tokio::select! {
            () = shutdown => stop.cancel(),
            // It ends by itself only in a panic, which should not wait for the shutdown.
            ended = &mut run => return unwrapped(ended).await,
        }
        joined(run).await
    }

    /// Delivers in the background until the handle is told to shut down.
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
            run: Some(run),
        }
    }

    /// Delivers everything that is due now, waits for what it started, and says what it did. Rows in
    /// backoff, rows leased to another relay or locked by another transaction, and rows that are
    /// published meanwhile stay.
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
    /// [`Error::is_connection`] or [`Error::is_timeout`] if the database can't be reached; what had
    /// been started was awaited.
    pub async fn drain(&self) -> Result<Counts, Error> {
        let stop = CancellationToken::new();
        let _stop_if_dropped = stop.clone().drop_guard();
        joined(self.start(Mode::Drain, stop, Arc::default())).await
    }

    /// How it is doing: live, degraded (what fails, since when, and why) or stopped. It does no I/O, so
    /// health probes can call it at any rate.
    ///
    /// A relay whose database can't be reached is degraded, and goes on trying: that is no reason to
    /// restart it. All runs of this relay count, and those of its clones.
    ///
    /// ```
    /// use outbox::Health;
    ///
    /// /// The status of a health route. Only a relay that has stopped needs a restart.
    /// fn status(relay: &outbox::Relay) -> u16 {
    ///     if relay.health() == Health::Stopped { 503 } else { 200 }
    /// }
    /// ```
    #[must_use]
    pub fn health(&self) -> Health {
        self.setup.health_state.health()
    }

    /// The handlers and sinks that keep failing, by topic: at least three attempts failed over at least 3 s, and fewer messages
    /// of the topic succeeded meanwhile than failed. It does no I/O.
    ///
    /// That is no matter of [`health`](Self::health): the relay itself works, and a restart changes nothing. Each is logged as a
    /// warning, at most once a minute.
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
        let common = Common {
            slots: Arc::new(Semaphore::new(self.setup.config.concurrency)),
            counters,
            stop,
        };
        match &self.many {
            None => tokio::spawn(Run::begin(&self.setup, mode, common).1),
            Some(builder) => tokio::spawn(many::run(&self.setup, builder, mode, common)),
        }
    }
}

/// The result of a task of ours.
async fn joined<T>(task: JoinHandle<T>) -> T {
    unwrapped(task.await).await
}

/// No task of ours is ever aborted, so what else there is to report is a panic.
async fn unwrapped<T>(ended: Result<T, JoinError>) -> T {
    match ended.map_err(JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and this task with it.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// A relay that runs in the background; made by [`Relay::spawn`].
///
/// Dropping it stops the relay in the background, with a warning.
#[must_use = "dropping the handle stops the relay"]
pub struct RelayHandle {
    stop: CancellationToken,
    counters: Arc<Counters>,
    health_state: Arc<HealthState>,
    run: Option<JoinHandle<Result<Counts, Error>>>,
}

impl RelayHandle {
    /// Stops the relay as [`Relay::run_until`] does, and waits for it.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// let handle = relay.spawn();
    /// let counts = handle.shutdown().await?;
    /// println!("delivered {}, released {}", counts.delivered, counts.given_back);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Relay::run_until`].
    pub async fn shutdown(mut self) -> Result<Counts, Error> {
        self.stop.cancel();
        match self.run.take() {
            Some(run) => joined(run).await,
            None => Ok(self.counters.read()),
        }
    }

    /// How the relay is doing; see [`Relay::health`].
    #[must_use]
    pub fn health(&self) -> Health {
        self.health_state.health()
    }

    /// The handlers that keep failing; see [`Relay::failing`].
    #[must_use]
    pub fn failing(&self) -> Vec<Failing> {
        self.health_state.handlers.failing()
    }

    /// What the relay has done so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counters.read()
    }
}

impl Drop for RelayHandle {
    fn drop(&mut self) {
        if self.run.is_some() {
            tracing::warn!(
                "`RelayHandle` dropped: stopping the relay in the background; call `shutdown().await` to wait for it"
            );
            self.stop.cancel();
        }
    }
}

impl<S> Clone for Relay<S> {
    fn clone(&self) -> Self {
        Self {
            setup: Arc::clone(&self.setup),
            many: self.many.clone(),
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

impl fmt::Debug for RelayHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RelayHandle")
            .field("counts", &self.counts())
            .finish_non_exhaustive()
    }
}
