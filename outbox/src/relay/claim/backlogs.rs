//! Routes with a backlog, from which all relays claim as fast as they can.
//!
//! Claims that run at the same time walk over each other's rows: with fifty of them, that is most of what the database does. So a claim
//! from a backlog gives way if several others are under way, and its relay comes back a little later.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use crate::store::{Claim, Probe};

/// Smaller claims are soon walked over, and spend their time waiting for their commit: many of them have to run at once.
const LARGE: usize = 100;

/// The backlog of each route that has one.
#[derive(Debug, Default)]
pub(super) struct Backlogs(HashMap<usize, Backlog>);

#[derive(Debug)]
struct Backlog {
    /// When a claim last got all that it asked for.
    seen_at: Instant,
    /// The most rows that one claim has brought.
    largest: usize,
}

impl Backlogs {
    /// Whether a claim of so many rows gives way. After a large claim all do, or the relay would take the backlog by the small claims
    /// that fill the rest of its room. Not for longer than `patience`: the others may hang.
    pub(super) fn gives_way(&self, route: usize, rows: usize, patience: Duration) -> bool {
        self.0.get(&route).is_some_and(|backlog| {
            rows.max(backlog.largest) >= LARGE && backlog.seen_at.elapsed() < patience
        })
    }

    /// Whether a claim that has brought so many rows may have given way.
    pub(super) fn gave_way(&self, route: usize, rows: usize) -> bool {
        rows == 0 && self.0.contains_key(&route)
    }

    /// A claim has brought so many rows.
    pub(super) fn claimed(&mut self, route: usize, claim: &Claim, rows: usize) {
        if rows >= claim.limit as usize {
            let before = self.0.get(&route).map_or(0, |backlog| backlog.largest);
            let backlog = Backlog {
                seen_at: Instant::now(),
                largest: rows.max(before),
            };
            self.0.insert(route, backlog);
        } else if rows > 0 || !claim.gives_way {
            self.0.remove(&route);
        }
    }

    /// Forgets the routes in which nothing is due.
    pub(super) fn probed(&mut self, probe: &Probe) {
        self.0.retain(|route, _| probe.is_due(*route));
    }
}
