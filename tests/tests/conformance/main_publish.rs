//! The conformance suite: publishing, receiving, the tables and the test kit.

mod publish;
mod receive;
mod shapes;
mod tables;
mod test_kit;

use outbox_tests::{metrics_recorder, support};
