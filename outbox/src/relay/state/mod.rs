//! The state that the tasks of one run share. Each task gets only the parts that it uses.

pub(super) mod activity;
pub(super) mod admission;
pub(super) mod context;
pub(super) mod in_flight;
pub(super) mod lanes;
pub(super) mod peers;
pub(super) mod permits;
pub(super) mod places;
pub(super) mod registration;
pub(super) mod tally;
pub(super) mod wake;
