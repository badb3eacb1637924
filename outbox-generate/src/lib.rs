//! Generates TypeScript and Python publishers from schema files, and validates payloads against the same files.
//!
//! This crate is an implementation detail without a stable API. Use `outbox generate` and `outbox relay --schemas` instead.
//!
//! `read` reduces a schema file to *shapes*. Three validators interpret them and must agree: `validate` in this crate, and its
//! counterparts in `runtime/`. `emit` writes the shapes as types and as data, and appends the files of `runtime/`.
//!
//! One corpus compares the three validators with real Rust types. Formats become patterns, and patterns become explicit ranges of code
//! points, so no verdict depends on a language's own Unicode tables.
//!
//! Generated publishers run copies of the library's statements in `store/by_text/`, and compute lanes and shares themselves. Tests compare
//! the copies with the originals, and the rows with those that Rust writes.

mod emit;
mod json;
mod pattern;
mod read;
mod shape;
mod validate;

pub use self::{
    emit::{Dialect, Language, Settings, generate, is_generated},
    read::Message,
};
