//! Claims from a group without a probe. The lanes are those that publishers have announced, those in which the overview found rows, or
//! all lanes while messages keep arriving.
//!
//! Such a claim checks pauses, outages and subscribers itself. Anything unusual is left to the topics' own claims.

use std::{array, collections::BTreeSet};

use tokio::time::Instant;

use super::GroupClaims;
use crate::{
    Error,
    relay::{
        ordered::{
            claim::{
                ClaimKind, LaneClaims,
                topic::{ClaimedBy, LastClaim},
            },
            held_lanes::HeldLanes,
            holds::{TopicLane, topic::Lane},
        },
        task::polling::Step,
    },
    row::lane::LANES,
};

/// How a group's claim has ended. If it has several statements, the greatest outcome counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// There is nothing to do until rows arrive or room becomes free.
    Nothing,
    AllRows,
    /// Another round has more to do.
    Unfinished,
}

impl GroupClaims {
    /// Claims from each group, before or after the topics' own claims.
    pub(in crate::relay::ordered) async fn claim_groups(
        &mut self,
        held: &mut HeldLanes<'_>,
        claims: &mut LaneClaims<'_>,
    ) -> Result<Step, Error> {
        let mut step = Step::Idle(None);
        for group in
            (claims.rotation.first_group..self.groups.len()).chain(0..claims.rotation.first_group)
        {
            if claims.run.stop.is_cancelled() {
                break;
            }
            step = step.and(match self.claim_group(held, claims, group, None).await? {
                Outcome::Nothing => {
                    let topics = self.mergeable(held, claims, group).into_iter();
                    Step::Idle(
                        topics
                            .filter_map(|topic| claims.served(topic).refilled())
                            .min(),
                    )
                }
                // After a few rows that were all there is, the relay waits for a notification.
                Outcome::AllRows
                    if claims.pacing.is_trickle()
                        && !claims.pacing.cooldown.is_pending()
                        && claims.run.is_notified() =>
                {
                    Step::Idle(None)
                }
                _ => Step::Again,
            });
        }
        Ok(step)
    }

    /// Claims from these lanes only. `full_round_at` is when the last full round expected more work.
    pub(in crate::relay::ordered) async fn claim_announced(
        &mut self,
        held: &mut HeldLanes<'_>,
        claims: &mut LaneClaims<'_>,
        lanes: BTreeSet<TopicLane>,
        full_round_at: Instant,
    ) -> Result<Step, Error> {
        let mut groups = BTreeSet::new();
        let mut announced = vec![[false; LANES]; claims.topics.len()];
        for (topic, lane) in lanes {
            let holding = &mut claims.topics[topic];
            // The holders of the other lanes have received the same announcement.
            if held.holds.lanes(topic)[lane] == Lane::Held {
                groups.insert(holding.group);
                announced[topic][lane] = true;
                // Subscribers' copies are written rows.
                holding.written[lane] |= !claims.run.setup.ordered[topic].queue.is_published();
            }
        }
        for group in groups {
            if self
                .claim_group(held, claims, group, Some(&announced))
                .await?
                != Outcome::AllRows
            {
                return Ok(Step::Again);
            }
        }
        Ok(if claims.pacing.cooldown.is_pending() {
            Step::Again
        } else {
            Step::until(full_round_at)
        })
    }

    /// Claims from the announced lanes of each topic, or else from those that may have rows.
    async fn claim_group(
        &mut self,
        held: &mut HeldLanes<'_>,
        claims: &mut LaneClaims<'_>,
        group: usize,
        announced: Option<&[[bool; LANES]]>,
    ) -> Result<Outcome, Error> {
        let mut outcome = Outcome::Nothing;
        let mut merged = [false; LANES];
        let mut singles = Vec::new();
        let mergeable = self.mergeable(held, claims, group);
        for &topic in &self.groups[group].members {
            let lanes =
                announced.map_or_else(|| claims.likely_lanes(held, topic), |all| all[topic]);
            let (is_merged, is_single) = match claims.topics[topic].claimed_by {
                ClaimedBy::Merge => (true, false),
                _ if announced.is_some() => (false, true),
                // The merge also checks whether a topic that it has left out can join it again.
                claimed_by => (mergeable.contains(&topic), claimed_by == ClaimedBy::Single),
            };
            if is_merged {
                merged = array::from_fn(|lane| merged[lane] || lanes[lane]);
            }
            if is_single && lanes.contains(&true) {
                singles.push((topic, lanes));
            }
        }
        if announced.is_some() && merged.contains(&true) {
            outcome = match Box::pin(self.claim_merged(held, claims, group, merged)).await? {
                Outcome::AllRows => Outcome::AllRows,
                _ => return Ok(Outcome::Unfinished),
            };
        } else if announced.is_none() && self.groups[group].members.len() > 1 {
            for (since, is_wanted) in self.groups[group].full_since.iter_mut().zip(merged) {
                *since = since.filter(|_| is_wanted);
            }
            outcome = Box::pin(self.claim_merged(held, claims, group, merged)).await?;
        }
        // These come last, because a topic that finds no room continues with its own claims.
        for (topic, lanes) in singles {
            outcome = outcome.max(self.claim_single(held, claims, topic, lanes).await?);
            // After an empty lane, the probe decides anew which lanes are due.
            if announced.is_some() && claims.topics[topic].last_claim.had_empty_lane() {
                claims.topics[topic].due.clear();
            }
        }
        Ok(outcome)
    }

    /// Claims from one topic. Its statement needs neither a merge nor a proof, and so takes half the time.
    async fn claim_single(
        &mut self,
        held: &mut HeldLanes<'_>,
        claims: &mut LaneClaims<'_>,
        topic: usize,
        lanes: [bool; LANES],
    ) -> Result<Outcome, Error> {
        // With many groups or a distant database, their claims can take longer than a hold lasts.
        held.renew().await?;
        if !self.may_skip_probe(held, claims, topic) {
            return Ok(Outcome::Unfinished);
        }
        let first_topic = claims.rotation.first_topic;
        let claimed = claims.pacing.claimed_in_step;
        claims.topics[topic].due = (0..LANES).filter(|lane| lanes[*lane]).collect::<Vec<_>>();
        claims
            .claim_lanes(held, topic, ClaimKind::UnprobedLanes)
            .await?;
        let holding = &mut claims.topics[topic];
        if claims.pacing.claimed_in_step > claimed {
            // The topics that wait for room for their own claims keep their order, and go first.
            claims.rotation.first_topic = first_topic;
            claims.rotation.groups_go_first = false;
            claims.rotation.first_group = holding.group + 1;
        }
        Ok(
            if holding.due.is_empty() && holding.last_claim == LastClaim::Rows {
                Outcome::AllRows
            } else {
                Outcome::Unfinished
            },
        )
    }
}
