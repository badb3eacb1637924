//! How far each schedule is, and how it moves on.
//!
//! It stands among the duties of relays: `held_until` says until when all ticks are dealt with, and nobody holds it. Relays that know of no schedules leave
//! such rows alone, as they ask for duties by their names.

use std::collections::HashMap;

use super::{DbTime, Envelope};
use crate::Error;

/// What the database knows of schedules.
#[derive(Debug)]
pub(crate) struct LastTicks {
    pub(crate) now: DbTime,
    /// The time in each row of any schedule, by the row's name. A row that was asked for and is missing is created with `now`.
    pub(crate) last: HashMap<String, DbTime>,
}

/// A step of a schedule, with the messages that it publishes.
#[derive(Debug)]
pub(crate) struct NextTick<'a> {
    pub(crate) schedule: &'a str,
    /// How far the schedule is, as this relay knows it.
    pub(crate) from: DbTime,
    pub(crate) to: DbTime,
    pub(crate) messages: &'a [Envelope],
}

/// Whether the messages were published. They were not if another relay has made a step since, or if they are refused.
pub(crate) type Ticked = Result<bool, Error>;
