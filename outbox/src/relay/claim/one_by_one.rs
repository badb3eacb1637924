//! When the database refuses a claim: one row may be to blame, by a value that can't be read or a trigger's error, and the
//! error names none. So the rows of that route are listed by their ids alone and claimed by halves, until what is refused
//! stands alone. That stays behind and is tried again now and then; its neighbours are delivered.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    time::{Duration, Instant},
};

use uuid::Uuid;

use super::{Claimer, Found, capacity::Room};
use crate::{
    Error,
    relay::{
        Mode,
        backoff::Backoff,
        connection::{Connection, with_session},
        log_limit::LogLimiter,
    },
    store::{Fault, Probe},
};

/// How many refusals a route may cost in one turn. If nothing else came of it, the route is backed off.
const MAX_REFUSALS: usize = 20;

/// So many rows that were refused are tried again at a time, at most so far apart.
const RETRIED_AT_ONCE: usize = 8;
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// A route that has this many of them is refused as a whole: the relay looks for nothing else behind them.
const MAX_REFUSED: usize = 1_000;

/// The routes in which a claim was refused, with what is known of their rows.
#[derive(Debug, Default)]
pub(super) struct Refused {
    of: HashMap<Found, Rows>,
    /// Routes that not even a look at them gets an answer from.
    unseen: Vec<usize>,
    names: LogLimiter,
    last: Option<Error>,
}

#[derive(Debug)]
struct Rows {
    /// Those that are refused by themselves, the longest ago first.
    known: VecDeque<Uuid>,
    again_at: Instant,
    backoff: Backoff,
}

impl Refused {
    /// From now on the rows of this route are claimed one by one; false if they are already.
    pub(super) fn begin(&mut self, found: Found) -> bool {
        let new = !self.has(found);
        self.of.entry(found).or_insert_with(|| Rows {
            known: VecDeque::new(),
            again_at: Instant::now(),
            backoff: Backoff::up_to(LONGEST_PAUSE),
        });
        new
    }

    pub(super) fn has(&self, found: Found) -> bool {
        !self.of.is_empty() && self.of.contains_key(&found)
    }

    /// The error of the last row that was left behind.
    pub(super) fn take_error(&mut self) -> Option<Error> {
        self.last.take()
    }
}

impl Rows {
    /// Which of the listed ones to claim now, at most `most`: some that were refused before, and new ones. `all` is whether
    /// there are no others.
    fn choose(&mut self, mut listed: Vec<Uuid>, all: bool, most: usize) -> [Vec<Uuid>; 2] {
        if all {
            // Another relay or an operator has dealt with those that are not there.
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

    /// These were not refused. If some of them had been before, the others may have their chance, too.
    fn worked(&mut self, ids: &[Uuid]) {
        let before = self.known.len();
        self.known.retain(|id| !ids.contains(id));
        if self.known.len() < before {
            self.again_at = Instant::now();
            self.backoff.reset();
        }
    }

    /// This one was refused by itself; false if that was known.
    fn add(&mut self, id: Uuid) -> bool {
        let known = self.known.iter().position(|known| *known == id);
        let new = known.and_then(|at| self.known.remove(at)).is_none();
        self.known.push_back(id);
        new
    }
}

impl<S: Send + Sync + 'static> Claimer<'_, S> {
    /// Claims from a route in which a claim was refused.
    pub(super) async fn claim_one_by_one(
        &mut self,
        found: Found,
        allowance: usize,
    ) -> Result<usize, Error> {
        let Room { filling, rows } = self.room(found, allowance);
        let behind = self.refused.of.get(&found).map_or(0, |of| of.known.len());
        let claim = self.request(found.route(), rows + behind);
        let expired = matches!(found, Found::Expired(_));
        let listed = with_session!(self.connection, "claiming messages", |session| session
            .list(&claim, expired))?;
        let all = listed.len() < claim.limit as usize;
        let Some(of) = self.refused.of.get_mut(&found) else {
            return Ok(0);
        };
        let [again, new] = of.choose(listed, all, rows);
        let patience = match self.run.mode {
            Mode::Serve => MAX_REFUSALS,
            // It takes no second look.
            Mode::Drain => usize::MAX,
        };
        let (mut claimed, mut refusals, mut lists) = (0, 0, vec![new, again]);
        while refusals < patience
            && !self.isolation.runs()
            && !self.run.stop.is_cancelled()
            && let Some(mut ids) = lists.pop()
        {
            let error = match self.take_listed(found, &ids, filling).await {
                Ok(taken) => {
                    claimed += taken;
                    if let Some(of) = self.refused.of.get_mut(&found) {
                        of.worked(&ids);
                    }
                    continue;
                }
                Err(error) => error,
            };
            if matches!(
                self.connection.fault(&error),
                Fault::Connection | Fault::Busy
            ) {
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
        let done = |of: &Rows| refusals == 0 && of.known.is_empty();
        if self.refused.of.get(&found).is_some_and(done) {
            self.refused.of.remove(&found);
        }
        Ok(claimed)
    }

    async fn take_listed(
        &mut self,
        found: Found,
        ids: &[Uuid],
        filling: usize,
    ) -> Result<usize, Error> {
        if ids.is_empty() {
            return Ok(0);
        }
        let route = found.route();
        let claim = self.request(route, ids.len());
        let retry = self.run.setup.served[route].retry;
        let alone = self.run.in_flight.is_empty();
        let sent = Instant::now();
        let taken = with_session!(self.connection, "claiming messages", |session| session
            .claim_listed(&claim, ids, &retry, alone))?;
        Ok(self.accept(route, taken, filling, &claim, sent))
    }

    fn leave_behind(&mut self, found: Found, id: Uuid, error: Error) {
        let topic = self.run.setup.routes[found.route()].topic;
        let Some(of) = self.refused.of.get_mut(&found) else {
            return;
        };
        if of.add(id) && self.refused.names.allow("messages that stay behind") {
            tracing::warn!(%id, topic, "the message can't be claimed and stays behind: {error}");
        }
        let why = match of.known.len() - 1 {
            0 => format!("message {id} stays behind: {error}"),
            others => format!("message {id} stays behind, and {others} more: {error}"),
        };
        let doing = self.claiming_topic(found.route());
        self.run.setup.health_state.note(doing, Err(why));
        self.refused.last = Some(error);
    }

    /// Whether claims from the topic of this route are refused for some of its rows.
    pub(super) fn leaves_behind(&self, route: usize) -> bool {
        let routes = self.run.setup.routes();
        let mut refused = self.refused.of.keys();
        refused.any(|found| routes[found.route()].topic == routes[route].topic)
    }

    /// Forgets the routes in which nothing is left to claim.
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

    /// Looks at each route by itself, after a look at all of them was refused: the others go on.
    pub(super) async fn probe_one_by_one(&mut self, refused: Error) -> Result<Probe, Error> {
        let (routes, cutoff) = (self.run.setup.routes(), self.cutoff);
        let (mut all, mut unseen) = (Probe::default(), Vec::new());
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
                    all.paused.extend(probe.paused.iter().map(|_| n));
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

    /// A look at all routes works.
    pub(super) fn all_seen(&mut self) {
        for route in std::mem::take(&mut self.refused.unseen) {
            self.note(self.claiming_topic(route), Ok(()));
        }
    }
}
