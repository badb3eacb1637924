//! Tracks handlers that keep failing, for `Relay::failing` and for rate-limited warnings.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, SystemTime},
};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use uuid::Uuid;

/// A handler or sink that keeps failing. See [`Relay::failing`](crate::Relay::failing).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failing {
    /// The topic whose messages fail.
    pub topic: &'static str,
    /// The name of the handler or sink.
    pub handler: &'static str,
    /// When the first of these attempts failed, according to this process's clock.
    pub since: SystemTime,
    /// How many attempts have failed since then.
    pub failures: u64,
    /// The last error.
    pub last_error: String,
}

/// A handler counts as failing after `FAILURES` failed attempts that span at least `LASTING`. The time span rules out a brief
/// glitch in a dependency, which fails only the attempts that are running at that moment.
const FAILURES: u64 = 3;
const LASTING: Duration = Duration::from_secs(3);

/// Upper limit on the number of successes needed to end a streak, however many messages have failed.
const MOST_AHEAD: u32 = 16;

/// If a topic has had no failure for this long, a single success ends its streak.
const QUIET: Duration = Duration::from_mins(1);

/// Minimum time between two warnings about the same topic.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// An attempt whose outcome has been recorded.
#[derive(Debug, Clone, Copy)]
pub(in crate::relay) struct Attempt {
    pub(in crate::relay) id: Uuid,
    pub(in crate::relay) topic: &'static str,
    pub(in crate::relay) handler: &'static str,
    pub(in crate::relay) number: u32,
}

/// The failure streaks that all runs of a relay share.
#[derive(Debug, Default)]
pub(in crate::relay) struct FailingState {
    topics: Mutex<Topics>,
    /// The number of streaks. Successes are frequent and rarely end a streak, so they check this before taking the lock.
    open: AtomicUsize,
}

#[derive(Debug, Default)]
struct Topics {
    streaks: BTreeMap<&'static str, Streak>,
    warned_at: BTreeMap<&'static str, Instant>,
    /// When a single failed attempt was last logged as a warning.
    attempt_warned_at: BTreeMap<&'static str, Instant>,
    put_off_warned_at: BTreeMap<&'static str, Instant>,
}

/// A period in which more of a topic's messages have failed than succeeded.
#[derive(Debug)]
struct Streak {
    told: Failing,
    first: Instant,
    last: Instant,
    /// How many more messages have failed than succeeded. A message that fails again counts once.
    ahead: u32,
    was_logged: bool,
}

impl Streak {
    fn goes_on(&self) -> bool {
        self.told.failures >= FAILURES && self.last - self.first >= LASTING
    }
}

impl FailingState {
    /// Whether a failed attempt of this topic is logged as a warning now.
    pub(in crate::relay) fn warns_of_attempt(&self, topic: &'static str) -> bool {
        warns(&mut self.topics().attempt_warned_at, topic)
    }

    pub(in crate::relay) fn warns_of_put_off(&self, topic: &'static str) -> bool {
        warns(&mut self.topics().put_off_warned_at, topic)
    }

    pub(in crate::relay) fn failed(&self, attempt: Attempt, error: &str) {
        let Attempt {
            id,
            topic,
            handler,
            number,
        } = attempt;
        let now = Instant::now();
        let mut topics = self.topics();
        let Topics {
            streaks, warned_at, ..
        } = &mut *topics;
        let streak = streaks.entry(topic).or_insert_with(|| Streak {
            told: Failing {
                topic,
                handler,
                since: SystemTime::now(),
                failures: 0,
                last_error: String::new(),
            },
            first: now,
            last: now,
            ahead: 0,
            was_logged: false,
        });
        streak.last = now;
        streak.told.failures += 1;
        error.clone_into(&mut streak.told.last_error);
        streak.ahead = match number {
            // A retry is not counted again, unless its first failure came before this streak, such as before the relay started.
            2.. => streak.ahead.max(1),
            _ => (streak.ahead + 1).min(MOST_AHEAD),
        };
        let may_warn = warned_at
            .get(topic)
            .is_none_or(|at| now - *at >= WARNING_INTERVAL);
        let warns = streak.goes_on() && may_warn;
        if warns {
            streak.was_logged = true;
            warned_at.insert(topic, now);
        }
        let failures = streak.told.failures;
        let first = streak.first;
        self.open.store(streaks.len(), Ordering::Relaxed);
        drop(topics);
        if warns {
            let for_seconds = (now - first).as_secs();
            tracing::warn!(
                %id, topic, handler, attempt = number, error, failures, for_seconds,
                "handler keeps failing"
            );
        }
    }

    pub(in crate::relay) fn succeeded(&self, id: Uuid, topic: &'static str) {
        if self.open.load(Ordering::Relaxed) == 0 {
            return;
        }
        let mut topics = self.topics();
        let Some(streak) = topics.streaks.get_mut(topic) else {
            return;
        };
        streak.ahead -= 1;
        if streak.ahead > 0 && streak.last.elapsed() < QUIET {
            return;
        }
        let ended = topics.streaks.remove(topic);
        self.open.store(topics.streaks.len(), Ordering::Relaxed);
        drop(topics);
        if let Some(Streak { told, first, .. }) = ended.filter(|streak| streak.was_logged) {
            let handler = told.handler;
            let failures = told.failures;
            let for_seconds = first.elapsed().as_secs();
            tracing::info!(
                %id, topic, handler, failures, for_seconds,
                "handler succeeds again"
            );
        }
    }

    pub(in crate::relay) fn failing(&self) -> Vec<Failing> {
        let topics = self.topics();
        let streaks = topics.streaks.values().filter(|streak| streak.goes_on());
        streaks.map(|streak| streak.told.clone()).collect()
    }

    /// Clears all streaks. Called when the last run ends.
    pub(in crate::relay) fn clear(&self) {
        self.topics().streaks.clear();
        self.open.store(0, Ordering::Relaxed);
    }

    fn topics(&self) -> MutexGuard<'_, Topics> {
        self.topics.lock()
    }
}

/// Whether the topic's last warning is long enough ago. If so, records a new one.
fn warns(warned_at: &mut BTreeMap<&'static str, Instant>, topic: &'static str) -> bool {
    let warns = warned_at
        .get(topic)
        .is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
    if warns {
        warned_at.insert(topic, Instant::now());
    }
    warns
}
