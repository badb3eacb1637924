//! Claims without a probe, from a group of topics or from a lone one. The lanes are those that publishers have announced, those in which
//! the overview found rows, or all lanes while messages keep arriving.
//!
//! Such a claim checks pauses, outages and subscribers itself. Anything unusual, including an empty claim, is left to a full round.

use std::array;

use tokio::time::Instant;

use super::{Lane, LaneHolder, Step, fan_out::Readers, fetch::ClaimKind, topic::LastTurn};
use crate::{
    Error,
    collect::CollectVec as _,
    relay::Mode,
    row::lane::LANES,
    sorted::{VecMap, VecSet},
};

/// After a step that claimed this many rows, more have probably arrived.
const MANY_ROWS: usize = 5;

/// The topics of one claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Members {
    Group(usize),
    /// It needs neither a merge nor a proof, so its statement takes half the time.
    Lone(usize),
}

/// How a claim without a probe has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// There is nothing to do until rows arrive or room becomes free.
    Nothing,
    AllRows,
    /// Another round has more to do.
    Unfinished,
}

impl LaneHolder<'_> {
    /// Claims from these lanes, each given with its topic. `full_round_at` is when the last full round expected more work.
    pub(super) async fn claim_announced(
        &mut self,
        lanes: VecSet<(usize, usize)>,
        full_round_at: Instant,
    ) -> Result<Step, Error> {
        let (connection, cutoff) = (&mut self.connection, &mut self.cutoff);
        self.run.before_claims(connection, cutoff).await?;
        let mut claims = VecMap::<_, [bool; LANES]>::new();
        for (topic, lane) in lanes {
            // The holders of the other lanes have received the same announcement.
            if self.topics[topic].lanes[lane] == Lane::Held {
                let group = self.run.ordered_topics[topic]
                    .group()
                    .filter(|_| self.topics[topic].is_merged);
                claims
                    .entry(group.map_or(Members::Lone(topic), Members::Group))
                    .or_default()[lane] = true;
                // Subscribers' copies are written rows.
                self.topics[topic].written[lane] |=
                    !self.run.setup.ordered[topic].queue.is_published();
            }
        }
        for (members, lanes) in claims {
            if matches!(members, Members::Lone(topic) if !self.is_plain(topic)) {
                return Ok(Step::Again);
            }
            if self.claim_unprobed(members, lanes).await? != Outcome::AllRows {
                // After an empty lane, the probe decides anew which lanes are due.
                if let Members::Lone(topic) = members
                    && self.topics[topic].last_turn.had_empty_lane()
                {
                    self.topics[topic].due.clear();
                }
                return Ok(Step::Again);
            }
        }
        Ok(match self.cooldown.is_pending() {
            true => Step::Again,
            false => Step::until(full_round_at),
        })
    }

    pub(super) async fn claim_unprobed(
        &mut self,
        members: Members,
        lanes: [bool; LANES],
    ) -> Result<Outcome, Error> {
        let topic = match members {
            Members::Group(group) => return Box::pin(self.claim_group(group, lanes)).await,
            Members::Lone(_) if !lanes.contains(&true) => return Ok(Outcome::Nothing),
            Members::Lone(topic) => topic,
        };
        self.topics[topic].due = (0..LANES).filter(|lane| lanes[*lane]).collect_vec();
        self.claim_lanes(topic, ClaimKind::UnprobedLanes).await?;
        let holding = &self.topics[topic];
        Ok(
            match holding.due.is_empty() && holding.last_turn == LastTurn::Rows {
                true => Outcome::AllRows,
                false => Outcome::Unfinished,
            },
        )
    }

    /// After a few rows that were all there is, the relay waits for a notification.
    pub(super) fn step_after(&self, outcome: Outcome) -> Step {
        match outcome {
            Outcome::Nothing => Step::Idle(None),
            Outcome::AllRows
                if self.is_trickle() && !self.cooldown.is_pending() && self.run.is_notified() =>
            {
                Step::Idle(None)
            }
            _ => Step::Again,
        }
    }

    pub(super) fn is_trickle(&self) -> bool {
        self.claimed_in_step < MANY_ROWS
    }

    /// The open lanes of these topics that may have rows. Without an overview, those are all of them.
    pub(super) fn likely_lanes(&self, topics: &[usize]) -> [bool; LANES] {
        array::from_fn(|lane| {
            topics.iter().any(|&topic| {
                let overview = self.topics[topic].overview;
                overview.is_none_or(|it| it.needs_probe || it.unwritten.contains(lane))
                    && self.is_open(topic, lane)
            })
        })
    }

    /// Chooses the lanes of a lone topic's turn, unless it needs a probe.
    pub(super) fn begin_unprobed(&mut self, topic: usize) -> Option<[bool; LANES]> {
        let (holding, lanes) = (&self.topics[topic], self.likely_lanes(&[topic]));
        let may_claim = || {
            self.run.mode == Mode::Serve
                && self.run.setup.store.has_unprobed_claims()
                && self.is_plain(topic)
        };
        let is_enough = match holding.overview {
            None => return (self.expects_rows(topic) && may_claim()).then_some(lanes),
            Some(overview) if overview.needs_probe => false,
            // Only a probe explains an empty claim.
            Some(_) if lanes.contains(&true) => !holding.last_turn.had_empty_lane() && may_claim(),
            Some(_) => holding.due.is_empty() && holding.backoffs.is_empty(),
        };
        is_enough.then(|| {
            let holding = &mut self.topics[topic];
            holding.rewind_after(self.poll);
            (holding.written, holding.last_turn) = ([false; LANES], LastTurn::Unknown);
            lanes
        })
    }

    /// Whether the topic's lanes have probably received rows during the cooldown. A claim from all of them then costs less than a probe
    /// and a claim from some.
    fn expects_rows(&self, topic: usize) -> bool {
        let holding = &self.topics[topic];
        self.has_cooled_down
            && holding.last_turn.had_rows()
            && !holding.written.contains(&true)
            && holding.probed_at.elapsed() < self.poll
    }

    /// Whether the last probe found nothing that needs another one before the topic's next claim.
    fn is_plain(&self, topic: usize) -> bool {
        let holding = &self.topics[topic];
        let served = &self.run.setup.served[self.run.setup.ordered[topic].first];
        self.is_served(topic)
            && holding.readers == Readers::One
            && holding.due.is_empty()
            && !holding.is_paused
            && !holding.needs_listing
            && holding.backoffs.is_empty()
            && !self.backoffs.has_failed(topic)
            && !self.run.ordered_topics[topic].lanes.is_any_stopped()
            && served.linger.is_zero()
            && !served.availability.is_unavailable()
    }
}
