//! One run of a relay: creates the state that its tasks share, starts the tasks, and stops them.

mod drain;
mod tasks;

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    Counts, Mode,
    deliver::Deliveries,
    ordered::deliver::OrderedDeliveries,
    scheduler::{memory::Budget, slots::Slots},
    setup::Setup,
    state::{
        admission::Admission, context::RunContext, peers::Peers, permits::RelayPermits, wake::Wake,
    },
    status::counts::Counters,
};
use crate::{Error, store::Settlement};

/// One run of a relay, from its start to its last settle. No task gets all of it.
pub(super) struct Run {
    pub(super) context: Arc<RunContext>,
    pub(super) wake: Arc<Wake>,
    pub(super) admission: Admission,
    pub(super) deliveries: Arc<Deliveries>,
    pub(super) ordered: Arc<OrderedDeliveries>,
    /// Cancelled once no outcome is left to record. The tasks that outlast the claims end then.
    done: CancellationToken,
}

/// The state that the runs of a relay with many outboxes share.
#[derive(Clone)]
pub(super) struct Common {
    pub(super) slots: Arc<Slots>,
    pub(super) budget: Arc<Budget>,
    pub(super) permits: Arc<RelayPermits>,
    pub(super) counters: Arc<Counters>,
    pub(super) stop: CancellationToken,
}

impl Common {
    pub(super) fn new(setup: &Setup, counters: Arc<Counters>, stop: CancellationToken) -> Self {
        let config = &setup.config;
        Self {
            slots: Arc::new(Slots::new(config.concurrency, setup.handlers())),
            budget: Budget::new(config.prefetch_bytes),
            permits: Arc::new(RelayPermits::new(config.lease)),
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
        // A run begins with small claims, however fast its handlers were in an earlier run.
        for served in &setup.served {
            served.limiter.speed.reset();
        }
        let (run, outcomes) = Self::new(setup, mode, common);
        (Arc::clone(&run), run.run(outcomes))
    }

    pub(super) fn new(
        setup: &Arc<Setup>,
        mode: Mode,
        common: Common,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Settlement>) {
        let context = Arc::new(RunContext::new(setup, mode, common.counters, common.stop));
        let wake = Arc::new(Wake::new(setup, mode));
        let peers = Arc::new(Peers::new(&context, &wake));
        let admission = Admission::new(
            &context,
            &peers,
            common.slots,
            &common.budget,
            common.permits,
        );
        let (deliveries, outcomes) = Deliveries::new(&context, &admission, &wake);
        let run = Self {
            context,
            wake,
            admission,
            ordered: OrderedDeliveries::new(&deliveries),
            deliveries,
            done: CancellationToken::new(),
        };
        (Arc::new(run), outcomes)
    }

    pub(super) async fn close_connections(&self) {
        self.deliveries.connection.lock().await.close().await;
        if let Some(sessions) = &self.context.sessions {
            sessions.close().await;
        }
    }
}
