//! Tests of the web page against real databases, both in a browser and with plain HTTP requests.
#![cfg(unix)]

mod actions;
mod blocked_keys;
mod browser;
mod bulk;
mod cause;
mod colleagues;
mod corrections;
mod desk;
mod details;
mod diagnosis;
mod forms;
mod guards;
mod keys;
mod lists;
mod local;
mod looks;
mod markup;
mod message;
mod mounting;
mod navigation;
mod overview;
mod pauses;
mod pictures;
mod reading;
mod reasons;
mod refresh;
mod retries;
mod selections;
mod shop;
mod stuck;
mod subscribers;
mod traffic;
