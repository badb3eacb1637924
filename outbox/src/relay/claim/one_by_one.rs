//! Recovery from a claim that the database refuses.
//!
//! A single row can cause the refusal, through an unreadable value or an error in a trigger, and the error does not name the row. The
//! relay therefore lists only the ids of the route's rows, and bisects the list until it has isolated the refused row. That row stays
//! in the table and is retried periodically, while the other rows are delivered.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    time::Duration,
};

use tokio::time::Instant;
use uuid::Uuid;

use super::Claimer;
use crate::{
    Error,
    relay::{
        Mode,
        connection::with_session,
        scheduler::{
            backoff::Backoff,
            claim_size::{RouteClaim, claim_size},
            round_robin::Found,
        },
        support::log_limit::LogLimiter,
    },
    store::{Claim, Listing, Probe},
};

/// The most refused claims for one route in a round. If the route reaches this limit without a claimed row, it is backed off.
const MAX_REFUSALS: usize = 20;

/// How many refused rows are retried at a time. Retries are at most `LONGEST_PAUSE` apart.
const RETRIED_AT_ONCE: usize = 8;
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// With this many refused rows, the whole route counts as refused, and the relay stops searching it for other rows.
const MAX_REFUSED: usize = 1_000;

/// The routes in which a claim was refused, and what is known about their rows.
#[derive(Debug, Default)]
pub(super) struct Refused {
    of: HashMap<Found, RefusedRoute>,
    /// Routes for which even the probe fails.
    unseen: Vec<usize>,
    names: LogLimiter,
    last: Option<Error>,
}

#[derive(Debug)]
struct RefusedRoute {
    /// The rows that were refused when claimed alone, least recently refused first.
    known: VecDeque<Uuid>,
    again_at: Instant,
    backoff: Backoff,
}

impl Refused {
    /// Switches the route to claiming by id. Returns false if it had already been switched.
    pub(super) fn begin(&mut self, found: Found) -> bool {
        let new = !self.has(found);
        self.of.entry(found).or_insert_with(|| RefusedRoute {
            known: VecDeque::new(),
            again_at: Instant::now(),
            backoff: Backoff::up_to(LONGEST_PAUSE),
        });
        new
    }

    pub(super) fn has(&self, found: Found) -> bool {
        !self.of.is_empty() && self.of.contains_key(&found)
    }

    /// Takes the error of the most recently refused row.
    pub(super) fn take_error(&mut self) -> Option<Error> {
        self.last.take()
    }
}

impl RefusedRoute {
    /// Chooses at most `most` of the `listed` rows to claim, and returns them as `[previously refused, new]`. `all` is true if the
    /// list is complete.
    fn choose(&mut self, mut listed: Vec<Uuid>, all: bool, most: usize) -> [Vec<Uuid>; 2] {
        if all {
            // Another relay or an operator has dealt with the rows that are missing from the list.
            let there: HashSet<_> = listed.iter().collect();
            self.known.retain(|id| there.contains(id));
        }
        let mut again = Vec::new();
        if self.again_at <= Instant::now() && !self.known.is_empty() {
            again.extend(self.known.iter().copied().take(RETRIED_AT_ONCE.min(most)));
            self.again_at = Instant::now() + self.backoff.next();
        }
        if self.known.len() < MAX_REFUSED {
            let known: HashSet<_> = self.known.iter().collect();
            listed.retain(|id| !known.contains(id));
            listed.truncate(most - again.len());
        } else {
            listed.clear();
        }
        [again, listed]
    }

    /// Records that these rows were not refused. If any of them had been refused before, the remaining refused rows are retried
    /// immediately.
    fn worked(&mut self, ids: &[Uuid]) {
        let before = self.known.len();
        self.known.retain(|id| !ids.contains(id));
        if self.known.len() < before {
            self.again_at = Instant::now();
            self.backoff.reset();
        }
    }

    /// Records that this row was refused when claimed alone. Returns false if that was already known.
    fn add(&mut self, id: Uuid) -> bool {
        let known = self.known.iter().position(|known| *known == id);
        let new = known.and_then(|at| self.known.remove(at)).is_none();
        self.known.push_back(id);
        new
    }
}

impl Claimer<'_> {
    /// Claims by id from a route in which a claim was refused.
    pub(super) async fn claim_one_by_one(
        &mut self,
        found: Found,
        inputs: &RouteClaim,
        is_exclusive: bool,
    ) -> Result<usize, Error> {
        let prefetch = inputs.prefetch;
        let rows = claim_size(inputs);
        let behind = self.refused.of.get(&found).map_or(0, |of| of.known.len());
        let (mut claim, _) = self.request(found.route(), inputs);
        claim.limit = u32::try_from(rows + behind).unwrap_or(u32::MAX);
        let listing = match found {
            Found::Due(_) => Listing::Due,
            Found::Expired(_) => Listing::Expired,
        };
        let listed = with_session!(self.connection, "claiming messages", |session| session
            .list(&claim, listing))?;
        let all = listed.len() < claim.limit as usize;
        let Some(of) = self.refused.of.get_mut(&found) else {
            return Ok(0);
        };
        let [again, new] = of.choose(listed, all, rows);
        let patience = match self.run.mode {
            Mode::Serve => MAX_REFUSALS,
            // A drain does not come back to the route later.
            Mode::Drain => usize::MAX,
        };
        let mut claimed = 0;
        let mut refusals = 0;
        let mut lists = vec![new, again];
        while refusals < patience
            && !self.admission.permits.is_isolating()
            && !self.run.stop.is_cancelled()
            && self.admission.budgets[found.route()].has_room()
            && let Some(mut ids) = lists.pop()
        {
            let reserved = self.admission.budgets[found.route()].reserve(1);
            let claim = self.claim_of(found.route(), ids.len().min(reserved.rows), &reserved);
            let most = self.largest_rows_in(&claim);
            if ids.len() > most {
                lists.push(ids.split_off(most));
            }
            let error = match self
                .take_listed(found, &claim, &ids, prefetch, is_exclusive)
                .await
            {
                Ok(taken) => {
                    claimed += taken;
                    if let Some(of) = self.refused.of.get_mut(&found) {
                        of.worked(&ids);
                    }
                    continue;
                }
                Err(error) => error,
            };
            if self.connection.affects_all(&error) {
                return Err(error);
            }
            refusals += 1;
            if ids.len() > 1 {
                let half = ids.split_off(ids.len() / 2);
                lists.extend([half, ids]);
            } else if let Some(id) = ids.pop() {
                self.leave_behind(found, id, error);
            }
        }
        if claimed == 0 && refusals >= patience {
            self.round.back_off(found);
        }
        let done = |of: &RefusedRoute| refusals == 0 && of.known.is_empty();
        if self.refused.of.get(&found).is_some_and(done) {
            self.refused.of.remove(&found);
        }
        Ok(claimed)
    }

    /// How many listed rows the claim may take. A list has no sizes, because reading one may be what fails.
    pub(super) fn largest_rows_in(&self, claim: &Claim) -> usize {
        (claim.bytes as usize / self.run.setup.outbox.settings().max_payload).max(1)
    }

    pub(super) async fn take_listed(
        &mut self,
        found: Found,
        claim: &Claim,
        ids: &[Uuid],
        prefetch: usize,
        is_exclusive: bool,
    ) -> Result<usize, Error> {
        if ids.is_empty() {
            return Ok(0);
        }
        let route = found.route();
        let retry = self.run.setup.served[route].retry;
        let alone = is_exclusive && self.admission.in_flight.is_idle();
        let sent = Instant::now();
        let taken = with_session!(self.connection, "claiming messages", |session| session
            .claim_listed(claim, ids, &retry, alone))?;
        Ok(self.accept(route, taken, prefetch, claim, sent))
    }

    fn leave_behind(&mut self, found: Found, id: Uuid, error: Error) {
        let topic = self.run.setup.served[found.route()].name;
        let Some(of) = self.refused.of.get_mut(&found) else {
            return;
        };
        if of.add(id) && self.refused.names.allow("messages that can't be claimed") {
            tracing::warn!(%id, topic, "failed to claim the message, will skip it and retry later: {error}");
        }
        let why = match of.known.len() - 1 {
            0 => format!("message {id} can't be claimed: {error}"),
            others => format!("message {id} and {others} more can't be claimed: {error}"),
        };
        let doing = self.claiming_topic(found.route());
        self.run.setup.health_state.note(doing, Err(why));
        self.refused.last = Some(error);
    }

    /// Whether the database refuses some rows of this route's topic.
    pub(super) fn leaves_behind(&self, route: usize) -> bool {
        let routes = self.run.setup.routes();
        let mut refused = self.refused.of.keys();
        refused.any(|found| routes[found.route()].queue == routes[route].queue)
    }

    /// Forgets the routes that have nothing left to claim.
    pub(super) fn forget_refused(&mut self, probe: &Probe) {
        if self.refused.of.is_empty() {
            return;
        }
        let is_there = |found: Found| match found {
            Found::Due(route) => probe.is_due(route),
            Found::Expired(route) => probe.expired().any(|expired| expired == route),
        };
        let found: Vec<_> = self.refused.of.keys().copied().collect();
        for gone in found.into_iter().filter(|found| !is_there(*found)) {
            self.refused.of.remove(&gone);
            if !self.leaves_behind(gone.route()) {
                self.note(self.claiming_topic(gone.route()), Ok(()));
            }
        }
    }

    /// Probes each route separately after the combined probe was refused, so that one bad route does not stop the others.
    pub(super) async fn probe_one_by_one(&mut self, refused: Error) -> Result<Probe, Error> {
        let routes = self.run.setup.routes();
        let cutoff = self.cutoff;
        let mut all = Probe::default();
        let mut unseen = Vec::new();
        for n in 0..routes.len() {
            let watermarks = [self.watermarks.of(n)];
            let probe = with_session!(self.connection, "looking for due messages", |session| {
                session.probe(&routes[n..=n], &watermarks, cutoff)
            });
            match probe {
                Ok(probe) => {
                    all.now = probe.now;
                    all.due.extend(probe.due.iter().map(|(_, at)| (n, *at)));
                    let leased = probe.leased.iter().map(|(_, at)| (n, *at));
                    all.leased.extend(leased);
                    for mut withheld in probe.withheld {
                        withheld.route = n;
                        all.withheld.push(withheld);
                    }
                    all.next = [all.next, probe.next].into_iter().flatten().min();
                }
                Err(error) if self.connection.is_usable() => unseen.push((n, error)),
                Err(error) => return Err(error),
            }
        }
        if unseen.len() == routes.len() {
            return Err(refused);
        }
        for (n, error) in &unseen {
            self.note(self.claiming_topic(*n), Err(error));
        }
        self.refused.unseen = unseen.into_iter().map(|(n, _)| n).collect();
        Ok(all)
    }

    /// Records that the combined probe of all routes succeeded.
    pub(super) fn all_seen(&mut self) {
        for route in std::mem::take(&mut self.refused.unseen) {
            self.note(self.claiming_topic(route), Ok(()));
        }
    }
}
