//! The page as people use it: in a browser, against real databases; and its answers, as a browser or a stranger gets them.
#![cfg(unix)]

mod browser;
mod cause;
mod guards;
mod local;
mod looks;
mod markup;
mod message;
mod mounting;
mod pictures;
mod shop;
mod stuck;
