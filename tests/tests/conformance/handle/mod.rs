//! Handlers and sinks: batches, effects that happen once, and unavailable dependencies.

mod batch_effects;
mod batches;
mod duplicate_deliveries;
mod effects;
mod error_details;
mod error_texts;
mod forwards;
mod inbox;
mod overlapping_waits;
mod sink_checks;
mod unavailable;
mod unavailable_until;
