//! What the task that holds lanes knows about one ordered topic.

use std::{collections::HashMap, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::{
    fan_out::{self, Readers},
    stalls::Stalls,
    watermark::LaneWatermark,
};
use crate::{
    relay::{
        scheduler::{
            backoff::{Backoffs, random},
            lane_prefetch::LanePrefetch,
            lane_share::LaneShare,
            merge_depth::MergeDepth,
        },
        setup::Setup,
    },
    row::lane::{LANES, LaneKey},
    store::{LaneOverview, Restored},
};

/// The relay's state for one ordered topic.
pub(super) struct Topic {
    pub(super) lanes: Vec<Lane>,
    /// The token under which the relay restores and holds lanes.
    pub(super) token: Uuid,
    /// The token with which the relay last restored each lane.
    pub(super) restored_with: [Option<Uuid>; LANES],
    pub(super) readers: Readers,
    /// How many messages to fan out at a time. The number shrinks after a failure, such as a timeout.
    pub(super) fan_out_limit: usize,
    /// Blocked keys that were listed as due, but whose queues returned no rows to a claim.
    pub(super) empty_claims: HashMap<LaneKey, Instant>,
    /// The blocked key that had the last turn.
    pub(super) last_key: Option<LaneKey>,
    /// Rows of blocked keys were claimed, and the lanes have not had a turn since.
    pub(super) lanes_go_first: bool,
    /// The blocked keys have to be listed before the next claim.
    pub(super) needs_listing: bool,
    /// What the overview of the current round found.
    pub(super) overview: Option<LaneOverview>,
    pub(super) last_turn: LastTurn,
    /// The index of the topic's group.
    pub(super) group: usize,
    pub(super) claimed_by: ClaimedBy,
    pub(super) merging: Merging,
    pub(super) depth: MergeDepth,
    /// The lanes in which the last probe found rows that have been updated since they were published.
    pub(super) written: [bool; LANES],
    pub(super) watermarks: [LaneWatermark; LANES],
    /// When the relay last scanned the lanes from the beginning.
    full_scan_at: Instant,
    /// The earliest time for the next routine listing of blocked keys.
    pub(super) next_listing_at: Instant,
    pub(super) share: LaneShare,
    pub(super) keeps_surplus_until: Instant,
    /// For each lane, when the other relays have seen that this one holds it.
    pub(super) seen_held_at: [Instant; LANES],
    /// From this time on, the topic holds the same lanes as the leader of its group.
    pub(super) follows_from: Instant,
    /// The lanes and keys' queues whose last claim failed.
    pub(super) backoffs: Backoffs<(usize, Option<LaneKey>)>,
    pub(super) prefetch: [LanePrefetch; LANES],
    /// The lanes in which the last probe found due rows, and which may still have some.
    pub(super) due: Vec<usize>,
    pub(super) probed_at: Instant,
    pub(super) is_paused: bool,
    pub(super) stalls: Stalls,
    /// The lane that is claimed from first.
    pub(super) first: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// Held by another relay, or by none.
    Free,
    /// Released as surplus, by this relay or another one, no later than this time.
    Offered(Instant),
    /// Acquired but not yet restored. The next attempt to restore it is not before this time.
    Taken(Instant),
    Held,
    /// A surplus lane. It is released when none of its rows are in flight.
    Leaving,
}

/// Which claim covers a topic's lanes in the current round. Blocked keys are always claimed in the topic's own turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClaimedBy {
    /// The group's, which merges it with other topics.
    Merge,
    /// The group's, which has nothing to merge it with.
    Single,
    /// Its own, which follows a probe or continues a backlog.
    OwnTurn,
}

/// What a topic's lanes returned in their last turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastTurn {
    Unknown,
    Rows,
    PartlyEmpty,
    Empty,
}

impl LastTurn {
    pub(super) fn had_rows(self) -> bool {
        matches!(self, Self::Rows | Self::PartlyEmpty)
    }

    pub(super) fn had_empty_lane(self) -> bool {
        matches!(self, Self::Empty | Self::PartlyEmpty)
    }
}

/// Whether the table allows the group's claim to include a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Merging {
    Possible,
    /// The topic is withheld, or has unusual rows. Each claim of the group checks that again.
    LeftOut,
    /// The topic may have made the claim fail, and is not listed in it before this time.
    Suspended(Instant),
}

impl Topic {
    pub(super) fn new(setup: &Setup) -> Self {
        Self {
            lanes: vec![Lane::Free; LANES],
            token: Uuid::new_v4(),
            restored_with: [None; LANES],
            readers: Readers::One,
            fan_out_limit: fan_out::MOST,
            empty_claims: HashMap::new(),
            last_key: None,
            lanes_go_first: false,
            written: [false; LANES],
            watermarks: Default::default(),
            needs_listing: true,
            overview: None,
            last_turn: LastTurn::Unknown,
            group: 0,
            claimed_by: ClaimedBy::OwnTurn,
            merging: Merging::Possible,
            depth: MergeDepth::default(),
            share: LaneShare::of(0, 1, 0),
            full_scan_at: Instant::now(),
            next_listing_at: Instant::now(),
            keeps_surplus_until: Instant::now(),
            seen_held_at: [Instant::now(); LANES],
            follows_from: Instant::now(),
            backoffs: Backoffs::default(),
            prefetch: [LanePrefetch::new(Instant::now(), setup.store.lanes_at_once()); LANES],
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

    /// Records the result of restoring a lane with the current token.
    pub(super) fn restored(&mut self, lane: usize, restored: Restored) {
        if let Restored::Rows(_) = restored {
            self.restored_with[lane] = Some(self.token);
        }
        // Even if a later statement of this turn fails, the blocked keys are listed before the next claim.
        (self.needs_listing, self.overview) = (true, None);
        self.watermarks[lane] = LaneWatermark::default();
        self.lanes[lane] = match restored {
            Restored::Rows(0) => Lane::Held,
            // A row is skipped if a relay is renewing its lease at that moment, so repeat until no row is left to restore.
            Restored::Rows(_) => Lane::Taken(Instant::now()),
            Restored::Wait(wait) => Lane::Taken(Instant::now() + wait),
        };
    }

    /// Records that the overview has replaced a probe.
    pub(super) fn skip_probe(&mut self, poll: Duration) {
        self.rewind_after(poll);
        (self.written, self.last_turn) = ([false; LANES], LastTurn::Unknown);
    }

    /// Drops the watermarks at this interval, in case the server's clock was set back. Returns whether it did.
    pub(super) fn rewind_after(&mut self, interval: Duration) -> bool {
        let is_due = self.full_scan_at.elapsed() >= interval;
        if is_due {
            (self.full_scan_at, self.watermarks) = (Instant::now(), Default::default());
        }
        is_due
    }
}

impl Lane {
    pub(super) fn is_ours(self) -> bool {
        matches!(self, Self::Taken(_) | Self::Held | Self::Leaving)
    }

    pub(super) fn is_in_order(self) -> bool {
        matches!(self, Self::Held | Self::Leaving)
    }
}
