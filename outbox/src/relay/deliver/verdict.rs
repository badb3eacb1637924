//! Decides what happens to a message after an attempt, and notes how the attempt has ended. `report.rs` counts that once it is recorded.
//!
//! Only the handler's availability learns of an answer at once, because it decides the delay and whether the next call may start. It
//! gets what the handler has returned, which does not depend on a commit.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::{Deliveries, hangs::CallEnd, leased::Leased};
use crate::{
    decode::Undecodable,
    handler::{Decision, Failed, Outcome},
    lifecycle::{LONGEST_DELAY, Retry},
    relay::{
        scheduler::{
            availability::{Admitted, FIRST_WAIT},
            step_back::Reason,
        },
        setup::served::Served,
        status::health::Operation,
    },
    row::postponed::POSTPONED,
    store::{AttemptEnd, AttemptFailure, FailureText, Verdict},
};

/// The error for a handler that returned without committing the transaction in which it settled the message. If the transaction did
/// commit, this text is never stored.
const UNCOMMITTED: &str = "the handler settled the message in a transaction that it did not commit";

const SEALED_REASON: &str = "the reason can quote the sealed payload, so only a rehearsal shows it";

const INTERRUPTED: &str =
    "the relay shut down, and interrupted the call at the end of its grace period";

impl Deliveries {
    /// The verdict for a handler's result. `chance` returns the jitter for a retry, from 0 to 1.
    pub(super) fn judge(
        &self,
        served: &Served,
        leased: &mut Leased,
        admitted: &Admitted,
        outcome: Outcome,
        chance: impl FnOnce() -> f64,
    ) -> Verdict {
        if let Err(failed) = &outcome.0
            && failed.is_unavailable
        {
            return self.unavailable(served, leased, admitted, failed);
        }
        let id = leased.row.id;
        let is_success = outcome.0.is_ok();
        if served.availability.answered(admitted, id, is_success) {
            let operation = Operation::Delivering(served.name);
            let works = Ok::<_, String>(());
            self.run.setup.health_state.note(operation, works);
        }
        match outcome.0 {
            // This verdict applies only if the transaction has not committed; see `AttemptEnd::Undecided`.
            Ok(()) if leased.lease.is_in_tx() => {
                leased.call_ended(CallEnd::Succeeded);
                let failed = Failed::retry(UNCOMMITTED.to_owned());
                self.failed(served, leased, &failed, chance())
            }
            Ok(()) => {
                leased.call_ended(CallEnd::Succeeded);
                leased.attempt_end = AttemptEnd::Succeeded;
                leased.success()
            }
            Err(failed) => self.failed(served, leased, &failed, chance()),
        }
    }

    /// The verdict for a message whose handler or sink is unavailable.
    fn unavailable(
        &self,
        served: &Served,
        leased: &mut Leased,
        admitted: &Admitted,
        failed: &Failed,
    ) -> Verdict {
        let asked = match failed.decision {
            Decision::RetryAfter(delay) => delay,
            _ => Duration::ZERO,
        };
        let why = leased.error_text(&failed.text, None).stored().to_owned();
        let left = failed.until.map(|until| {
            let left = until.duration_since(SystemTime::now()).unwrap_or_default();
            left.min(served.max_unavailable)
        });
        let is_for_all = |left: &Duration| {
            *left > FIRST_WAIT
                && self
                    .peers
                    .step_back(leased.route)
                    .may_make_all_wait(Instant::now())
        };
        let delay = match left.filter(is_for_all) {
            Some(left) => {
                served.availability.missing_for(left, &why);
                // The whole topic waits, which also holds back this message. Keep its own delay short, because an operator can end the
                // wait early.
                FIRST_WAIT
            }
            None => served.availability.missing(admitted, leased.row.id, asked),
        };
        match self.postponed(served, leased, delay, why) {
            // A drain does not see a delayed row again, but needs one for its trial. `Leased::settle` releases a row without a delay.
            Verdict::Postpone { why, .. }
                if delay == FIRST_WAIT
                    && !served.retry.is_ordered
                    && self.run.awaits_trial(served) =>
            {
                Verdict::Postpone {
                    delay: Duration::ZERO,
                    why,
                }
            }
            verdict => verdict,
        }
    }

    /// The verdict for a failure that does not count as an attempt.
    pub(super) fn postponed(
        &self,
        served: &Served,
        leased: &mut Leased,
        delay: Duration,
        why: String,
    ) -> Verdict {
        let operation = Operation::Delivering(served.name);
        self.run.setup.health_state.note(operation, Err(&why));
        leased.call_ended(CallEnd::Unavailable);
        leased.attempt_end = AttemptEnd::Failed(AttemptFailure::Outage(delay));
        // A peer need not wait for the end of this relay's outage.
        leased.uncounted(
            if leased.has_stepped_back() {
                FIRST_WAIT
            } else {
                delay
            },
            why,
        )
    }

    /// The verdict for a failed attempt, or for a postponement.
    pub(super) fn failed(
        &self,
        served: &Served,
        leased: &mut Leased,
        failed: &Failed,
        chance: f64,
    ) -> Verdict {
        let text = leased.error_text(&failed.text, failed.detail.as_deref());
        let attempt = leased.row.attempts;
        if let Some(delay) = failed.postponed_by {
            leased.call_ended(CallEnd::PostponedByHandler);
            return Verdict::PostponedByHandler {
                key: leased.key,
                // An isolated run can be granted beyond the last attempt.
                attempts: attempt.min(served.retry.max_attempts).saturating_sub(1),
                delay: delay.min(LONGEST_DELAY),
                text: text.after(POSTPONED),
            };
        }
        let text = text.hung(leased.call_ended(CallEnd::Failed));
        let delay = served.retry.after_failure(attempt, failed.decision, chance);
        leased.counted(match delay {
            Some(delay) => Verdict::Retry { delay, text },
            None => Verdict::Dead { text },
        })
    }
}

impl Leased {
    /// Prepares an error of this message's call to be stored and logged.
    pub(super) fn error_text(&self, error: &str, detail: Option<&str>) -> FailureText {
        let texts = &self.setup().error_texts;
        match &self.secrets {
            // A detail is expected to quote the payload, possibly in a form that no mask recognizes.
            Some(secrets) => texts.of(&secrets.mask(error)).into(),
            None => texts.with_detail(error, detail),
        }
    }

    /// The verdict for a payload that this build cannot read.
    pub(super) fn undecodable(&mut self, why: &Undecodable) -> Verdict {
        let text = if self.was_sealed && why.detail.is_some() {
            format!("{}; {SEALED_REASON}", why.text).into()
        } else {
            self.error_text(&why.text, why.detail.as_deref())
        };
        self.counted(Verdict::Dead { text })
    }

    /// The verdict for a call that the relay has dropped at the end of its grace period. The call's work may go on, so the message waits
    /// until its lease would have ended. The attempt counts, unless it was the last of several.
    pub(super) fn interrupted(&self) -> Verdict {
        let delay = self
            .lease
            .deadline()
            .saturating_duration_since(Instant::now());
        if self.row.attempts < self.retry().max_attempts || self.retry().max_attempts == 1 {
            Verdict::Retry {
                delay,
                text: FailureText::from(INTERRUPTED.to_owned()).hung(self.hangs > 0),
            }
        } else {
            self.uncounted(delay, INTERRUPTED.to_owned())
        }
    }

    /// Returns the verdict of a failure, unless the relay has stepped back. Its failures then say nothing about the message.
    fn counted(&mut self, verdict: Verdict) -> Verdict {
        match verdict {
            // With a single attempt, the application relies on there being no second call.
            Verdict::Retry { text, .. } | Verdict::Dead { text }
                if self.has_stepped_back() && self.retry().max_attempts > 1 =>
            {
                self.attempt_end =
                    AttemptEnd::Failed(AttemptFailure::Excused(text.logged().into()));
                self.uncounted(FIRST_WAIT, text.logged().to_owned())
            }
            verdict => {
                self.attempt_end = AttemptEnd::Failed(AttemptFailure::Counted);
                verdict
            }
        }
    }

    /// The verdict that gives the attempt back.
    fn uncounted(&self, delay: Duration, why: String) -> Verdict {
        let retry = self.retry();
        if self.row.attempts > retry.max_attempts && !retry.is_ordered {
            // This isolated run was granted beyond the last attempt. Without another one, the next claim would dead-letter the message.
            return Verdict::Release {
                attempts: retry.max_attempts - 1,
                unsettled: 0,
                delay: Some(delay),
            };
        }
        Verdict::Postpone { delay, why }
    }

    fn has_stepped_back(&self) -> bool {
        self.deliveries
            .peers
            .step_back(self.route)
            .reason(Instant::now())
            == Some(Reason::Failures)
    }

    fn retry(&self) -> &Retry {
        &self.served().retry
    }
}
