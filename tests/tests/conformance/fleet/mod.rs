//! Several relays with many topics: what they cost, and how they divide the work.

mod connections;
mod cost;
mod drains;
mod handover;
mod responder;
mod service;
