//! Counters of a relay's work.

use std::{
    collections::HashSet,
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
};

use parking_lot::Mutex;
use uuid::Uuid;

use crate::store::Unrouted;

/// Counts of a relay's work since it was started.
#[derive(Debug, Clone, Copy, Default, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Messages claimed, including those reclaimed after their lease expired.
    pub claimed: u64,
    /// Messages handled and settled.
    pub delivered: u64,
    /// Failed attempts that will be retried.
    pub failed: u64,
    /// Calls in which a handler [postponed](crate::HandlerError::postpone) its message.
    pub postponed: u64,
    /// Messages dead-lettered.
    pub dead: u64,
    /// Messages deleted without being handled, because they had [expired](crate::docs::publishing). Expired messages that became
    /// dead letters are counted in `dead` instead.
    pub expired: u64,
    /// Messages released without counting an attempt, because they could not start in time or before a shutdown, or because their
    /// handler's dependency was [unavailable](crate::HandlerError::unavailable).
    pub released: u64,
    /// Messages whose outcome was not recorded, because their lease expired or another relay reclaimed them.
    pub lease_lost: u64,
    /// Handler panics. Each one also counts as a failed attempt.
    pub panicked: u64,
    /// Due messages that a [drain](crate::Relay::drain) has left in its topics, apart from paused ones. They are counted only if the drain
    /// met a failure, an outage or a blocked key, and up to the [limit](crate::operator::Stats::limit) of the statistics. The test kit does not count them.
    pub remaining: u64,
    /// Messages that failed or were released in a [drain](crate::Relay::drain), and that it did not finish later. That includes a claimed
    /// message that waits for another topic of its order group. Each one counts once, and may also count in `remaining`. The test kit
    /// does not count them.
    pub unfinished: u64,
    /// The due messages that the test kit has left because no relay serves them. Only the kit sets this. It is not work of the relay, so
    /// comparisons ignore it.
    pub unrouted: &'static [Unrouted],
}

impl PartialEq for Counts {
    fn eq(&self, other: &Self) -> bool {
        let numbers = |counts: &Self| {
            let Self {
                claimed,
                delivered,
                failed,
                postponed,
                dead,
                expired,
                released,
                lease_lost,
                panicked,
                remaining,
                unfinished,
                unrouted: _,
            } = *counts;
            [
                claimed, delivered, failed, postponed, dead, expired, released, lease_lost,
                panicked, remaining, unfinished,
            ]
        };
        numbers(self) == numbers(other)
    }
}

#[cfg(feature = "testing")]
impl Counts {
    pub(crate) fn add(&mut self, other: Self) {
        self.claimed += other.claimed;
        self.delivered += other.delivered;
        self.failed += other.failed;
        self.postponed += other.postponed;
        self.dead += other.dead;
        self.expired += other.expired;
        self.released += other.released;
        self.lease_lost += other.lease_lost;
        self.panicked += other.panicked;
    }
}

#[derive(Debug, Default)]
pub(in crate::relay) struct Counters {
    pub(in crate::relay) claimed: AtomicU64,
    pub(in crate::relay) delivered: AtomicU64,
    pub(in crate::relay) failed: AtomicU64,
    pub(in crate::relay) postponed: AtomicU64,
    pub(in crate::relay) dead: AtomicU64,
    pub(in crate::relay) expired: AtomicU64,
    pub(in crate::relay) released: AtomicU64,
    pub(in crate::relay) lease_lost: AtomicU64,
    pub(in crate::relay) panicked: AtomicU64,
    pub(in crate::relay) remaining: AtomicU64,
    pub(in crate::relay) unfinished: Mutex<HashSet<Uuid>>,
}

pub(in crate::relay) fn add(counter: &AtomicU64, n: usize) {
    counter.fetch_add(n as u64, Ordering::Relaxed);
}

impl Counters {
    pub(in crate::relay) fn read(&self) -> Counts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Counts {
            claimed: read(&self.claimed),
            delivered: read(&self.delivered),
            failed: read(&self.failed),
            postponed: read(&self.postponed),
            dead: read(&self.dead),
            expired: read(&self.expired),
            released: read(&self.released),
            lease_lost: read(&self.lease_lost),
            panicked: read(&self.panicked),
            remaining: read(&self.remaining),
            unfinished: self.unfinished.lock().len() as u64,
            unrouted: &[],
        }
    }
}

/// Adds one to a number until it is dropped.
pub(in crate::relay) struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    pub(in crate::relay) fn new(number: &'a AtomicUsize) -> Self {
        number.fetch_add(1, Ordering::Relaxed);
        Self(number)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
