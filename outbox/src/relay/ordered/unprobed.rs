//! Claims without a probe: from the lanes for which publishers have announced rows, and from all lanes of a busy topic.
//!
//! Such a claim checks pauses, outages and subscribers itself. Anything unusual, including an empty claim, is left to a full round.

use tokio::time::Instant;

use super::{Lane, LaneHolder, Step, fan_out::Readers, fetch::ClaimKind};
use crate::{Error, row::lane::LANES, sorted::VecSet};

impl LaneHolder<'_> {
    /// Claims from these lanes, each given with its topic. `full_round_at` is when the last full round expected more work.
    pub(super) async fn claim_announced(
        &mut self,
        lanes: VecSet<(usize, usize)>,
        full_round_at: Instant,
    ) -> Result<Step, Error> {
        let (connection, cutoff) = (&mut self.connection, &mut self.cutoff);
        self.run.before_claims(connection, cutoff).await?;
        let mut lanes = Vec::from_iter(lanes);
        for group in 0..self.groups.len() {
            let mut announced = [false; LANES];
            let is_merged = |topic: usize| {
                self.topics[topic].is_merged
                    && self.run.ordered_topics[topic].group() == Some(group)
            };
            for (topic, lane) in lanes.extract_if(.., |it| is_merged(it.0)) {
                announced[lane] |= self.topics[topic].lanes[lane] == Lane::Held;
            }
            if announced.contains(&true)
                && !Box::pin(self.claim_announced_group(group, announced)).await?
            {
                return Ok(Step::Again);
            }
        }
        for of_topic in lanes.chunk_by(|one, other| one.0 == other.0) {
            let topic = of_topic[0].0;
            let holding = &self.topics[topic];
            // The holders of the other lanes have received the same announcement.
            let held = of_topic.iter().map(|(_, lane)| *lane);
            let held: Vec<_> = held.filter(|it| holding.lanes[*it] == Lane::Held).collect();
            if held.is_empty() {
                continue;
            }
            if !self.is_plain(topic) {
                return Ok(Step::Again);
            }
            // Subscribers' copies are written rows.
            let has_copies = !self.run.setup.ordered[topic].queue.is_published();
            held.iter()
                .for_each(|lane| self.topics[topic].written[*lane] |= has_copies);
            self.topics[topic].due = held;
            let turn = self.claim_lanes(topic, ClaimKind::UnprobedLanes).await?;
            if turn.has_empty_lane {
                // The probe decides anew which lanes are due.
                self.topics[topic].due.clear();
            }
            if turn.has_empty_lane || !self.topics[topic].due.is_empty() {
                return Ok(Step::Again);
            }
        }
        Ok(match self.cooldown.is_pending() {
            true => Step::Again,
            false => Step::until(full_round_at),
        })
    }

    /// Whether the topic's lanes have probably received rows during the cooldown. A claim from all of them then costs less than a probe
    /// and a claim from some.
    pub(super) fn expects_rows(&self, topic: usize) -> bool {
        let holding = &self.topics[topic];
        self.has_cooled_down
            && holding.last_turn.had_rows()
            && !holding.written.contains(&true)
            && self.run.setup.store.has_unprobed_claims()
            && self.is_plain(topic)
    }

    /// Whether the last probe found nothing that needs another one before the topic's next claim.
    pub(super) fn is_plain(&self, topic: usize) -> bool {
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
