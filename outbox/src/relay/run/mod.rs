//! One run of a relay, and the state that its tasks share.

pub(super) mod activity;
mod drain;
pub(super) mod peers;
pub(super) mod periodic;
pub(super) mod polling;
pub(super) mod report;
mod tasks;

use std::{
    collections::HashMap,
    sync::{Arc, atomic::AtomicBool},
};

use futures_util::future::BoxFuture;
use tokio::{
    sync::{Mutex, Semaphore, mpsc},
    task::JoinHandle,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use uuid::Uuid;

use self::{activity::Activity, peers::Peers};
use super::{
    Counts, Mode, Setup,
    builder::{AnyBuilder, config::Config},
    connection::{Connection, SharedSessions},
    deliver::in_flight::InFlight,
    many,
    ordered::{self, keys::TopicState},
    scheduler::{
        Scheduler,
        memory::{Budget, QueueBudget},
        slots::Slots,
    },
    status::{counts::Counters, health::Running},
    support::{log_limit::LogLimiter, spawn_boxed},
    traffic::tally::Tallies,
    wake::Wake,
};
use crate::{Error, store::Settlement};

/// One run of a relay, from its start to its last settle.
pub(super) struct Run {
    /// The run's id in the register of live relays.
    pub(super) id: Uuid,
    pub(super) setup: Arc<Setup>,
    pub(super) mode: Mode,
    pub(super) in_flight: InFlight,
    pub(super) slots: Arc<Slots>,
    /// The budget of each entry of `Setup::served`. The routes of one queue share theirs.
    pub(super) budgets: Vec<Arc<QueueBudget>>,
    pub(super) activity: Activity,
    pub(super) outcomes: mpsc::UnboundedSender<Settlement>,
    pub(super) scheduler: Scheduler,
    /// `None` if each task has a connection of its own.
    pub(super) sessions: Option<Arc<SharedSessions>>,
    /// For the rare statements of deliveries, such as the report of an outage. It is opened on first use.
    pub(super) delivery_connection: Mutex<Connection>,
    /// The in-flight messages of each ordered topic.
    pub(super) ordered_topics: Vec<TopicState>,
    /// Holds back the messages that have an earlier one in another topic of their order group.
    pub(super) gate: ordered::group::gate::Gate,
    pub(super) counters: Arc<Counters>,
    pub(super) tallies: Tallies,
    /// Signals that a message may have been committed.
    pub(super) wake: Wake,
    pub(super) peers: Peers,
    /// Cancelled to stop claiming, and to release the messages that have not started.
    pub(super) stop: CancellationToken,
    /// Cancelled when the grace period ends, which drops the running handlers.
    pub(super) kill: CancellationToken,
    pub(super) deliveries: TaskTracker,
    /// Whether the table may show leases as expired although this relay still holds them.
    pub(super) renews_late: AtomicBool,
    /// Limits the rate of log lines about lost leases.
    pub(super) losses: LogLimiter,
    /// The first error after which a drain has continued.
    pub(super) drain_error: std::sync::Mutex<Option<Error>>,
    /// Marks the relay as running in its health state, until the run is dropped.
    pub(super) _running: Running,
}

/// The state that the runs of a relay with many outboxes share.
#[derive(Clone)]
pub(super) struct Common {
    pub(super) slots: Arc<Slots>,
    pub(super) budget: Arc<Budget>,
    /// One outbox at a time may have an isolated run. A crash would otherwise count against the suspects of all of them.
    pub(super) isolated_runs: Arc<Semaphore>,
    pub(super) counters: Arc<Counters>,
    pub(super) stop: CancellationToken,
}

impl Common {
    pub(super) fn new(config: &Config, counters: Arc<Counters>, stop: CancellationToken) -> Self {
        Self {
            slots: Arc::new(Slots::new(config.concurrency)),
            budget: Budget::new(config.prefetch_bytes),
            isolated_runs: Arc::new(Semaphore::new(1)),
            counters,
            stop,
        }
    }

    /// Whether any message is in flight, or is being claimed.
    pub(super) fn holds_messages(&self) -> bool {
        self.budget.is_in_use()
    }
}

impl Run {
    /// Creates a run, and returns it with the future that drives it.
    pub(super) fn begin(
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

    pub(super) fn new(
        setup: &Arc<Setup>,
        mode: Mode,
        common: Common,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Settlement>) {
        let Common {
            slots,
            budget,
            isolated_runs,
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
            scheduler: Scheduler::new(setup, mode, isolated_runs),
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
            gate: ordered::group::gate::Gate::default(),
            counters,
            tallies: Tallies::of(&setup.served),
            wake: Wake::new(setup, mode),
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

/// Starts a run. This function is not generic, so that the relay's tasks are compiled in this crate only.
pub(super) fn spawn(
    setup: &Arc<Setup>,
    many: Option<&Arc<AnyBuilder>>,
    mode: Mode,
    common: Common,
) -> JoinHandle<Result<Counts, Error>> {
    let table = setup.outbox.settings().table.to_string();
    let run: BoxFuture<'static, _> = match many {
        None => Box::pin(Run::begin(setup, mode, common).1),
        Some(builder) => Box::pin(many::run(setup, builder, mode, common)),
    };
    match mode {
        Mode::Serve => spawn_boxed(logged(table, run)),
        Mode::Drain => spawn_boxed(run),
    }
}

/// Logs the start and the end of a relay that serves. A drain is often repeated, and its caller gets the counts.
async fn logged(
    table: String,
    run: BoxFuture<'static, Result<Counts, Error>>,
) -> Result<Counts, Error> {
    tracing::info!(table, "relay started");
    crate::publish::trace_context::check_propagator();
    let result = run.await;
    match &result {
        Ok(counts) => tracing::info!(
            table,
            delivered = counts.delivered,
            failed = counts.failed,
            dead = counts.dead,
            "relay stopped"
        ),
        Err(error) => tracing::warn!(table, "relay stopped: {error}"),
    }
    result
}
