//! The state that a relay reports to its application.

pub(super) mod counts;
pub(super) mod dead_letter_hook;
pub(super) mod dead_letter_log;
pub(super) mod failing;
pub(super) mod health;
pub(super) mod sources;
