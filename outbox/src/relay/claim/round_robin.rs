//! Round robin over the routes in which a probe found something; a route whose claims fail is backed off.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use crate::{
    relay::backoff::{Backoff, random},
    store::Probe,
};

/// About as long as a large claim takes.
const GIVE_WAY: Duration = Duration::from_millis(20);

/// A route, by its position, with rows to claim.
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

/// What the last probe found and the relay has not claimed from yet.
#[derive(Debug, Default)]
pub(super) struct Round {
    found: VecDeque<Found>,
    /// The number of each route's last turn. A route that its handler's limits have held back keeps its place, so that it comes
    /// before the other routes of that handler the next time.
    last_turns: HashMap<usize, u64>,
    turns: u64,
    /// Routes that had no turn yet come in a random order: a short run may not get to all of them.
    shuffles: bool,
    /// Rows that this round has brought.
    claimed: usize,
    /// Routes whose claims the database refuses or that gave way, each with the time of its next try. The others must
    /// not suffer for them.
    backed_off: HashMap<usize, (Instant, Backoff)>,
}

impl Round {
    pub(super) fn new(shuffles: bool) -> Self {
        Self {
            shuffles,
            ..Self::default()
        }
    }

    /// Begins a round. Expired leases come first, since they have waited longest; unless it is the
    /// others' turn. The rest goes in rotation.
    pub(super) fn begin(&mut self, probe: &Probe, others_first: bool) {
        let now = Instant::now();
        // Without rows no claim would end the back-off, and an idle relay would look again and again.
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

    /// Begins a round of one route, without a probe; false if that route is backed off.
    pub(super) fn begin_with(&mut self, route: usize) -> bool {
        let is_eligible = !self.backed_off.contains_key(&route);
        if is_eligible {
            self.found = VecDeque::from([Found::Due(route)]);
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

    /// The routes with expired rows that still have their turn.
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

    /// How many routes still have their turn.
    pub(super) fn left(&self) -> usize {
        self.found.len()
    }

    /// Whether the whole round has brought nothing.
    pub(super) fn is_empty_round(&self) -> bool {
        self.is_over() && self.claimed == 0
    }

    /// A claim from this route brought this many rows.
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

    /// The database refused a claim from this route: it is skipped for a while.
    pub(super) fn back_off(&mut self, found: Found) {
        self.skip(found, Backoff::default());
    }

    /// Other relays claim from this route: it is skipped for a moment, and for longer each time.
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

    /// How long until a route may play again.
    pub(super) fn back_off_ends(&self) -> Option<Duration> {
        let now = Instant::now();
        self.backed_off
            .values()
            .map(|(until, _)| until.saturating_duration_since(now))
            .min()
    }
}
