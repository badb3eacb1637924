//! Round robin over the routes in which a probe found rows. A route whose claims fail is backed off.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use tokio::time::Instant;

use super::backoff::{Backoffs, random};
use crate::store::Probe;

/// The first backoff of a route that gave way. It is about as long as a large claim takes.
const GIVE_WAY: Duration = Duration::from_millis(20);

/// The index of a route that has rows to claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Found {
    Due(usize),
    Expired(usize),
}

impl Found {
    pub(crate) fn route(self) -> usize {
        match self {
            Self::Due(route) | Self::Expired(route) => route,
        }
    }
}

/// The routes that the last probe found and that the relay has not yet claimed from.
#[derive(Debug, Default)]
pub(crate) struct Round {
    found: VecDeque<Found>,
    /// The sequence number of each route's last claim. A route that was held back by its handler's limits keeps its number, so it goes
    /// before that handler's other routes in the next round.
    last_claims: HashMap<usize, u64>,
    claims: u64,
    /// Whether routes that have not been claimed from are shuffled. A short run may not reach all of them.
    shuffles: bool,
    /// The number of rows claimed in this round.
    claimed: usize,
    /// Routes whose claims were refused or gave way, each with the time of its next try. They are skipped until then, so that they
    /// don't slow down the other routes.
    backed_off: Backoffs<usize>,
    began: Option<Instant>,
}

impl Round {
    pub(crate) fn new(shuffles: bool) -> Self {
        Self {
            shuffles,
            ..Self::default()
        }
    }

    /// Starts a round. Routes with expired leases go first, because their rows have waited longest. Due routes go in rotation.
    pub(crate) fn begin(&mut self, probe: &Probe) {
        let now = Instant::now();
        // Forget routes that have no rows. No claim would ever end their backoff, and an idle relay would probe repeatedly.
        self.backed_off.retain(|route| {
            probe.is_due(*route) || probe.expired().any(|expired| expired == *route)
        });
        self.began = Some(now);
        let is_eligible = |route: &usize| self.backed_off.is_due(*route, now);
        let expired: Vec<_> = probe
            .expired()
            .filter(is_eligible)
            .map(Found::Expired)
            .collect();
        let due = probe.due.iter().map(|(route, _)| *route);
        let mut due: Vec<_> = due.filter(is_eligible).collect();
        let chance = || self.shuffles.then(|| random().to_bits());
        due.sort_by_cached_key(|route| (self.last_claims.get(route), chance()));
        let due = due.into_iter().map(Found::Due);
        self.found = expired.into_iter().chain(due).collect();
        self.claimed = 0;
    }

    /// Starts a round with these routes, without a probe. Returns false if any route is backed off.
    pub(crate) fn begin_with(&mut self, routes: &[usize]) -> bool {
        let is_eligible = self.backed_off.is_empty() && !routes.is_empty();
        if is_eligible {
            self.found = routes.iter().copied().map(Found::Due).collect();
            self.claimed = 0;
        }
        is_eligible
    }

    pub(crate) fn next(&mut self) -> Option<Found> {
        self.found.pop_front()
    }

    /// The routes that come next, up to the first one that has expired leases or whose last claim failed.
    pub(crate) fn next_due(&self) -> impl Iterator<Item = usize> {
        self.found.iter().map_while(|found| match *found {
            Found::Due(route) if !self.backed_off.has_failed(route) => Some(route),
            _ => None,
        })
    }

    pub(crate) fn has_expired(&self) -> bool {
        self.found
            .iter()
            .any(|found| matches!(found, Found::Expired(_)))
    }

    /// Ends the round early.
    pub(crate) fn clear(&mut self) {
        self.found.clear();
    }

    pub(crate) fn is_over(&self) -> bool {
        self.found.is_empty()
    }

    /// The number of routes that remain in this round.
    pub(crate) fn left(&self) -> usize {
        self.found.len()
    }

    /// Whether the round has ended without claiming a row.
    pub(crate) fn is_empty_round(&self) -> bool {
        self.is_over() && self.claimed == 0
    }

    /// Records that a claim from this route returned `claimed` rows.
    pub(crate) fn served(&mut self, found: Found, claimed: usize) {
        self.backed_off.retain(|route| *route != found.route());
        self.claimed += claimed;
        if let Found::Due(route) = found {
            self.claims += 1;
            self.last_claims.insert(route, self.claims);
        }
    }

    /// Claims from the route once more in this round.
    pub(crate) fn again(&mut self, found: Found) {
        self.found.push_back(found);
    }

    /// Claims from the route next.
    pub(crate) fn at_once(&mut self, found: Found) {
        self.found.push_front(found);
    }

    /// Skips the route for a while, because the database refused a claim from it.
    pub(crate) fn back_off(&mut self, found: Found) {
        self.backed_off
            .failed(&[found.route()], Duration::ZERO, Instant::now());
    }

    /// Skips the route because other relays are claiming from it: briefly at first, and for longer each time.
    pub(crate) fn give_way(&mut self, found: Found) {
        self.backed_off
            .postpone(found.route(), GIVE_WAY, Instant::now());
    }

    /// The time until the earliest backoff ends.
    pub(crate) fn back_off_ends(&self) -> Option<Duration> {
        Some(self.backed_off.next_after(self.began?)? - Instant::now())
    }
}
