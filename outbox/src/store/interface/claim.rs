//! Claims: finding due rows, and leasing them to one relay.

use std::time::Duration;

use async_trait::async_trait;
use serde::Deserialize;
use uuid::Uuid;

use crate::{
    expiry::{OnExpiry, StoredExpiry},
    lifecycle::Retry,
    row::route::Route,
    store::{Address, DbTime, row::Columns},
};

/// The operations of the connection on which a relay claims. Their routes are never in a lane.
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
    ///
    /// Every kind of claim leaves published rows alone if their topic has subscribers, and checks that in the snapshot in which it selects
    /// them. A probe's answer is not enough, because a subscriber may have registered since.
    async fn claim(&mut self, claim: &Claim) -> Result<Vec<Claimed>, sqlx::Error>;

    /// Runs these claims in one statement, as if each were unprobed, and returns the rows of each. They differ only in their routes,
    /// limits and watermarks. Only stores with [merged claims](crate::store::Store::has_merged_claims) implement this.
    async fn claim_together(
        &mut self,
        _claims: &[Claim],
    ) -> Result<Vec<Vec<Claimed>>, sqlx::Error> {
        Err(sqlx::Error::Configuration(
            "this database claims from one route at a time".into(),
        ))
    }

    /// Claims rows whose lease has expired. [`Retry::reclaim`] decides for each row whether it runs normally, gets an isolated run, or
    /// is dead-lettered. At most one row gets an isolated run, and only if `alone` is true.
    async fn reclaim(
        &mut self,
        claim: &Claim,
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error>;
}

/// The parameters of a claim.
#[derive(Debug, Clone)]
pub(crate) struct Claim {
    pub(crate) route: Route,
    /// The id of the relay, for the column `claimed_by`.
    pub(crate) relay: Uuid,
    /// At least 1.
    pub(crate) limit: u32,
    /// The claim ends with the row at which the [sizes](Claimed::bytes) add up to this number. At least 1.
    pub(crate) bytes: u32,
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
    /// No probe came before this claim, so it must return nothing if the route is [`Withheld`] or its handlers are unavailable.
    pub(crate) is_unprobed: bool,
}

impl Claim {
    /// Whether these rows have reached one of the claim's limits, so that more may be due.
    pub(crate) fn is_filled_by(&self, rows: &[Claimed]) -> bool {
        rows.len() >= self.limit as usize || self.is_cut(rows)
    }

    /// Whether these rows have reached the limit in bytes.
    pub(crate) fn is_cut(&self, rows: &[Claimed]) -> bool {
        rows.iter().map(Claimed::bytes).sum::<usize>() >= self.bytes as usize
    }
}

/// The unused part of [`Claim::bytes`], while a store goes through the rows in order.
pub(in crate::store) struct BytesLeft(pub(in crate::store) u32);

impl BytesLeft {
    /// Whether the claim takes the next row, which has this size.
    pub(in crate::store) fn takes(&mut self, bytes: usize) -> bool {
        let left = self
            .0
            .saturating_sub(u32::try_from(bytes).unwrap_or(u32::MAX));
        std::mem::replace(&mut self.0, left) > 0
    }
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
    /// Routes from which the relay must not claim, each with the reason. They are left out of `due`, `leased` and `next`.
    pub(crate) withheld: Vec<Withheld>,
    /// Routes whose handlers are unavailable until a known time, each with the remaining wait.
    pub(crate) waits: Vec<(usize, Duration)>,
    /// How long until the next row is due or the next lease expires.
    pub(crate) next: Option<Duration>,
}

/// A route from which a relay must not claim. At least one of the reasons applies.
#[derive(Debug)]
pub(crate) struct Withheld {
    pub(crate) route: usize,
    /// An operator has paused the route's queue, its topic, or all topics.
    pub(crate) is_paused: bool,
    /// The route holds published messages, and their topic has subscribers.
    pub(crate) has_subscribers: bool,
    /// Another relay holds a lane of the route's queue, and sorts the route's rows into lanes.
    pub(crate) is_ordered: bool,
    pending: Option<DbTime>,
    lease: Option<DbTime>,
}

impl Probe {
    /// Reads one row per route. Its columns are the current time, the earliest due time, the earliest lease deadline, the time until
    /// which the queue's handlers are unavailable, and the three reasons of [`Withheld`].
    pub(in crate::store) fn read(rows: &[impl Columns]) -> Result<Self, sqlx::Error> {
        let mut probe = Self::default();
        for (route, row) in rows.iter().enumerate() {
            probe.now = row.time(0)?;
            let pending = row.maybe_time(1)?;
            let lease = row.maybe_time(2)?;
            if let Some(until) = row.maybe_time(3)?.filter(|until| *until > probe.now) {
                probe.waits.push((route, until.since(probe.now)));
            }
            match (row.flag(4)?, row.flag(5)?, row.flag(6)?) {
                (false, false, false) => probe.add(route, pending, lease),
                (is_paused, has_subscribers, is_ordered) => probe.withheld.push(Withheld {
                    route,
                    is_paused,
                    has_subscribers,
                    is_ordered,
                    pending,
                    lease,
                }),
            }
        }
        Ok(probe)
    }

    /// Whether this route has due rows.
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

    /// Returns the probe for a fan-out, which continues while a topic is paused.
    pub(crate) fn for_fan_out(mut self) -> Self {
        for withheld in std::mem::take(&mut self.withheld) {
            if !withheld.is_ordered {
                self.add(withheld.route, withheld.pending, withheld.lease);
            }
        }
        self
    }

    /// Removes the routes from index `first` on, which were probed for the fan-out. Returns whether they have an expired lease, or a
    /// row that has been due for `age`.
    pub(crate) fn split_off_fan_out(&mut self, first: usize, age: Duration) -> bool {
        self.waits.retain(|(route, _)| *route < first);
        let rest = Self {
            now: self.now,
            due: self
                .due
                .extract_if(.., |(route, _)| *route >= first)
                .collect(),
            leased: self
                .leased
                .extract_if(.., |(route, _)| *route >= first)
                .collect(),
            withheld: self
                .withheld
                .extract_if(.., |withheld| withheld.route >= first)
                .collect(),
            ..Self::default()
        }
        .for_fan_out();
        rest.due
            .iter()
            .any(|(_, due_at)| due_at.plus(age) <= rest.now)
            || rest.expired().next().is_some()
    }

    pub(in crate::store) fn add(
        &mut self,
        route: usize,
        pending: Option<DbTime>,
        lease: Option<DbTime>,
    ) {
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
    /// The id of the published message, if the row is a subscriber's copy.
    pub(crate) message_id: Option<Uuid>,
    pub(crate) expiry: Option<Box<StoredExpiry>>,
    /// Whether the row's id and dedup key are remembered after the delivery.
    pub(crate) has_dedup_window: bool,
    pub(crate) key: Option<String>,
    pub(crate) payload: String,
    pub(crate) headers: Option<String>,
    /// The number of attempts, including this claim.
    pub(crate) attempts: u32,
    /// Read it with [`Claimed::last_failure`].
    pub(in crate::store) last_failure: Option<Box<LastFailure>>,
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

/// The last entry in a row's `errors`.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct LastFailure {
    pub(crate) text: String,
    /// The call kept its slot for a long time before it failed.
    #[serde(default, rename = "hung")]
    pub(crate) has_hung: bool,
}

impl LastFailure {
    /// Plain SQL can store any JSON in `errors`, so an entry of another shape is ignored.
    pub(in crate::store) fn parse(entry: Option<String>) -> Option<Box<Self>> {
        serde_json::from_str(&entry?).ok()
    }
}

impl Claimed {
    /// The index of the column with the current time.
    pub(in crate::store) const NOW: usize = 13;

    /// Reads claimed rows and sorts them into claim order, which RETURNING does not preserve. The columns are `id`, `key`,
    /// `payload`, `headers`, `attempts`, `created_at`, `available_at`, `message_id`, `expires_from`, `expires_after_ms`, `on_expiry`,
    /// `dedup_window_ms`, the last entry of `errors`, and the current time.
    pub(in crate::store) fn read(rows: &[impl Columns]) -> Result<Vec<Self>, sqlx::Error> {
        let mut claimed = Vec::with_capacity(rows.len());
        for row in rows {
            claimed.push(Self::of(row, row.time(Self::NOW)?)?);
        }
        claimed.sort_by_cached_key(Self::place);
        Ok(claimed)
    }

    /// How the previous attempt failed. A redriven message keeps its errors, but has no previous attempt.
    pub(crate) fn last_failure(&self) -> Option<&LastFailure> {
        self.last_failure.as_deref().filter(|_| self.attempts > 1)
    }

    /// Whether the previous attempt has hung.
    pub(crate) fn has_hung(&self) -> bool {
        self.last_failure().is_some_and(|failure| failure.has_hung)
    }

    /// The size of the payload and the headers. The fragment `bytes` computes it in SQL.
    pub(crate) fn bytes(&self) -> usize {
        self.payload.len() + self.headers.as_ref().map_or(0, String::len)
    }

    /// The sort key for claim order.
    pub(in crate::store) fn place(&self) -> (DbTime, Uuid) {
        (self.due_at, self.id)
    }

    /// Reads the same columns as `read`, except for the current time.
    pub(in crate::store) fn of(
        row: &impl Columns,
        claimed_at: DbTime,
    ) -> Result<Self, sqlx::Error> {
        let key = row.whole_text(1)?;
        let payload = row.whole_text(2)?;
        let headers = row.whole_text(3)?;
        let unreadable = key.is_err() || payload.is_err() || headers.is_err();
        let expiry = StoredExpiry {
            from: row.maybe_time(8)?,
            after: row.maybe_big(9)?.map(StoredExpiry::duration),
            then: row.maybe_text(10)?.as_deref().map(OnExpiry::of_column),
        };
        Ok(Self {
            id: row.id(0)?,
            message_id: row.maybe_id(7)?,
            expiry: (expiry != StoredExpiry::default()).then(|| Box::new(expiry)),
            has_dedup_window: row.maybe_big(11)?.is_some(),
            key: key.unwrap_or_default(),
            payload: payload.ok().flatten().unwrap_or_default(),
            headers: headers.unwrap_or_default(),
            attempts: row.count(4)?,
            last_failure: LastFailure::parse(row.maybe_text(12)?),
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
    /// The number of followers that cannot start yet.
    pub(crate) put_off: usize,
}

impl From<Vec<Claimed>> for Reclaimed {
    fn from(rows: Vec<Claimed>) -> Self {
        Self {
            rows,
            ..Self::default()
        }
    }
}
