//! Topics with several subscribers.

mod amendments;
mod dedup_keys;
mod second_handler;
mod subscribers;
mod subscriptions;
