//! The lanes that the relay holds in one topic, and the choice of those to acquire and to release. Nothing here does I/O.

use std::{cmp::Reverse, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::quota::LaneQuota;
use crate::{
    relay::scheduler::step_back::LaneStance,
    row::lane::LANES,
    store::{LaneOverview, Recovered},
};

/// After this many polls, a relay acquires a surplus lane even beyond its quota, because no other relay seems to want it.
const SURPLUS_POLLS: u32 = 3;

/// A relay acquires a lane that it has declined once the others have had twice that many polls, and this much more time.
const UNWANTED_AFTER: Duration = Duration::from_secs(2);

/// A relay holds a lane for this many polls before it passes it on as declined. The relay that declined it before would otherwise miss
/// the handover between two of its polls, conclude that no peer wants the lane, and use up the attempts of its messages.
const HELD_FOR: u32 = 2;

pub(super) struct TopicHolds {
    pub(super) lanes: [Lane; LANES],
    /// The token under which the relay recovers and holds lanes.
    pub(super) token: Uuid,
    /// The token with which the relay last recovered each lane.
    pub(super) recovered_with: [Option<Uuid>; LANES],
    /// For each lane, the time by which the other relays will have seen that this one holds it.
    seen_held_at: [Instant; LANES],
    pub(super) quota: LaneQuota,
    pub(super) keeps_surplus_until: Instant,
    /// From this time on, the topic holds the same lanes as the leader of its group.
    pub(super) follows_from: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay::ordered) enum Lane {
    /// Held by another relay, or by none.
    Free,
    /// Released by this relay or another one, no later than this time. The relay leaves it to the others for a while.
    Released(Instant),
    /// Acquired but not yet recovered. The next attempt to recover it is not before this time.
    Taken(Instant),
    Held,
    /// A surplus or declined lane. It is not released while any of its rows are in flight.
    Leaving,
}

/// Why a relay acquires a lane regardless of its quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Vacancy {
    Abandoned,
    /// It was released as surplus, and no relay has taken it.
    Unwanted,
    /// This relay has declined it, and no other has taken it.
    Declined,
}

/// The free lanes of a topic that the relay may try to acquire.
#[derive(Debug, Default)]
pub(super) struct FreeLanes {
    pub(super) vacant: Vec<(usize, Vacancy)>,
    /// These are only for relays below their quota.
    pub(super) surplus: Vec<usize>,
}

impl TopicHolds {
    pub(super) fn new() -> Self {
        Self {
            lanes: [Lane::Free; LANES],
            token: Uuid::new_v4(),
            recovered_with: [None; LANES],
            seen_held_at: [Instant::now(); LANES],
            quota: LaneQuota::of(0, 1, 0),
            keeps_surplus_until: Instant::now(),
            follows_from: Instant::now(),
        }
    }

    pub(super) fn acquired(&mut self, lane: usize, poll: Duration) {
        let now = Instant::now();
        self.lanes[lane] = Lane::Taken(now);
        self.seen_held_at[lane] = now + HELD_FOR * poll;
    }

    /// Records the result of recovering a lane with the current token.
    pub(super) fn recovered(&mut self, lane: usize, recovered: Recovered) {
        if let Recovered::Rows(_) = recovered {
            self.recovered_with[lane] = Some(self.token);
        }
        self.lanes[lane] = match recovered {
            Recovered::Rows(0) => Lane::Held,
            // A row is skipped if a relay is renewing its lease at that moment, so repeat until no row is left to recover.
            Recovered::Rows(_) => Lane::Taken(Instant::now()),
            Recovered::Wait(wait) => Lane::Taken(Instant::now() + wait),
        };
    }

    /// Sorts the free lanes by what the overview has shown, and by how long they have been free.
    pub(super) fn free_lanes(
        &mut self,
        overview: Option<LaneOverview>,
        stances: [LaneStance; LANES],
        poll: Duration,
    ) -> FreeLanes {
        let now = Instant::now();
        let seen = overview.unwrap_or_default();
        let mut free = FreeLanes::default();
        for (number, lane) in self.lanes.iter_mut().enumerate() {
            let stance = stances[number];
            match *lane {
                _ if lane.is_ours() => {}
                _ if seen.taken.contains(number) => *lane = Lane::Free,
                Lane::Released(since) if stance == LaneStance::Declined => {
                    if now >= since + 2 * SURPLUS_POLLS * poll + UNWANTED_AFTER {
                        free.vacant.push((number, Vacancy::Declined));
                    }
                }
                Lane::Released(since) if stance == LaneStance::Avoided && now < since + poll => {}
                Lane::Free if stance != LaneStance::Wanted => *lane = Lane::Released(now),
                Lane::Released(since) if now >= since + SURPLUS_POLLS * poll => {
                    free.vacant.push((number, Vacancy::Unwanted));
                }
                Lane::Released(_) if seen.surplus.contains(number) || overview.is_none() => {
                    free.surplus.push(number);
                }
                _ if seen.surplus.contains(number) => {
                    *lane = Lane::Released(now);
                    free.surplus.push(number);
                }
                _ => free.vacant.push((number, Vacancy::Abandoned)),
            }
        }
        free
    }

    /// Whether the relay holds several lanes, and has held its surplus for long enough.
    pub(super) fn may_release(&self) -> bool {
        let held = self.lanes.iter().filter(|lane| lane.is_in_order());
        held.count() > 1 && self.keeps_surplus_until <= Instant::now()
    }

    /// Keeps up to `keep` lanes that are not declined, and stops claiming from the others. Returns those that can be released at once.
    /// `may_be_sound` is true if only a few of the relay's deliveries fail.
    pub(super) fn choose_surplus(
        &mut self,
        keep: usize,
        in_flight: [usize; LANES],
        declined: [bool; LANES],
        may_be_sound: bool,
    ) -> Vec<usize> {
        let mut held: Vec<_> = (0..LANES)
            .filter(|lane| self.lanes[*lane].is_in_order())
            .collect();
        // The lanes with the fewest rows leave. The choice is made anew each time, because a call may hang in one of them. In a tie, the
        // lane that came last stays, because a peer may have offered it.
        let newest = held
            .iter()
            .copied()
            .max_by_key(|lane| self.seen_held_at[*lane]);
        held.sort_by_key(|&lane| {
            (
                declined[lane],
                Reverse(in_flight[lane]),
                Some(lane) != newest,
                self.quota.distance(lane),
            )
        });
        let now = Instant::now();
        let mut idle = Vec::new();
        for (rank, lane) in held.into_iter().enumerate() {
            let stays = if declined[lane] {
                now < self.seen_held_at[lane]
            } else {
                rank < keep
            };
            self.lanes[lane] = if stays {
                Lane::Held
            } else if in_flight[lane] > 0 {
                // A lane is released only once nothing is in flight, and nothing is claimed while it leaves. A call that hangs would
                // therefore stop the lane's other keys until its timeout. A surplus lane is then replaced by another, but a declined one
                // cannot be. It alternates between the two states with each poll, which can delay the move, unless the move is urgent.
                if declined[lane] && may_be_sound && self.lanes[lane] == Lane::Leaving {
                    Lane::Held
                } else {
                    Lane::Leaving
                }
            } else {
                idle.push(lane);
                Lane::Free
            };
        }
        idle
    }

    /// [`choose_surplus`](Self::choose_surplus) for a topic that keeps the same lanes as its leader.
    pub(super) fn follow(
        &mut self,
        leader: [Lane; LANES],
        in_flight: [usize; LANES],
        may_release: bool,
    ) -> Vec<usize> {
        let mut idle = Vec::new();
        for (number, own) in self.lanes.iter_mut().enumerate() {
            *own = match leader[number] {
                _ if !own.is_in_order() => *own,
                _ if !may_release => Lane::Held,
                Lane::Held | Lane::Taken(_) => Lane::Held,
                Lane::Leaving => Lane::Leaving,
                _ if in_flight[number] == 0 => {
                    idle.push(number);
                    Lane::Free
                }
                // Alternate as in `choose_surplus`, in case a call hangs in the lane.
                _ if *own == Lane::Leaving => Lane::Held,
                _ => Lane::Leaving,
            };
        }
        idle
    }
}

impl Lane {
    pub(in crate::relay::ordered) fn is_ours(self) -> bool {
        matches!(self, Self::Taken(_) | Self::Held | Self::Leaving)
    }

    pub(super) fn is_in_order(self) -> bool {
        matches!(self, Self::Held | Self::Leaving)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL: Duration = Duration::from_secs(1);

    fn holding_all() -> TopicHolds {
        TopicHolds {
            lanes: [Lane::Held; LANES],
            ..TopicHolds::new()
        }
    }

    #[test]
    fn idle_lanes_are_released_first_and_a_busy_one_only_once_it_is_idle() {
        let mut holds = holding_all();
        let mut in_flight = [5; LANES];
        in_flight[3] = 0;
        in_flight[7] = 1;
        let idle = holds.choose_surplus(LANES - 2, in_flight, [false; LANES], true);
        assert_eq!(idle, [3]);
        assert_eq!(holds.lanes[7], Lane::Leaving);
        in_flight[7] = 0;
        let idle = holds.choose_surplus(LANES - 2, in_flight, [false; LANES], true);
        assert_eq!(idle, [7]);
    }

    #[test]
    fn a_follower_releases_the_lanes_that_its_leader_has_released() {
        let mut leader = [Lane::Held; LANES];
        leader[2] = Lane::Free;
        assert_eq!(holding_all().follow(leader, [0; LANES], true), [2]);
        assert!(holding_all().follow(leader, [0; LANES], false).is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_surplus_lane_is_taken_back_if_no_other_relay_wants_it() {
        let mut holds = holding_all();
        holds.lanes[4] = Lane::Released(Instant::now());
        let free = holds.free_lanes(None, [LaneStance::Wanted; LANES], POLL);
        assert_eq!((free.surplus, free.vacant), (vec![4], vec![]));
        tokio::time::advance(SURPLUS_POLLS * POLL).await;
        let free = holds.free_lanes(None, [LaneStance::Wanted; LANES], POLL);
        assert_eq!(free.vacant, [(4, Vacancy::Unwanted)]);
    }
}
