//! Claims several topics of a group at once, and finds out for which rows that proves the order.

use std::{array, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::{GroupClaims, claim::Outcome};
use crate::{
    Error,
    relay::{
        connection::with_session,
        ordered::{
            claim::{
                LaneClaims, number_of,
                topic::{ClaimedBy, Merging},
            },
            deliver::start::Leasing,
            held_lanes::HeldLanes,
            sizes::claim_size::LaneLimits,
        },
        scheduler::{
            isolation::{Claimant, Request},
            memory::Reservation,
        },
        state::{lanes::Stop, places::Proof},
    },
    row::lane::{LANES, LaneKey},
    store::{Fault, GroupClaim, GroupMember, GroupRows},
};

/// How long topics claim separately after they may have made a claim fail. Their own claims confine and report the failure.
const SUSPENSION: Duration = Duration::from_secs(5);

/// The same after a failure that is likely to recur, and that restarts lanes each time.
const LONG_SUSPENSION: Duration = Duration::from_mins(1);

/// After a claim that needed a merge, the cheaper statement is skipped for this long.
const MERGING_FOR: Duration = Duration::from_millis(200);

impl GroupClaims {
    pub(super) async fn claim_merged(
        &mut self,
        held: &mut HeldLanes<'_>,
        claims: &mut LaneClaims<'_>,
        group: usize,
        wanted: [bool; LANES],
    ) -> Result<Outcome, Error> {
        let topics = &self.mergeable(held, claims, group);
        let lanes: Vec<_> = (0..LANES)
            .filter(|lane| !self.is_recovering(held, claims, group, topics, *lane) && wanted[*lane])
            .collect();
        // A topic that has dropped out since the round began needs its own claims.
        let has_dropped_out = |topic: &usize| {
            claims.topics[*topic].claimed_by == ClaimedBy::Merge && !topics.contains(topic)
        };
        let needs_round = self.groups[group].members.iter().any(has_dropped_out);
        let nothing = if needs_round {
            Outcome::Unfinished
        } else {
            Outcome::Nothing
        };
        if topics.is_empty() || lanes.is_empty() {
            return Ok(nothing);
        }
        // Both the order within a topic and the proofs depend on the blocked keys. The next round lists them.
        if topics
            .iter()
            .any(|topic| held.blocked.topics[*topic].needs_listing())
        {
            return Ok(Outcome::Unfinished);
        }
        let (limits, reserved) = self.merge_size(claims, group, topics, &lanes);
        let has_room = limits.per_lane.iter().any(|limit| *limit > 0);
        let Some(_permit) = has_room
            .then(|| {
                claims
                    .admission
                    .permits
                    .ask(Claimant::Ordered, Request::Due)
            })
            .flatten()
        else {
            return Ok(nothing);
        };
        // Read this before the lanes and their rows, so that any later failure voids the proofs.
        let since = claims.ordered.gate.places.now();
        let members = Self::describe_members(held, claims, topics, &limits);
        let claim = self.describe(claims, group, members, &lanes, &limits, &reserved);
        let sent = Instant::now();
        let found = match with_session!(held.connection, "claiming messages", |session| session
            .claim_group(&claim))
        {
            Ok(found) => found,
            Err(error) => {
                return self
                    .separate(held, claims, topics, &lanes, error)
                    .map(|()| Outcome::Unfinished);
            }
        };
        let mut needs_round = self.update_topics(claims, topics, &claim, &found) || needs_round;
        for &(lane, _) in &claim.lanes {
            // Other lanes may have left their room to this one, so they need a claim even if this one was empty.
            let has_more = &mut self.groups[group].backlogs.has_more[lane];
            needs_round |= *has_more && found.rows.is_empty();
            *has_more = found.has_more[lane] && !found.rows.is_empty();
        }
        let sizes = found.rows.iter().map(|(_, claimed)| claimed.row.bytes());
        let has_more = self.groups[group].load.budget.claimed(sizes, claim.bytes)
            || found.has_more.contains(&true)
            || limits.per_lane.contains(&0);
        if !found.has_taken_all && (claim.expects_few || has_more) {
            self.groups[group].expects_few_from = Instant::now() + MERGING_FOR;
        }
        let rows = found.rows.len();
        if rows == 0 {
            return Ok(if needs_round {
                Outcome::Unfinished
            } else {
                Outcome::Nothing
            });
        }
        claims.count_claim(rows);
        claims
            .wake
            .claimed(found.rows.iter().map(|(_, claimed)| &claimed.row));
        claims.rotation.first_group = group + 1;
        claims.rotation.groups_go_first = false;
        claims.pacing.claimed_in_step += rows;
        claims.cool_down_after(sent, claims.pacing.claimed_in_step == rows);
        if has_more {
            claims.pacing.cooldown.left_behind();
        }
        let leasing = Leasing {
            ordered: claims.ordered,
            prefetch: limits.prefetch,
            claimed_at: sent,
            group: Some(&self.groups[group].load),
        };
        self.start_merged(claims, topics, &claim, found, &leasing, since);
        Ok(if has_more || needs_round {
            Outcome::Unfinished
        } else {
            Outcome::AllRows
        })
    }

    fn describe_members(
        held: &HeldLanes<'_>,
        claims: &mut LaneClaims<'_>,
        topics: &[usize],
        limits: &LaneLimits,
    ) -> Vec<GroupMember> {
        let mut members = Vec::new();
        let mut positions = vec![None; claims.topics.len()];
        let highest_limit = *limits.per_lane.iter().max().unwrap_or(&0);
        for &topic in topics {
            claims.topics[topic].rewind_after(held.holds.poll);
            let holding = &claims.topics[topic];
            let ordered = &claims.run.setup.ordered[topic];
            let versions = &claims.run.setup.served[ordered.served()];
            positions[topic] = Some(members.len());
            members.push(GroupMember {
                queue: ordered.queue,
                versions: versions[0].route.variant.version
                    ..=versions[versions.len() - 1].route.variant.version,
                held_by: held.holds.token(topic),
                depth: number_of(holding.depth.for_limit(highest_limit)),
                watermarks: array::from_fn(|lane| {
                    held.holds
                        .is_open(topic, lane)
                        .then(|| holding.watermarks[lane].at().unwrap_or_default())
                }),
                in_flight: Default::default(),
            });
        }
        claims.admission.in_flight.each_ordered(|id, row| {
            if let Some(n) = row.place.as_ref().and_then(|place| positions[place.topic]) {
                members[n].in_flight[row.key.lane()].push(id);
            }
        });
        members
    }

    fn describe(
        &self,
        claims: &LaneClaims<'_>,
        group: usize,
        members: Vec<GroupMember>,
        lanes: &[usize],
        limits: &LaneLimits,
        reserved: &Reservation,
    ) -> GroupClaim {
        let run = claims.run;
        let lanes = lanes
            .iter()
            .zip(&limits.per_lane)
            .filter(|(_, limit)| **limit > 0);
        let has_copies = members.iter().any(|member| !member.queue.is_published());
        GroupClaim {
            relay: run.id,
            group: self.groups[group].name.unwrap_or_default(),
            subscriber: self.groups[group].subscriber,
            members,
            lanes: lanes
                .map(|(lane, limit)| (*lane, number_of(*limit)))
                .collect(),
            limit: number_of(limits.rows),
            bytes: reserved.bytes,
            token: Uuid::new_v4(),
            lease: run.setup.config.lease,
            cutoff: claims.cutoff,
            expects_few: !has_copies && self.groups[group].expects_few_from <= Instant::now(),
        }
    }

    /// Lets the topics claim separately after a failure.
    fn separate(
        &mut self,
        held: &HeldLanes<'_>,
        claims: &mut LaneClaims<'_>,
        topics: &[usize],
        lanes: &[usize],
        error: Error,
    ) -> Result<(), Error> {
        let fault = held.connection.fault(&error);
        let may_recur = fault == Fault::Refused || (fault != Fault::Locked && error.is_timeout());
        let until = Instant::now()
            + if may_recur {
                LONG_SUSPENSION
            } else {
                SUSPENSION
            };
        for &topic in topics {
            claims.topics[topic].merging = Merging::Suspended(until);
        }
        if held.connection.affects_all(&error) {
            return Err(error);
        }
        if fault != Fault::Locked {
            // The claim may have committed, and returned a row that can't be read.
            for state in topics.iter().map(|topic| &claims.ordered.topics[*topic]) {
                lanes
                    .iter()
                    .for_each(|lane| state.lanes.stop(*lane, Stop::Lost));
            }
            if self.failures.allow("failed claims of groups") {
                tracing::warn!("claiming each topic of an order group separately: {error}");
            }
        }
        Ok(())
    }

    /// Records what the claim has shown about each topic. Returns whether one of them has to make up for it with its own claims.
    fn update_topics(
        &mut self,
        claims: &mut LaneClaims<'_>,
        topics: &[usize],
        claim: &GroupClaim,
        found: &GroupRows,
    ) -> bool {
        let mut counts = vec![[0; LANES]; topics.len()];
        let mut last = [None; LANES];
        let mut totals = [0; LANES];
        for (n, claimed) in &found.rows {
            let lane = LaneKey::of(claimed.row.key.as_deref()).lane();
            counts[*n][lane] += 1;
            totals[lane] += 1;
            last[lane] = claimed
                .snapshot
                .map(|snapshot| (claimed.row.due_at, snapshot));
        }
        let most = |of_lanes: &[usize]| *of_lanes.iter().max().unwrap_or(&0);
        let mut needs_round = !found.unreadable.is_empty();
        for (n, &topic) in topics.iter().enumerate() {
            claims.served(topic).limiter.demand.end_wait();
            let holding = &mut claims.topics[topic];
            holding.merging = if found.unreadable.contains(&n) {
                Merging::Suspended(Instant::now() + SUSPENSION)
            } else if found.merged.contains(&n) {
                Merging::Possible
            } else {
                Merging::LeftOut
            };
            if holding.merging != Merging::Possible {
                needs_round |= holding.claimed_by == ClaimedBy::Merge;
                continue;
            }
            holding.depth.claimed(
                claim.members[n].depth as usize,
                most(&counts[n]),
                most(&totals),
            );
            for (lane, watermark) in holding.watermarks.iter_mut().enumerate() {
                let is_scanned = counts[n][lane] > 0
                    || (found.is_whole[lane] && claim.members[n].watermarks[lane].is_some());
                if let Some((last, snapshot)) = last[lane].filter(|_| is_scanned) {
                    watermark.claimed(last, snapshot);
                }
            }
        }
        needs_round
    }

    /// Starts the rows, each with its proof if there is one. The statement does not see the keys' queues, but a lane's holder knows them.
    fn start_merged(
        &self,
        claims: &LaneClaims<'_>,
        topics: &[usize],
        claim: &GroupClaim,
        found: GroupRows,
        leasing: &Leasing<'_>,
        since: u64,
    ) {
        let is_proven: [bool; LANES] = array::from_fn(|lane| {
            found.is_whole[lane]
                && found
                    .merged
                    .iter()
                    .all(|n| claim.members[*n].watermarks[lane].is_some())
        });
        let states = topics.iter().map(|topic| &claims.ordered.topics[*topic]);
        let with_blocked_keys: Vec<_> = states.filter(|state| state.has_blocked_keys()).collect();
        let mut of_topics: Vec<_> = topics.iter().map(|_| Vec::new()).collect();
        for (lease, (n, row)) in leasing.leases(found.rows.len()).zip(found.rows) {
            let key = LaneKey::of(row.row.key.as_deref());
            let is_proven = is_proven[key.lane()]
                && row.row.due_at < found.others_from[key.lane()]
                && !with_blocked_keys.iter().any(|state| state.is_blocked(key));
            let proof = is_proven.then_some(Proof {
                since,
                is_split: found.is_split,
            });
            of_topics[n].push(leasing.row(topics[n], row, lease, proof));
        }
        for (&topic, rows) in topics
            .iter()
            .zip(of_topics)
            .filter(|(_, rows)| !rows.is_empty())
        {
            claims.start(topic, rows, false);
        }
    }
}
