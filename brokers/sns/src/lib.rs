#![doc = include_str!("../README.md")]

mod call;
mod check;
mod entry;
mod failure;
mod sns;
mod sqs;

pub use self::{sns::Sns, sqs::Sqs};

/// Maximum number of messages in one call.
const BATCH: usize = 10;
