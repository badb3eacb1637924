//! The parts that the benchmarks share: the CPU time of processes, and tables of medians and spreads.

pub mod processors;
pub mod table;

// Only the programs use it. `cargo test` does not build those, and would report the dependency as unused.
#[cfg(feature = "servers")]
use outbox_tests as _;
