//! Tells everything that keeps count how an attempt has ended, once the table has the outcome.

use std::{any::Any, sync::Arc, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    handler::Failed,
    meter,
    relay::{
        scheduler::step_back::{FailedCall, Subject},
        setup::served::Served,
        state::{
            context::RunContext,
            in_flight::{InFlight, Ticket},
            peers::Peers,
            tally::Tallies,
            wake::Wake,
        },
        status::{counts::add, dead_letter_hook::DeadLettered, failing::Attempt},
        support::{dropped, log_limit::LogLimiter},
    },
    store::{AttemptEnd, AttemptFailure, Settlement, Verdict},
};

/// Reports outcomes to the log, the metrics, the health, the traffic, stepping back and the application.
pub(crate) struct Reporter {
    run: Arc<RunContext>,
    peers: Arc<Peers>,
    wake: Arc<Wake>,
    pub(crate) tallies: Tallies,
    /// Limits the rate of log lines about lost leases.
    losses: LogLimiter,
}

/// Whose statement has settled a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordedBy {
    Relay,
    /// The handler's own transaction has committed. Whatever the handler has returned after that, the message is delivered.
    Handler,
}

impl Reporter {
    pub(super) fn new(run: &Arc<RunContext>, peers: &Arc<Peers>, wake: &Arc<Wake>) -> Self {
        Self {
            run: Arc::clone(run),
            peers: Arc::clone(peers),
            wake: Arc::clone(wake),
            tallies: Tallies::of(&run.setup.served),
            losses: LogLimiter::default(),
        }
    }

    /// Reports the outcome of attempt `number` to stepping back, the health, the metrics, the traffic and the counters. This is the only
    /// place that decides an undecided attempt for them.
    pub(super) fn report(&self, settlement: &Settlement, by: RecordedBy, number: u32) {
        let (verdict, end) = match by {
            RecordedBy::Relay => (&settlement.verdict, &settlement.attempt_end),
            RecordedBy::Handler => (&Verdict::Delivered, &AttemptEnd::Succeeded),
        };
        match end {
            AttemptEnd::Neutral => {}
            AttemptEnd::Succeeded => self
                .peers
                .step_back(settlement.route)
                .succeeded(settlement.lease.message, Instant::now()),
            AttemptEnd::Failed(failure) | AttemptEnd::Undecided(failure) => {
                self.report_failure(settlement, failure, number);
            }
        }
        self.report_verdict(settlement, verdict, number);
    }

    fn report_failure(&self, settlement: &Settlement, failure: &AttemptFailure, number: u32) {
        let id = settlement.lease.message;
        let topic = settlement.topic;
        // `report_verdict` counts the failures that use an attempt.
        let outage: Option<Duration> = match failure {
            AttemptFailure::Counted => None,
            AttemptFailure::Excused(error) => {
                self.tallies.failed(topic);
                let attempt = self.attempt(id, topic, number);
                self.run.setup.health_state.handlers.failed(attempt, error);
                None
            }
            AttemptFailure::Outage(delay) => {
                self.tallies.failed(topic);
                Some(*delay)
            }
        };
        let served = &self.run.setup.served[settlement.route];
        let call = FailedCall {
            message: id,
            subject: settlement.key.map_or(Subject::Message(id), Subject::Key),
            version: served.version,
            attempt: number,
            max_attempts: served.retry.max_attempts,
            outage,
        };
        self.peers
            .step_back(settlement.route)
            .failed(call, Instant::now());
        self.peers.review_soon();
    }

    fn report_verdict(&self, settlement: &Settlement, verdict: &Verdict, number: u32) {
        let id = settlement.lease.message;
        let topic = settlement.topic;
        self.run.track_unfinished(id, verdict);
        let counters = &self.run.counters;
        let attempt = || self.attempt(id, topic, number);
        let counter = match verdict {
            Verdict::Delivered | Verdict::Kept if settlement.has_expired => {
                self.expired(id, topic);
                &counters.expired
            }
            Verdict::Dead { text } | Verdict::DeadOrdered { text, .. }
                if settlement.has_expired =>
            {
                self.dead(id, topic, Some(number), text.logged());
                &counters.dead
            }
            Verdict::Delivered | Verdict::Kept | Verdict::Remembered => {
                self.delivered(id, topic);
                &counters.delivered
            }
            Verdict::Retry { delay, text } => {
                self.failed_once(attempt(), *delay, text.logged());
                self.wake.retry_in(*delay);
                &counters.failed
            }
            Verdict::Dead { text } => {
                self.failed_for_good(attempt(), text.logged());
                &counters.dead
            }
            Verdict::Postpone { delay, .. } => {
                self.wake.retry_in(*delay);
                &counters.released
            }
            Verdict::PostponedByHandler {
                key, delay, text, ..
            } => {
                tracing::debug!(%id, topic, ?delay, reason = text.logged(), "message postponed");
                match key {
                    Some(_) => self.wake.lanes.look(),
                    None => self.wake.retry_in(*delay),
                }
                &counters.postponed
            }
            Verdict::Blocked { delay, text, .. } => {
                self.failed_once(attempt(), *delay, text.logged());
                // The lanes' task may be idle, and has to learn when the key is due.
                self.wake.lanes.look();
                &counters.failed
            }
            Verdict::DeadOrdered { text, .. } => {
                self.failed_for_good(attempt(), text.logged());
                &counters.dead
            }
            Verdict::Behind { .. } if settlement.waits_in_group => return,
            Verdict::Behind { delay: Some(_), .. } => {
                self.wake.lanes.look();
                &counters.released
            }
            Verdict::Release { .. } if settlement.key.is_none() => {
                // The row is behind the watermark.
                self.wake.claims.look();
                &counters.released
            }
            Verdict::Release { .. } | Verdict::Behind { .. } => &counters.released,
        };
        add(counter, 1);
    }

    /// Removes a row whose lease was lost, and counts and logs the loss once.
    pub(super) fn lost(&self, in_flight: &InFlight, ticket: Ticket, topic: &'static str) {
        if in_flight.lose(ticket) {
            self.wake.lanes.look();
            add(&self.run.counters.lease_lost, 1);
            meter::lease_lost(topic);
            if self.losses.allow("lost leases") {
                tracing::warn!(id = %ticket.lease.message, topic, "lease lost: the outcome of this delivery is not recorded, and the message may be delivered again");
            }
        }
    }

    /// Reports that a retry was put off, because too many calls of its handler hang.
    pub(super) fn put_off(&self, served: &Served) {
        let topic = served.display_name;
        if self.run.setup.health_state.handlers.warns_of_put_off(topic) {
            let handler = served.handler;
            tracing::warn!(
                topic,
                handler,
                "retries keep hanging, so some are delayed to leave room for other messages"
            );
        }
    }

    /// Counts a panic in a handler or sink, and turns it into a failed attempt.
    pub(super) fn panicked(&self, topic: &'static str, panic: Box<dyn Any + Send>) -> Failed {
        add(&self.run.counters.panicked, 1);
        meter::panicked(topic);
        let failed = Failed::panicked(&*panic);
        dropped(panic);
        failed
    }

    fn delivered(&self, id: Uuid, topic: &'static str) {
        meter::delivered(topic);
        self.tallies.delivered(topic);
        self.run.setup.health_state.handlers.succeeded(id, topic);
    }

    /// Reports a message that was deleted because it had expired.
    fn expired(&self, id: Uuid, topic: &'static str) {
        meter::expired(topic);
        tracing::debug!(%id, topic, "expired message deleted");
    }

    fn attempt(&self, id: Uuid, topic: &'static str, number: u32) -> Attempt {
        Attempt {
            id,
            topic,
            handler: self.handler(topic),
            number,
        }
    }

    /// Reports a failed attempt that will be retried after `delay`.
    fn failed_once(&self, attempt: Attempt, delay: Duration, error: &str) {
        let Attempt {
            id,
            topic,
            handler,
            number,
        } = attempt;
        meter::retry(topic);
        self.tallies.failed(topic);
        if self.run.setup.health_state.handlers.warns_of_attempt(topic) {
            tracing::warn!(%id, topic, handler, attempt = number, error, ?delay, "attempt failed");
        } else {
            tracing::debug!(%id, topic, handler, attempt = number, error, ?delay, "attempt failed");
        }
        self.run.setup.health_state.handlers.failed(attempt, error);
    }

    /// Reports a failed attempt that dead-lettered its message.
    fn failed_for_good(&self, attempt: Attempt, error: &str) {
        self.dead(attempt.id, attempt.topic, Some(attempt.number), error);
        self.run.setup.health_state.handlers.failed(attempt, error);
    }

    /// Reports a message that was dead-lettered on reclaim, because its earlier claims ended without an outcome.
    pub(crate) fn dead_lettered(&self, id: Uuid, topic: &'static str, reason: &str) {
        self.dead(id, topic, None, reason);
    }

    fn dead(&self, id: Uuid, topic: &'static str, attempt: Option<u32>, error: &str) {
        meter::dead_lettered(topic);
        self.tallies.failed(topic);
        let handler = self.handler(topic);
        let origin = self.run.setup.origin();
        let outbox = origin.as_ref().map(tracing::field::display);
        if self.run.setup.health_state.dead_letters.warns(topic) {
            tracing::warn!(%id, topic, handler, attempt, error, outbox, "dead letter");
        } else {
            tracing::debug!(%id, topic, handler, attempt, error, outbox, "dead letter");
        }
        if let Some(hook) = &self.run.setup.on_dead_letter {
            hook.tell(&DeadLettered {
                id,
                topic,
                reason: error.to_owned(),
                origin,
            });
        }
    }

    /// The name of the topic's handler or sink.
    fn handler(&self, topic: &str) -> &'static str {
        let mut served = self.run.setup.served.iter();
        let served = served.find(|served| served.display_name == topic);
        served.map_or("", |served| served.handler)
    }
}
