//! Tracks outages of a handler's dependency, such as its mail server or broker. During an outage the handler's messages wait, and a
//! round of trials after each wait tests for recovery.
//!
//! A round normally has one trial. If the failures are doubtful (see [`Blame`]), the messages at the front may be the only ones
//! that fail, so the rounds grow until they reach the others.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    allowance::HANGS_AFTER,
    blame::{Answer, Attempt, Blame, Finding},
};

/// The first wait of an outage. The wait doubles after each failed trial, up to `LONGEST_WAIT`.
pub(crate) const FIRST_WAIT: Duration = Duration::from_millis(250);
const LONGEST_WAIT: Duration = Duration::from_secs(30);

/// The longest wait that a handler or a broker may ask for.
const LONGEST_ASKED: Duration = Duration::from_hours(1);

/// This many doubtful failures in a row start an outage. It is also the size of the first round of trials after one.
const DOUBTFUL_IN_A_ROW: usize = 16;
const LARGEST_ROUND: usize = 256;

/// The longest that a drain waits for a round of several trials. The round after this wait is the first of the largest size.
const LONGEST_DRAIN_WAIT: Duration = FIRST_WAIT.saturating_mul(16);

/// The availability of one handler or sink. It is shared by all versions of the topic and all runs of the relay.
#[derive(Debug, Default)]
pub(crate) struct Availability {
    /// True during an outage.
    is_unavailable: AtomicBool,
    /// True while `blame` has messages, or a failure that no answer has followed. While both flags are false, no delivery takes the
    /// lock on `state`.
    has_failures: AtomicBool,
    state: Mutex<Outage>,
    /// When the sink last answered for any message.
    heard: Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
struct Outage {
    /// The most recent wait, or `None` if there is no outage.
    wait: Option<Wait>,
    /// The first trial of a round, while it is running.
    trial: Option<Trial>,
    /// How many trials the next round has besides its first.
    further_trials: usize,
    /// The trials that the last round has not used. They can be used during the wait, so that a new message is tried at once.
    spare_trials: usize,
    /// The number of doubtful failures since the last answer.
    doubtful: usize,
    /// A failure was reported to the relay's health, and no answer has followed.
    is_reported: bool,
    blame: Blame,
    /// A wait that has not yet been reported to the other relays.
    unreported: Option<UnreportedWait>,
}

#[derive(Debug, Clone, Copy)]
struct Trial {
    began: Instant,
    /// Its message may be the only one that hangs, because it has hung before, or because the outage concerns only some messages. The
    /// next round then does not wait for its timeout.
    may_hang: bool,
}

/// The end of a wait and its reason, to be reported to the other relays.
#[derive(Debug)]
pub(crate) struct UnreportedWait {
    pub(crate) ends: Instant,
    pub(crate) why: String,
}

#[derive(Debug, Clone, Copy)]
struct Wait {
    began: Instant,
    length: Duration,
    /// The wait applies to all relays, so an operator can end it early.
    is_for_all: bool,
    /// Since when the wait is known to be stored in the table. From then on, the table decides when it ends.
    stored_at: Option<Instant>,
}

impl Wait {
    fn local(began: Instant, length: Duration) -> Self {
        Self {
            began,
            length,
            is_for_all: false,
            stored_at: None,
        }
    }

    /// The length of the wait after this one. A wait for all relays has length zero once it has ended, hence the lower bound.
    fn next(self) -> Duration {
        (self.length * 2).clamp(FIRST_WAIT, LONGEST_WAIT)
    }

    fn left(self, now: Instant) -> Duration {
        (self.began + self.length).saturating_duration_since(now)
    }
}

/// Permission to call the handler.
#[derive(Debug)]
pub(crate) struct Admitted {
    at: Instant,
    is_trial: bool,
    /// Set for the first trial of a round.
    trial_of: Option<Arc<Availability>>,
}

impl Admitted {
    /// Whether this attempt is a trial that tests for recovery.
    pub(crate) fn is_trial(&self) -> bool {
        self.is_trial
    }
}

impl Outage {
    /// Returns to rounds of one trial.
    fn single_trials(&mut self) {
        self.further_trials = 0;
        self.spare_trials = 0;
    }

    fn may_open_round(&self, wait: Wait, now: Instant) -> bool {
        self.trial.is_none_or(|trial| trial.may_hang) && self.left(wait, now).is_zero()
    }

    /// The time until the next round, unless that has to wait for the end of a trial.
    fn left(&self, wait: Wait, now: Instant) -> Duration {
        let hangs_at = self
            .trial
            .filter(|trial| trial.may_hang)
            .map_or(now, |trial| trial.began + HANGS_AFTER);
        wait.left(now).max(hangs_at.saturating_duration_since(now))
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        if let Some(availability) = &self.trial_of {
            availability
                .state
                .lock()
                .trial
                .take_if(|trial| trial.began == self.at);
        }
    }
}

impl Availability {
    /// Returns permission to call the handler, or `None` if the message has to wait. `at` is the current time, and
    /// `has_hung` is true if the message's last call has hung.
    pub(crate) fn admit(self: &Arc<Self>, at: Instant, has_hung: bool) -> Option<Admitted> {
        let mut admitted = Admitted {
            at,
            is_trial: false,
            trial_of: None,
        };
        if self.is_quiet() {
            return Some(admitted);
        }
        let mut outage = self.state.lock();
        admitted.is_trial = outage.wait.is_some();
        match outage.wait {
            None => {}
            Some(wait) if outage.may_open_round(wait, at) => {
                outage.trial = Some(Trial {
                    began: at,
                    may_hang: has_hung || outage.blame.is_outage_partial(),
                });
                outage.spare_trials = outage.further_trials;
                admitted.trial_of = Some(Arc::clone(self));
            }
            Some(_) => outage.spare_trials = outage.spare_trials.checked_sub(1)?,
        }
        Some(admitted)
    }

    /// How many trials may start now, or `None` if there is no outage.
    pub(crate) fn trials(&self) -> Option<usize> {
        if !self.is_unavailable() {
            return None;
        }
        let outage = self.state.lock();
        Some(if outage.may_open_round(outage.wait?, Instant::now()) {
            1 + outage.further_trials
        } else {
            outage.spare_trials
        })
    }

    /// Whether this message must be delivered in a call of its own.
    pub(crate) fn goes_alone(&self, message: Uuid) -> bool {
        self.is_unavailable() || (!self.is_quiet() && self.state.lock().blame.goes_alone(message))
    }

    /// Records an ambiguous answer. Returns how long to postpone the message, or `None` if the message is to blame.
    pub(crate) fn ambiguous(
        &self,
        admitted: &Admitted,
        message: Uuid,
        was_alone: bool,
        was_blamed: bool,
    ) -> Option<Duration> {
        self.record_inconclusive(
            admitted,
            message,
            Answer::Ambiguous {
                was_alone,
                was_blamed,
            },
        )
    }

    fn record_inconclusive(
        &self,
        admitted: &Admitted,
        message: Uuid,
        answer: Answer,
    ) -> Option<Duration> {
        let mut outage = self.state.lock();
        self.has_failures.store(true, Ordering::Relaxed);
        let attempt = Attempt {
            message,
            ended: Instant::now(),
            answer,
        };
        match outage.blame.failed(attempt) {
            Finding::Doubtful(failures) => Some(self.doubtful(&mut outage, admitted, failures)),
            Finding::Outage | Finding::Blamed => None,
        }
    }

    /// Records that the message could not be decrypted for lack of its key. Returns how long to postpone it.
    pub(crate) fn missing_key(&self, admitted: &Admitted, message: Uuid) -> Duration {
        self.record_inconclusive(admitted, message, Answer::MissingKey)
            .unwrap_or(FIRST_WAIT)
    }

    /// Records that the breaker has not admitted the message. Returns how long to postpone it. That says nothing about the message, and
    /// is no reason to return to single trials, which the messages that hang would use up.
    pub(crate) fn refused(&self, admitted: &Admitted) -> Duration {
        let mut outage = self.state.lock();
        self.has_failures.store(true, Ordering::Relaxed);
        self.doubtful(&mut outage, admitted, 1)
    }

    /// Records a failure that may concern only its message. Returns how long to postpone the message.
    fn doubtful(&self, outage: &mut Outage, admitted: &Admitted, failures: u32) -> Duration {
        let now = Instant::now();
        outage.doubtful = outage.doubtful.saturating_add(1);
        outage.is_reported = true;
        let length = match outage.wait {
            None if outage.doubtful >= DOUBTFUL_IN_A_ROW => Some(FIRST_WAIT),
            Some(wait) if admitted.at > wait.began && wait.left(now).is_zero() => Some(wait.next()),
            _ => None,
        };
        if let Some(length) = length {
            // If this trial began during the wait, the round that was due after the wait may not have started. Grant its trials now.
            // Do that only after short waits, or slow refusals could keep a drain running forever.
            if outage.wait.is_some_and(|wait| {
                wait.length <= LONGEST_DRAIN_WAIT && !wait.left(admitted.at).is_zero()
            }) {
                outage.spare_trials = outage.further_trials;
            }
            let round = 2 * (outage.further_trials + 1);
            outage.further_trials = round.clamp(DOUBTFUL_IN_A_ROW, LARGEST_ROUND) - 1;
            outage.wait = Some(Wait::local(now, length));
            self.is_unavailable.store(true, Ordering::Relaxed);
        }
        let own = FIRST_WAIT.saturating_mul(2_u32.saturating_pow(failures - 1));
        // An operator can end a wait for all relays early.
        let local = outage.wait.filter(|wait| !wait.is_for_all);
        let left = local.map_or(Duration::ZERO, |wait| wait.left(now));
        own.max(left).min(LONGEST_WAIT)
    }

    /// Records that an attempt found the dependency unavailable. `asked` is the minimum wait that the handler requested. Returns how
    /// long to postpone the message.
    pub(crate) fn missing(&self, admitted: &Admitted, message: Uuid, asked: Duration) -> Duration {
        let others_passed = self.heard_since(admitted.at);
        let attempt = Attempt {
            message,
            ended: Instant::now(),
            answer: Answer::Unavailable { others_passed },
        };
        let now = attempt.ended;
        let mut outage = self.state.lock();
        self.has_failures.store(true, Ordering::Relaxed);
        if let Finding::Doubtful(failures) = outage.blame.failed(attempt)
            && asked.is_zero()
        {
            return self.doubtful(&mut outage, admitted, failures);
        }
        outage.single_trials();
        outage.is_reported = true;
        let asked = asked.min(LONGEST_ASKED);
        let length = match outage.wait {
            // An attempt that began before the current wait matters only if it asks for a longer wait.
            Some(wait) if admitted.at <= wait.began => match wait.left(now) {
                left if asked > left => FIRST_WAIT,
                // If the message were postponed until the end of this wait, it would stay delayed after a `resume`.
                _ if wait.is_for_all => return FIRST_WAIT,
                left => return left.max(FIRST_WAIT),
            },
            Some(wait) => wait.next(),
            None => FIRST_WAIT,
        };
        let length = length.max(asked);
        outage.wait = Some(Wait::local(now, length));
        self.is_unavailable.store(true, Ordering::Relaxed);
        length
    }

    /// Records that an attempt reported how long the outage will last. Such a wait applies to all relays.
    pub(crate) fn missing_for(&self, left: Duration, why: &str) {
        let began = Instant::now();
        let mut outage = self.state.lock();
        outage.single_trials();
        let is_known = |wait: Wait| wait.left(began) + FIRST_WAIT > left;
        if outage.wait.is_some_and(is_known) {
            return;
        }
        outage.unreported = Some(UnreportedWait {
            ends: began + left,
            why: why.to_owned(),
        });
        outage.wait = Some(Wait {
            began,
            length: left,
            is_for_all: true,
            stored_at: None,
        });
        self.is_unavailable.store(true, Ordering::Relaxed);
    }

    /// Takes the wait that has not yet been reported to the other relays.
    pub(crate) fn unreported(&self) -> Option<UnreportedWait> {
        self.is_unavailable()
            .then(|| self.state.lock().unreported.take())
            .flatten()
    }

    /// Records that the wait has been stored in the table for the other relays.
    pub(crate) fn reported(&self) {
        if let Some(wait) = &mut self.state.lock().wait {
            wait.stored_at = Some(Instant::now());
        }
    }

    /// Applies the wait for all relays that a probe read from the table at `asked_at`. `left` is the remaining time, or `None` if the
    /// table holds no wait.
    pub(crate) fn follow(&self, left: Option<Duration>, asked_at: Instant) {
        if left.is_none() && !self.is_unavailable() {
            return;
        }
        let now = Instant::now();
        let mut outage = self.state.lock();
        match (left, outage.wait) {
            (Some(left), wait) => {
                outage.single_trials();
                let longer = wait.filter(|wait| wait.left(now) + FIRST_WAIT > left);
                let mut wait = longer.unwrap_or(Wait {
                    began: now,
                    length: left,
                    is_for_all: true,
                    stored_at: None,
                });
                wait.is_for_all = true;
                wait.stored_at.get_or_insert(now);
                outage.wait = Some(wait);
                self.is_unavailable.store(true, Ordering::Relaxed);
            }
            (None, Some(wait)) if wait.stored_at.is_some_and(|at| asked_at > at) => {
                outage.wait = Some(Wait {
                    length: Duration::ZERO,
                    stored_at: None,
                    ..wait
                });
            }
            _ => {}
        }
    }

    /// Records that an attempt reached the dependency. Returns true if this ends an outage, or a series of doubtful failures.
    pub(crate) fn answered(&self, admitted: &Admitted, message: Uuid, is_success: bool) -> bool {
        if self.is_quiet() {
            return false;
        }
        let mut outage = self.state.lock();
        if is_success {
            outage.blame.succeeded(message, Instant::now());
        }
        outage.blame.forget(message);
        // In a round of several trials, another one may already have started the next wait.
        let is_in_round = admitted.is_trial && outage.further_trials > 0;
        let is_news = match outage.wait {
            Some(wait) => admitted.at > wait.began || is_in_round,
            None => outage.is_reported,
        };
        if is_news {
            outage.wait = None;
            outage.doubtful = 0;
            outage.is_reported = false;
            outage.single_trials();
            self.is_unavailable.store(false, Ordering::Relaxed);
        }
        let has_failures = outage.is_reported || !outage.blame.is_empty();
        self.has_failures.store(has_failures, Ordering::Relaxed);
        is_news
    }

    /// Forgets the failures of a message.
    pub(crate) fn forget(&self, message: Uuid) {
        self.state.lock().blame.forget(message);
    }

    /// Records that the sink answered for a message.
    pub(crate) fn heard(&self) {
        *self.heard.lock() = Some(Instant::now());
    }

    /// Whether the sink answered for other messages while this call was waiting. Only the second half of the wait counts, because the
    /// broker may have stalled after an earlier answer.
    pub(crate) fn heard_during(&self, admitted: &Admitted) -> bool {
        self.heard_since(admitted.at + admitted.at.elapsed() / 2)
    }

    fn heard_since(&self, since: Instant) -> bool {
        let heard = *self.heard.lock();
        heard.is_some_and(|heard| heard >= since)
    }

    fn is_quiet(&self) -> bool {
        !self.is_unavailable() && !self.has_failures.load(Ordering::Relaxed)
    }

    pub(crate) fn is_unavailable(&self) -> bool {
        self.is_unavailable.load(Ordering::Relaxed)
    }

    /// Whether there is an outage whose waits are still short. That covers three single trials, or five growing rounds of them.
    pub(crate) fn is_outage_young(&self) -> bool {
        let outage = self.state.lock();
        let longest = if outage.further_trials > 0 {
            LONGEST_DRAIN_WAIT
        } else {
            FIRST_WAIT * 4
        };
        outage
            .wait
            .is_some_and(|wait| wait.length <= longest && !wait.is_for_all)
    }

    /// The time until the next round of trials, or `None` if there is no such wait.
    pub(crate) fn waits(&self) -> Option<Duration> {
        if !self.is_unavailable() {
            return None;
        }
        let outage = self.state.lock();
        let left = outage.left(outage.wait?, Instant::now());
        (!left.is_zero()).then_some(left)
    }
}

#[cfg(test)]
mod tests;
