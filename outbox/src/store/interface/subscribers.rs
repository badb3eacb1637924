//! Fan-out: each subscriber gets its own row for every message of a topic.

use std::{collections::HashSet, sync::atomic::AtomicBool};

use async_trait::async_trait;
use uuid::Uuid;

use crate::{
    row::{lane::LaneKey, route::Route},
    store::{Claims, DbTime, OrderedClaim, Probe, Watermark, row::Columns},
};

/// The fan-out operations, which a relay performs for all subscribers of a topic.
///
/// A database selects and locks the messages. The copies are made by [`Executor::fan_out`](crate::store::Executor::fan_out), in the same
/// transaction.
#[async_trait]
pub(crate) trait FansOut: Claims {
    /// Like [`probe`](Claims::probe), but finds messages that have not been fanned out yet.
    async fn probe_published(
        &mut self,
        routes: &[Route],
        watermarks: &[Watermark],
    ) -> Result<Probe, sqlx::Error> {
        Ok(self.probe(routes, watermarks, None).await?.for_fan_out())
    }

    /// Fans out the next due messages of a route, and returns their number. Either every subscriber gets its copies, or nothing
    /// changes.
    async fn fan_out(&mut self, fan_out: &mut FanOut) -> Result<u64, sqlx::Error>;

    /// Fans out the next rows of lanes that this relay holds, or of their keys' queues, in order. Rows of blocked keys are moved to
    /// their keys' queues instead. Returns the total number of rows of both kinds.
    async fn fan_out_in_order(&mut self, fan_out: &OrderedFanOut) -> Result<u64, sqlx::Error>;
}

/// The subscribers that the relay itself has registered for a topic. If one of them is gone, either an operator has removed it, or the
/// tables have been restored. Only a restore also removes the relay's row in the register or sets it back, and the fan-out then changes nothing.
#[derive(Debug, Default)]
pub(crate) struct OwnSubscribers {
    /// The relay whose row shows that a missing subscriber was removed on purpose, and the earliest time that this row can have. `None`
    /// while a restore may still be running.
    pub(crate) relay: Option<(Uuid, DbTime)>,
    /// The name of the unnamed handler is empty.
    pub(crate) names: Vec<&'static str>,
    /// Set by a fan-out that has found signs of a restore.
    pub(crate) are_lost: AtomicBool,
}

/// The parameters of a fan-out of an ordered topic.
#[derive(Debug)]
pub(crate) struct OrderedFanOut {
    /// Selects the next rows. They are not leased.
    pub(crate) next: OrderedClaim,
    pub(crate) blocked: HashSet<LaneKey>,
    pub(crate) own: OwnSubscribers,
}

/// The parameters of a fan-out.
#[derive(Debug)]
pub(crate) struct FanOut {
    pub(crate) route: Route,
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        expect(dead_code, reason = "SQLite has no use for watermarks")
    )]
    pub(crate) watermark: Watermark,
    pub(crate) limit: u32,
    /// Whether to also free rows that the only handler claimed, before the topic had subscribers, and never settled. The next fan-out
    /// picks them up, but they count toward the result of this one.
    pub(crate) expired: bool,
    pub(crate) own: OwnSubscribers,
    /// Whether to wait for the lock on the oldest message first.
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        expect(dead_code, reason = "SQLite has no row locks")
    )]
    pub(crate) waits: bool,
    /// Messages to skip.
    pub(crate) except: Vec<Uuid>,
    /// Set to the messages that the fan-out started on. If it fails, one of them may be the cause.
    pub(crate) found: Vec<Uuid>,
}

impl FanOut {
    /// The number of rows to select, including room for those that are skipped.
    pub(in crate::store) fn asked(&self) -> u32 {
        let except = u32::try_from(self.except.len()).unwrap_or(u32::MAX);
        self.limit.saturating_add(except)
    }

    /// Picks the messages to fan out from the selected rows, and records them in `found`. The columns are the id, and whether the
    /// message has a dedup key.
    pub(in crate::store) fn begins(
        &mut self,
        rows: &[impl Columns],
    ) -> Result<Vec<Fresh>, sqlx::Error> {
        let fresh = rows
            .iter()
            .map(|row| Ok::<_, sqlx::Error>((row.id(0)?, row.flag(1)?)));
        let mut fresh = fresh.collect::<Result<Vec<_>, _>>()?;
        fresh.retain(|(id, _)| !self.except.contains(id));
        fresh.truncate(usize::try_from(self.limit).unwrap_or(usize::MAX));
        self.found = fresh.iter().map(|(id, _)| *id).collect();
        Ok(fresh)
    }
}

/// The id of a locked message, and whether the message has a dedup key.
pub(in crate::store) type Fresh = (Uuid, bool);

/// A locked message of an ordered topic, and its key.
pub(in crate::store) type FreshInOrder = (Fresh, Option<String>);
