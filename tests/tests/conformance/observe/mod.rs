//! Metrics, traces and logs.

mod failing;
mod metrics;
mod span_conventions;
mod traces;
mod tracing_spans;
mod unrouted;
