//! Helpers for testing an application against its real database.
// The examples on this page need the `sqlite` feature to compile.
#![cfg_attr(
    any(not(doctest), feature = "sqlite"),
    doc = include_str!("../../docs/start/testing.md")
)]

mod kit;
mod receive;
mod recording;
mod rigged;
mod undelivered;

pub use self::{
    kit::{Kit, Outcome},
    recording::{Recording, Sent},
    undelivered::{Undelivered, published, published_to, undelivered, undelivered_in},
};
