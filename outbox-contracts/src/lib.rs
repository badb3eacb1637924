//! Reads and compares the schema files and service files of the `outbox` crate.
//!
//! This crate is an implementation detail without a stable API. Use `outbox::schema` and the commands `outbox check` and
//! `outbox catalogue` instead. It is separate so that the macros can use it too.

pub mod asyncapi;
pub mod build;
pub mod catalogue;
pub mod check;
pub mod document;
// For the macros, the library and the command.
#[doc(hidden)]
pub mod file;
mod json;
pub mod package;
pub mod schema;
pub mod service;
pub mod size;

pub use self::json::{MERGE_CONFLICT, merge_conflict, payload_text, pretty};

/// The command that makes the schema tests write their files. Neither cmd.exe nor PowerShell can set a variable for one command, so on
/// Windows, Cargo sets it.
#[doc(hidden)]
pub const ACCEPT_COMMAND: &str = if cfg!(windows) {
    r#"cargo test --config "env.OUTBOX_SCHEMA='accept'""#
} else {
    "OUTBOX_SCHEMA=accept cargo test"
};
