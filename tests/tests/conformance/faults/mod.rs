//! Killed processes, lost connections, stopped servers and heavy load.

mod crashes;
mod failover;
mod galera;
mod kills;
mod load;
mod lost_sessions;
mod memory;
mod outages;
mod switchovers;
mod unknown_timeline;
mod volume;
