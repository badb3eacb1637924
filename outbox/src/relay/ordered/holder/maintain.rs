//! Acquires, recovers and releases the lanes of all topics together, so that a start, a poll or a stop takes a fixed number of statements.
//!
//! After a failure, each topic repeats the work by itself, which confines the failure to the topic that causes it.

use std::time::Duration;

use tokio::time::Instant;

use super::LaneHolder;
use crate::{
    Error,
    relay::{
        Mode,
        ordered::{held_lanes::HeldLanes, holds::balance::TopicFacts, readers::Readers},
        state::lanes::Stop,
        task::polling::Step,
    },
    row::lane::LANES,
    store::Release,
};

/// How long a statement for many topics is avoided after a timeout. Repeating it before each claim could stop all of them.
const AVOIDED_FOR: Duration = Duration::from_mins(1);

impl LaneHolder<'_> {
    /// Maintains the topics whose last statements have succeeded. Returns `None` if each has to do that separately.
    pub(super) async fn maintain_all(&mut self, is_poll: bool) -> Result<Option<Step>, Error> {
        let topics: Vec<_> = (0..self.claims.topics.len())
            .filter(|topic| !self.held.failures.has_failed(*topic))
            .collect();
        if Instant::now() < self.apart_until {
            return Ok(None);
        }
        match self.maintain(&topics, is_poll).await {
            Err(error) if error.is_timeout() && self.held.connection.affects_all(&error) => {
                self.apart_until = Instant::now() + AVOIDED_FOR;
                Err(error)
            }
            Err(error) if !self.held.connection.affects_all(&error) => {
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
            let mut changed = topics.clone();
            changed.retain(|topic| self.may_have_new_readers(*topic));
            self.held.check_subscribers(&changed).await?;
            topics.iter().for_each(|topic| self.resume_lanes(*topic));
            let HeldLanes {
                connection,
                holds,
                readers,
                ..
            } = &mut self.held;
            let unserved = topics
                .iter()
                .copied()
                .filter(|topic| !readers.is_served(*topic));
            holds
                .release(connection, &holds.idle_lanes(unserved), Release::Surplus)
                .await?;
        }
        topics.retain(|topic| self.held.readers.is_served(*topic));
        if is_poll {
            let facts = self.facts();
            let HeldLanes {
                connection, holds, ..
            } = &mut self.held;
            // A lane may just have been lost in a restore, together with its order group.
            self.run.check_registration(connection).await?;
            holds.acquire(connection, &topics, &facts).await?;
            holds.rebalance(connection, &topics, &facts).await?;
        }
        self.held.renew().await?;
        let step = self.recover_lanes(&topics).await?;
        self.held.renew().await?;
        if step == Step::Again && topics.len() > 1 && self.run.mode == Mode::Serve {
            self.read_overview(true).await?;
        }
        topics.retain(|&topic| {
            let keys = &self.held.blocked.topics[topic];
            keys.needs_listing()
                || (is_poll && keys.may_list_again() && self.may_have_blocked_keys(topic))
        });
        let HeldLanes {
            connection,
            holds,
            blocked,
            ..
        } = &mut self.held;
        let is_ours = |topic, lane: usize| holds.lanes(topic)[lane].is_ours();
        blocked.list(connection, &topics, is_ours).await?;
        Ok(step)
    }

    /// Resumes the topic's stopped lanes that have no rows in flight.
    pub(super) fn resume_lanes(&mut self, topic: usize) {
        for lane in 0..LANES {
            let Some(stop) = self.held.holds.resume(topic, lane) else {
                continue;
            };
            self.claims.topics[topic].rewind(lane);
            if stop == Stop::Lost {
                self.held.blocked.topics[topic].require_listing();
                self.polled_at = None;
            }
        }
    }

    pub(super) async fn find_waiting_predecessors(&mut self) -> Result<(), Error> {
        let HeldLanes {
            connection,
            blocked,
            ..
        } = &mut self.held;
        for group in self
            .groups
            .groups
            .iter()
            .filter(|group| group.name.is_some())
        {
            for is_published in [true, false] {
                let members = Vec::from_iter(group.members_of_kind(&self.run.setup, is_published));
                blocked
                    .find_waiting_predecessors(connection, &members)
                    .await?;
            }
        }
        Ok(())
    }

    async fn recover_lanes(&mut self, topics: &[usize]) -> Result<Step, Error> {
        let HeldLanes {
            connection,
            holds,
            blocked,
            ..
        } = &mut self.held;
        let mut changed = Vec::new();
        let step = holds.recover(connection, topics, &mut changed).await;
        // Even after a failure, the blocked keys of these lanes are listed before the next claim.
        for (topic, lane) in changed {
            blocked.topics[topic].require_listing();
            self.claims.topics[topic].overview = None;
            self.claims.topics[topic].rewind(lane);
        }
        step
    }

    fn facts(&self) -> Vec<TopicFacts> {
        let HeldLanes {
            readers, failures, ..
        } = &self.held;
        let facts = self.claims.topics.iter().enumerate().map(|(index, topic)| {
            // Other services may share the fan-out, and so have another quota of its lanes.
            let setup = &self.run.setup;
            let is_published = setup.ordered[index].queue.is_published();
            let mut members = self.groups.groups[topic.group].members_of_kind(setup, is_published);
            let first = members.find(|member| readers.is_served(*member));
            TopicFacts {
                calls_handler: readers.of(index) == Readers::One,
                overview: topic.overview,
                leader: first.filter(|member| *member != index && !failures.has_failed(*member)),
            }
        });
        facts.collect()
    }

    fn may_have_blocked_keys(&self, topic: usize) -> bool {
        let overview = self.claims.topics[topic].overview;
        overview.is_none_or(|overview| overview.needs_listing)
            || self.claims.ordered.topics[topic].has_blocked_keys()
    }

    /// Whether the topic may have gained its first subscriber or lost its last one.
    fn may_have_new_readers(&self, topic: usize) -> bool {
        let HeldLanes { holds, readers, .. } = &self.held;
        match self.claims.topics[topic].overview {
            Some(overview) => overview.has_subscribers == (readers.of(topic) == Readers::One),
            None => readers
                .may_have_subscribers(topic, holds.lanes(topic).iter().any(|lane| lane.is_ours())),
        }
    }
}
