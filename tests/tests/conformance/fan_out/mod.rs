//! Topics with several subscribers.

mod amendments;
mod dedup_keys;
mod enum_readers;
mod newcomers;
mod second_handler;
mod subscribers;
mod subscriptions;
