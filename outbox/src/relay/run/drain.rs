//! What a drain does about the messages that it cannot deliver.

use std::sync::atomic::Ordering;

use uuid::Uuid;

use crate::{
    DatabaseUrl, Error,
    relay::{Mode, Run, connection::within, setup::served::Served, support::locked},
    store::Verdict,
};

impl Run {
    /// Makes a drain fail with this error, once it has delivered the other messages.
    pub(in crate::relay) fn fail_at_the_end(&self, error: Error) {
        locked(&self.drain_error).get_or_insert(error);
    }

    /// Whether this is a drain that waits for the next trial of an unavailable handler.
    pub(in crate::relay) fn awaits_trial(&self, served: &Served) -> bool {
        self.mode == Mode::Drain
            && !self.setup.config.is_in_test_kit
            && served.availability.is_outage_young()
    }

    /// Whether the drain has released or postponed any row, or has an outage. It may then end only after a step that began with no row
    /// in flight, because such a row can be released after the probe, or can occupy the room that a trial needs.
    pub(in crate::relay) fn has_released(&self) -> bool {
        self.counters.given_back.load(Ordering::Relaxed) > 0 || self.has_outage()
    }

    fn has_outage(&self) -> bool {
        self.setup
            .served
            .iter()
            .any(|it| it.availability.is_unavailable())
    }

    /// Notes whether a recorded outcome leaves the message for a later run. The statistics cannot tell, because a postponed message looks
    /// like one that was published with a delay.
    pub(in crate::relay) fn track_unfinished(&self, message: Uuid, verdict: &Verdict) {
        if self.mode != Mode::Drain || self.setup.config.is_in_test_kit {
            return;
        }
        let mut unfinished = locked(&self.counters.unfinished);
        match verdict {
            Verdict::Retry { .. }
            | Verdict::Postpone { .. }
            | Verdict::PostponedByHandler { .. }
            | Verdict::Blocked { .. }
            | Verdict::Behind { .. }
            | Verdict::Release { .. } => unfinished.insert(message),
            Verdict::Delivered
            | Verdict::Kept
            | Verdict::Remembered
            | Verdict::Dead { .. }
            | Verdict::DeadOrdered { .. } => !unfinished.is_empty() && unfinished.remove(&message),
        };
    }

    /// Counts and logs the due messages that a drain leaves. That takes dozens of statements, so it needs a failure as a reason.
    pub(in crate::relay) async fn count_remaining(&self) {
        let setup = &self.setup;
        let has_failed =
            self.tallies.has_failures() || !setup.health_state.is_well() || self.has_outage();
        if self.mode != Mode::Drain || setup.config.is_in_test_kit || !has_failed {
            return;
        }
        let stats = setup
            .outbox
            .stats(&DatabaseUrl::of(setup.database.clone()))
            .into_future();
        let mut routes = match within(
            setup.config.store_timeout,
            "counting the remaining messages",
            stats,
        )
        .await
        {
            Ok(stats) => stats.routes,
            Err(error) => return tracing::warn!("the drain may leave due messages: {error}"),
        };
        routes
            .retain(|route| !route.paused && setup.served.iter().any(|it| it.name == route.topic));
        let remaining = routes.iter().map(|route| route.due).sum();
        if remaining > 0 {
            tracing::warn!(remaining, "the drain leaves due messages");
            self.counters
                .remaining
                .fetch_add(remaining, Ordering::Relaxed);
        }
    }
}
