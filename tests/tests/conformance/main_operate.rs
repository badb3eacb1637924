//! The conformance suite: handlers, operations, telemetry and the differences between databases.

mod combinations;
mod databases;
mod handle;
mod observe;
mod operate;

use outbox_tests::{metrics_recorder, support};
