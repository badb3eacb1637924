//! From a claimed row to its recorded outcome: the handler runs, the lease is renewed, the outcome is
//! settled.

pub(super) mod availability;
mod call;
pub(super) mod dispatch;
mod expiry;
mod gather;
mod group;
mod handle;
pub(super) mod in_flight;
pub(super) mod in_order;
pub(super) mod leased;
pub(super) mod limits;
pub(super) mod renew;
mod rows;
pub(super) mod settle;
pub(super) mod side_by_side;
mod span;
mod tell;
pub(super) mod user_code;
mod verdict;
