//! The tasks that learn of new messages, and wake the claiming tasks through [`Wake`](super::state::wake::Wake).
//!
//! On Postgres, a `listener` receives notifications, which *announce* the route of the new rows. On MySQL and SQLite, a publish tells the
//! relays in its own process. They cannot see the commit, so `in_process` polls at growing intervals until the message is claimed. On
//! MySQL, the first such poll is an announcement, and the others are probes. On SQLite, each one asks whether the file has changed.

mod audience;
pub(super) mod in_process;
pub(super) mod listener;
mod notify_gate;
