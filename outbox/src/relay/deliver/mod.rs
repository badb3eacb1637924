//! Takes a claimed row to its recorded outcome: runs the handler, and settles the row.
//!
//! `dispatch` starts the rows of a claim. `run_handler` runs a handler for one message, and `call` runs a sink or a batch handler. Both
//! make the `checks` first, put off the retries that `hangs` has no room for, and turn the result into a `verdict`. `settle` records
//! verdicts in batches, at the times that `pace` decides, and `report` then counts each attempt.

mod ambiguous;
mod batches;
pub(super) mod call;
mod checks;
pub(super) mod dispatch;
mod encoded;
mod expiry;
mod hangs;
pub(super) mod leased;
mod outage;
mod pace;
pub(super) mod report;
pub(super) mod rows;
pub(super) mod run_handler;
mod secrets;
pub(super) mod settle;
mod span;
mod user_code;
mod verdict;
pub(super) mod workers;

use std::sync::Arc;

use tokio::sync::{Mutex, mpsc};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::report::Reporter;
use super::{
    connection::Connection,
    scheduler::{memory::QueueBudget, slots::Slots},
    state::{
        admission::Admission, context::RunContext, in_flight::InFlight, peers::Peers, wake::Wake,
    },
};
use crate::store::Settlement;

/// What the delivery of a row needs, from its claim until it has an outcome. Each claimed row holds a reference.
pub(super) struct Deliveries {
    pub(super) run: Arc<RunContext>,
    pub(super) in_flight: Arc<InFlight>,
    slots: Arc<Slots>,
    budgets: Arc<[Arc<QueueBudget>]>,
    peers: Arc<Peers>,
    wake: Arc<Wake>,
    pub(super) reporter: Reporter,
    /// Leads to the settling task.
    outcomes: mpsc::UnboundedSender<Settlement>,
    /// Cancelled when the grace period ends, which drops the running handlers.
    pub(super) kill: CancellationToken,
    pub(super) tasks: TaskTracker,
    /// For the rare statements of deliveries, such as the report of an outage. It is opened on first use.
    pub(super) connection: Mutex<Connection>,
}

impl Deliveries {
    /// Also returns the outcomes, for [`settle::run`].
    pub(super) fn new(
        run: &Arc<RunContext>,
        admission: &Admission,
        wake: &Arc<Wake>,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Settlement>) {
        let (outcomes, received) = mpsc::unbounded_channel();
        let deliveries = Self {
            run: Arc::clone(run),
            in_flight: Arc::clone(&admission.in_flight),
            slots: Arc::clone(&admission.slots),
            budgets: Arc::clone(&admission.budgets),
            peers: Arc::clone(&admission.peers),
            wake: Arc::clone(wake),
            reporter: Reporter::new(run, &admission.peers, wake),
            outcomes,
            kill: CancellationToken::new(),
            tasks: TaskTracker::new(),
            connection: Mutex::new(run.connection(run.setup.config.store_timeout)),
        };
        (Arc::new(deliveries), received)
    }
}
