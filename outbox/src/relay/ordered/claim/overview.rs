//! Looks at all ordered topics with one statement. Only the topics in which it finds something get statements of their own.

use super::{LaneClaims, topic::ClaimedBy};
use crate::{
    Error,
    relay::{connection::with_session, ordered::held_lanes::HeldLanes, setup::served::Part},
    row::lane::LANES,
};

impl LaneClaims<'_> {
    /// Reads the overview of all topics at a poll, and otherwise of those that would need a probe. A topic without an overview runs all
    /// its own statements.
    pub(in crate::relay::ordered) async fn read_overview(
        &mut self,
        held: &mut HeldLanes<'_>,
        is_poll: bool,
    ) -> Result<(), Error> {
        let run = self.run;
        let ordered = &self.run.setup.ordered;
        // Elsewhere, and for copies, an empty claim costs more than the overview. On SQLite it takes the write lock.
        let merges_unseen = |topic: usize| {
            run.setup.store.has_merged_claims() && ordered[topic].queue.is_published()
        };
        let topics: Vec<_> = (0..ordered.len())
            .filter(|&topic| {
                if is_poll {
                    ordered[topic].part != Part::Unnamed || ordered[topic].is_active()
                } else {
                    self.topics[topic].overview.is_none()
                        && !(merges_unseen(topic)
                            && self.topics[topic].claimed_by == ClaimedBy::Merge)
                        && self.topics[topic].due.is_empty()
                        && (0..LANES).any(|lane| held.holds.is_open(topic, lane))
                }
            })
            .collect();
        if !is_poll && topics.len() < 2 {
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
        let overviews = with_session!(held.connection, "looking for due messages", |session| {
            session.lane_overview(run.id, &queues, is_poll)
        });
        match overviews {
            Ok(overviews) => {
                for (topic, overview) in topics.into_iter().zip(overviews) {
                    self.topics[topic].overview = Some(overview);
                }
            }
            Err(error) if held.connection.affects_all(&error) => {
                return Err(error);
            }
            // The topics' own statements show which of them is affected.
            Err(error) => {
                if self.failed_overviews.allow("failed overviews") {
                    tracing::warn!("polling each ordered topic separately: {error}");
                }
            }
        }
        Ok(())
    }
}
