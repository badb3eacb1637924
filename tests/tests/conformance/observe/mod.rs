//! Metrics, traces and logs.

mod failing;
mod metrics;
mod traces;
mod tracing_spans;
