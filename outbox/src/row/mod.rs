//! The values that identify a row and say where it waits: topics, routes, lanes, reserved headers and their hashes.

pub(crate) mod copy_id;
pub(crate) mod digest;
pub(crate) mod fnv;
pub(crate) mod headers;
pub(crate) mod id;
pub(crate) mod lane;
pub(crate) mod pattern;
pub(crate) mod postponed;
pub(crate) mod route;
pub(crate) mod topic;
