//! Several relays with many topics: what they cost, and how they divide the work.

mod broken_replicas;
mod connections;
mod cost;
mod drains;
mod handler_kinds;
mod handover;
mod notify_queue;
mod service;
mod turns;
mod versions;
