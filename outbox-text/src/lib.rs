//! Parses and formats the values that people write and read, so that the macros, the library, the command and the web page agree.
//!
//! This crate is an implementation detail of the `outbox` crate, without a stable API.

mod format;
pub mod parse;

pub use self::format::{age, counted, needs_escape, spaced_age, thousands};
