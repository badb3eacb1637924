//! Acquires, renews, rebalances and releases lanes.

use std::{cmp::Reverse, collections::HashMap, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::{Lane, LaneHolder, Step, keys::Blocked, lanes::Stop, watermark::LaneWatermark};
use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, with_session},
        health::Operation,
    },
    row::lane::{LANES, LaneKey},
    store::{Fault, KeptLane, LiveRelay, Restored, Restorer},
};

/// How often the relay checks whether it holds more than its fair number of lanes.
const SHARING: Duration = Duration::from_secs(10);

/// Limits the listing of blocked keys to about one tenth of the relay's time.
const LISTING_TIME_SHARE: u32 = 10;

impl LaneHolder<'_> {
    /// The lanes that this relay holds.
    fn ours(&self) -> Vec<KeptLane> {
        let topics = self.run.setup.ordered.iter().zip(&self.topics);
        let ours = topics.flat_map(|(ordered, holding)| {
            let ours = holding
                .lanes
                .iter()
                .enumerate()
                .filter(|(_, lane)| lane.is_ours());
            ours.map(|(number, lane)| KeptLane {
                queue: ordered.queue,
                lane: number,
                token: holding.restored_with[number].filter(|_| lane.is_in_order()),
            })
        });
        ours.collect()
    }

    /// Renews the hold on the lanes. A lane whose hold has expired is lost.
    pub(super) async fn renew_lanes(&mut self) -> Result<(), Error> {
        // Once the lanes have expired, every round tries, so that the relay stays degraded.
        let have_expired = self
            .locked_since
            .is_some_and(|at| at.elapsed() >= self.hold);
        if self.renewed_at.elapsed() < self.hold / 3 && !have_expired {
            return Ok(());
        }
        self.renewed_at = Instant::now();
        let (id, hold, lanes) = (self.run.id, self.hold, self.ours());
        if lanes.is_empty() {
            return Ok(());
        }
        let kept = with_session!(self.connection, "renewing lanes", |session| session
            .keep_lanes(id, &lanes, hold));
        let kept = match kept {
            Err(error) if self.connection.fault(&error) == Fault::Locked => {
                let locked_for = self.locked_since.get_or_insert_with(Instant::now).elapsed();
                if locked_for >= hold || self.run.mode == Mode::Drain {
                    return Err(error);
                }
                // Try again soon. Claims check the hold themselves, so they can continue meanwhile.
                self.renewed_at = Instant::now()
                    .checked_sub(hold / 4)
                    .unwrap_or(self.renewed_at);
                return Ok(());
            }
            kept => kept?,
        };
        self.locked_since = None;
        for (_, lost) in lanes.iter().enumerate().filter(|(n, _)| !kept.contains(n)) {
            let mut ordered = self.run.setup.ordered.iter();
            if let Some(topic) = ordered.position(|ordered| ordered.queue == lost.queue) {
                self.topics[topic].lanes[lost.lane] = Lane::Free;
                self.run.ordered_topics[topic]
                    .lanes
                    .stop(lost.lane, Stop::Lost);
            }
        }
        Ok(())
    }

    /// Restarts all lanes of a topic. The new token fences off a claim that may still be on its way to the database.
    pub(super) fn restart(&mut self, topic: usize) {
        self.topics[topic].token = Uuid::new_v4();
        (0..LANES).for_each(|lane| self.run.ordered_topics[topic].lanes.stop(lane, Stop::Lost));
    }

    /// Resumes the stopped lanes that have no rows in flight. After a loss, a lane has to be restored first.
    pub(super) fn resume_lanes(&mut self, topic: usize) {
        let holding = &mut self.topics[topic];
        for lane in 0..LANES {
            let Some(stop) = self.run.ordered_topics[topic].lanes.resume(lane) else {
                continue;
            };
            // The released rows are behind the watermark.
            holding.watermarks[lane] = LaneWatermark::default();
            if stop == Stop::Lost {
                holding.polled_at = None;
                if holding.lanes[lane].is_ours() {
                    holding.lanes[lane] = Lane::Taken(Instant::now());
                }
            }
        }
    }

    /// Acquires lanes that no relay holds.
    pub(super) async fn acquire(&mut self, topic: usize) -> Result<(), Error> {
        let queue = self.run.setup.ordered[topic].queue;
        let wanted = |lane: &Lane| match lane {
            Lane::Free => true,
            // This relay released the lane, but no other relay may have wanted it.
            Lane::Left(at) => at.elapsed() >= 3 * self.poll,
            _ => false,
        };
        let lanes = &self.topics[topic].lanes;
        let wanted: Vec<_> = (0..LANES)
            .filter(|number| wanted(&lanes[*number]))
            .collect();
        if wanted.is_empty() {
            return Ok(());
        }
        let (id, hold) = (self.run.id, self.hold);
        let taken = with_session!(self.connection, "acquiring lanes", |session| session
            .take_lanes(id, queue, &wanted, hold))?;
        for number in taken {
            self.topics[topic].lanes[number] = Lane::Taken(Instant::now());
        }
        Ok(())
    }

    /// Releases surplus lanes to relays that hold fewer.
    pub(super) async fn rebalance(&mut self, topic: usize) -> Result<(), Error> {
        let holding = &mut self.topics[topic];
        let queue = self.run.setup.ordered[topic].queue;
        if self.run.mode == Mode::Serve && holding.shared_at.elapsed() >= SHARING {
            holding.shared_at = Instant::now();
            let relays = with_session!(self.connection, "listing relays", |session| session
                .live_relays())?;
            let is_other = |relay: &&LiveRelay| {
                relay.id != self.run.id
                    && relay.ordered.iter().any(|other| other.borrowed() == queue)
            };
            let share = LANES.div_ceil(relays.iter().filter(is_other).count() + 1);
            // The lanes with the fewest rows leave. The choice is made anew each time, because a call may hang in one of them.
            let mut held =
                Vec::from_iter((0..LANES).filter(|lane| holding.lanes[*lane].is_in_order()));
            held.sort_by_cached_key(|lane| {
                Reverse(self.run.ordered_topics[topic].lanes.in_flight(*lane))
            });
            for (rank, lane) in held.into_iter().enumerate() {
                holding.lanes[lane] = if rank < share {
                    Lane::Held
                } else {
                    Lane::Leaving
                };
            }
        }
        let state = &self.run.ordered_topics[topic];
        let mut left = Vec::new();
        for (number, lane) in holding.lanes.iter_mut().enumerate() {
            if *lane == Lane::Leaving && state.lanes.in_flight(number) == 0 {
                *lane = Lane::Left(Instant::now());
                left.push(number);
            }
        }
        if left.is_empty() {
            return Ok(());
        }
        let id = self.run.id;
        with_session!(self.connection, "releasing lanes", |session| session
            .leave_lanes(id, queue, &left))
    }

    /// Releases all lanes of a topic, provided that it has no rows in flight.
    pub(super) async fn leave_all(&mut self, topic: usize) -> Result<(), Error> {
        if !self.run.ordered_topics[topic].is_empty() {
            return Ok(());
        }
        self.leave_topic(topic).await
    }

    /// Releases all lanes, so that other relays can acquire them.
    pub(super) async fn leave(&mut self) {
        for topic in 0..self.topics.len() {
            if self.leave_topic(topic).await.is_err() {
                // The holds expire on their own.
                return;
            }
        }
    }

    async fn leave_topic(&mut self, topic: usize) -> Result<(), Error> {
        let lanes = &mut self.topics[topic].lanes;
        let ours = Vec::from_iter((0..LANES).filter(|number| lanes[*number].is_ours()));
        if ours.is_empty() {
            return Ok(());
        }
        lanes.fill(Lane::Free);
        let (id, queue) = (self.run.id, self.run.setup.ordered[topic].queue);
        with_session!(self.connection, "releasing lanes", |session| session
            .leave_lanes(id, queue, &ours))
    }

    /// Restores newly acquired lanes: rows that a previous holder left claimed become pending again, in their original order.
    pub(super) async fn restore(&mut self, topic: usize) -> Result<Step, Error> {
        let mut round = Step::Idle(None);
        for number in 0..LANES {
            // With many topics or a distant database, a round can take longer than a hold lasts.
            self.renew_lanes().await?;
            let Lane::Taken(from) = self.topics[topic].lanes[number] else {
                continue;
            };
            if self.run.ordered_topics[topic]
                .lanes
                .stopped(number)
                .is_some()
            {
                continue;
            }
            if from > Instant::now() {
                round = round.and(Step::until(from));
                continue;
            }
            let queue = self.run.setup.ordered[topic].queue;
            let by = Restorer {
                token: self.topics[topic].token,
                before: self.topics[topic].restored_with[number],
            };
            let restored = with_session!(self.connection, "restoring a lane", |session| session
                .restore_lane(queue, number, by))?;
            if let Restored::Rows(_) = restored {
                self.topics[topic].restored_with[number] = Some(by.token);
            }
            // Even if a later statement of this turn fails, the blocked keys are listed before the next claim.
            self.topics[topic].polled_at = None;
            self.topics[topic].watermarks[number] = LaneWatermark::default();
            self.topics[topic].lanes[number] = match restored {
                Restored::Rows(0) => Lane::Held,
                // A row is skipped if a relay is renewing its lease at that moment, so repeat until no row is left to restore.
                Restored::Rows(_) => Lane::Taken(Instant::now()),
                Restored::Wait(wait) => Lane::Taken(Instant::now() + wait),
            };
            round = Step::Again;
        }
        if round == Step::Again {
            // The restored rows may belong to keys that have become blocked.
            self.list_blocked_keys(topic).await?;
        }
        Ok(round)
    }

    /// Refreshes the list of blocked keys from the table.
    pub(super) async fn list_blocked_keys(&mut self, topic: usize) -> Result<(), Error> {
        let began = Instant::now();
        let (ordered, state) = (
            &self.run.setup.ordered[topic],
            &self.run.ordered_topics[topic],
        );
        let name = ordered.name;
        // The result is authoritative only for keys that had no rows in flight before the query.
        let busy = state.busy(&self.run.in_flight);
        let blocked_keys = with_session!(self.connection, "listing blocked keys", |session| {
            session.blocked_keys(ordered.queue)
        })?;
        let holding = &mut self.topics[topic];
        let is_held = |key: &LaneKey| holding.lanes[key.lane()].is_ours();
        let blocked_keys = blocked_keys
            .into_iter()
            .filter(|queue| is_held(&queue.key))
            .map(|queue| {
                let until = match queue.is_dead {
                    true => None,
                    false => began.checked_add(queue.wait),
                };
                (
                    queue.key,
                    until.map_or(Blocked::ByDeadLetter, Blocked::Until),
                )
            });
        let blocked_keys: HashMap<_, _> = blocked_keys.collect();
        state.found(&blocked_keys, |key| !busy.contains(key));
        holding.polled_at = Some(began);
        holding.next_listing_at = Instant::now() + LISTING_TIME_SHARE * began.elapsed();
        let dead = blocked_keys
            .values()
            .filter(|blocked| **blocked == Blocked::ByDeadLetter);
        let blocked = match dead.count() {
            0 => Ok(()),
            keys => Err(format!(
                "dead letters block {keys} of its keys; `outbox keys {name}` lists them"
            )),
        };
        let health = &self.run.setup.health_state;
        health.note(Operation::DeliveringAllKeys(name), blocked);
        Ok(())
    }
}
