//! What the claims know about one ordered topic.

use std::time::Duration;

use tokio::time::Instant;

use super::{rows::MOST_FANNED_OUT, stalls::Stalls, watermark::LaneWatermark};
use crate::{
    relay::{
        ordered::sizes::{merge_depth::MergeDepth, prefetch::LanePrefetch},
        scheduler::backoff::{Backoffs, random},
        setup::Setup,
    },
    row::lane::{LANES, LaneKey},
    store::LaneOverview,
};

pub(in crate::relay::ordered) struct Topic {
    /// How many messages to fan out at a time. The number shrinks after a failure, such as a timeout.
    pub(in crate::relay::ordered) fan_out_limit: usize,
    /// Rows of blocked keys were claimed, and the lanes have not been claimed from since.
    pub(in crate::relay::ordered) lanes_go_first: bool,
    /// What the overview of the current round found.
    pub(in crate::relay::ordered) overview: Option<LaneOverview>,
    pub(in crate::relay::ordered) last_claim: LastClaim,
    /// The index of the topic's group.
    pub(in crate::relay::ordered) group: usize,
    pub(in crate::relay::ordered) claimed_by: ClaimedBy,
    pub(in crate::relay::ordered) merging: Merging,
    pub(in crate::relay::ordered) depth: MergeDepth,
    /// The lanes in which the last probe found rows that have been updated since they were published.
    pub(in crate::relay::ordered) written: [bool; LANES],
    pub(in crate::relay::ordered) watermarks: [LaneWatermark; LANES],
    /// When the relay last scanned the lanes from the beginning.
    full_scan_at: Instant,
    /// The lanes and keys' queues whose last claim failed.
    pub(in crate::relay::ordered) backoffs: Backoffs<(usize, Option<LaneKey>)>,
    pub(in crate::relay::ordered) prefetch: [LanePrefetch; LANES],
    /// The lanes in which the last probe found due rows, and which may still have some.
    pub(in crate::relay::ordered) due: Vec<usize>,
    pub(in crate::relay::ordered) probed_at: Instant,
    pub(in crate::relay::ordered) is_paused: bool,
    pub(in crate::relay::ordered) stalls: Stalls,
    /// The lane that is claimed from first.
    pub(in crate::relay::ordered) first: usize,
}

/// Which claim covers a topic's lanes in the current round. Blocked keys are always claimed by the topic itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay::ordered) enum ClaimedBy {
    /// The group's, which merges it with other topics.
    Merge,
    /// The group's, which has nothing to merge it with.
    Single,
    /// Its own, which follows a probe or continues a backlog.
    Topic,
}

/// What a topic's lanes returned to their last claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay::ordered) enum LastClaim {
    Unknown,
    Rows,
    PartlyEmpty,
    Empty,
}

impl LastClaim {
    pub(in crate::relay::ordered) fn had_rows(self) -> bool {
        matches!(self, Self::Rows | Self::PartlyEmpty)
    }

    pub(in crate::relay::ordered) fn had_empty_lane(self) -> bool {
        matches!(self, Self::Empty | Self::PartlyEmpty)
    }
}

/// Whether the table allows the group's claim to include a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay::ordered) enum Merging {
    Possible,
    /// The topic is withheld, or has unusual rows. Each claim of the group checks that again.
    LeftOut,
    /// The topic may have made the claim fail, and is not listed in it before this time.
    Suspended(Instant),
}

impl Topic {
    pub(in crate::relay::ordered) fn new(setup: &Setup) -> Self {
        Self {
            fan_out_limit: MOST_FANNED_OUT,
            lanes_go_first: false,
            written: [false; LANES],
            watermarks: Default::default(),
            overview: None,
            last_claim: LastClaim::Unknown,
            group: 0,
            claimed_by: ClaimedBy::Topic,
            merging: Merging::Possible,
            depth: MergeDepth::default(),
            full_scan_at: Instant::now(),
            backoffs: Backoffs::default(),
            prefetch: [LanePrefetch::new(Instant::now()); LANES],
            due: Vec::new(),
            probed_at: Instant::now(),
            is_paused: false,
            stalls: Stalls::default(),
            first: match setup.one_of_many {
                // Start at a random lane, because a short run may not reach all of them.
                Some(_) => (random() * LANES as f64) as usize,
                None => 0,
            },
        }
    }

    /// Forgets where the lane's rows begin, because earlier ones may have become pending again.
    pub(in crate::relay::ordered) fn rewind(&mut self, lane: usize) {
        self.watermarks[lane] = LaneWatermark::default();
    }

    /// Records that the overview has replaced a probe.
    pub(in crate::relay::ordered) fn skip_probe(&mut self, poll: Duration) {
        self.rewind_after(poll);
        self.written = [false; LANES];
        self.last_claim = LastClaim::Unknown;
    }

    /// Drops the watermarks at this interval, in case the server's clock was set back. Returns whether it did.
    pub(in crate::relay::ordered) fn rewind_after(&mut self, interval: Duration) -> bool {
        let is_due = self.full_scan_at.elapsed() >= interval;
        if is_due {
            self.full_scan_at = Instant::now();
            self.watermarks = Default::default();
        }
        is_due
    }
}
