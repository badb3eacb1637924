//! Reads the state of the lanes of many ordered queues in one statement, so that a quiet queue needs no statement of its own.

use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    Executor,
    statement::{File, sql_file},
};
use crate::{
    row::{lane::LANES, route::Queue},
    store::{DbTime, row::Columns as _},
};

const SQL: &File = sql_file!("overview");

/// A queue, and for each lane the watermark of its unwritten rows.
pub(crate) type WatchedQueue = (Queue, [Option<DbTime>; LANES]);

/// The state of one ordered queue, as far as it concerns one relay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LaneOverview {
    pub(crate) has_subscribers: bool,
    /// The lanes that other relays hold.
    pub(crate) taken: LaneSet,
    /// The free lanes whose last holder still holds others, and has therefore released them as surplus.
    pub(crate) surplus: LaneSet,
    /// The relay's lanes in which an unwritten row is waiting.
    pub(crate) unwritten: LaneSet,
    /// There may be other rows that concern the relay: written rows in its lanes, or rows without a lane.
    pub(crate) needs_probe: bool,
    /// The relay's lanes may have blocked keys.
    pub(crate) needs_listing: bool,
}

/// One bit for each lane's index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LaneSet(pub(in crate::store) i64);

impl LaneSet {
    pub(crate) fn contains(self, lane: usize) -> bool {
        self.0 & (1 << lane) != 0
    }
}

impl Executor<'_> {
    /// Returns one entry for each queue, in the same order. Unless this is a poll, it may only report the rows that are waiting.
    pub(in crate::store) async fn lane_overview(
        self,
        relay: Uuid,
        queues: &[WatchedQueue],
        is_poll: bool,
    ) -> Result<Vec<LaneOverview>, sqlx::Error> {
        let queues = Value::from_iter(queues.iter().map(|(queue, watermarks)| {
            // A poll scans from the beginning, in case the server's clock was set back.
            let watermarks = (!is_poll && watermarks.iter().any(Option::is_some))
                .then(|| watermarks.map(|at| at.unwrap_or_default().micros()));
            json!([queue.topic, queue.subscriber, watermarks])
        }));
        let overview = SQL
            .statement("overview")
            .bind(Some(queues.to_string()))
            .bind(relay)
            .bind(is_poll);
        let rows = self.only(overview).await?;
        let read = rows.iter().map(|row| {
            let lanes = |column| row.maybe_big(column).map(|bits| LaneSet(bits.unwrap_or(0)));
            Ok(LaneOverview {
                has_subscribers: row.flag(0)?,
                taken: lanes(1)?,
                surplus: lanes(2)?,
                unwritten: lanes(3)?,
                needs_probe: row.flag(4)?,
                needs_listing: row.flag(5)?,
            })
        });
        read.collect()
    }
}
