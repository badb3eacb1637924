//! Divides the lanes of each topic among the relays that serve it.
//!
//! A lane whose holder has gone is acquired at once, by any relay. A relay later releases the lanes beyond its *quota*, and
//! relays below their quota acquire those. Other relays wait for a few polls. So a lane normally moves at most twice when a relay joins or leaves.
//!
//! Abandoned lanes ignore the quota because the relay cannot know who else is alive: a killed relay is still counted for a while, and its
//! share would wait for that long. Surplus lanes respect it, or the relay that polls first would get them all and have to release them
//! again. Each move stops a lane's keys until its calls have ended and a peer polls, so an uneven division for a few seconds is the smaller harm.
//!
//! A relay also releases the lanes that it *declines* (see `scheduler/step_back/`), and acquires those only if no other relay does. It
//! erases its name from them, so that every peer takes them for abandoned, and acquires them at once.
//!
//! The topics of an order group follow the choices of its first one, the *leader*, so that one relay holds a lane in all of them.

use std::{collections::HashMap, time::Duration};

use parking_lot::MutexGuard;
use tokio::time::Instant;

use super::{
    Holds, TopicLane,
    quota::LaneQuota,
    topic::{Lane, Vacancy},
};
use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, with_session},
        scheduler::step_back::{LaneStance, StepBack},
    },
    row::{fnv::hash_32, lane::LANES},
    store::{LaneOverview, Participation, Release},
};

/// How often the relay counts the other relays. It also keeps surplus lanes this long, so that their previous holder is no longer counted.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);

/// How long a topic stops following its leader after the leader's holder has refused a lane, as a relay does that serves only
/// some topics of the group.
const UNALIGNED_FOR: Duration = Duration::from_mins(10);

/// What the division of a topic's lanes depends on, apart from the holds.
pub(in crate::relay::ordered) struct TopicFacts {
    /// False for a fan-out, from which a relay never steps back.
    pub(in crate::relay::ordered) calls_handler: bool,
    pub(in crate::relay::ordered) overview: Option<LaneOverview>,
    /// The first served topic of the order group, if that is another one and its last statements have succeeded.
    pub(in crate::relay::ordered) leader: Option<usize>,
}

impl Holds<'_> {
    fn stances(&self, topic: usize, facts: &[TopicFacts]) -> [LaneStance; LANES] {
        if facts[topic].calls_handler {
            self.step_back(topic).lanes(Instant::now())
        } else {
            [LaneStance::Wanted; LANES]
        }
    }

    fn declined_lanes(&self, topic: usize, facts: &[TopicFacts]) -> [bool; LANES] {
        let stances = self.stances(topic, facts);
        stances.map(|stance| stance == LaneStance::Declined)
    }

    fn step_back(&self, topic: usize) -> MutexGuard<'_, StepBack> {
        self.peers.step_back(self.run.setup.ordered[topic].first)
    }

    /// The topic whose lanes this one should hold. Topics that different relays serve are balanced separately.
    fn leader(&self, topic: usize, facts: &[TopicFacts]) -> Option<usize> {
        let leader = facts[topic].leader?;
        let holding = &self.topics[topic];
        let declines = |topic| self.declined_lanes(topic, facts).contains(&true);
        let follows = holding.quota == self.topics[leader].quota
            && holding.follows_from <= Instant::now()
            && !(declines(topic) || declines(leader));
        follows.then_some(leader)
    }

    /// Acquires lanes of these topics that no relay holds. `facts` covers all topics.
    pub(in crate::relay::ordered) async fn acquire(
        &mut self,
        connection: &mut Connection,
        topics: &[usize],
        facts: &[TopicFacts],
    ) -> Result<(), Error> {
        let mut vacant = Vec::new();
        let mut surplus = Vec::new();
        for &topic in topics {
            let overview = facts[topic]
                .overview
                .filter(|_| self.run.mode == Mode::Serve);
            if let Some(overview) = overview.filter(|_| facts[topic].calls_handler) {
                let mut step_back = self.step_back(topic);
                let taken = (0..LANES).filter(|lane| overview.taken.contains(*lane));
                taken.for_each(|lane| step_back.peer_holds(lane, Instant::now()));
            }
            let stances = self.stances(topic, facts);
            let free = self.topics[topic].free_lanes(overview, stances, self.poll);
            vacant.extend(
                free.vacant
                    .into_iter()
                    .map(|(lane, why)| ((topic, lane), why)),
            );
            surplus.push((topic, free.surplus));
        }
        let wanted: Vec<_> = vacant.iter().map(|(lane, _)| *lane).collect();
        for n in self.take(connection, &wanted).await? {
            let ((topic, lane), why) = vacant[n];
            let now = Instant::now();
            let leader = self.leader(topic, facts);
            let is_apart = leader.is_some_and(|leader| !self.topics[leader].lanes[lane].is_ours());
            let holding = &mut self.topics[topic];
            let kept_for = match why {
                Vacancy::Abandoned => COUNT_INTERVAL,
                _ => 2 * COUNT_INTERVAL,
            };
            holding.keeps_surplus_until = holding.keeps_surplus_until.max(now + kept_for);
            match why {
                Vacancy::Declined => self.step_back(topic).took_back(lane, now),
                Vacancy::Unwanted if is_apart => holding.follows_from = now + UNALIGNED_FOR,
                _ => {}
            }
        }
        self.acquire_quota(connection, surplus, facts).await
    }

    /// Acquires surplus lanes until each topic has its quota, or the lanes of its leader.
    async fn acquire_quota(
        &mut self,
        connection: &mut Connection,
        mut surplus: Vec<(usize, Vec<usize>)>,
        facts: &[TopicFacts],
    ) -> Result<(), Error> {
        surplus.retain(|(_, lanes)| !lanes.is_empty());
        if !surplus.is_empty() {
            self.count_relays(connection, self.poll).await?;
        }
        loop {
            let mut wanted = Vec::new();
            for (topic, lanes) in &mut surplus {
                let holding = &self.topics[*topic];
                let leader = self.leader(*topic, facts);
                let held = holding.lanes.iter().filter(|lane| lane.is_ours()).count();
                let mut missing = held..holding.quota.lanes;
                lanes.sort_by_key(|lane| holding.quota.distance(*lane));
                let chosen = lanes.extract_if(.., |lane| match leader {
                    Some(leader) => self.topics[leader].lanes[*lane].is_ours(),
                    None => missing.next().is_some(),
                });
                wanted.extend(chosen.map(|lane| (*topic, lane)));
            }
            if wanted.is_empty() {
                return Ok(());
            }
            self.take(connection, &wanted).await?;
        }
    }

    /// Returns the positions of the lanes that the relay got.
    async fn take(
        &mut self,
        connection: &mut Connection,
        lanes: &[TopicLane],
    ) -> Result<Vec<usize>, Error> {
        if lanes.is_empty() {
            return Ok(Vec::new());
        }
        let id = self.run.id;
        let hold = self.hold;
        let ids = self.ids(lanes);
        let taken = with_session!(connection, "acquiring lanes", |session| session
            .acquire_lanes(id, &ids, hold))?;
        for (topic, lane) in taken.iter().map(|n| lanes[*n]) {
            self.topics[topic].acquired(lane, self.poll);
        }
        Ok(taken)
    }

    /// Updates the quota of every topic, from a view of at most this age.
    async fn count_relays(
        &mut self,
        connection: &mut Connection,
        max_age: Duration,
    ) -> Result<(), Error> {
        let view = self.peers.view(connection, max_age).await?;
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
                .filter(|(_, report)| report.part == Participation::SteppedBack);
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
            let quota = LaneQuota::of(earlier, others + 1, offset);
            if quota != holding.quota {
                holding.quota = quota;
                holding.follows_from = Instant::now();
            }
        }
        Ok(())
    }

    /// Releases surplus lanes to relays that hold fewer, and declined ones.
    pub(in crate::relay::ordered) async fn rebalance(
        &mut self,
        connection: &mut Connection,
        topics: &[usize],
        facts: &[TopicFacts],
    ) -> Result<(), Error> {
        if topics.iter().any(|topic| self.may_release(*topic)) {
            self.count_relays(connection, COUNT_INTERVAL).await?;
        }
        let mut topics: Vec<_> = topics
            .iter()
            .map(|&topic| (self.leader(topic, facts), topic))
            .collect();
        // The leaders choose first.
        topics.sort();
        let mut surplus = Vec::new();
        let mut abandoned = Vec::new();
        for &(leader, topic) in &topics {
            // A leader counts the rows of its followers too.
            let mut in_flight = [0; LANES];
            for (_, member) in topics
                .iter()
                .filter(|(its_leader, member)| *member == topic || *its_leader == Some(topic))
            {
                for (lane, rows) in in_flight.iter_mut().enumerate() {
                    *rows += self.in_flight.lanes(*member).in_flight(lane);
                }
            }
            let may_release = self.may_release(topic);
            let declined = self.declined_lanes(topic, facts);
            let idle = match leader {
                Some(leader) => {
                    let of_leader = self.topics[leader].lanes;
                    self.topics[topic].follow(of_leader, in_flight, may_release)
                }
                None => {
                    let may_be_sound = self.step_back(topic).may_be_sound(Instant::now());
                    let holding = &mut self.topics[topic];
                    let keep = if may_release {
                        holding.quota.lanes
                    } else {
                        LANES
                    };
                    holding.choose_surplus(keep, in_flight, declined, may_be_sound)
                }
            };
            for lane in idle {
                if declined[lane] {
                    abandoned.push((topic, lane))
                } else {
                    surplus.push((topic, lane))
                }
            }
            for lane in 0..LANES {
                if self.lanes(topic)[lane] == Lane::Leaving && !self.is_idle((topic, lane)) {
                    self.leaving.push((topic, lane));
                }
            }
        }
        let mut result = Ok(());
        for (mut lanes, release) in [(abandoned, Release::Abandoned), (surplus, Release::Surplus)] {
            lanes.sort();
            // A lane that cannot be released expires, because it is no longer renewed.
            if result.is_ok() {
                result = self.release(connection, &lanes, release).await;
            }
            for (topic, lane) in lanes {
                self.topics[topic].lanes[lane] = Lane::Released(Instant::now());
            }
        }
        result
    }

    fn may_release(&self, topic: usize) -> bool {
        self.run.mode == Mode::Serve && self.topics[topic].may_release()
    }
}
