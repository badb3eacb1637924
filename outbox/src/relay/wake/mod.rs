//! The tasks that learn of new messages, and wake the claiming tasks through [`Wake`](super::state::wake::Wake).

mod audience;
pub(super) mod in_process;
pub(super) mod listener;
mod notify_gate;
