//! Tells everything that keeps count how an attempt has ended, once the table has the outcome.

use std::time::Duration;

use crate::{
    relay::{
        Run,
        scheduler::step_back::{FailedCall, Subject},
        status::counts::add,
    },
    store::{AttemptEnd, AttemptFailure, Settlement, Verdict},
};

/// Whose statement has settled a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordedBy {
    Relay,
    /// The handler's own transaction has committed. Whatever the handler has returned after that, the message is delivered.
    Handler,
}

/// Reports the outcome of attempt `number` to stepping back, the health, the metrics, the traffic and the counters. This is the only
/// place that decides an undecided attempt for them.
pub(super) fn report(run: &Run, settlement: &Settlement, by: RecordedBy, number: u32) {
    let (verdict, end) = match by {
        RecordedBy::Relay => (&settlement.verdict, &settlement.attempt_end),
        RecordedBy::Handler => (&Verdict::Delivered, &AttemptEnd::Succeeded),
    };
    match end {
        AttemptEnd::Neutral => {}
        AttemptEnd::Succeeded => run
            .peers
            .step_back(settlement.route)
            .succeeded(settlement.lease.message),
        AttemptEnd::Failed(failure) | AttemptEnd::Undecided(failure) => {
            report_failure(run, settlement, failure, number);
        }
    }
    report_verdict(run, settlement, verdict, number);
}

fn report_failure(run: &Run, settlement: &Settlement, failure: &AttemptFailure, number: u32) {
    let (id, topic) = (settlement.lease.message, settlement.topic);
    // `report_verdict` counts the failures that use an attempt.
    let outage: Option<Duration> = match failure {
        AttemptFailure::Counted => None,
        AttemptFailure::Excused(error) => {
            run.tallies.failed(topic);
            let attempt = run.attempt(id, topic, number);
            run.setup.health_state.handlers.failed(attempt, error);
            None
        }
        AttemptFailure::Outage(delay) => {
            run.tallies.failed(topic);
            Some(*delay)
        }
    };
    let served = &run.setup.served[settlement.route];
    run.peers.step_back(settlement.route).failed(FailedCall {
        message: id,
        subject: settlement.key.map_or(Subject::Message(id), Subject::Key),
        version: served.version,
        attempts_left: served.retry.max_attempts.saturating_sub(number),
        outage,
    });
    run.peers.review_soon();
}

fn report_verdict(run: &Run, settlement: &Settlement, verdict: &Verdict, number: u32) {
    let (id, topic) = (settlement.lease.message, settlement.topic);
    run.track_unfinished(id, verdict);
    let counters = &run.counters;
    let attempt = || run.attempt(id, topic, number);
    let counter = match verdict {
        Verdict::Delivered | Verdict::Kept if settlement.has_expired => {
            run.expired(id, topic);
            &counters.expired
        }
        Verdict::Dead { text } | Verdict::DeadOrdered { text, .. } if settlement.has_expired => {
            run.dead(id, topic, Some(number), text.logged());
            &counters.dead
        }
        Verdict::Delivered | Verdict::Kept | Verdict::Remembered => {
            run.delivered(id, topic);
            &counters.delivered
        }
        Verdict::Retry { delay, text } => {
            run.failed_once(attempt(), *delay, text.logged());
            run.wake.retry_in(*delay);
            &counters.failed
        }
        Verdict::Dead { text } => {
            run.failed_for_good(attempt(), text.logged());
            &counters.dead
        }
        Verdict::Postpone { delay, .. } => {
            run.wake.retry_in(*delay);
            &counters.given_back
        }
        Verdict::PostponedByHandler {
            key, delay, text, ..
        } => {
            tracing::debug!(%id, topic, ?delay, reason = text.logged(), "message postponed");
            match key {
                Some(_) => run.wake.lanes.look(),
                None => run.wake.retry_in(*delay),
            }
            &counters.postponed
        }
        Verdict::Blocked { delay, text, .. } => {
            run.failed_once(attempt(), *delay, text.logged());
            // The lanes' task may be idle, and has to learn when the key is due.
            run.wake.lanes.look();
            &counters.failed
        }
        Verdict::DeadOrdered { text, .. } => {
            run.failed_for_good(attempt(), text.logged());
            &counters.dead
        }
        Verdict::Behind { .. } if settlement.waits_in_group => return,
        Verdict::Behind { delay: Some(_), .. } => {
            run.wake.lanes.look();
            &counters.given_back
        }
        Verdict::Release { .. } if settlement.key.is_none() => {
            // The row is behind the watermark.
            run.wake.claims.look();
            &counters.given_back
        }
        Verdict::Release { .. } | Verdict::Behind { .. } => &counters.given_back,
    };
    add(counter, 1);
}
