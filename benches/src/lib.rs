//! The parts that the benchmarks share: the CPU time of processes, and tables of medians and spreads.

pub mod processors;
pub mod table;
