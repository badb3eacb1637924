//! A relay's maintenance work: renewals of leases, heartbeats, the view of other relays, purges, recurring messages, and the search for
//! stranded rows.

mod clock;
mod hanging;
mod heartbeat;
mod history;
mod overdue;
pub(super) mod peers;
pub(super) mod purge;
pub(super) mod renew;
#[cfg(feature = "schedule")]
pub(super) mod schedules;
pub(super) mod stranded;
pub(super) mod unrouted;
