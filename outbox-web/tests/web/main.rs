//! Tests of the web page against real databases, both in a browser and with plain HTTP requests.
#![cfg(unix)]

mod actions;
mod blocked_keys;
mod browser;
mod cause;
mod diagnosis;
mod forms;
mod guards;
mod lists;
mod local;
mod looks;
mod markup;
mod message;
mod mounting;
mod pictures;
mod shop;
mod stuck;
mod traffic;
