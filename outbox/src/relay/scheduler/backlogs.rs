//! Tracks routes with a backlog, from which all relays claim as fast as they can.
//!
//! Concurrent claims scan past each other's rows. With sixteen relays, that is about half of the database's work. A claim from a
//! backlog therefore *gives way* if several other claims are running: it returns no rows, and its relay tries again a little later.
//! Shortly after release 0.1.4, sixteen relays drained a backlog 1.5 times as fast that way.
//!
//! A relay gives way for at most the length of one lease. It then claims anyway, in case the other relays are stuck. A drain never gives way.

use std::{collections::HashMap, time::Duration};

use tokio::time::Instant;

use crate::store::{Claim, Probe};

/// The smallest claim that gives way. Smaller claims are cheap to scan past and spend most of their time waiting for their commit, so
/// many of them need to run at once.
const LARGE: usize = 100;

/// The backlog of each route that has one.
#[derive(Debug, Default)]
pub(crate) struct Backlogs(HashMap<usize, Backlog>);

#[derive(Debug)]
struct Backlog {
    /// When a claim last returned as many rows as it asked for.
    seen_at: Instant,
    /// The most rows that a single claim has returned.
    largest: usize,
}

impl Backlogs {
    /// Whether a claim for `rows` rows should give way. After one large claim, all claims give way. Otherwise the relay would take the
    /// backlog through the small claims that top up its prefetch. The relay gives way for at most `patience`, because the other claims
    /// may be hanging.
    pub(crate) fn gives_way(&self, route: usize, rows: usize, patience: Duration) -> bool {
        self.0.get(&route).is_some_and(|backlog| {
            rows.max(backlog.largest) >= LARGE && backlog.seen_at.elapsed() < patience
        })
    }

    /// Whether a claim that returned `rows` rows may have given way.
    pub(crate) fn gave_way(&self, route: usize, rows: usize) -> bool {
        rows == 0 && self.has(route)
    }

    pub(crate) fn has(&self, route: usize) -> bool {
        self.0.contains_key(&route)
    }

    /// Records that a claim returned `rows` rows.
    pub(crate) fn claimed(&mut self, route: usize, claim: &Claim, rows: usize) {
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

    /// Forgets the routes that have no due rows.
    pub(crate) fn probed(&mut self, probe: &Probe) {
        self.0.retain(|route, _| probe.is_due(*route));
    }
}
