//! Claims: which rows are due, and taking them for one relay.

use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use super::{Address, DbTime, MessageVersion, row::Columns};
use crate::lifecycle::Retry;

/// What a relay asks on the connection by which it claims.
#[async_trait]
pub(crate) trait Claims {
    /// The database's clock.
    async fn now(&mut self) -> Result<DbTime, sqlx::Error>;

    /// Tells in one statement which routes have rows to claim, and when the next row is due.
    ///
    /// `cutoff` replaces the database's clock as the time up to which rows count as due. Rows before a
    /// route's watermark need not be looked at, nor leases that have not ended where a row is due or
    /// there is a cutoff.
    async fn probe(
        &mut self,
        routes: &[Route],
        watermarks: &[Watermark],
        cutoff: Option<DbTime>,
    ) -> Result<Probe, sqlx::Error>;

    /// Claims at most `limit` pending rows of the route, in the order they are due.
    async fn claim(&mut self, claim: &Claim) -> Result<Vec<Claimed>, sqlx::Error>;

    /// Claims rows whose lease expired, by what [`Retry::reclaim`] says of each: some run, at most one
    /// runs alone (if `alone` allows it), some are dead-lettered.
    async fn reclaim(
        &mut self,
        claim: &Claim,
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error>;
}

/// A topic and a version that a relay serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) topic: &'static str,
    pub(crate) version: MessageVersion,
}

/// What a relay asks of a claim.
#[derive(Debug, Clone)]
pub(crate) struct Claim {
    pub(crate) route: Route,
    /// At least 1.
    pub(crate) limit: u32,
    /// Drawn at random for this call, so that it never repeats for a row.
    pub(crate) token: Uuid,
    pub(crate) lease: Duration,
    /// See [`Claims::probe`].
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        expect(dead_code, reason = "SQLite has no use for watermarks")
    )]
    pub(crate) watermark: Watermark,
    /// See [`Claims::probe`].
    pub(crate) cutoff: Option<DbTime>,
    /// It may come back empty while several other relays claim from the route.
    pub(crate) gives_way: bool,
}

/// Where the index scans of a route begin; `None` is the very beginning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Watermark {
    /// Among pending rows, by the time from which they are due.
    pub(crate) due: Option<DbTime>,
    /// Among leased rows, by the end of the lease.
    pub(crate) lease: Option<DbTime>,
}

/// What an idle relay learns from one statement; routes by their position in the question.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    /// The time up to which rows counted as due.
    pub(crate) now: DbTime,
    /// Routes with pending rows that are due, and since when the first of them is.
    pub(crate) due: Vec<(usize, DbTime)>,
    /// Routes with leased rows, and when the first of these leases ends.
    pub(crate) leased: Vec<(usize, DbTime)>,
    /// Routes of paused topics; nothing is said about their rows.
    pub(crate) paused: Vec<usize>,
    /// Routes whose handlers have to wait for what they need, and for how long.
    pub(crate) waits: Vec<(usize, Duration)>,
    /// What there would be to say: when the first pending row is due, and when the first lease ends.
    withheld: Vec<(usize, Option<DbTime>, Option<DbTime>)>,
    /// How long until the next row is due or the next lease expires.
    pub(crate) next: Option<Duration>,
}

impl Probe {
    /// Reads one row per route: the time, when the first pending row is due, when the first lease ends,
    /// whether the topic is paused, and until when its handlers wait for what they need.
    pub(super) fn read(
        rows: &[impl Columns],
        paused: impl Fn(usize) -> Result<bool, sqlx::Error>,
    ) -> Result<Self, sqlx::Error> {
        let mut probe = Self::default();
        for (route, row) in rows.iter().enumerate() {
            probe.now = row.time(0)?;
            let (pending, lease) = (row.maybe_time(1)?, row.maybe_time(2)?);
            if let Some(until) = row.maybe_time(4)?.filter(|until| *until > probe.now) {
                probe.waits.push((route, until.since(probe.now)));
            }
            if paused(route)? {
                probe.paused.push(route);
                probe.withheld.push((route, pending, lease));
            } else {
                probe.add(route, pending, lease);
            }
        }
        Ok(probe)
    }

    /// Whether this route has pending rows that are due. Not for lanes, whose probes leave the order of their routes.
    pub(crate) fn is_due(&self, route: usize) -> bool {
        self.due
            .binary_search_by_key(&route, |(due, _)| *due)
            .is_ok()
    }

    /// For how long the handlers of this route wait for what they need.
    pub(crate) fn waits_for(&self, route: usize) -> Option<Duration> {
        let mut waits = self.waits.iter().filter(|(waits, _)| *waits == route);
        waits.next().map(|(_, left)| *left)
    }

    /// The same as if no topic were paused.
    pub(crate) fn despite_pauses(mut self) -> Self {
        self.paused.clear();
        for (route, pending, lease) in std::mem::take(&mut self.withheld) {
            self.add(route, pending, lease);
        }
        self
    }

    fn add(&mut self, route: usize, pending: Option<DbTime>, lease: Option<DbTime>) {
        match pending {
            Some(due_at) if due_at <= self.now => self.due.push((route, due_at)),
            at => self.expect(at),
        }
        if let Some(ends_at) = lease {
            self.leased.push((route, ends_at));
            if ends_at > self.now {
                self.expect(lease);
            }
        }
    }

    fn expect(&mut self, at: Option<DbTime>) {
        let away = at.map(|at| at.since(self.now));
        self.next = [self.next, away].into_iter().flatten().min();
    }

    /// Leaves out the due routes whose first row has not been due for as long as it waits for others.
    pub(crate) fn linger(&mut self, lingers: impl Fn(usize) -> Duration) {
        let mut later = Vec::new();
        self.due.retain(|(route, due_at)| {
            let until = due_at.plus(lingers(*route));
            later.extend((until > self.now).then_some(until));
            until <= self.now
        });
        later.into_iter().for_each(|at| self.expect(Some(at)));
    }

    /// Rows of the routes from this one on wait in lanes, where `leased_until` is the place of those that need no other claim
    /// than the lane's.
    pub(crate) fn wait_in_lanes(&mut self, from: usize) {
        let waiting = self.leased.iter().copied();
        let waiting = waiting.filter(|(route, at)| *route >= from && *at <= self.now);
        self.due.extend(waiting);
    }

    /// Routes with expired leases.
    pub(crate) fn expired(&self) -> impl Iterator<Item = usize> {
        let expired = self
            .leased
            .iter()
            .filter(|(_, ends_at)| *ends_at <= self.now);
        expired.map(|(route, _)| *route)
    }
}

/// A row that a claim has made this relay's own.
#[derive(Debug)]
pub(crate) struct Claimed {
    pub(crate) id: Uuid,
    pub(crate) key: Option<String>,
    pub(crate) payload: String,
    pub(crate) headers: Option<String>,
    /// This claim included.
    pub(crate) attempts: u32,
    /// As the row had it before this claim: a release restores it.
    pub(crate) unsettled_before: u32,
    pub(crate) created_at: DbTime,
    /// A text of it is not UTF-8, which SQLite lets through; then key, payload and headers are empty.
    pub(crate) unreadable: bool,
    /// Since when it is due. The claim order goes by it.
    pub(crate) due_at: DbTime,
    /// The time of the claim.
    pub(crate) claimed_at: DbTime,
    /// Where the claim has left it, if the database tells.
    pub(crate) address: Option<Address>,
}

impl Claimed {
    /// Reads claimed rows into claim order, since RETURNING has an order of its own: id, key, payload,
    /// headers, attempts, when the message was created and was due, and the time.
    pub(super) fn read(rows: &[impl Columns]) -> Result<Vec<Self>, sqlx::Error> {
        let mut claimed = Vec::with_capacity(rows.len());
        for row in rows {
            claimed.push(Self::of(row, row.time(7)?)?);
        }
        claimed.sort_by_key(Self::place);
        Ok(claimed)
    }

    /// Where it stands in claim order.
    pub(super) fn place(&self) -> (DbTime, Uuid) {
        (self.due_at, self.id)
    }

    /// Reads all of those columns but the time.
    pub(super) fn of(row: &impl Columns, claimed_at: DbTime) -> Result<Self, sqlx::Error> {
        let (key, payload, headers) = (row.whole_text(1)?, row.whole_text(2)?, row.whole_text(3)?);
        let unreadable = key.is_err() || payload.is_err() || headers.is_err();
        Ok(Self {
            id: row.id(0)?,
            key: key.unwrap_or_default(),
            payload: payload.ok().flatten().unwrap_or_default(),
            headers: headers.unwrap_or_default(),
            attempts: row.count(4)?,
            unsettled_before: 0,
            created_at: row.time(5)?,
            unreadable,
            due_at: row.time(6)?,
            claimed_at,
            address: None,
        })
    }
}

/// What became of expired rows.
#[derive(Debug, Default)]
pub(crate) struct Reclaimed {
    pub(crate) rows: Vec<Claimed>,
    /// The one row in `rows` has to run alone.
    pub(crate) alone: bool,
    /// Rows that were dead-lettered, each with the reason.
    pub(crate) dead: Vec<(Uuid, String)>,
    /// A row has to run alone and could not, since this relay holds others.
    pub(crate) waiting: bool,
}

impl From<Vec<Claimed>> for Reclaimed {
    fn from(rows: Vec<Claimed>) -> Self {
        Self {
            rows,
            ..Self::default()
        }
    }
}
