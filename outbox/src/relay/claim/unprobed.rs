//! Rounds that begin without a probe, because the relay knows which routes have rows.
//!
//! On Postgres and MySQL, the claim of such a round checks pauses, outages, subscribers and lanes itself, and returns nothing if one of them
//! applies. A probe follows an unexpectedly empty claim, and finds the reason. Probes also continue at the poll interval, because only they
//! find expired leases and delayed rows.

use std::time::Duration;

use tokio::time::Instant;

use super::Claimer;
use crate::relay::{
    Mode, scheduler::round_robin::Found, state::wake::Reasons, task::polling::Step,
};

/// A notification that arrives this soon after a claim of several rows may announce one of those rows.
const LATE_NOTIFICATION: Duration = Duration::from_millis(3);

/// What the claiming task needs to know in order to skip probes.
#[derive(Debug, Default)]
pub(super) struct Unprobed {
    /// The current round began without a probe.
    pub(super) is_current: bool,
    pub(super) last_probe: LastProbe,
    /// When the next row is due or the next lease expires, according to the last probe.
    pub(super) next: Option<Instant>,
    /// A publisher sent a notification before this round.
    pub(super) is_notified: bool,
    /// The task was woken for this round, and has taken the signal's reasons.
    is_woken: bool,
    /// How many rows the relay had claimed at the last notification.
    claimed_when_notified: Option<u64>,
    /// The route and the end of the last claim, if it returned several rows.
    pub(super) claimed_several_at: Option<(usize, Instant)>,
    /// The previous claim may have taken the row that was announced for this round, so an empty claim needs no explanation.
    pub(super) expects_nothing: bool,
}

/// How far the task can rely on its last probe.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum LastProbe {
    /// `next` covers all routes. Either no row was due, or the result of such a probe [still holds](Claimer::keeps_next).
    Complete,
    /// A probe reports only the first row of each route, and one of them was due.
    #[default]
    Partial,
    /// Something calls for another: a claim was empty or full, or a notification was no announcement.
    Outdated,
}

impl Unprobed {
    pub(super) fn require_probe(&mut self) {
        self.last_probe = LastProbe::Outdated;
    }
}

impl Claimer<'_> {
    /// Prepares the round that follows a signal.
    pub(super) fn woken(&mut self, reasons: Reasons<usize>) {
        self.unprobed.is_woken = true;
        self.unprobed.is_notified = reasons.is_notified;
        // Every relay receives a notification, but only one gets the row. A relay that lost the previous race probes first, which is
        // cheaper than an empty claim and a probe.
        let claimed = self.run.counters.read().claimed;
        let may_win = reasons.is_notified
            && self.unprobed.claimed_when_notified.replace(claimed) != Some(claimed);
        let routes = Vec::from_iter(reasons.announced);
        if may_win && !reasons.look && self.begin_unprobed(&routes) {
            let several_at = self.unprobed.claimed_several_at;
            if several_at
                .is_some_and(|(route, at)| routes == [route] && at.elapsed() < LATE_NOTIFICATION)
            {
                self.unprobed.expects_nothing = true;
                self.unprobed.claimed_when_notified = None;
            }
            // If an announced row is behind its watermark and another row is not, the claim is not empty.
            return self.watermarks.request_reset_soon();
        }
        self.watermarks.request_reset();
        if may_win && self.has_single_route() && self.begin_unprobed(&[0]) {
            // The notification may have been for a delayed row.
            self.unprobed.require_probe();
        }
    }

    /// Waits for the cooldown after a round. A relay with a single route then claims from it without a probe.
    pub(super) async fn cool_down(&mut self) {
        let Some(until) = self.cooldown.take() else {
            return;
        };
        let over = tokio::time::sleep_until(until);
        let _ = self.run.stop.run_until_cancelled(over).await;
        let is_on_shift = self.admission.peers.shifts().answers(Some(0));
        if is_on_shift && self.has_single_route() && self.begin_unprobed(&[0]) {
            self.watermarks.request_reset_soon();
        }
    }

    /// Whether the time of the next delayed row is already known, so that no second probe has to follow this round's claims.
    ///
    /// A probe sees only the first row of each route, so a due row hides the delayed ones behind it. The time is known if an earlier probe
    /// has found it, and a publish began this round. A round that a timer began always gets a second probe, because a retry may be hidden,
    /// or another process may be publishing.
    pub(super) fn keeps_next(&self) -> bool {
        let unprobed = &self.unprobed;
        self.wake.skips_second_probe()
            && unprobed.is_woken
            && unprobed.last_probe == LastProbe::Complete
            && unprobed.next.is_none_or(|next| Instant::now() < next)
    }

    /// Records whether the round that begins now comes with a notification. Call it before the round's first statement.
    pub(super) fn round_begins(&mut self) {
        self.unprobed.expects_nothing = false;
        if !std::mem::take(&mut self.unprobed.is_woken) {
            self.unprobed.is_notified = self.wake.claims.take_notified();
        }
    }

    /// Starts a round with these routes. Returns false if the relay has to probe instead.
    fn begin_unprobed(&mut self, routes: &[usize]) -> bool {
        let setup = &self.run.setup;
        let now = Instant::now();
        let is_plain = |route: &usize| {
            let served = &setup.served[*route];
            served.linger.is_zero()
                && !served.availability.is_unavailable()
                && !self.paused.withholds(*route)
                && !self.refused.has(Found::Due(*route))
        };
        let may_skip = self.run.mode == Mode::Serve
            && setup.store.has_unprobed_claims()
            && setup.one_of_many.is_none()
            && self.unprobed.last_probe != LastProbe::Outdated
            && self.unprobed.next.is_none_or(|next| now < next)
            && self.probed_at.elapsed() < setup.config.poll_interval
            && !self.full_scan_in().is_zero()
            && !self.is_held_back()
            && routes.iter().all(is_plain);
        self.unprobed.is_current = may_skip && self.round.begin_with(routes);
        if self.unprobed.is_current {
            self.round_begins();
        }
        self.unprobed.is_current
    }

    /// Returns the step after the last route of a round.
    pub(super) fn rest_or_probe(&mut self) -> Step {
        if !self.held_back.is_empty() {
            self.unprobed.require_probe();
        }
        if self.unprobed.last_probe != LastProbe::Complete || self.cooldown.is_pending() {
            return Step::Again;
        }
        let poll = self.probed_at + self.run.setup.config.poll_interval;
        Step::until(self.unprobed.next.map_or(poll, |next| next.min(poll)))
    }
}
