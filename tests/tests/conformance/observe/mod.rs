//! Metrics, traces and logs.

mod failing;
mod log;
mod metrics;
mod span_conventions;
mod trace_setups;
mod traces;
mod tracing_spans;
mod unrouted;
