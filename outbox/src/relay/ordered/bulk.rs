//! Acquires, restores and releases the lanes of all topics together, so that a start or a stop takes a fixed number of statements.
//!
//! Each topic's own turn does whatever remains, including the work of a statement that has failed here.

use tokio::time::Instant;

use super::{Lane, LaneHolder, balance::COUNT_INTERVAL};
use crate::{
    Error,
    relay::connection::{Connection, with_session},
    row::lane::LANES,
    store::{Fault, KeptLane, LaneId, Restored},
};

/// The indexes of a topic and of one of its lanes.
pub(super) type TopicLane = (usize, usize);

impl LaneHolder<'_> {
    /// Takes over the lanes that the overview of a poll shows as abandoned, and restores the idle ones.
    pub(super) async fn take_over(&mut self) -> Result<(), Error> {
        let result = async {
            let topics = (0..self.topics.len())
                .filter(|&it| self.topics[it].overview.is_some() && self.may_have_new_readers(it));
            self.check_subscribers(&Vec::from_iter(topics)).await?;
            (0..self.topics.len()).for_each(|topic| self.resume_lanes(topic));
            self.acquire_abandoned().await?;
            if self.restore_idle(None).await? {
                self.read_overview(true).await?;
                for topic in 0..self.topics.len() {
                    self.topics[topic].needs_listing &= !self.is_simple(topic);
                }
            }
            Ok(())
        }
        .await;
        match result {
            Err(error)
                if matches!(
                    self.connection.fault(&error),
                    Fault::Locked | Fault::Refused
                ) =>
            {
                tracing::debug!("acquiring the lanes of each topic separately: {error}");
                Ok(())
            }
            result => result,
        }
    }

    /// The lanes of all topics that meet a condition.
    pub(super) fn lanes_where(&self, condition: impl Fn(usize, usize) -> bool) -> Vec<TopicLane> {
        let all =
            (0..self.topics.len()).flat_map(|topic| (0..LANES).map(move |lane| (topic, lane)));
        all.filter(|&(topic, lane)| condition(topic, lane))
            .collect()
    }

    fn ids(&self, lanes: &[TopicLane]) -> Vec<LaneId<'static>> {
        let ordered = &self.run.setup.ordered;
        lanes
            .iter()
            .map(|&(topic, lane)| (ordered[topic].queue, lane))
            .collect()
    }

    async fn acquire_abandoned(&mut self) -> Result<(), Error> {
        let lanes = self.lanes_where(|topic, lane| {
            let holding = &self.topics[topic];
            holding.lanes[lane] == Lane::Free
                && holding
                    .overview
                    .is_some_and(|it| !it.taken.contains(lane) && !it.offered.contains(lane))
                && self.is_served(topic)
                && !self.backoffs.has_failed(topic)
                && !self.declined_lanes(topic)[lane]
        });
        if lanes.is_empty() {
            return Ok(());
        }
        let (id, hold, ids) = (self.run.id, self.hold, self.ids(&lanes));
        let acquired = with_session!(self.connection, "acquiring lanes", |session| session
            .acquire_lanes(id, &ids, hold))?;
        for (topic, lane) in acquired.into_iter().map(|n| lanes[n]) {
            self.topics[topic].lanes[lane] = Lane::Taken(Instant::now());
            self.topics[topic].keeps_surplus_until = Instant::now() + COUNT_INTERVAL;
        }
        Ok(())
    }

    /// Restores the acquired lanes that have no claimed rows, of one topic or of all. Returns whether there were any.
    pub(super) async fn restore_idle(&mut self, only: Option<usize>) -> Result<bool, Error> {
        let lanes = match only {
            Some(topic) => (0..LANES)
                .filter(|lane| self.is_restorable(topic, *lane))
                .map(|lane| (topic, lane))
                .collect(),
            None => self.lanes_where(|topic, lane| {
                self.is_restorable(topic, lane) && !self.backoffs.has_failed(topic)
            }),
        };
        if lanes.is_empty() {
            return Ok(false);
        }
        let asked = Vec::from_iter(lanes.iter().map(|&(topic, lane)| KeptLane {
            queue: self.run.setup.ordered[topic].queue,
            lane,
            token: Some(self.topics[topic].token),
        }));
        let id = self.run.id;
        let restored = match with_session!(self.connection, "restoring lanes", |session| session
            .restore_idle_lanes(id, &asked))
        {
            Err(error) if self.connection.fault(&error) == Fault::Locked => Vec::new(),
            restored => restored?,
        };
        for &n in &restored {
            self.topics[lanes[n].0].restored(lanes[n].1, Restored::Rows(0));
        }
        Ok(!restored.is_empty())
    }

    fn is_restorable(&self, topic: usize, lane: usize) -> bool {
        matches!(self.topics[topic].lanes[lane], Lane::Taken(from) if from <= Instant::now())
            && self.run.ordered_topics[topic].lanes.stopped(lane).is_none()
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
                Err(error)
                    if matches!(
                        self.connection.fault(&error),
                        Fault::Connection | Fault::Busy
                    ) =>
                {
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
