//! Tracks outages of a handler's dependency, such as its mail server or broker. During an outage the handler's messages wait, and one
//! message at a time is delivered as a trial to test for recovery.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

/// The first wait of an outage. The wait doubles after each failed trial, up to `LONGEST_WAIT`.
pub(super) const FIRST_WAIT: Duration = Duration::from_millis(250);
const LONGEST_WAIT: Duration = Duration::from_secs(30);

/// The longest wait that a handler or a broker may ask for.
const LONGEST_ASKED: Duration = Duration::from_secs(60 * 60);

/// The availability of one handler or sink. It is shared by all versions of the topic and all runs of the relay.
#[derive(Debug, Default)]
pub(crate) struct Availability {
    /// True during an outage. While it is false, no delivery takes the lock on `state`.
    is_unavailable: AtomicBool,
    state: Mutex<Outage>,
    /// When the sink last answered for any message.
    heard: Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
struct Outage {
    /// The most recent wait, or `None` if there is no outage.
    wait: Option<Wait>,
    /// A trial is running.
    on_trial: bool,
    /// A wait that has not yet been reported to the other relays.
    untold: Option<Untold>,
}

/// The end of a wait and its reason, to be reported to the other relays.
#[derive(Debug)]
pub(super) struct Untold {
    pub(super) ends: Instant,
    pub(super) why: String,
}

#[derive(Debug, Clone, Copy)]
struct Wait {
    began: Instant,
    length: Duration,
    /// The wait applies to all relays, so an operator can end it early.
    is_for_all: bool,
    /// Since when the wait is known to be stored in the table. From then on, the table decides when it ends.
    shared_at: Option<Instant>,
}

impl Wait {
    fn left(self, now: Instant) -> Duration {
        (self.began + self.length).saturating_duration_since(now)
    }
}

/// Permission to call the handler.
#[derive(Debug)]
pub(crate) struct Admitted {
    at: Instant,
    trial_of: Option<Arc<Availability>>,
}

impl Admitted {
    /// Whether this attempt is the trial that tests for recovery.
    pub(crate) fn is_trial(&self) -> bool {
        self.trial_of.is_some()
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        if let Some(availability) = &self.trial_of {
            availability.locked().on_trial = false;
        }
    }
}

impl Availability {
    /// Returns permission to call the handler, or `None` if the message has to wait. `at` is the current time.
    pub(crate) fn admit(self: &Arc<Self>, at: Instant) -> Option<Admitted> {
        if !self.is_unavailable() {
            return Some(Admitted { at, trial_of: None });
        }
        let mut outage = self.locked();
        match outage.wait {
            None => Some(Admitted { at, trial_of: None }),
            Some(wait) if outage.on_trial || !wait.left(at).is_zero() => None,
            Some(_) => {
                outage.on_trial = true;
                let trial_of = Some(Arc::clone(self));
                Some(Admitted { at, trial_of })
            }
        }
    }

    /// Records that an attempt found the dependency unavailable. `asked` is the minimum wait that the handler requested. Returns how
    /// long to postpone the message.
    pub(crate) fn missing(&self, admitted: &Admitted, asked: Duration) -> Duration {
        let now = Instant::now();
        let mut outage = self.locked();
        let asked = asked.min(LONGEST_ASKED);
        let length = match outage.wait {
            // An attempt that began before the current wait matters only if it asks for a longer wait.
            Some(wait) if admitted.at <= wait.began => match wait.left(now) {
                left if asked > left => FIRST_WAIT,
                // If the message were postponed until the end of this wait, it would stay delayed after a `resume`.
                _ if wait.is_for_all => return FIRST_WAIT,
                left => return left.max(FIRST_WAIT),
            },
            // A wait for all relays has length zero once it has ended, hence the lower bound.
            Some(wait) => (wait.length * 2).clamp(FIRST_WAIT, LONGEST_WAIT),
            None => FIRST_WAIT,
        };
        let length = length.max(asked);
        outage.wait = Some(Wait {
            began: now,
            length,
            is_for_all: false,
            shared_at: None,
        });
        self.is_unavailable.store(true, Ordering::Relaxed);
        length
    }

    /// Records that an attempt reported how long the outage will last. Such a wait applies to all relays.
    pub(crate) fn missing_for(&self, left: Duration, why: &str) {
        let (began, mut outage) = (Instant::now(), self.locked());
        let is_known = |wait: Wait| wait.left(began) + FIRST_WAIT > left;
        if outage.wait.is_some_and(is_known) {
            return;
        }
        outage.untold = Some(Untold {
            ends: began + left,
            why: why.to_owned(),
        });
        outage.wait = Some(Wait {
            began,
            length: left,
            is_for_all: true,
            shared_at: None,
        });
        self.is_unavailable.store(true, Ordering::Relaxed);
    }

    /// Takes the wait that has not yet been reported to the other relays.
    pub(super) fn untold(&self) -> Option<Untold> {
        self.is_unavailable()
            .then(|| self.locked().untold.take())
            .flatten()
    }

    /// Records that the wait has been stored in the table for the other relays.
    pub(super) fn told(&self) {
        if let Some(wait) = &mut self.locked().wait {
            wait.shared_at = Some(Instant::now());
        }
    }

    /// Applies the wait for all relays that a probe read from the table at `asked_at`. `left` is the remaining time, or `None` if the
    /// table holds no wait.
    pub(crate) fn follow(&self, left: Option<Duration>, asked_at: Instant) {
        if left.is_none() && !self.is_unavailable() {
            return;
        }
        let (now, mut outage) = (Instant::now(), self.locked());
        match (left, outage.wait) {
            (Some(left), wait) => {
                let longer = wait.filter(|wait| wait.left(now) + FIRST_WAIT > left);
                let mut wait = longer.unwrap_or(Wait {
                    began: now,
                    length: left,
                    is_for_all: true,
                    shared_at: None,
                });
                wait.is_for_all = true;
                wait.shared_at.get_or_insert(now);
                outage.wait = Some(wait);
                self.is_unavailable.store(true, Ordering::Relaxed);
            }
            (None, Some(wait)) if wait.shared_at.is_some_and(|at| asked_at > at) => {
                outage.wait = Some(Wait {
                    length: Duration::ZERO,
                    shared_at: None,
                    ..wait
                });
            }
            _ => {}
        }
    }

    /// Records that an attempt reached the dependency. Returns true if this ends an outage.
    pub(crate) fn answered(&self, admitted: &Admitted) -> bool {
        if !self.is_unavailable() {
            return false;
        }
        let mut outage = self.locked();
        let is_news = outage.wait.is_some_and(|wait| admitted.at > wait.began);
        if is_news {
            outage.wait = None;
            self.is_unavailable.store(false, Ordering::Relaxed);
        }
        is_news
    }

    /// Records that the sink answered for a message.
    pub(crate) fn heard(&self) {
        *self.heard.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether the sink answered for other messages while this call was waiting. Only the second half of the wait counts, because the
    /// broker may have stalled after an earlier answer.
    pub(crate) fn heard_during(&self, admitted: &Admitted) -> bool {
        let heard = *self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        let half = admitted.at + admitted.at.elapsed() / 2;
        heard.is_some_and(|heard| heard >= half)
    }

    /// Whether a trial is running.
    pub(crate) fn is_tried(&self) -> bool {
        self.is_unavailable() && self.locked().on_trial
    }

    pub(crate) fn is_unavailable(&self) -> bool {
        self.is_unavailable.load(Ordering::Relaxed)
    }

    /// The remaining wait, or `None` if a message may be attempted.
    pub(crate) fn waits(&self) -> Option<Duration> {
        if !self.is_unavailable() {
            return None;
        }
        let left = self.locked().wait?.left(Instant::now());
        (!left.is_zero()).then_some(left)
    }

    /// No code panics while holding this lock.
    fn locked(&self) -> MutexGuard<'_, Outage> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(availability: &Arc<Availability>) -> Admitted {
        availability.admit(Instant::now()).expect("admitted")
    }

    /// Ends the current wait.
    fn waited(availability: &Availability) {
        let mut outage = availability.locked();
        let wait = outage.wait.as_mut().expect("a wait");
        wait.began -= wait.length;
    }

    #[test]
    fn only_one_trial_runs_at_a_time() {
        let availability = Arc::new(Availability::default());
        let first = admitted(&availability);
        assert_eq!(availability.missing(&first, Duration::ZERO), FIRST_WAIT);
        assert!(availability.admit(Instant::now()).is_none() && availability.waits().is_some());
        waited(&availability);
        let trial = admitted(&availability);
        assert!(
            availability.admit(Instant::now()).is_none(),
            "a trial is running"
        );
        assert!(availability.answered(&trial), "the trial ends the outage");
        let others = [admitted(&availability), admitted(&availability)];
        assert!(
            !availability.answered(&others[0]),
            "the outage has already ended"
        );
    }

    #[test]
    fn a_trial_that_ends_without_an_answer_makes_room_for_the_next() {
        let availability = Arc::new(Availability::default());
        availability.missing(&admitted(&availability), Duration::ZERO);
        waited(&availability);
        drop(admitted(&availability));
        assert!(availability.admit(Instant::now()).is_some());
    }

    #[test]
    fn each_wait_is_twice_as_long_up_to_a_limit() {
        let availability = Arc::new(Availability::default());
        let mut waits = Vec::new();
        for _ in 0..9 {
            let trial = admitted(&availability);
            waits.push(availability.missing(&trial, Duration::ZERO).as_millis());
            waited(&availability);
        }
        assert_eq!(
            waits,
            [250, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]
        );
    }

    #[test]
    fn a_broker_may_ask_for_a_longer_wait() {
        let availability = Arc::new(Availability::default());
        let minute = Duration::from_secs(60);
        let first = admitted(&availability);
        assert_eq!(availability.missing(&first, minute), minute);
        waited(&availability);
        let second = admitted(&availability);
        assert_eq!(availability.missing(&second, Duration::MAX), minute * 60);
    }

    #[test]
    fn attempts_that_began_before_the_wait_do_not_change_it() {
        let availability = Arc::new(Availability::default());
        let [first, second, third] = [(); 3].map(|()| admitted(&availability));
        availability.missing(&first, Duration::ZERO);
        availability.missing(&second, Duration::ZERO);
        assert!(!availability.answered(&third));
        let wait = availability.locked().wait.expect("a wait");
        assert_eq!(wait.length, FIRST_WAIT, "the wait is not doubled");
    }
}
