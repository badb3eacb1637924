//! Subscribers: each has the messages of a topic for itself, as rows of its own.

use std::collections::{BTreeMap, HashSet};

use async_trait::async_trait;
use uuid::Uuid;

use super::{Claims, OrderedClaim, Probe, Route, Watermark, row::Columns};
use crate::lane::{LaneKey, lane};

/// What a relay does for all subscribers of a topic.
#[async_trait]
pub(crate) trait HandsOut: Claims {
    /// Looks for messages that subscribers have not got yet, as [`probe`](Claims::probe) does. What pauses their topics is for
    /// relays that know of no subscribers.
    async fn probe_published(
        &mut self,
        routes: &[Route],
        watermarks: &[Watermark],
    ) -> Result<Probe, sqlx::Error> {
        let probe = self.probe(routes, watermarks, None).await?;
        Ok(probe.despite_pauses())
    }

    /// Hands the next due messages of a route to each of its subscribers; how many messages it were. All of them have
    /// theirs, or nothing has changed.
    async fn hand_out(&mut self, hand_out: &mut HandOut) -> Result<u64, sqlx::Error>;

    /// Does the same with the next rows of lanes that this relay holds, or of lines, in their order. Those of keys that are
    /// held up go behind them, into their lines. How many of both it were.
    async fn hand_out_in_order(&mut self, hand_out: &HandOutInOrder) -> Result<u64, sqlx::Error>;
}

/// What is handed out of an ordered topic.
#[derive(Debug)]
pub(crate) struct HandOutInOrder {
    pub(crate) topic: &'static str,
    /// Which rows come next; nothing is leased.
    pub(crate) next: OrderedClaim,
    pub(crate) held_up: HashSet<LaneKey>,
}

/// The next rows of an ordered topic, in their order.
#[derive(Debug, Default)]
pub(super) struct InOrder {
    /// What is handed out, by lanes.
    pub(super) fresh: ByPlace,
    /// What waits, by lines.
    pub(super) held_up: BTreeMap<String, Vec<Uuid>>,
}

impl InOrder {
    /// Of the ids and keys of these rows.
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
                // Without a dedup key, as all messages in an order.
                let lane = next.fresh.entry(lane(topic, key.lane()));
                lane.or_default().push((id, false));
            }
        }
        next
    }
}

/// What is handed out.
#[derive(Debug)]
pub(crate) struct HandOut {
    pub(crate) route: Route,
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        expect(dead_code, reason = "SQLite has no use for it")
    )]
    pub(crate) watermark: Watermark,
    pub(crate) limit: u32,
    /// Relays that know of no subscribers may have left some, which are freed for the next time; these count as well.
    pub(crate) expired: bool,
    /// Messages that are left where they are.
    pub(crate) except: Vec<Uuid>,
    /// Those that it has begun with; where it fails, one of them may be to blame.
    pub(crate) found: Vec<Uuid>,
}

impl HandOut {
    /// How many messages to ask the table for.
    pub(super) fn asked(&self) -> u32 {
        let except = u32::try_from(self.except.len()).unwrap_or(u32::MAX);
        self.limit.saturating_add(except)
    }

    /// Of the messages that were found, those to begin with.
    pub(super) fn begins(&mut self, rows: &[impl Columns]) -> Result<Vec<Fresh>, sqlx::Error> {
        let fresh = rows.iter().map(|row| Ok((row.id(0)?, row.rows(1)? > 0)));
        let mut fresh: Vec<_> = fresh.collect::<Result<_, sqlx::Error>>()?;
        fresh.retain(|(id, _)| !self.except.contains(id));
        fresh.truncate(usize::try_from(self.limit).unwrap_or(usize::MAX));
        self.found = fresh.iter().map(|(id, _)| *id).collect();
        Ok(fresh)
    }
}

/// A message that is locked, and whether it has a dedup key.
pub(super) type Fresh = (Uuid, bool);

/// Such messages, by the topic or the lane that they were published to.
pub(super) type ByPlace = BTreeMap<String, Vec<Fresh>>;
