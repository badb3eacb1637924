//! The loops and waits that several tasks have in common.

pub(super) mod periodic;
pub(super) mod polling;
pub(super) mod watch;
