//! Topics with several subscribers.

mod amendments;
mod subscribers;
pub(crate) mod subscriptions;
