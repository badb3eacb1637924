//! Topics with several subscribers.

mod amendments;
mod second_handler;
mod subscribers;
mod subscriptions;
