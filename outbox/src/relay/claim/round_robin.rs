//! Round robin over the routes in which a probe found rows. A route whose claims fail is backed off.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use crate::{
    relay::backoff::{Backoff, random},
    store::Probe,
};

/// The first backoff of a route that gave way. It is about as long as a large claim takes.
const GIVE_WAY: Duration = Duration::from_millis(20);

/// The index of a route that has rows to claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Found {
    Due(usize),
    Expired(usize),
}

impl Found {
    pub(super) fn route(self) -> usize {
        match self {
            Self::Due(route) | Self::Expired(route) => route,
        }
    }
}

/// The routes that the last probe found and that the relay has not yet claimed from.
#[derive(Debug, Default)]
pub(super) struct Round {
    found: VecDeque<Found>,
    /// The sequence number of each route's last turn. A route that was held back by its handler's limits keeps its number, so it goes
    /// before that handler's other routes in the next round.
    last_turns: HashMap<usize, u64>,
    turns: u64,
    /// Whether routes that have not had a turn are shuffled. A short run may not reach all of them.
    shuffles: bool,
    /// The number of rows claimed in this round.
    claimed: usize,
    /// Routes whose claims were refused or gave way, each with the time of its next try. They are skipped until then, so that they
    /// don't slow down the other routes.
    backed_off: HashMap<usize, (Instant, Backoff)>,
}

impl Round {
    pub(super) fn new(shuffles: bool) -> Self {
        Self {
            shuffles,
            ..Self::default()
        }
    }

    /// Starts a round. Routes with expired leases go first, because their rows have waited longest, unless `others_first` is set. Due
    /// routes go in rotation.
    pub(super) fn begin(&mut self, probe: &Probe, others_first: bool) {
        let now = Instant::now();
        // Forget routes that have no rows. No claim would ever end their backoff, and an idle relay would probe repeatedly.
        self.backed_off.retain(|route, _| {
            probe.is_due(*route) || probe.expired().any(|expired| expired == *route)
        });
        let is_eligible = |route: &usize| {
            self.backed_off
                .get(route)
                .is_none_or(|(until, _)| *until <= now)
        };
        let expired: Vec<_> = probe
            .expired()
            .filter(is_eligible)
            .map(Found::Expired)
            .collect();
        let due = probe.due.iter().map(|(route, _)| *route);
        let mut due: Vec<_> = due.filter(is_eligible).collect();
        let chance = || self.shuffles.then(|| random().to_bits());
        due.sort_by_cached_key(|route| (self.last_turns.get(route), chance()));
        let due = due.into_iter().map(Found::Due);
        self.found = if others_first {
            due.chain(expired).collect()
        } else {
            expired.into_iter().chain(due).collect()
        };
        self.claimed = 0;
    }

    /// Starts a round with these routes, without a probe. Returns false if any route is backed off.
    pub(super) fn begin_with(&mut self, routes: &[usize]) -> bool {
        let is_eligible = self.backed_off.is_empty() && !routes.is_empty();
        if is_eligible {
            self.found = routes.iter().copied().map(Found::Due).collect();
            self.claimed = 0;
        }
        is_eligible
    }

    pub(super) fn next(&mut self) -> Option<Found> {
        self.found.pop_front()
    }

    pub(super) fn first_is_expired(&self) -> bool {
        matches!(self.found.front(), Some(Found::Expired(_)))
    }

    pub(super) fn has_expired(&self) -> bool {
        self.expired().next().is_some()
    }

    /// The routes with expired leases that remain in this round.
    pub(super) fn expired(&self) -> impl Iterator<Item = usize> {
        self.found.iter().filter_map(|found| match found {
            Found::Expired(route) => Some(*route),
            Found::Due(_) => None,
        })
    }

    /// Ends the round early.
    pub(super) fn clear(&mut self) {
        self.found.clear();
    }

    pub(super) fn is_over(&self) -> bool {
        self.found.is_empty()
    }

    /// The number of turns that remain in this round.
    pub(super) fn left(&self) -> usize {
        self.found.len()
    }

    /// Whether the round has ended without claiming a row.
    pub(super) fn is_empty_round(&self) -> bool {
        self.is_over() && self.claimed == 0
    }

    /// Records that a claim from this route returned `claimed` rows.
    pub(super) fn served(&mut self, found: Found, claimed: usize) {
        self.backed_off.remove(&found.route());
        self.claimed += claimed;
        if let Found::Due(route) = found {
            self.turns += 1;
            self.last_turns.insert(route, self.turns);
        }
    }

    /// Gives the route another turn in this round.
    pub(super) fn again(&mut self, found: Found) {
        self.found.push_back(found);
    }

    /// Gives the route the next turn.
    pub(super) fn at_once(&mut self, found: Found) {
        self.found.push_front(found);
    }

    /// Skips the route for a while, because the database refused a claim from it.
    pub(super) fn back_off(&mut self, found: Found) {
        self.skip(found, Backoff::default());
    }

    /// Skips the route because other relays are claiming from it: briefly at first, and for longer each time.
    pub(super) fn give_way(&mut self, found: Found) {
        self.skip(found, Backoff::starting_at(GIVE_WAY));
    }

    fn skip(&mut self, found: Found, first: Backoff) {
        let (until, backoff) = self
            .backed_off
            .entry(found.route())
            .or_insert_with(|| (Instant::now(), first));
        *until = Instant::now() + backoff.next();
    }

    /// The time until the earliest backoff ends.
    pub(super) fn back_off_ends(&self) -> Option<Duration> {
        let now = Instant::now();
        self.backed_off
            .values()
            .map(|(until, _)| until.saturating_duration_since(now))
            .min()
    }
}
