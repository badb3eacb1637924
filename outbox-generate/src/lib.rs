//! Generates TypeScript and Python publishers from schema files, and validates payloads against the same files.
//!
//! This crate is an implementation detail without a stable API. Use `outbox generate` and `outbox relay --schemas` instead.
//!
//! `read` reduces a schema file to *shapes*. Three validators interpret them and must agree: `validate` in this crate, and its
//! counterparts in `runtime/`. `emit` writes the shapes as types and as data, and appends the files of `runtime/`.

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
