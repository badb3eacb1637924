//! Decides how many rows a claim takes from each lane. Nothing in this folder does I/O.

pub(super) mod backlogs;
pub(super) mod claim_size;
pub(super) mod merge_depth;
pub(super) mod prefetch;
