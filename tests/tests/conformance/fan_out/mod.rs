//! Topics with several subscribers.

mod amendments;
mod subscribers;
mod subscriptions;
