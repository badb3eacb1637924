//! Generates the values that the real type is given.
//!
//! `sample.rs` builds one valid value of a schema, and `limits.rs` the values at and beyond its rules. `places.rs` walks a schema, and
//! builds a small payload around each of its values, so that another value can be put there.
//!
//! Schema files and service files record what the type makes of these values, so a change here can make every such file out of date.

pub(super) mod forms;
pub(super) mod limits;
pub(super) mod places;
pub(super) mod sample;
