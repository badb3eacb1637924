//! Lanes of ordered topics: which relay holds one, and what it does there that it does nowhere else. See
//! [`lane`](crate::lane) for their names.
//!
//! Only its holder claims from a lane and from the lines beside it, by statements that lock the lane's row in the table of
//! duties: whoever takes the lane waits for a claim that is under way, and later ones find the row changed.

use std::{
    ops::{Range, RangeInclusive},
    time::Duration,
};

use async_trait::async_trait;
use uuid::Uuid;

use super::{Claimed, DbTime, Entry, row::Columns};
use crate::lane::LaneKey;

/// What a relay asks on the connection by which it claims from lanes.
#[async_trait]
pub(crate) trait Lanes {
    /// Takes those of these lanes that no other relay holds, for `hold` from now.
    async fn take_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[String],
        hold: Duration,
    ) -> Result<Vec<String>, sqlx::Error>;

    /// Holds these lanes for `hold` from now. One that is not returned has run out: whoever takes it again has to begin
    /// anew, since another relay may have had it.
    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<String>, sqlx::Error>;

    /// Leaves these lanes to others.
    async fn leave_lanes(&mut self, relay: Uuid, lanes: &[String]) -> Result<(), sqlx::Error>;

    /// Puts what earlier claims have left in a lane, and in its lines, back to its place: all of it at once, and nothing
    /// as long as one of those leases lasts.
    async fn restore_lane(&mut self, lane: &str, by: Restorer) -> Result<Restored, sqlx::Error>;

    /// The lines of a topic in which something waits or is dead.
    async fn lines(&mut self, topic: &str) -> Result<Vec<Line>, sqlx::Error>;

    /// Claims due rows in their order, whatever their versions. It waits for one that somebody has locked. From no place it
    /// gets what comes after a row of a version that the relay does not read, after one whose retry is not due yet, or
    /// after a dead one in a line.
    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error>;

    /// Moves due rows from the topic itself, where plain SQL and older publishers write, into their lanes; how many.
    async fn spread(&mut self, topic: &'static str, limit: u32) -> Result<u64, sqlx::Error>;

    /// What stands first in a line: its dead letter, or else what waits for its next attempt.
    async fn first_in_line(&mut self, line: &str) -> Result<Option<FirstInLine>, sqlx::Error>;

    /// Moves the dead letters of a line into its lane, where they hold up nothing; how many.
    async fn pass_over(
        &mut self,
        line: &str,
        lane: &str,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error>;

    /// Moves rows of lanes and lines back to the topic itself, but for those that are processing; how many.
    async fn gather(&mut self, topic: &str, limit: u32, entry: &Entry) -> Result<u64, sqlx::Error>;
}

/// What holds up a key.
#[derive(Debug)]
pub(crate) struct FirstInLine {
    pub(crate) id: Uuid,
    pub(crate) key: Option<String>,
    pub(crate) is_dead: bool,
    /// Its failures, as JSON.
    pub(crate) errors: String,
    /// How many messages wait in the line, itself included; no more than [`COUNTED`] are counted.
    pub(crate) waiting: u64,
}

/// How many messages of a line are counted.
pub(crate) const COUNTED: u32 = 10_000;

impl FirstInLine {
    /// Reads id, key, whether it is dead, its errors, and how many wait.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.id(0)?,
            key: row.maybe_text(1)?,
            is_dead: row.int(2)? > 0,
            errors: row.text(3)?,
            waiting: row.rows(4)?,
        })
    }
}

/// Which transactions a statement could see the rows of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// When it began.
    pub(crate) at: DbTime,
    /// All before this one had ended.
    pub(crate) oldest: i64,
    /// Its own. Those after it got their numbers after it began, which is not true of those from a snapshot's `xmax` on.
    pub(crate) own: i64,
}

/// A lane that a relay wants to keep.
#[derive(Debug)]
pub(crate) struct KeptLane {
    pub(crate) name: String,
    /// The token by which it was put in order; `None` as long as it is not.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "elsewhere each claim writes its rows")
    )]
    pub(crate) token: Option<Uuid>,
}

/// Who puts a lane in order.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(
    not(feature = "postgres"),
    expect(dead_code, reason = "elsewhere each claim writes its rows")
)]
pub(crate) struct Restorer {
    /// Drawn at random. Claims by an earlier one find nothing from now on.
    pub(crate) token: Uuid,
    /// By this one it has held the lane before, and has nothing in hand any more.
    pub(crate) before: Option<Uuid>,
}

impl Restorer {
    /// One who takes no lane.
    pub(crate) fn passing() -> Self {
        Self {
            token: Uuid::new_v4(),
            before: None,
        }
    }
}

/// What became of a lane that was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Restored {
    /// So many rows went back to their places.
    Rows(u64),
    /// Somebody may still be at work there, for this long.
    Wait(Duration),
}

/// A key that is held up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) key: LaneKey,
    /// A dead letter holds it up until a person decides.
    pub(crate) is_dead: bool,
    /// How long until its first message is tried again.
    pub(crate) wait: Duration,
}

#[cfg(any(feature = "postgres", feature = "sqlite"))]
impl Line {
    /// Reads the name, whether it has a dead letter, and the wait. `None` for a lane.
    pub(super) fn read(row: &impl Columns) -> Result<Option<Self>, sqlx::Error> {
        let key = LaneKey::of_line(&row.text(0)?);
        key.map(|key| {
            Ok(Self {
                key,
                is_dead: row.int(1)? > 0,
                wait: row.maybe_age(2)?.unwrap_or_default(),
            })
        })
        .transpose()
    }
}

/// What a relay asks of a claim in lanes that it holds.
#[derive(Debug)]
pub(crate) struct OrderedClaim {
    pub(crate) relay: Uuid,
    pub(crate) places: Vec<Place>,
    /// At least 1. From all places together, what was published first.
    pub(crate) limit: u32,
    /// Those that the relay reads.
    pub(crate) versions: RangeInclusive<i32>,
    /// Drawn at random for this call, so that it never repeats for a row.
    pub(crate) token: Uuid,
    /// By which the lanes were put in order.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "elsewhere each claim writes its rows")
    )]
    pub(crate) held_by: Uuid,
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "elsewhere each claim writes its rows")
    )]
    pub(crate) hand: Hand,
    pub(crate) lease: Duration,
    /// Replaces the clock as the time up to which rows are due.
    pub(crate) cutoff: Option<DbTime>,
}

/// What a relay has in hand of the lanes that it claims from.
#[derive(Debug, Default)]
#[cfg_attr(
    not(feature = "postgres"),
    expect(dead_code, reason = "elsewhere each claim writes its rows")
)]
pub(crate) struct Hand {
    /// Lane by lane.
    pub(crate) rows: Vec<Uuid>,
    /// Which of them belong to the lane of each place; to one of the places, if a lane has several.
    pub(crate) of_places: Vec<Range<usize>>,
    /// Those that stand at the watermarks of their lanes, or after them.
    pub(crate) from_watermarks: Vec<Uuid>,
}

impl OrderedClaim {
    /// Whether it looks for messages of one version that have waited in their lanes since they were published, all that it finds.
    #[cfg(feature = "postgres")]
    pub(super) fn is_simple(&self) -> bool {
        let all = self.places.iter().map(|place| place.limit).sum::<u32>();
        let is_simple = |place: &Place| !place.was_written && !place.is_line();
        self.versions.start() == self.versions.end()
            && all <= self.limit
            && self.places.iter().all(is_simple)
    }
}

/// Where a claim takes rows from.
#[derive(Debug)]
pub(crate) struct Place {
    /// In it wait rows that were claimed or moved since they were published.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "elsewhere each claim writes its rows")
    )]
    pub(crate) was_written: bool,
    /// Nothing else waits before this place.
    pub(crate) watermark: Option<DbTime>,
    /// The number of the lane.
    pub(crate) number: usize,
    pub(crate) lane: String,
    /// The lane itself, or one of its lines.
    pub(crate) name: String,
    /// At least 1.
    pub(crate) limit: u32,
}

impl Place {
    pub(super) fn is_line(&self) -> bool {
        self.name != self.lane
    }
}

/// A claimed row, and the version of its payload.
#[derive(Debug)]
pub(crate) struct OrderedRow {
    pub(crate) version: u32,
    /// The last attempt that is known to have failed; 0 if there was none.
    pub(crate) failed: u32,
    /// Tells its place among rows that were due at the same time, where the id does not.
    pub(crate) place: i64,
    /// By which its outcome is recorded.
    pub(crate) token: Uuid,
    /// What the claim could see, if it has read its lanes from their watermarks on.
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) row: Claimed,
}

impl OrderedRow {
    /// Reads rows as [`Claimed::read`] does, with the version and the last failed attempt after its columns. `token` tells that
    /// of each.
    pub(super) fn read(
        rows: &[impl Columns],
        token: impl Fn(usize) -> Result<Uuid, sqlx::Error>,
    ) -> Result<Vec<Self>, sqlx::Error> {
        let rows = rows.iter().enumerate().map(|(n, row)| {
            Ok(Self {
                version: row.version(8)?.number(),
                failed: row.count(9)?,
                place: 0,
                token: token(n)?,
                snapshot: None,
                row: Claimed::of(row, row.time(7)?)?,
            })
        });
        let mut rows = rows.collect::<Result<Vec<_>, sqlx::Error>>()?;
        rows.sort_by_cached_key(|row| row.row.place());
        Ok(rows)
    }

    /// How many of its claims have ended without a word, since it failed last.
    pub(crate) fn crashes(&self) -> u32 {
        self.row.attempts.saturating_sub(1 + self.failed)
    }
}
