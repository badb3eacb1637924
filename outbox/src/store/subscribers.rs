//! Fan-out: each subscriber gets its own row for every message of a topic.

use std::collections::{BTreeMap, HashSet};

use async_trait::async_trait;
use uuid::Uuid;

use super::{Claims, OrderedClaim, Probe, Route, Watermark, row::Columns};
use crate::lane::{LaneKey, lane};

/// The fan-out operations, which a relay performs for all subscribers of a topic.
#[async_trait]
pub(crate) trait HandsOut: Claims {
    /// Like [`probe`](Claims::probe), but finds messages that have not been fanned out yet. Pauses are ignored, because a pause on
    /// such a topic is the fan-out guard, which is only meant for older relays.
    async fn probe_published(
        &mut self,
        routes: &[Route],
        watermarks: &[Watermark],
    ) -> Result<Probe, sqlx::Error> {
        let probe = self.probe(routes, watermarks, None).await?;
        Ok(probe.despite_pauses())
    }

    /// Fans out the next due messages of a route, and returns their number. Either every subscriber gets its copies, or nothing
    /// changes.
    async fn hand_out(&mut self, hand_out: &mut HandOut) -> Result<u64, sqlx::Error>;

    /// Fans out the next rows of lanes that this relay holds, or of their keys' queues, in order. Rows of blocked keys are moved to
    /// their keys' queues instead. Returns the total number of rows of both kinds.
    async fn hand_out_in_order(&mut self, hand_out: &HandOutInOrder) -> Result<u64, sqlx::Error>;
}

/// The parameters of a fan-out of an ordered topic.
#[derive(Debug)]
pub(crate) struct HandOutInOrder {
    pub(crate) topic: &'static str,
    /// Selects the next rows. They are not leased.
    pub(crate) next: OrderedClaim,
    pub(crate) held_up: HashSet<LaneKey>,
}

/// The next rows of an ordered topic, in order.
#[derive(Debug, Default)]
pub(super) struct InOrder {
    /// The rows to fan out, by lane.
    pub(super) fresh: ByPlace,
    /// The rows of blocked keys, by queue.
    pub(super) held_up: BTreeMap<String, Vec<Uuid>>,
}

impl InOrder {
    /// Groups rows, given as ids and keys, by lane or by queue.
    pub(super) fn of(
        HandOutInOrder { topic, held_up, .. }: &HandOutInOrder,
        rows: impl IntoIterator<Item = (Uuid, Option<String>)>,
    ) -> Self {
        let mut next = Self::default();
        for (id, key) in rows {
            let key = LaneKey::of(key.as_deref());
            if held_up.contains(&key) {
                next.held_up.entry(key.line(topic)).or_default().push(id);
            } else {
                // Messages of ordered topics have no dedup key.
                let lane = next.fresh.entry(lane(topic, key.lane()));
                lane.or_default().push((id, false));
            }
        }
        next
    }
}

/// The parameters of a fan-out.
#[derive(Debug)]
pub(crate) struct HandOut {
    pub(crate) route: Route,
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        expect(dead_code, reason = "SQLite has no use for watermarks")
    )]
    pub(crate) watermark: Watermark,
    pub(crate) limit: u32,
    /// Whether to also free rows that older relays claimed and never settled. The next fan-out picks them up, but they count toward
    /// the result of this one.
    pub(crate) expired: bool,
    /// Messages to skip.
    pub(crate) except: Vec<Uuid>,
    /// Set to the messages that the fan-out started on. If it fails, one of them may be the cause.
    pub(crate) found: Vec<Uuid>,
}

impl HandOut {
    /// The number of rows to select, including room for those that are skipped.
    pub(super) fn asked(&self) -> u32 {
        let except = u32::try_from(self.except.len()).unwrap_or(u32::MAX);
        self.limit.saturating_add(except)
    }

    /// Picks the messages to fan out from the selected rows, and records them in `found`.
    pub(super) fn begins(&mut self, rows: &[impl Columns]) -> Result<Vec<Fresh>, sqlx::Error> {
        let fresh = rows.iter().map(|row| Ok((row.id(0)?, row.rows(1)? > 0)));
        let mut fresh: Vec<_> = fresh.collect::<Result<_, sqlx::Error>>()?;
        fresh.retain(|(id, _)| !self.except.contains(id));
        fresh.truncate(usize::try_from(self.limit).unwrap_or(usize::MAX));
        self.found = fresh.iter().map(|(id, _)| *id).collect();
        Ok(fresh)
    }
}

/// The id of a locked message, and whether the message has a dedup key.
pub(super) type Fresh = (Uuid, bool);

/// Locked messages, by the topic or lane that they were published to.
pub(super) type ByPlace = BTreeMap<String, Vec<Fresh>>;
