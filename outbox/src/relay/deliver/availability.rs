//! Whether what a handler needs is there: its mail server, its broker. While it is not, its messages wait, and one
//! at a time finds out whether it is back.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

/// The first wait. Each one that follows without a success takes twice as long, up to the longest.
pub(super) const FIRST_WAIT: Duration = Duration::from_millis(250);
const LONGEST_WAIT: Duration = Duration::from_secs(30);

/// The longest wait that a handler or a broker may ask for.
const LONGEST_ASKED: Duration = Duration::from_secs(60 * 60);

/// What one handler or sink has found out, for all versions of its topic and all runs of the relay.
#[derive(Debug, Default)]
pub(crate) struct Availability {
    /// True while what the handler needs is unavailable. Otherwise no call takes the lock.
    is_unavailable: AtomicBool,
    state: Mutex<Outage>,
    /// When a sink last answered for a message.
    heard: Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
struct Outage {
    /// The last wait; none while all is well.
    wait: Option<Wait>,
    /// An attempt finds out whether it is back.
    on_trial: bool,
    /// What other relays have yet to be told.
    untold: Option<Untold>,
}

/// When a wait ends, and why it is.
#[derive(Debug)]
pub(super) struct Untold {
    pub(super) ends: Instant,
    pub(super) why: String,
}

#[derive(Debug, Clone, Copy)]
struct Wait {
    began: Instant,
    length: Duration,
    /// The wait is meant for all relays, so an operator may end it early.
    is_for_all: bool,
    /// Since when the table says so to all relays. It ends there.
    shared_at: Option<Instant>,
}

impl Wait {
    fn left(self, now: Instant) -> Duration {
        (self.began + self.length).saturating_duration_since(now)
    }
}

/// The right to call the handler.
#[derive(Debug)]
pub(crate) struct Admitted {
    at: Instant,
    trial_of: Option<Arc<Availability>>,
}

impl Admitted {
    /// Whether this attempt is to find out if it is back.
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
    /// Whether the handler may be called at this time, which is now.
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

    /// An attempt found it missing, and was asked to wait for at least this long. Returns how long its message has to
    /// wait.
    pub(crate) fn missing(&self, admitted: &Admitted, asked: Duration) -> Duration {
        let now = Instant::now();
        let mut outage = self.locked();
        let asked = asked.min(LONGEST_ASKED);
        let length = match outage.wait {
            // An attempt that began before the wait matters only if it asks for a longer one.
            Some(wait) if admitted.at <= wait.began => match wait.left(now) {
                left if asked > left => FIRST_WAIT,
                // A message that was postponed until the end of this wait would stay behind after a `resume`.
                _ if wait.is_for_all => return FIRST_WAIT,
                left => return left.max(FIRST_WAIT),
            },
            // A wait for all relays has the length zero once it is over.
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

    /// An attempt was told for how long it is missing, which is for all relays to know.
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

    /// What other relays have yet to be told, once.
    pub(super) fn untold(&self) -> Option<Untold> {
        self.is_unavailable()
            .then(|| self.locked().untold.take())
            .flatten()
    }

    /// The others have been told.
    pub(super) fn told(&self) {
        if let Some(wait) = &mut self.locked().wait {
            wait.shared_at = Some(Instant::now());
        }
    }

    /// Follows what the table says to all relays, as it was asked at this time: for how long it is missing, or that no relay has
    /// to wait any more.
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

    /// An attempt was answered. True if it had been unavailable until now.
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

    /// A sink has answered for a message.
    pub(crate) fn heard(&self) {
        *self.heard.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether the sink has answered for other messages while this call waited. Only the second half of the wait counts:
    /// the broker may have stood still since then.
    pub(crate) fn heard_during(&self, admitted: &Admitted) -> bool {
        let heard = *self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        let half = admitted.at + admitted.at.elapsed() / 2;
        heard.is_some_and(|heard| heard >= half)
    }

    /// Whether an attempt is under way that finds out if it is back.
    pub(crate) fn is_tried(&self) -> bool {
        self.is_unavailable() && self.locked().on_trial
    }

    pub(crate) fn is_unavailable(&self) -> bool {
        self.is_unavailable.load(Ordering::Relaxed)
    }

    /// How much longer its messages wait; none if one may try.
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

    /// Lets the wait that is under way end.
    fn waited(availability: &Availability) {
        let mut outage = availability.locked();
        let wait = outage.wait.as_mut().expect("a wait");
        wait.began -= wait.length;
    }

    #[test]
    fn one_attempt_at_a_time_finds_out_whether_it_is_back() {
        let availability = Arc::new(Availability::default());
        let first = admitted(&availability);
        assert_eq!(availability.missing(&first, Duration::ZERO), FIRST_WAIT);
        assert!(availability.admit(Instant::now()).is_none() && availability.waits().is_some());
        waited(&availability);
        let trial = admitted(&availability);
        assert!(
            availability.admit(Instant::now()).is_none(),
            "one is on trial"
        );
        assert!(availability.answered(&trial), "it is back");
        let others = [admitted(&availability), admitted(&availability)];
        assert!(!availability.answered(&others[0]), "that is known");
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
    fn what_began_before_the_wait_says_nothing_new() {
        let availability = Arc::new(Availability::default());
        let [first, second, third] = [(); 3].map(|()| admitted(&availability));
        availability.missing(&first, Duration::ZERO);
        availability.missing(&second, Duration::ZERO);
        assert!(!availability.answered(&third));
        let wait = availability.locked().wait.expect("a wait");
        assert_eq!(wait.length, FIRST_WAIT, "the second did not double it");
    }
}
