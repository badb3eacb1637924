//! The conformance suite: publishing, receiving, the tables, the test kit, and the application around the outbox.

mod neighbours;
mod publish;
mod receive;
mod shapes;
mod tables;
mod test_kit;

use outbox_tests::{metrics_recorder, support};
