//! Sends one claim or one fan-out, and starts the deliveries of the claimed rows.

use std::{collections::HashSet, sync::Arc, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::{ClaimKind, Claimed, LaneClaims, number_of, size::Granted};
use crate::{
    Error,
    relay::{
        connection::with_session,
        ordered::{
            deliver::{KeyDelivery, keys::InOrder, start::lease_all},
            held_lanes::HeldLanes,
            readers::Readers,
            sizes::prefetch::LanePrefetch,
        },
        state::{activity::Task, lanes::Stop},
        status::counts::add,
    },
    row::lane::{LANES, LaneKey},
    store::{self, Fault, OrderedClaim, OrderedFanOut, Scan},
};

/// The most messages that are fanned out at a time.
pub(super) const MOST_FANNED_OUT: usize = 1_000;

impl LaneClaims<'_> {
    /// Claims from these lanes or keys' queues, or fans them out. Returns `None` after a failure that concerns only them.
    pub(super) async fn claim(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
        scans: Vec<Scan>,
        granted: &Granted<'_>,
        kind: ClaimKind,
    ) -> Result<Option<Claimed>, Error> {
        let asked: Vec<_> = scans
            .iter()
            .map(|scan| (scan.number, scan.blocked_key))
            .collect();
        let fans_out = held.readers.of(topic) == Readers::Several;
        let sent = Instant::now();
        let claimed = if fans_out {
            self.fan_out(held, topic, scans, kind.is_key_queue()).await
        } else {
            self.claim_rows(held, topic, scans, granted, kind).await
        };
        let backoffs = &mut self.topics[topic].backoffs;
        let error = match claimed {
            Ok(claimed) => {
                backoffs.retain(|scan| !asked.contains(scan));
                if !fans_out && !self.is_after_cooldown(kind) && !claimed.is_cut {
                    self.topics[topic].stalls.claimed(&asked, &claimed);
                }
                return Ok(Some(claimed));
            }
            Err(error) => error,
        };
        let is_repeated = asked.iter().any(|scan| backoffs.has_failed(*scan));
        backoffs.failed(&asked, sent.elapsed(), Instant::now());
        if error.is_timeout() {
            // The rows may have become much larger.
            self.topics[topic]
                .prefetch
                .fill(LanePrefetch::new(Instant::now()));
        }
        if held.confine(topic, error, is_repeated)? != Fault::Locked && !fans_out {
            // The claim may have committed, and returned a row that can't be read.
            for (lane, _) in asked {
                self.ordered.topics[topic].lanes.stop(lane, Stop::Lost);
            }
        }
        held.renew().await.map(|()| None)
    }

    /// Claims rows, and starts delivering them.
    async fn claim_rows(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
        scans: Vec<Scan>,
        granted: &Granted<'_>,
        kind: ClaimKind,
    ) -> Result<Claimed, Error> {
        let from_queue = kind.is_key_queue();
        let ordered = &self.run.setup.ordered[topic];
        let of_versions = &self.run.setup.served[ordered.served()];
        let served = &of_versions[0];
        let newest = &of_versions[of_versions.len() - 1];
        let claim = OrderedClaim {
            relay: self.run.id,
            held_by: held.holds.token(topic),
            in_flight: self.ordered.topics[topic].rows_of(&self.admission.in_flight, &scans),
            queue: ordered.queue,
            scans,
            limit: number_of(granted.limits.rows),
            bytes: granted.bytes,
            versions: served.route.variant.version..=newest.route.variant.version,
            token: Uuid::new_v4(),
            lease: self.run.setup.config.lease,
            cutoff: self.cutoff,
            is_unprobed: kind == ClaimKind::UnprobedLanes,
        };
        let sent = Instant::now();
        let rows = with_session!(held.connection, "claiming messages", |session| session
            .claim_in_order(&claim))?;
        self.count_claim(rows.len());
        self.wake.claimed(rows.iter().map(|claimed| &claimed.row));
        if !rows.is_empty() {
            // The topics that find no room after this one go first in the next round.
            self.rotation.first_topic = (topic + 1) % self.topics.len();
            self.rotation.groups_go_first = true;
            if from_queue {
                // The keys' queues may have more rows.
                self.pacing.cooldown.left_behind();
            }
        }
        served.limiter.demand.end_wait();
        let mut claimed = Claimed {
            is_cut: self.admission.budgets[ordered.first]
                .claimed(rows.iter().map(|claimed| claimed.row.bytes()), claim.bytes)
                || rows.last().is_some_and(|last| last.ends_early),
            ..Claimed::default()
        };
        let mut last = [None; LANES];
        for row in &rows {
            let key = LaneKey::of(row.row.key.as_deref());
            claimed.keys.extend(from_queue.then_some(key));
            let lane = key.lane();
            claimed.lanes[lane] += 1;
            last[lane] = row.snapshot.map(|snapshot| (row.row.due_at, snapshot));
        }
        let watermarks = self.topics[topic].watermarks.iter_mut().zip(last);
        for (watermark, last) in watermarks {
            if let Some((last, snapshot)) = last {
                watermark.claimed(last, snapshot);
            }
        }
        let mut rows = lease_all(self.ordered, topic, rows, granted.limits.prefetch, sent);
        if kind == ClaimKind::Suspect
            && let [(_, row)] = &mut *rows
            && row.needs_isolation
        {
            let lease = row.leased.lease_id();
            // After a failure, the row is dropped, which restarts its lane.
            with_session!(held.connection, "starting an isolated run", |session| {
                session.mark_isolated(lease)
            })?;
            row.needs_isolation = false;
            self.admission.permits.isolated_run_started();
        }
        self.start(topic, rows, from_queue);
        Ok(claimed)
    }

    /// Fans out the messages in these lanes or key queues. Returns their total number as the count of the first one.
    async fn fan_out(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
        scans: Vec<Scan>,
        from_queue: bool,
    ) -> Result<Claimed, Error> {
        let ordered = &self.run.setup.ordered[topic];
        let holding = &mut self.topics[topic];
        let blocked = if from_queue {
            HashSet::new()
        } else {
            self.ordered.topics[topic].blocked()
        };
        let first = scans.first().map(|scan| (scan.number, scan.blocked_key));
        let next = OrderedClaim {
            relay: self.run.id,
            held_by: held.holds.token(topic),
            in_flight: store::InFlightRows::default(),
            queue: ordered.queue,
            scans,
            limit: number_of(holding.fan_out_limit),
            // A fan-out does not read the payloads.
            bytes: u32::MAX,
            versions: 1..=i32::MAX,
            token: Uuid::nil(),
            lease: Duration::ZERO,
            cutoff: self.cutoff,
            is_unprobed: false,
        };
        let own = self.run.own_subscribers(ordered.queue.topic);
        let fan_out = OrderedFanOut { next, blocked, own };
        let fanned_out = with_session!(held.connection, "fanning out messages", |session| {
            session.fan_out_in_order(&fan_out)
        });
        self.run.registration.fanned_out(&fan_out.own);
        holding.fan_out_limit = match fanned_out {
            Ok(_) => (holding.fan_out_limit * 2).min(MOST_FANNED_OUT),
            Err(_) => (holding.fan_out_limit / 10).max(1),
        };
        let rows = usize::try_from(fanned_out?).unwrap_or(usize::MAX);
        if rows > 0 {
            self.wake.fanned_out();
        }
        let mut claimed = Claimed::default();
        if let Some((lane, key)) = first {
            claimed.lanes[lane] = rows;
            claimed.keys.extend(key.filter(|_| rows > 0));
        }
        Ok(claimed)
    }

    pub(in crate::relay::ordered) fn count_claim(&self, rows: usize) {
        if rows > 0 {
            add(&self.run.counters.claimed, rows);
            self.run.activity.claimed(Task::HoldingLanes);
            self.run.note_claim_size(rows);
        }
    }

    /// Queues each row behind those of its key, and starts the keys that were idle.
    pub(in crate::relay::ordered) fn start(
        &self,
        topic: usize,
        rows: Vec<(LaneKey, InOrder)>,
        from_queue: bool,
    ) {
        let first = self.ordered.topics[topic].add(rows, from_queue).into_iter();
        self.keys.add(
            first
                .map(|(key, first)| KeyDelivery {
                    ordered: Arc::clone(self.ordered),
                    topic,
                    key,
                    first,
                })
                .collect::<Vec<_>>(),
        );
    }
}
