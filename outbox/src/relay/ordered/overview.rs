//! Looks at all ordered topics with one statement. Only the topics in which it finds something get statements of their own.

use super::{LaneHolder, RoundKind, Step, fan_out::Readers, fetch::ClaimKind, topic::LastTurn};
use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, with_session},
        setup::served::Part,
    },
    row::lane::LANES,
};

/// After a step that claimed this many rows, more have probably arrived.
const MANY_ROWS: usize = 5;

impl LaneHolder<'_> {
    /// Reads the overview of all topics at a poll, and otherwise of those that would need a probe. A topic without an overview runs all
    /// its own statements.
    pub(super) async fn read_overview(&mut self, is_poll: bool) -> Result<(), Error> {
        let (run, ordered) = (self.run, &self.run.setup.ordered);
        let topics = Vec::from_iter((0..ordered.len()).filter(|&topic| match is_poll {
            true => ordered[topic].part != Part::Unnamed || ordered[topic].is_active(),
            false => {
                self.topics[topic].overview.is_none()
                    && !self.topics[topic].is_merged
                    && self.topics[topic].due.is_empty()
                    && (0..LANES).any(|lane| self.is_open(topic, lane))
            }
        }));
        // A drain must know that nothing is left, and an outcome could change that after the overview.
        if self.round == RoundKind::Unsettled || (!is_poll && topics.len() < 2) {
            return Ok(());
        }
        let queues = Vec::from_iter(topics.iter().map(|&topic| {
            let watermarks = self.topics[topic]
                .watermarks
                .map(|watermark| watermark.at());
            (ordered[topic].queue, watermarks)
        }));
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
            || self.run.ordered_topics[topic].has_blocked_keys()
    }

    /// The lanes that have rows to claim, if the overview makes a probe unnecessary.
    pub(super) fn due_by_overview(&self, topic: usize) -> Option<Vec<usize>> {
        let holding = &self.topics[topic];
        let unwritten = holding.overview.filter(|it| !it.needs_probe)?.unwritten;
        let due = Vec::from_iter(
            (0..LANES).filter(|lane| unwritten.contains(*lane) && self.is_open(topic, *lane)),
        );
        let is_enough = match due.is_empty() {
            true => holding.due.is_empty() && holding.backoffs.is_empty(),
            // Only a probe explains an empty claim.
            false => {
                self.is_plain(topic)
                    && self.run.mode == Mode::Serve
                    && !holding.last_turn.had_empty_lane()
                    && self.run.setup.store.has_unprobed_claims()
            }
        };
        is_enough.then_some(due)
    }

    /// Claims from the lanes that [`due_by_overview`](Self::due_by_overview) returned.
    pub(super) async fn claim_by_overview(
        &mut self,
        topic: usize,
        due: Vec<usize>,
    ) -> Result<Step, Error> {
        let holding = &mut self.topics[topic];
        holding.rewind_after(self.poll);
        (holding.due, holding.written) = (due, [false; LANES]);
        holding.last_turn = LastTurn::Unknown;
        if holding.due.is_empty() {
            return Ok(Step::Idle(None));
        }
        self.claim_lanes(topic, ClaimKind::UnprobedLanes).await?;
        let holding = &self.topics[topic];
        Ok(self.step_after(holding.due.is_empty() && !holding.last_turn.had_empty_lane()))
    }

    /// What follows a claim that has returned rows. After a few rows that were all there is, the relay waits for a notification.
    pub(super) fn step_after(&self, has_all: bool) -> Step {
        match has_all && self.is_trickle() && !self.cooldown.is_pending() && self.run.is_notified()
        {
            true => Step::Idle(None),
            false => Step::Again,
        }
    }

    pub(super) fn is_trickle(&self) -> bool {
        self.claimed_in_step < MANY_ROWS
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
