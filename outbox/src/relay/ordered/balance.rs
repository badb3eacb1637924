//! Divides the lanes of each topic among the relays that serve it.
//!
//! A lane whose holder has gone is acquired at once, by any relay. A relay later releases the lanes beyond its fair share, and only
//! relays below their share acquire those. So a lane normally moves at most twice when a relay joins or leaves.
//!
//! A relay also releases the lanes that it *declines* (see `scheduler/step_back.rs`), and acquires those only if no other relay does.
//!
//! The topics of an order group follow the choices of its first one, the *leader*, so that one relay holds a lane in all of them.

use std::{cmp::Reverse, collections::HashMap, time::Duration};

use tokio::time::Instant;

use super::{LaneHolder, fan_out::Readers, maintain::TopicLane, topic::Lane};
use crate::{
    Error,
    relay::{Mode, connection::with_session, scheduler::lane_share::LaneShare},
    row::{fnv::hash_32, lane::LANES},
    store::Participation,
};

/// How often the relay counts the other relays. It also keeps surplus lanes this long, so that their previous holder is no longer counted.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);

/// After this many polls, a relay acquires a released lane even beyond its share, because no other relay seems to want it.
const OFFERED_FOR: u32 = 3;

/// A relay acquires a lane that it has declined once the others have had twice that many polls, and this much more time.
const UNWANTED_AFTER: Duration = Duration::from_secs(2);

/// A relay holds a lane for this many polls before it passes it on as declined. The relay that declined it before would otherwise miss
/// the handover between two of its polls, conclude that no peer wants the lane, and use up the attempts of its messages.
const HELD_FOR: u32 = 2;

/// How long a topic stops following its leader after the leader's holder has refused a lane. That relay is probably an older release.
const UNALIGNED_FOR: Duration = Duration::from_secs(600);

/// Why a relay acquires a lane regardless of its share.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Vacancy {
    Abandoned,
    /// It was released as surplus, and no relay has taken it.
    Unwanted,
    /// This relay has declined it, and no other has taken it.
    Declined,
}

impl LaneHolder<'_> {
    pub(super) fn declined_lanes(&self, topic: usize) -> [bool; LANES] {
        match self.topics[topic].readers {
            Readers::One => self
                .admission
                .peers
                .step_back(self.run.setup.ordered[topic].first)
                .declined_lanes(),
            // A fan-out calls no handler.
            _ => [false; LANES],
        }
    }

    /// The topic whose lanes this one should hold. Topics that different relays serve are balanced separately.
    fn leader(&self, topic: usize) -> Option<usize> {
        let members = &self.groups[self.ordered.topics[topic].group()?].members;
        let leader = members.iter().copied().find(|it| self.is_served(*it))?;
        let (holding, declines) = (&self.topics[topic], |topic| {
            self.declined_lanes(topic).contains(&true)
        });
        let follows = leader != topic
            && holding.share == self.topics[leader].share
            && holding.follows_from <= Instant::now()
            && !(declines(topic) || declines(leader) || self.backoffs.has_failed(leader));
        follows.then_some(leader)
    }

    /// Acquires lanes that no relay holds.
    pub(super) async fn acquire(&mut self, topics: &[usize]) -> Result<(), Error> {
        let mut vacant = Vec::new();
        let offered: Vec<_> = topics
            .iter()
            .map(|&topic| (topic, self.sort_free_lanes(topic, &mut vacant)))
            .collect();
        for n in self
            .take(&vacant.iter().map(|(lane, _)| *lane).collect::<Vec<_>>())
            .await?
        {
            let (((topic, lane), why), now) = (vacant[n], Instant::now());
            let is_apart = self
                .leader(topic)
                .is_some_and(|leader| !self.topics[leader].lanes[lane].is_ours());
            let holding = &mut self.topics[topic];
            let kept_for = if why == Vacancy::Abandoned {
                COUNT_INTERVAL
            } else {
                2 * COUNT_INTERVAL
            };
            holding.keeps_surplus_until = holding.keeps_surplus_until.max(now + kept_for);
            match why {
                Vacancy::Declined => self
                    .admission
                    .peers
                    .step_back(self.run.setup.ordered[topic].first)
                    .took_back(lane),
                Vacancy::Unwanted if is_apart => holding.follows_from = now + UNALIGNED_FOR,
                _ => {}
            }
        }
        self.acquire_share(offered).await
    }

    /// Returns the topic's lanes that are offered to relays below their share, and adds its other free lanes to `vacant`.
    fn sort_free_lanes(
        &mut self,
        topic: usize,
        vacant: &mut Vec<(TopicLane, Vacancy)>,
    ) -> Vec<usize> {
        let (declined, mut offered) = (self.declined_lanes(topic), Vec::new());
        let (holding, now) = (&mut self.topics[topic], Instant::now());
        let overview = holding.overview.filter(|_| self.run.mode == Mode::Serve);
        let seen = overview.unwrap_or_default();
        for (number, lane) in holding.lanes.iter_mut().enumerate() {
            match *lane {
                _ if lane.is_ours() => {}
                _ if seen.taken.contains(number) => *lane = Lane::Free,
                Lane::Offered(since) if declined[number] => {
                    if now >= since + 2 * OFFERED_FOR * self.poll + UNWANTED_AFTER {
                        vacant.push(((topic, number), Vacancy::Declined));
                    }
                }
                _ if declined[number] => *lane = Lane::Offered(now),
                Lane::Offered(since) if now >= since + OFFERED_FOR * self.poll => {
                    vacant.push(((topic, number), Vacancy::Unwanted))
                }
                Lane::Offered(_) if seen.offered.contains(number) || overview.is_none() => {
                    offered.push(number)
                }
                _ if seen.offered.contains(number) => {
                    *lane = Lane::Offered(now);
                    offered.push(number);
                }
                _ => vacant.push(((topic, number), Vacancy::Abandoned)),
            }
        }
        offered
    }

    /// Acquires offered lanes until each topic has its share, or the lanes of its leader.
    async fn acquire_share(&mut self, mut offered: Vec<(usize, Vec<usize>)>) -> Result<(), Error> {
        offered.retain(|(_, lanes)| !lanes.is_empty());
        if !offered.is_empty() {
            self.count_relays(self.poll).await?;
        }
        loop {
            let mut wanted = Vec::new();
            for (topic, lanes) in &mut offered {
                let (holding, leader) = (&self.topics[*topic], self.leader(*topic));
                let held = holding.lanes.iter().filter(|lane| lane.is_ours()).count();
                let mut missing = held..holding.share.lanes;
                lanes.sort_by_key(|lane| holding.share.distance(*lane));
                let chosen = lanes.extract_if(.., |lane| match leader {
                    Some(leader) => self.topics[leader].lanes[*lane].is_ours(),
                    None => missing.next().is_some(),
                });
                wanted.extend(chosen.map(|lane| (*topic, lane)));
            }
            if wanted.is_empty() {
                return Ok(());
            }
            self.take(&wanted).await?;
        }
    }

    /// Returns the positions of the lanes that the relay got.
    async fn take(&mut self, lanes: &[TopicLane]) -> Result<Vec<usize>, Error> {
        if lanes.is_empty() {
            return Ok(Vec::new());
        }
        let (id, hold, ids) = (self.run.id, self.hold, self.ids(lanes));
        let taken = with_session!(self.connection, "acquiring lanes", |session| session
            .acquire_lanes(id, &ids, hold))?;
        for (topic, lane) in taken.iter().map(|n| lanes[*n]) {
            let now = Instant::now();
            self.topics[topic].lanes[lane] = Lane::Taken(now);
            self.topics[topic].seen_held_at[lane] = now + HELD_FOR * self.poll;
        }
        Ok(taken)
    }

    /// Updates the fair share of every topic, from a view of at most this age.
    async fn count_relays(&mut self, max_age: Duration) -> Result<(), Error> {
        let view = self
            .admission
            .peers
            .view(&mut self.connection, max_age)
            .await?;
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
            let left: Vec<_> = left.map(|(route, _)| &route.queue).collect();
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
            let share = LaneShare::of(earlier, others + 1, offset);
            if share != holding.share {
                (holding.share, holding.follows_from) = (share, Instant::now());
            }
        }
        Ok(())
    }

    /// Releases surplus lanes to relays that hold fewer, and declined ones.
    pub(super) async fn rebalance(&mut self, topics: &[usize]) -> Result<(), Error> {
        if topics.iter().any(|topic| self.may_release(*topic)) {
            self.count_relays(COUNT_INTERVAL).await?;
        }
        let mut topics: Vec<_> = topics
            .iter()
            .map(|&topic| (self.leader(topic), topic))
            .collect();
        // The leaders choose first.
        topics.sort();
        let mut left = Vec::new();
        for &(leader, topic) in &topics {
            if let Some(leader) = leader {
                self.follow(topic, leader, &mut left);
                continue;
            }
            let mut in_flight = [0; LANES];
            for (_, member) in topics.iter().filter(|it| it.0.unwrap_or(it.1) == topic) {
                (0..LANES).for_each(|lane| {
                    in_flight[lane] += self.ordered.topics[*member].lanes.in_flight(lane)
                });
            }
            self.choose_surplus(topic, in_flight, &mut left);
        }
        left.sort();
        // A lane that cannot be released expires, because it is no longer renewed.
        let released = self.release(&left).await;
        for (topic, lane) in left {
            self.topics[topic].lanes[lane] = Lane::Offered(Instant::now());
        }
        released
    }

    fn may_release(&self, topic: usize) -> bool {
        let holding = &self.topics[topic];
        self.run.mode == Mode::Serve
            && holding
                .lanes
                .iter()
                .filter(|lane| lane.is_in_order())
                .count()
                > 1
            && holding.keeps_surplus_until <= Instant::now()
    }

    /// Stops claiming from the surplus and the declined lanes, and adds those without rows in flight to `left`.
    fn choose_surplus(
        &mut self,
        topic: usize,
        in_flight: [usize; LANES],
        left: &mut Vec<TopicLane>,
    ) {
        let (may_release, declined) = (self.may_release(topic), self.declined_lanes(topic));
        let may_be_sound = self
            .admission
            .peers
            .step_back(self.run.setup.ordered[topic].first)
            .has_few_failures();
        let holding = &mut self.topics[topic];
        let mut held: Vec<_> = (0..LANES)
            .filter(|lane| holding.lanes[*lane].is_in_order())
            .collect();
        // The lanes with the fewest rows leave. The choice is made anew each time, because a call may hang in one of them.
        held.sort_by_key(|lane| {
            (
                declined[*lane],
                Reverse(in_flight[*lane]),
                holding.share.distance(*lane),
            )
        });
        let now = Instant::now();
        for (rank, lane) in held.into_iter().enumerate() {
            let is_too_early = declined[lane] && now < holding.seen_held_at[lane];
            holding.lanes[lane] = if !declined[lane] && (rank < holding.share.lanes || !may_release)
            {
                Lane::Held
            } else if in_flight[lane] > 0 || is_too_early {
                // A call may hang in a declined lane. Its other keys are claimed after every second poll.
                match declined[lane] && may_be_sound && holding.lanes[lane] == Lane::Leaving {
                    true => Lane::Held,
                    false => Lane::Leaving,
                }
            } else {
                left.push((topic, lane));
                Lane::Free
            };
        }
    }

    /// [`choose_surplus`](Self::choose_surplus) for a topic that has a leader.
    fn follow(&mut self, topic: usize, leader: usize, left: &mut Vec<TopicLane>) {
        let may_release = self.may_release(topic);
        for lane in 0..LANES {
            let own = self.topics[topic].lanes[lane];
            self.topics[topic].lanes[lane] = match self.topics[leader].lanes[lane] {
                _ if !own.is_in_order() => own,
                _ if !may_release => Lane::Held,
                Lane::Held | Lane::Taken(_) => Lane::Held,
                Lane::Leaving => Lane::Leaving,
                _ if self.is_idle(topic, lane) => {
                    left.push((topic, lane));
                    Lane::Free
                }
                // A call may hang in the lane, so its other keys are claimed after every second poll.
                _ if own == Lane::Leaving => Lane::Held,
                _ => Lane::Leaving,
            };
        }
    }
}
