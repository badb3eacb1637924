//! `outbox generate`, and the code that it writes. The programs that use that code are in `tests/languages/`.

mod corpus;
mod existing;
mod files;
mod frameworks;
#[cfg(feature = "brokers")]
mod guides;
#[path = "../../../../tests/languages/messages.rs"]
mod messages;
mod project;
mod references;
mod rows;
mod tools;
#[cfg(feature = "brokers")]
mod validating_relay;
