//! A relay's maintenance work: heartbeats and purges.

pub(super) mod heartbeat;
pub(super) mod purge;
