//! Tests of the generated tokens.
//!
//! `ui-tests/` tests how the compiler responds to them.

mod broken_body;
mod budget;
mod order;
mod qualified;
mod samples;
mod snapshots;
