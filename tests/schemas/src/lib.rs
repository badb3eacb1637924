//! Tests of schema files and service files, in a package whose messages have schemas. They are in `tests/`.

/// Compiles the programs of the manual's page that needs schemas switched on.
#[cfg(doctest)]
#[doc = include_str!("../../../outbox/docs/publish/contracts.md")]
mod contracts {}
