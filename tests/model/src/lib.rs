//! A model of the outbox's protocol, small enough to be searched exhaustively.
//!
//! [`row`] defines the state transitions of one row as a pure function. The models explore what relays, operators and faults can do
//! to rows, and the conformance suite compares the real stores with that function.

pub mod lanes;
pub mod leases;
pub mod row;
pub mod search;
pub mod spread;
