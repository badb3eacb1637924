//! Parses and formats the values that people write and read, so that the macros, the library, the command and the web page agree.
//!
//! This crate is an implementation detail of the `outbox` crate, without a stable API.

mod exact;
mod format;
pub mod parse;

pub use self::{
    exact::{abridged, fingerprint, with_ambiguity},
    format::{age, counted, needs_escape, spaced_age, thousands},
};
