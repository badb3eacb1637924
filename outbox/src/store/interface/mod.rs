//! What each database implements: the traits, and the types that their operations take and return.

pub(super) mod amend;
pub(super) mod catalog;
pub(super) mod claim;
pub(super) mod group_claim;
pub(super) mod lanes;
pub(super) mod listed;
pub(super) mod migrate;
pub(super) mod publish;
pub(super) mod session;
pub(super) mod settle;
pub(super) mod subscribers;
