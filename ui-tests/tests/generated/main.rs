//! Generates programs with and without mistakes, and holds the compiler's verdict on each against a reference.

mod round_trips;
mod routers;
