//! The conformance suite: claiming, delivering and ordering, also in a fleet and under faults.

mod fan_out;
mod faults;
mod fleet;
mod order;
mod relay;

use outbox_tests::{metrics_recorder, support};
