//! Decides what a relay claims, how much, and when. Nothing in this folder does I/O.
//!
//! Each module is a small state machine or a function. The tasks feed them what they observe, and act on their answers.

pub(super) mod allowance;
pub(super) mod availability;
pub(super) mod backlogs;
pub(super) mod backoff;
mod blame;
pub(super) mod breaker;
pub(super) mod capacity;
pub(super) mod claim_size;
pub(super) mod congestion;
pub(super) mod cooldown;
mod evidence;
pub(super) mod isolation;
pub(super) mod limits;
pub(super) mod locked_rows;
pub(super) mod memory;
pub(super) mod progress;
pub(super) mod round_robin;
pub(super) mod shifts;
pub(super) mod slots;
pub(super) mod speed;
pub(super) mod step_back;
mod tokens;
pub(super) mod uncounted_hangs;
pub(super) mod watermarks;
