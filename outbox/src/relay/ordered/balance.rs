//! Divides the lanes of each topic among the relays that serve it.
//!
//! A lane whose holder has gone is acquired at once, by any relay. A relay later releases the lanes beyond its fair share, and only
//! relays below their share acquire those. So a lane normally moves at most twice when a relay joins or leaves.
//!
//! A relay also releases the lanes that it *declines* (see `scheduler/step_back.rs`), and acquires those only if no other relay does.

use std::{cmp::Reverse, collections::HashMap, time::Duration};

use tokio::time::Instant;

use super::{Lane, LaneHolder, fan_out::Readers};
use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, with_session},
        scheduler::lane_share::LaneShare,
    },
    row::{fnv::hash_32, lane::LANES},
    sorted::SortShared as _,
    store::Participation,
};

/// How often the relay counts the other relays. It also keeps surplus lanes this long, so that their previous holder is no longer counted.
pub(super) const COUNT_INTERVAL: Duration = Duration::from_secs(5);

/// After this many polls, a relay acquires a released lane even beyond its share, because no other relay seems to want it.
const OFFERED_FOR: u32 = 3;

/// A relay acquires a lane that it has declined once the others have had twice that many polls, and this much more time.
const UNWANTED_AFTER: Duration = Duration::from_secs(2);

impl LaneHolder<'_> {
    pub(super) fn declined_lanes(&self, topic: usize) -> [bool; LANES] {
        match self.topics[topic].readers {
            Readers::One => self
                .run
                .peers
                .step_back(self.run.setup.ordered[topic].first)
                .declined_lanes(),
            // A fan-out calls no handler.
            _ => [false; LANES],
        }
    }

    /// Acquires lanes that no relay holds.
    pub(super) async fn acquire(&mut self, topic: usize) -> Result<(), Error> {
        let (declined, mut unwanted) = (self.declined_lanes(topic), Vec::new());
        let (holding, now) = (&mut self.topics[topic], Instant::now());
        let overview = holding.overview.unwrap_or_default();
        let (mut abandoned, mut offered, mut kept_for) = (Vec::new(), Vec::new(), COUNT_INTERVAL);
        for (number, lane) in holding.lanes.iter_mut().enumerate() {
            match *lane {
                _ if lane.is_ours() => {}
                _ if overview.taken.contains(number) => *lane = Lane::Free,
                Lane::Offered(since) if declined[number] => {
                    unwanted.extend(
                        (now >= since + 2 * OFFERED_FOR * self.poll + UNWANTED_AFTER)
                            .then_some(number),
                    );
                }
                _ if declined[number] => *lane = Lane::Offered(now),
                Lane::Offered(since) if now >= since + OFFERED_FOR * self.poll => {
                    abandoned.push(number);
                    kept_for = 2 * COUNT_INTERVAL;
                }
                Lane::Offered(_)
                    if overview.offered.contains(number) || holding.overview.is_none() =>
                {
                    offered.push(number)
                }
                _ if overview.offered.contains(number) => {
                    *lane = Lane::Offered(now);
                    offered.push(number);
                }
                _ => abandoned.push(number),
            }
        }
        if !unwanted.is_empty() && self.take(topic, &unwanted).await? {
            self.topics[topic].keeps_surplus_until = now + 2 * COUNT_INTERVAL;
            let mut step_back = self
                .run
                .peers
                .step_back(self.run.setup.ordered[topic].first);
            unwanted
                .into_iter()
                .for_each(|lane| step_back.took_back(lane));
        }
        if !abandoned.is_empty() && self.take(topic, &abandoned).await? {
            self.topics[topic].keeps_surplus_until = now + kept_for;
        }
        if !offered.is_empty() {
            self.count_relays(self.poll).await?;
            offered.sort_shared_by_key(|lane| Reverse(self.topics[topic].share.distance(*lane)));
        }
        loop {
            let holding = &self.topics[topic];
            let held = holding.lanes.iter().filter(|lane| lane.is_ours()).count();
            let wanted = holding.share.lanes.saturating_sub(held).min(offered.len());
            if wanted == 0 {
                return Ok(());
            }
            let mut lanes = offered.split_off(offered.len() - wanted);
            lanes.sort_shared();
            self.take(topic, &lanes).await?;
        }
    }

    /// Returns whether the relay got any of these lanes.
    async fn take(&mut self, topic: usize, lanes: &[usize]) -> Result<bool, Error> {
        let (id, hold, queue) = (self.run.id, self.hold, self.run.setup.ordered[topic].queue);
        let taken = with_session!(self.connection, "acquiring lanes", |session| session
            .take_lanes(id, queue, lanes, hold))?;
        for number in &taken {
            self.topics[topic].lanes[*number] = Lane::Taken(Instant::now());
        }
        Ok(!taken.is_empty())
    }

    /// Updates the fair share of every topic, from a view of at most this age.
    async fn count_relays(&mut self, max_age: Duration) -> Result<(), Error> {
        let view = self.run.view(&mut self.connection, max_age).await?;
        if self.counted_at.replace(view.read_at) == Some(view.read_at) {
            return Ok(());
        }
        // For each queue, how many other relays serve it, and how many of those started earlier.
        let mut counts = HashMap::<_, (usize, usize)>::new();
        for relay in &*view.relays {
            let left = relay
                .claims
                .iter()
                .zip(&relay.reports)
                .filter(|it| it.1.part == Participation::SteppedBack);
            let left = Vec::from_iter(left.map(|(route, _)| &route.queue));
            for queue in relay.ordered.iter().filter(|queue| !left.contains(queue)) {
                let (all, earlier) = counts.entry(queue.borrowed()).or_default();
                *all += 1;
                *earlier += usize::from(relay.id < self.run.id);
            }
        }
        let setup = &self.run.setup;
        for (holding, ordered) in self.topics.iter_mut().zip(&setup.ordered) {
            let (others, earlier) = counts.get(&ordered.queue).copied().unwrap_or_default();
            // A key's messages in an order group follow each other fastest within one relay.
            let topic = ordered.queue.topic;
            let offset = if setup.subscribed.is_grouped(topic) {
                0
            } else {
                hash_32(topic)
            };
            holding.share = LaneShare::of(earlier, others + 1, offset);
        }
        Ok(())
    }

    /// Releases surplus lanes to relays that hold fewer, and declined ones.
    pub(super) async fn rebalance(&mut self, topic: usize) -> Result<(), Error> {
        let (holding, states) = (&self.topics[topic], &self.run.ordered_topics[topic].lanes);
        let mut held = Vec::from_iter((0..LANES).filter(|lane| holding.lanes[*lane].is_in_order()));
        let may_release = self.run.mode == Mode::Serve
            && held.len() > 1
            && holding.keeps_surplus_until <= Instant::now();
        if may_release {
            self.count_relays(COUNT_INTERVAL).await?;
        }
        // The lanes with the fewest rows leave. The choice is made anew each time, because a call may hang in one of them.
        let (share, declined) = (self.topics[topic].share, self.declined_lanes(topic));
        held.sort_by_cached_key(|lane| {
            (
                declined[*lane],
                Reverse(states.in_flight(*lane)),
                share.distance(*lane),
            )
        });
        let may_be_sound = self
            .run
            .peers
            .step_back(self.run.setup.ordered[topic].first)
            .has_few_failures();
        let (holding, mut left) = (&mut self.topics[topic], Vec::new());
        for (rank, lane) in held.into_iter().enumerate() {
            holding.lanes[lane] = if !declined[lane] && (rank < holding.share.lanes || !may_release)
            {
                Lane::Held
            } else if states.in_flight(lane) > 0 {
                // A call may hang in a declined lane. Its other keys are claimed after every second poll, and a success ends the offer.
                match declined[lane] && may_be_sound && holding.lanes[lane] == Lane::Leaving {
                    true => Lane::Held,
                    false => Lane::Leaving,
                }
            } else {
                left.push(lane);
                Lane::Offered(Instant::now())
            };
        }
        if left.is_empty() {
            return Ok(());
        }
        left.sort_shared();
        let (id, queue) = (self.run.id, self.run.setup.ordered[topic].queue);
        with_session!(self.connection, "releasing lanes", |session| session
            .leave_lanes(id, queue, &left))
    }
}
