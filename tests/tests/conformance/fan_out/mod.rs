//! Topics with several subscribers.

mod subscribers;
pub(crate) mod subscriptions;
mod amendments;
