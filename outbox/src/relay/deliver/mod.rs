//! Takes a claimed row to its recorded outcome: runs the handler, renews the lease, and settles the row.

mod ambiguous;
mod batches;
pub(super) mod blocking;
pub(super) mod call;
mod checks;
pub(super) mod dispatch;
mod expiry;
pub(super) mod in_flight;
pub(super) mod leased;
mod outage;
mod pace;
pub(super) mod renew;
mod report;
pub(super) mod rows;
pub(super) mod run_handler;
pub(super) mod settle;
mod span;
pub(super) mod user_code;
mod verdict;
pub(super) mod workers;
