//! Acquires, restores and releases the lanes of all topics together, so that a start, a poll or a stop takes a fixed number of statements.
//!
//! After a failure, each topic repeats the work in its own turn, which confines the failure to the topic that causes it.

use std::time::Duration;

use tokio::time::Instant;

use super::{LaneHolder, topic::Lane};
use crate::{
    Error,
    relay::{Mode, connection::with_session, task::polling::Step},
    row::lane::LANES,
    store::{Fault, LaneId, Restorer},
};

/// How long a statement for many topics is avoided after a timeout. Repeating it before each claim could stop all of them.
const AVOIDED_FOR: Duration = Duration::from_secs(60);

/// The indexes of a topic and of one of its lanes.
pub(super) type TopicLane = (usize, usize);

impl LaneHolder<'_> {
    /// Maintains the topics whose last turn has succeeded. Returns `None` if each has to do that separately.
    pub(super) async fn maintain_all(&mut self, is_poll: bool) -> Result<Option<Step>, Error> {
        let topics: Vec<_> = (0..self.topics.len())
            .filter(|it| !self.backoffs.has_failed(*it))
            .collect();
        if Instant::now() < self.apart_until {
            return Ok(None);
        }
        match self.maintain(&topics, is_poll).await {
            Err(error) if error.is_timeout() && self.affects_all(&error) => {
                self.apart_until = Instant::now() + AVOIDED_FOR;
                Err(error)
            }
            Err(error) if !self.affects_all(&error) => {
                tracing::debug!("maintaining the lanes of each topic separately: {error}");
                Ok(None)
            }
            step => step.map(Some),
        }
    }

    /// Prepares these topics for claims. Lanes change hands only at a poll.
    pub(super) async fn maintain(
        &mut self,
        topics: &[usize],
        is_poll: bool,
    ) -> Result<Step, Error> {
        let mut topics = topics.to_vec();
        if is_poll {
            let changed = topics
                .iter()
                .copied()
                .filter(|it| self.may_have_new_readers(*it));
            self.check_subscribers(&Vec::from_iter(changed)).await?;
            topics.iter().for_each(|topic| self.resume_lanes(*topic));
            let unserved = lanes_of(&topics, |topic, lane| {
                self.is_idle(topic, lane) && !self.is_served(topic)
            });
            self.release(&unserved).await?;
        }
        topics.retain(|topic| self.is_served(*topic));
        if is_poll {
            self.acquire(&topics).await?;
            self.rebalance(&topics).await?;
        }
        self.renew_lanes().await?;
        let step = self.restore(&topics).await?;
        self.renew_lanes().await?;
        if step == Step::Again && topics.len() > 1 && self.run.mode == Mode::Serve {
            self.read_overview(true).await?;
        }
        // With many blocked keys the listing is slow and delays other keys, so it runs less often.
        let now = Instant::now();
        topics.retain(|&topic| {
            let holding = &self.topics[topic];
            holding.needs_listing
                || (is_poll && holding.next_listing_at <= now && self.may_have_blocked_keys(topic))
        });
        self.list_blocked_keys(&topics).await?;
        Ok(step)
    }

    /// The lanes of all topics that meet a condition.
    pub(super) fn lanes_where(&self, condition: impl Fn(usize, usize) -> bool) -> Vec<TopicLane> {
        lanes_of(&(0..self.topics.len()).collect::<Vec<_>>(), condition)
    }

    pub(super) fn ids(&self, lanes: &[TopicLane]) -> Vec<LaneId<'static>> {
        let ordered = &self.run.setup.ordered;
        lanes
            .iter()
            .map(|&(topic, lane)| (ordered[topic].queue, lane))
            .collect()
    }

    /// Restores newly acquired lanes: rows that a previous holder left claimed become pending again, in their original order.
    async fn restore(&mut self, topics: &[usize]) -> Result<Step, Error> {
        let (mut step, mut due, now) = (Step::Idle(None), Vec::new(), Instant::now());
        for &topic in topics {
            for (lane, state) in self.topics[topic].lanes.iter().enumerate() {
                match *state {
                    Lane::Taken(_) if self.ordered.topics[topic].lanes.stopped(lane).is_some() => {}
                    Lane::Taken(from) if from > now => step = step.and(Step::until(from)),
                    Lane::Taken(_) => due.push((topic, lane)),
                    _ => {}
                }
            }
        }
        if due.is_empty() {
            return Ok(step);
        }
        let ids = self.ids(&due);
        let by: Vec<_> = due
            .iter()
            .map(|&(topic, lane)| Restorer {
                token: self.topics[topic].token,
                before: self.topics[topic].restored_with[lane],
            })
            .collect();
        let mut together = Vec::new();
        if due.len() > 1 {
            match with_session!(self.connection, "restoring lanes", |session| session
                .restore_lanes(&ids, &by))
            {
                // A locked row must delay only its own lane.
                Err(error)
                    if topics.len() == 1 && self.connection.fault(&error) == Fault::Locked => {}
                restored => together = restored?,
            }
        }
        for (n, (topic, lane)) in due.into_iter().enumerate() {
            let restored = match together.get(n) {
                Some(restored) => *restored,
                None => {
                    // With a distant database, this loop can take longer than a hold lasts.
                    self.renew_lanes().await?;
                    if !self.topics[topic].lanes[lane].is_ours() {
                        continue;
                    }
                    with_session!(self.connection, "restoring a lane", |session| session
                        .restore_lane(ids[n].0, lane, by[n]))?
                }
            };
            self.topics[topic].restored(lane, restored);
        }
        Ok(Step::Again)
    }

    /// Releases these lanes. A locked or refused lane keeps only those of its own topic from being released.
    pub(super) async fn release(&mut self, lanes: &[TopicLane]) -> Result<(), Error> {
        let (id, mut lists, mut result) = (self.run.id, vec![lanes], Ok(()));
        while let Some(lanes @ [(first, _), ..]) = lists.pop() {
            let ids = self.ids(lanes);
            match with_session!(self.connection, "releasing lanes", |session| session
                .release_lanes(id, &ids))
            {
                // Only now, so that a release which failed or was never sent is repeated.
                Ok(()) => lanes
                    .iter()
                    .for_each(|&(topic, lane)| self.topics[topic].lanes[lane] = Lane::Free),
                Err(error) if self.affects_all(&error) => {
                    return Err(error);
                }
                Err(_) if lanes.iter().any(|(topic, _)| topic != first) => {
                    lists.extend(lanes.chunk_by(|one, other| one.0 == other.0))
                }
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

/// The lanes of these topics that meet a condition.
fn lanes_of(topics: &[usize], condition: impl Fn(usize, usize) -> bool) -> Vec<TopicLane> {
    let all = topics
        .iter()
        .flat_map(|&topic| (0..LANES).map(move |lane| (topic, lane)));
    all.filter(|&(topic, lane)| condition(topic, lane))
        .collect()
}
