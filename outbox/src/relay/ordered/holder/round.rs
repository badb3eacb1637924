//! One round: the statements that all topics share, followed by the claims of each topic and of each group.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::{LaneHolder, RoundKind};
use crate::{
    Error,
    relay::{
        Mode,
        ordered::{
            claim::topic::ClaimedBy, deliver::keys::TopicState, group::Group, holds::TopicLane,
        },
        scheduler::backoff::Backoffs,
        status::health::Operation,
        task::polling::{Step, before_claims},
    },
    store::Fault,
};

impl LaneHolder<'_> {
    /// Maintains the lanes of every topic, and claims the rows that are due.
    pub(super) async fn round(&mut self) -> Result<Step, Error> {
        let run = self.run;
        before_claims(run, &mut self.held.connection, &mut self.claims.cutoff).await?;
        self.held.renew().await?;
        let _claiming = run.setup.claiming().await;
        self.round = if !run.setup.has_turn() {
            RoundKind::OutOfTurn
        } else if run.mode == Mode::Drain
            && !self.claims.ordered.topics.iter().all(TopicState::is_empty)
        {
            RoundKind::Unsettled
        } else {
            RoundKind::Usual
        };
        self.claims.pacing.is_held_back = false;
        let are_lanes_left = self.wake.take_lanes_left();
        self.claims.pacing.is_notified |= self.wake.lanes.take_notified();
        let topics = self.claims.topics.len();
        (0..topics).for_each(|topic| self.resume_lanes(topic));
        let began = Instant::now();
        let first = self.claims.rotation.first_topic;
        // A topic whose statements have failed may have missed a poll.
        let failures = &self.held.failures;
        let is_retried = |topic| failures.has_failed(topic) && failures.is_due(topic, began);
        let poll = self.held.holds.poll;
        let is_poll = are_lanes_left
            || (0..topics).any(is_retried)
            || self.held.holds.has_lane_to_release()
            || self.polled_at.is_none_or(|at| at + poll <= began);
        if is_poll {
            self.held.holds.leaving.clear();
        }

        let maintained = Box::pin(self.prepare(is_poll)).await?;
        let mut round = maintained.unwrap_or(Step::Idle(None));
        let groups_go_first = self.claims.rotation.groups_go_first;
        if groups_go_first {
            round = round.and(self.claim_groups().await?);
        }
        for topic in (first..topics).chain(0..first) {
            let topic_began = Instant::now();
            if run.stop.is_cancelled() {
                break;
            }
            if !self.held.failures.is_due(topic, topic_began) {
                continue;
            }
            let is_maintained = maintained.is_some() && !self.held.failures.has_failed(topic);
            match self.serve_topic(topic, is_poll, is_maintained).await {
                Ok(step) => {
                    self.topic_worked(topic);
                    round = round
                        .and(step)
                        .or_at(self.claims.topics[topic].backoffs.next_after(began));
                }
                Err(error) => {
                    self.topic_failed(topic, error, topic_began)?;
                    self.held.renew().await?;
                }
            }
        }
        if !groups_go_first {
            round = round.and(self.claim_groups().await?);
        }

        if is_poll {
            self.polled_at = Some(Instant::now());
        }
        let next_poll = self.polled_at.map(|at| at + poll);
        Ok(round
            .or_at(self.held.failures.next_after(began))
            .or_at(next_poll))
    }

    /// Claims from these lanes, in place of a round. `full_round_at` is when the last round expected more work.
    pub(super) async fn claim_announced(
        &mut self,
        lanes: BTreeSet<TopicLane>,
        full_round_at: Instant,
    ) -> Result<Step, Error> {
        let Self {
            held,
            claims,
            groups,
            ..
        } = self;
        before_claims(self.run, &mut held.connection, &mut claims.cutoff).await?;
        groups
            .claim_announced(held, claims, lanes, full_round_at)
            .await
    }

    /// Sends the statements that all topics share, and decides which claim covers each topic. Returns the result of
    /// [`maintain_all`](Self::maintain_all).
    async fn prepare(&mut self, is_poll: bool) -> Result<Option<Step>, Error> {
        for topic in &mut self.claims.topics {
            topic.overview = None;
            topic.claimed_by = ClaimedBy::Topic;
        }
        if self.groups.groups.is_empty() {
            self.groups.groups = Group::all(&mut self.claims);
        }
        // A drain takes every free lane, and counts each waiting key as unfinished.
        let is_routine = is_poll && self.run.mode == Mode::Serve;
        if is_routine {
            self.read_overview(true).await?;
        }
        let maintained = self.maintain_all(is_poll).await?;
        if self.run.mode == Mode::Drain {
            // The overview shows that a group is empty even if there is no room for a claim.
            self.read_overview(false).await?;
        }
        self.groups.merge_groups(&self.held, &mut self.claims);
        if is_routine {
            self.find_waiting_predecessors().await?;
        } else if self.run.mode == Mode::Serve {
            self.read_overview(false).await?;
        }
        if maintained.is_some() {
            self.groups.choose_singles(&self.held, &mut self.claims);
        }
        Ok(maintained)
    }

    pub(super) async fn read_overview(&mut self, is_poll: bool) -> Result<(), Error> {
        // A drain must know that nothing is left, and an outcome could change that after the overview.
        if self.round == RoundKind::Unsettled {
            return Ok(());
        }
        self.claims.read_overview(&mut self.held, is_poll).await
    }

    async fn claim_groups(&mut self) -> Result<Step, Error> {
        if self.round == RoundKind::OutOfTurn {
            return Ok(Step::Idle(None));
        }
        Box::pin(self.groups.claim_groups(&mut self.held, &mut self.claims)).await
    }

    /// Claims the due rows of one topic. First maintains its lanes, unless that is done.
    async fn serve_topic(
        &mut self,
        topic: usize,
        is_poll: bool,
        is_maintained: bool,
    ) -> Result<Step, Error> {
        let run = self.run;
        let state = &self.claims.ordered.topics[topic];
        state.forget_postponed();
        self.held.renew().await?;
        let recovered = if is_maintained {
            Step::Idle(None)
        } else {
            Box::pin(self.maintain(&[topic], is_poll)).await?
        };
        let Self { held, claims, .. } = self;
        // Such a run may end before its next poll.
        let is_brief = run.mode == Mode::Drain || run.setup.one_of_many.is_some();
        if is_poll && !is_brief {
            claims.check_stalls(held, topic).await?;
        }
        if !held.readers.is_served(topic) {
            claims.topics[topic].backoffs = Backoffs::default();
            return Ok(Step::Idle(None));
        }
        if self.round == RoundKind::OutOfTurn {
            return Ok(recovered);
        }
        let step = recovered.and(claims.claim_due(held, topic).await?);
        let is_idle = matches!(step, Step::Idle(_))
            && claims.topics[topic].claimed_by != ClaimedBy::Single
            && state.is_empty();
        // This claim may have ended a reported stall, and may be the last one of the run.
        let is_degraded = !run.setup.health_state.is_well();
        if is_brief
            && (is_idle || is_degraded || (is_poll && self.polled_at.is_some()))
            && !run.setup.config.is_in_test_kit
        {
            claims.topics[topic].stalls.skip_waiting();
            Box::pin(claims.check_stalls(held, topic)).await?;
        }
        Ok(step)
    }

    fn topic_worked(&mut self, topic: usize) {
        self.held.failures.retain(|failed| *failed != topic);
        if self.claims.topics[topic].backoffs.is_empty() {
            let setup = &self.run.setup;
            let name = setup.ordered[topic].name;
            for operation in [
                Operation::ClaimingTopic(name),
                Operation::FanningOutTopic(name),
            ] {
                setup.health_state.note(operation, Ok::<_, Error>(()));
            }
        }
    }

    /// Backs the topic off, so that the others continue. Returns the error if the whole task has to recover from it.
    fn topic_failed(&mut self, topic: usize, error: Error, began: Instant) -> Result<(), Error> {
        self.claims.rotation.first_topic = (topic + 1) % self.claims.topics.len();
        let held = &mut self.held;
        if held.confine(topic, error, held.failures.has_failed(topic))? != Fault::Locked {
            held.holds.restart(topic);
        }
        held.failures
            .failed(&[topic], began.elapsed(), Instant::now());
        Ok(())
    }
}
