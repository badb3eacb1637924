//! The statements of the claiming task (probe, claim and reclaim), and the handling of their results.

use std::{sync::atomic::Ordering, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::{Claimer, parallel::WORTH_SPLITTING, unprobed::LastProbe};
use crate::{
    Error,
    relay::{
        Mode,
        connection::with_session,
        scheduler::{
            claim_size::{RouteClaim, SMALLEST_PART, claim_size},
            isolation::Claimant,
            memory::Reservation,
            round_robin::Found,
            shifts::SECOND_LOOK,
        },
        status::counts::add,
        task::polling::Step,
    },
    store::{Awaited, Claim, Claimed, Fault, Probe, Reclaimed, Watermark},
};

/// A relay leaves rows up to this age to the relay on shift.
const HEAD_START: Duration = Duration::from_millis(500);

impl Claimer<'_> {
    /// Finds the routes that have rows to claim, and starts a round with them.
    pub(super) async fn probe(&mut self) -> Result<Step, Error> {
        self.has_seen_all = self.watermarks.are_reset() && self.admission.in_flight.is_empty();
        let routes = self.run.setup.routes();
        let cutoff = self.cutoff;
        let keeps_next = self.keeps_next();
        self.round_begins();
        self.unprobed.is_current = false;
        self.unprobed.require_probe();
        let mut probed = routes.to_vec();
        if self.full_scan_in().is_zero() {
            self.watermarks.rewind();
            if self.run.mode == Mode::Serve {
                // This saves the fan-out task its own poll.
                probed.extend(self.run.setup.subscribed.published());
            }
        }
        let is_full_scan = self.watermarks.are_reset();
        let mut watermarks = self.watermarks.all()[..routes.len()].to_vec();
        watermarks.resize(probed.len(), Watermark::default());
        let began = Instant::now();
        let probe = with_session!(self.connection, "looking for due messages", |session| {
            session.probe(&probed, &watermarks, cutoff)
        });
        let mut probe = match probe {
            Err(error)
                if matches!(
                    self.connection.fault(&error),
                    Fault::Refused | Fault::Storage
                ) =>
            {
                self.probe_one_by_one(error).await?
            }
            probe => {
                let mut probe = probe?;
                if probed.len() > routes.len() {
                    let is_answered =
                        !self.follows_crash(&probe) && !self.admission.peers.shifts().answers(None);
                    let age = if is_answered {
                        self.head_start()
                    } else {
                        Duration::ZERO
                    };
                    self.wake
                        .probed_for_fan_out(probe.split_off_fan_out(routes.len(), age));
                }
                self.all_seen();
                probe
            }
        };
        self.probed_at = Instant::now();
        self.watermarks
            .probed(&probe, self.probed_at - began, cutoff.is_some());
        for route in self.held_back.drain(..) {
            if !probe.is_due(route) && !probe.expired().any(|expired| expired == route) {
                self.run.setup.served[route].limiter.demand.end_wait();
            }
        }
        for (route, served) in self.run.setup.served[..routes.len()].iter().enumerate() {
            served.availability.follow(probe.waits_for(route), began);
        }
        if self.withheld(&probe.withheld).await {
            return Ok(Step::Again);
        }
        self.forget_refused(&probe);
        self.backlogs.probed(&probe);
        if is_full_scan {
            self.look_for_locked(&probe);
        }
        if self.run.mode == Mode::Serve && !self.follows_crash(&probe) {
            self.leave_to_peers(&mut probe);
            let due = probe.due.len();
            probe.linger(|route| self.run.setup.served[route].linger);
            if probe.due.len() < due {
                // Every further message of the batch may notify the relay, so limit how often it probes.
                self.cooldown.lingers(Instant::now());
            }
        }
        self.round.begin(&probe);
        if self.round.is_over() {
            self.admission.permits.round_ended(Claimant::Unordered);
        }
        let next = [probe.next, self.round.back_off_ends()]
            .into_iter()
            .flatten()
            .min();
        let hidden = self
            .unprobed
            .next
            .filter(|_| keeps_next && !self.round.is_over());
        let found = next.and_then(|next| began.checked_add(next));
        self.unprobed.next = found.into_iter().chain(hidden).min();
        self.unprobed.last_probe = if self.round.has_expired() {
            LastProbe::Outdated
        } else if self.round.is_over() || keeps_next {
            LastProbe::Complete
        } else {
            LastProbe::Partial
        };
        if self.round.has_expired() {
            self.cooldown.left_behind();
        }
        Ok(if self.round.is_over() {
            Step::Idle(next)
        } else {
            Step::Again
        })
    }

    /// Whether a new relay has found an expired lease. That message may soon crash this relay too, so the others must not wait for a peer
    /// or for a full batch.
    fn follows_crash(&self, probe: &Probe) -> bool {
        probe
            .leased
            .iter()
            .any(|(_, deadline)| *deadline <= probe.now)
            && self.admission.permits.is_starting()
    }

    /// Ignores the routes whose rows are so new that another relay is about to claim them. Otherwise each poll under load would find some,
    /// and would be followed by further probes and claims.
    fn leave_to_peers(&self, probe: &mut Probe) {
        let shifts = self.admission.peers.shifts();
        let now = probe.now;
        let new_since = probe.now.minus(self.head_start());
        let is_left = |(route, due_at): &mut (usize, _)| {
            *due_at > new_since && shifts.leaves(*route, *due_at, now)
        };
        if probe.due.extract_if(.., is_left).count() > 0 {
            // The other relay may not know of such a row, for example of a retry that this relay has scheduled.
            probe.next = Some(probe.next.map_or(SECOND_LOOK, |next| next.min(SECOND_LOOK)));
        }
    }

    fn head_start(&self) -> Duration {
        HEAD_START.min(self.run.setup.config.poll_interval / 2)
    }

    /// The time until a probe must scan every route from the beginning.
    pub(super) fn full_scan_in(&self) -> Duration {
        let poll_interval = self.run.setup.config.poll_interval;
        self.watermarks.full_scan_in(poll_interval)
    }

    /// Claims due rows on the task's own connection, and returns how many it claimed.
    pub(super) async fn claim(
        &mut self,
        route: usize,
        (claim, _reserved): (Claim, Reservation),
        prefetch: usize,
    ) -> Result<usize, Error> {
        let sent = Instant::now();
        let rows = with_session!(self.connection, "claiming messages", |session| session
            .claim(&claim))?;
        let claimed = self.accept_due(route, rows, prefetch, &claim, sent);
        if claimed < SMALLEST_PART {
            // An immediate second claim would take the CPU from these handlers, and a caller may be waiting for them.
            tokio::task::yield_now().await;
        }
        Ok(claimed)
    }

    /// Starts delivering the due rows that a claim returned, and returns their number.
    pub(super) fn accept_due(
        &mut self,
        route: usize,
        rows: Vec<Claimed>,
        prefetch: usize,
        claim: &Claim,
        sent: Instant,
    ) -> usize {
        let full = claim.is_filled_by(&rows);
        self.has_large_backlog = full && rows.len() >= WORTH_SPLITTING / 2;
        self.unprobed.claimed_several_at = (rows.len() > 1).then(|| (route, Instant::now()));
        let is_missing = rows.is_empty() && !self.unprobed.expects_nothing;
        if claim.is_unprobed && is_missing && !claim.gives_way {
            self.watermarks.request_reset();
        }
        if !full && !claim.gives_way {
            self.locked_rows.emptied((route, Awaited::Due));
        }
        if full || is_missing {
            self.unprobed.require_probe();
        }
        self.watermarks.claimed(route, &rows, full);
        if self.run.mode == Mode::Serve {
            // A drain never gives way, because it ends at the first claim that returns no rows.
            self.backlogs.claimed(route, claim, rows.len());
        }
        let probe_is_fresh = self.probed_at.elapsed() < self.run.setup.config.poll_interval
            && !self.full_scan_in().is_zero();
        if full
            && self.has_single_route()
            && probe_is_fresh
            && !self.admission.permits.is_waiting(Claimant::Unordered)
        {
            // A single route competes with no other, so the relay claims again without a probe. It then needs probes only to find
            // expired leases.
            self.round.again(Found::Due(route));
            self.unprobed.is_current =
                self.run.mode == Mode::Serve && self.run.setup.store.has_unprobed_claims();
        }
        let claimed = self.start(route, rows, prefetch, claim, sent);
        if full {
            self.cooldown.left_behind();
        } else if claimed > 0 && self.run.mode == Mode::Serve {
            self.cooldown.emptied(sent, Instant::now());
        }
        claimed
    }

    /// Reclaims rows whose leases have expired, and returns how many it reclaimed, dead-lettered or put off.
    pub(super) async fn reclaim(
        &mut self,
        route: usize,
        inputs: &RouteClaim,
        alone: bool,
    ) -> Result<usize, Error> {
        if self.admission.in_flight.renews_late.load(Ordering::Relaxed) {
            // Renewals are overdue, so the relay would reclaim rows that its own handlers are still running.
            return Ok(0);
        }
        let (claim, _reserved) = self.request(route, inputs);
        let retry = self.run.setup.served[route].retry;
        let sent = Instant::now();
        let reclaimed = with_session!(self.connection, "reclaiming expired messages", |session| {
            session.reclaim(&claim, &retry, alone)
        })?;
        if !claim.is_filled_by(&reclaimed.rows) {
            self.locked_rows.emptied((route, Awaited::Follower));
        }
        Ok(self.accept(route, reclaimed, inputs.prefetch, &claim, sent))
    }

    /// Reserves the bytes of one claim, and prepares it.
    pub(super) fn request(&self, route: usize, inputs: &RouteClaim) -> (Claim, Reservation) {
        let claims = inputs.statements * inputs.routes_in_statement;
        let reserved = self.admission.budgets[route].reserve(claims);
        let limit = claim_size(&RouteClaim {
            rows_in_budget: reserved.rows,
            ..*inputs
        });
        (self.claim_of(route, limit, &reserved), reserved)
    }

    pub(super) fn claim_of(&self, route: usize, limit: usize, reserved: &Reservation) -> Claim {
        Claim {
            bytes: reserved.bytes,
            route: self.run.setup.routes[route],
            limit: u32::try_from(limit).unwrap_or(u32::MAX).max(1),
            relay: self.run.id,
            token: Uuid::new_v4(),
            lease: self.run.setup.config.lease,
            watermark: self.watermarks.of(route),
            cutoff: self.cutoff,
            gives_way: self
                .backlogs
                .gives_way(route, limit, self.run.setup.config.lease),
            is_unprobed: self.unprobed.is_current,
        }
    }

    /// Starts delivering the reclaimed rows, and reports the rows that were dead-lettered instead.
    pub(super) fn accept(
        &mut self,
        route: usize,
        reclaimed: Reclaimed,
        prefetch: usize,
        claim: &Claim,
        sent: Instant,
    ) -> usize {
        let Reclaimed {
            rows,
            alone,
            dead,
            waiting,
            put_off,
        } = reclaimed;
        for (id, reason) in &dead {
            let topic = self.run.setup.served[route].display_name;
            self.starter
                .deliveries
                .reporter
                .dead_lettered(*id, topic, reason);
        }
        add(&self.run.counters.dead, dead.len());
        let started = self.start(route, rows, prefetch, claim, sent);
        if alone {
            self.admission.permits.isolated_run_started();
        } else if waiting {
            self.admission.permits.found_suspect(Claimant::Unordered);
        }
        started + dead.len() + put_off
    }

    fn start(
        &mut self,
        route: usize,
        rows: Vec<Claimed>,
        prefetch: usize,
        claim: &Claim,
        sent: Instant,
    ) -> usize {
        if !rows.is_empty() {
            let is_notified = self.unprobed.is_notified || self.wake.claims.is_notified();
            self.cooldown.claimed(Instant::now(), is_notified);
        }
        self.starter.start(route, rows, prefetch, claim, sent)
    }
}
