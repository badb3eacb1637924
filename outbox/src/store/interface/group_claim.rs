//! A claim from the lanes of several topics of an order group, for one reader: a subscriber, or the unnamed handlers.
//!
//! From each lane, it takes the earliest rows of all topics together. It therefore leaves no earlier row of a claimed key behind, apart
//! from those in keys' queues and in the queues that it does not merge.
//!
//! A reader has two queues in each topic: the published messages, and its copies. The claim merges at most one of them. While messages
//! keep arriving, some are always waiting for their fan-out, so the claim reports from when each lane may have rows in the other queues.
//! It does not end the lane there, because a fan-out that is stuck in one topic would then stop all keys of the group.

use std::{ops::RangeInclusive, time::Duration};

use uuid::Uuid;

use crate::{
    row::{lane::LANES, route::Queue},
    store::{DbTime, OrderedRow},
};

#[derive(Debug)]
pub(crate) struct GroupClaim {
    pub(crate) relay: Uuid,
    pub(crate) group: &'static str,
    /// The column `subscriber` of the reader's copies.
    pub(crate) subscriber: &'static str,
    /// Sorted by topic, and with one queue of each.
    pub(crate) members: Vec<GroupMember>,
    /// The index and the limit of each lane.
    pub(crate) lanes: Vec<(usize, u32)>,
    /// Upper limit on the rows from all lanes together, at least 1.
    pub(crate) limit: u32,
    /// See [`Claim::bytes`](crate::store::Claim::bytes).
    pub(crate) bytes: u32,
    /// The fencing token for the rows that have none.
    pub(crate) token: Uuid,
    pub(crate) lease: Duration,
    pub(crate) cutoff: Option<DbTime>,
    /// It is worth trying the cheaper statement, which takes all waiting rows or none. It reads no copies.
    pub(crate) expects_few: bool,
}

/// The published messages of one topic, or the reader's copies of them.
#[derive(Debug)]
pub(crate) struct GroupMember {
    pub(crate) queue: Queue,
    pub(crate) versions: RangeInclusive<i32>,
    /// The token with which its lanes were recovered.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "only Postgres claims without writing rows")
    )]
    pub(crate) held_by: Uuid,
    /// The claim reads this many of the topic's rows in each lane, and ends the lane at the last of them.
    pub(crate) depth: u32,
    /// Where the scan of each lane starts, or `None` if the relay may not claim from it.
    pub(crate) watermarks: [Option<DbTime>; LANES],
    pub(crate) in_flight: [Vec<Uuid>; LANES],
}

/// The result of a [`GroupClaim`]. Topics are given as positions in its `members`.
#[derive(Debug, Default)]
pub(crate) struct GroupRows {
    /// In due order.
    pub(crate) rows: Vec<(usize, OrderedRow)>,
    /// The topics that the claim has read. The others are withheld, or have rows without a lane or of several variants.
    pub(crate) merged: Vec<usize>,
    /// The topics with a row of a version that the relay does not read. If there is one, nothing was claimed.
    pub(crate) unreadable: Vec<usize>,
    /// The lanes that may have more rows.
    pub(crate) has_more: [bool; LANES],
    /// The lanes in which the claim has skipped no row, and no other relay can have claimed or blocked one.
    pub(crate) is_whole: [bool; LANES],
    /// In each lane, the reader's other queues in the recorded group have no undelivered message that is due before this time.
    pub(crate) others_from: [DbTime; LANES],
    /// The recorded group has topics that were not merged.
    pub(crate) is_split: bool,
    /// The cheaper statement was enough.
    pub(crate) has_taken_all: bool,
}
