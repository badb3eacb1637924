//! Looks at all ordered topics with one statement. Only the topics in which it finds something get statements of their own.

use super::{LaneHolder, RoundKind, fan_out::Readers, topic::ClaimedBy};
use crate::{
    Error,
    relay::{connection::with_session, setup::served::Part},
    row::lane::LANES,
};

impl LaneHolder<'_> {
    /// Reads the overview of all topics at a poll, and otherwise of those that would need a probe. A topic without an overview runs all
    /// its own statements.
    pub(super) async fn read_overview(&mut self, is_poll: bool) -> Result<(), Error> {
        let (run, ordered) = (self.run, &self.run.setup.ordered);
        let topics: Vec<_> = (0..ordered.len())
            .filter(|&topic| match is_poll {
                true => ordered[topic].part != Part::Unnamed || ordered[topic].is_active(),
                false => {
                    self.topics[topic].overview.is_none()
                        && self.topics[topic].claimed_by != ClaimedBy::Merge
                        && self.topics[topic].due.is_empty()
                        && (0..LANES).any(|lane| self.is_open(topic, lane))
                }
            })
            .collect();
        // A drain must know that nothing is left, and an outcome could change that after the overview.
        if self.round == RoundKind::Unsettled || (!is_poll && topics.len() < 2) {
            return Ok(());
        }
        let queues: Vec<_> = topics
            .iter()
            .map(|&topic| {
                let watermarks = self.topics[topic]
                    .watermarks
                    .map(|watermark| watermark.at());
                (ordered[topic].queue, watermarks)
            })
            .collect();
        let overviews = with_session!(self.connection, "looking for due messages", |session| {
            session.lane_overview(run.id, &queues, is_poll)
        });
        match overviews {
            Ok(overviews) => {
                for (topic, overview) in topics.into_iter().zip(overviews) {
                    self.topics[topic].overview = Some(overview);
                }
            }
            Err(error) if self.affects_all(&error) => {
                return Err(error);
            }
            // The topics' own statements show which of them is affected.
            Err(error) => {
                if self.shared_failures.allow("failed overviews") {
                    tracing::warn!("polling each ordered topic separately: {error}");
                }
            }
        }
        Ok(())
    }

    pub(super) fn may_have_blocked_keys(&self, topic: usize) -> bool {
        self.topics[topic]
            .overview
            .is_none_or(|it| it.needs_listing)
            || self.ordered.topics[topic].has_blocked_keys()
    }

    /// Whether the topic may have gained its first subscriber or lost its last one.
    pub(super) fn may_have_new_readers(&self, topic: usize) -> bool {
        let holding = &self.topics[topic];
        match holding.overview {
            Some(overview) => overview.has_subscribers == (holding.readers == Readers::One),
            None => self.may_be_shared(topic),
        }
    }
}
