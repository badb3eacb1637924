//! Claims: finding due rows, and leasing them to one relay.

use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use super::{Address, DbTime, MessageVersion, row::Columns};
use crate::lifecycle::Retry;

/// The operations of the connection on which a relay claims.
#[async_trait]
pub(crate) trait Claims {
    /// Reads the database's clock.
    async fn now(&mut self) -> Result<DbTime, sqlx::Error>;

    /// Finds out, in one statement, which routes have rows to claim and when the next row is due.
    ///
    /// `cutoff` replaces the database's clock as the time up to which rows count as due. An implementation may ignore rows before a
    /// route's watermark. It may also ignore unexpired leases if a row is due or a cutoff is given.
    async fn probe(
        &mut self,
        routes: &[Route],
        watermarks: &[Watermark],
        cutoff: Option<DbTime>,
    ) -> Result<Probe, sqlx::Error>;

    /// Claims at most `limit` pending rows of the route, in the order they are due.
    async fn claim(&mut self, claim: &Claim) -> Result<Vec<Claimed>, sqlx::Error>;

    /// Claims rows whose lease has expired. [`Retry::reclaim`] decides for each row whether it runs normally, gets an isolated run, or
    /// is dead-lettered. At most one row gets an isolated run, and only if `alone` is true.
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

/// The parameters of a claim.
#[derive(Debug, Clone)]
pub(crate) struct Claim {
    pub(crate) route: Route,
    /// At least 1.
    pub(crate) limit: u32,
    /// The fencing token. It is chosen at random for each call, so that no row gets the same token twice.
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
    /// Whether the claim may return nothing while several other relays are claiming from the route.
    pub(crate) gives_way: bool,
}

/// Where the index scans of a route start. `None` means the start of the index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Watermark {
    /// The due time from which pending rows are scanned.
    pub(crate) due: Option<DbTime>,
    /// The lease deadline from which leased rows are scanned.
    pub(crate) lease: Option<DbTime>,
}

/// The result of a probe. Routes are identified by their index in the list that was probed.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    /// The time up to which rows counted as due.
    pub(crate) now: DbTime,
    /// Routes that have due rows, each with the due time of its earliest row.
    pub(crate) due: Vec<(usize, DbTime)>,
    /// Routes that have leased rows, each with its earliest lease deadline.
    pub(crate) leased: Vec<(usize, DbTime)>,
    /// Routes of paused topics. They are left out of `due`, `leased` and `next`.
    pub(crate) paused: Vec<usize>,
    /// Routes whose handlers are unavailable until a known time, each with the remaining wait.
    pub(crate) waits: Vec<(usize, Duration)>,
    /// The earliest due time and lease deadline of each paused route, kept for `despite_pauses`.
    withheld: Vec<(usize, Option<DbTime>, Option<DbTime>)>,
    /// How long until the next row is due or the next lease expires.
    pub(crate) next: Option<Duration>,
}

impl Probe {
    /// Reads one row per route. Its columns are the current time, the earliest due time, the earliest lease deadline, whether the
    /// topic is paused, and the time until which its handlers are unavailable.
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

    /// Whether this route has due rows. Do not use it for lanes, because `wait_in_lanes` leaves `due` unsorted.
    pub(crate) fn is_due(&self, route: usize) -> bool {
        self.due
            .binary_search_by_key(&route, |(due, _)| *due)
            .is_ok()
    }

    /// How much longer the handlers of this route are unavailable.
    pub(crate) fn waits_for(&self, route: usize) -> Option<Duration> {
        let mut waits = self.waits.iter().filter(|(waits, _)| *waits == route);
        waits.next().map(|(_, left)| *left)
    }

    /// Returns the probe as it would be if no topic were paused.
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

    /// Removes the due routes whose earliest row is still lingering, that is, waiting for more rows to fill a batch.
    pub(crate) fn linger(&mut self, lingers: impl Fn(usize) -> Duration) {
        let mut later = Vec::new();
        self.due.retain(|(route, due_at)| {
            let until = due_at.plus(lingers(*route));
            later.extend((until > self.now).then_some(until));
            until <= self.now
        });
        later.into_iter().for_each(|at| self.expect(Some(at)));
    }

    /// Treats the routes at index `from` and later as lanes. A row in a lane can be stored as leased while it waits, with its due time
    /// in `leased_until`, so a deadline in the past makes the route due.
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

/// A row that this relay has claimed.
#[derive(Debug)]
pub(crate) struct Claimed {
    pub(crate) id: Uuid,
    pub(crate) key: Option<String>,
    pub(crate) payload: String,
    pub(crate) headers: Option<String>,
    /// The number of attempts, including this claim.
    pub(crate) attempts: u32,
    /// The row's `unsettled` before this claim. A release restores it.
    pub(crate) unsettled_before: u32,
    pub(crate) created_at: DbTime,
    /// Whether a text column is not valid UTF-8, which SQLite allows. The affected key, payload or headers are then empty.
    pub(crate) unreadable: bool,
    /// When the row became due. Rows are claimed in this order.
    pub(crate) due_at: DbTime,
    /// The time of the claim.
    pub(crate) claimed_at: DbTime,
    /// The row's physical address after the claim, if the database reports one.
    pub(crate) address: Option<Address>,
}

impl Claimed {
    /// Reads claimed rows and sorts them into claim order, which RETURNING does not preserve. The columns are id, key, payload,
    /// headers, attempts, creation time, due time and the current time.
    pub(super) fn read(rows: &[impl Columns]) -> Result<Vec<Self>, sqlx::Error> {
        let mut claimed = Vec::with_capacity(rows.len());
        for row in rows {
            claimed.push(Self::of(row, row.time(7)?)?);
        }
        claimed.sort_by_key(Self::place);
        Ok(claimed)
    }

    /// The sort key for claim order.
    pub(super) fn place(&self) -> (DbTime, Uuid) {
        (self.due_at, self.id)
    }

    /// Reads the same columns as `read`, except for the current time.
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

/// The result of a reclaim.
#[derive(Debug, Default)]
pub(crate) struct Reclaimed {
    pub(crate) rows: Vec<Claimed>,
    /// Whether `rows` holds a single row that needs an isolated run.
    pub(crate) alone: bool,
    /// Rows that were dead-lettered, each with the reason.
    pub(crate) dead: Vec<(Uuid, String)>,
    /// Whether a row needs an isolated run but was not claimed, because this relay holds other rows.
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
