//! Counts the traffic of each queue in memory, and reports it with the heartbeats.

pub(super) mod history;
pub(super) mod tally;
