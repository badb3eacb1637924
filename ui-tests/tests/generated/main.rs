//! Generates programs with and without mistakes, and holds the compiler's verdict on each against a reference.

mod lints;
mod omissions;
mod round_trips;
mod routers;
