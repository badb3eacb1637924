//! A relay's maintenance work: heartbeats, purges, and the search for stranded rows.

mod clock;
mod description;
pub(super) mod heartbeat;
pub(super) mod purge;
#[cfg(feature = "schedule")]
pub(super) mod schedules;
pub(super) mod stranded;
mod unrouted;
