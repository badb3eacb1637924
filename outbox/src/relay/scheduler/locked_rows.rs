//! Notices a row that other transactions keep locked.
//!
//! Claims and fan-outs skip locked rows. If several clients replace one key without a break, each waits for the one before it, and the row is
//! never free. The relay then has to queue for the lock like a client. It does so if a route's oldest row is still the same after a second,
//! although a claim has come back with room left. A transaction may also hold one lock for minutes, so the waits become rarer.

use std::{collections::HashMap, hash::Hash, time::Duration};

use tokio::time::Instant;

use crate::store::DbTime;

/// Slightly less than the default interval between two full scans.
const FIRST_PAUSE: Duration = Duration::from_millis(900);

const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The oldest row of each place, such as a route.
#[derive(Debug)]
pub(crate) struct LockedRows<P> {
    oldest: HashMap<P, Oldest>,
}

#[derive(Debug)]
struct Oldest {
    due_at: DbTime,
    was_skipped: bool,
    since: Instant,
    pause: Duration,
}

impl<P> Default for LockedRows<P> {
    fn default() -> Self {
        Self {
            oldest: HashMap::new(),
        }
    }
}

impl<P: Copy + Eq + Hash> LockedRows<P> {
    /// Records that a claim has taken all rows that it could get.
    pub(crate) fn emptied(&mut self, place: P) {
        if let Some(oldest) = self.oldest.get_mut(&place) {
            oldest.was_skipped = true;
        }
    }

    /// Takes the due time of each place's oldest row from a full scan, and returns the places whose row to wait for.
    pub(crate) fn scanned(
        &mut self,
        found: impl Iterator<Item = (P, DbTime)>,
        now: Instant,
    ) -> Vec<P> {
        let mut before = std::mem::take(&mut self.oldest);
        let mut locked = Vec::new();
        for (place, due_at) in found {
            let same = before.remove(&place).filter(|row| row.due_at == due_at);
            let mut oldest = same.unwrap_or(Oldest {
                due_at,
                was_skipped: false,
                since: now,
                pause: FIRST_PAUSE,
            });
            if oldest.was_skipped && now >= oldest.since + oldest.pause {
                locked.push(place);
                oldest.was_skipped = false;
                oldest.since = now;
                oldest.pause = (oldest.pause * 2).min(LONGEST_PAUSE);
            }
            self.oldest.insert(place, oldest);
        }
        locked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the relay waits, if it scans once a second.
    fn waits(due_at: fn(u64) -> i64, is_emptied: bool) -> Vec<u64> {
        let (mut rows, start) = (LockedRows::default(), Instant::now());
        let seconds = (0..100).filter(|&second| {
            let found = [((), DbTime::from_micros(due_at(second)))];
            let locked = rows.scanned(found.into_iter(), start + Duration::from_secs(second));
            if is_emptied {
                rows.emptied(());
            }
            !locked.is_empty()
        });
        seconds.collect()
    }

    #[test]
    fn the_waits_for_one_row_become_rarer() {
        assert_eq!(waits(|_| 0, true), [1, 3, 7, 15, 30, 59, 89]);
    }

    #[test]
    fn a_backlog_or_a_moving_queue_causes_no_wait() {
        assert_eq!(waits(|_| 0, false), [0; 0]);
        assert_eq!(waits(u64::cast_signed, true), [0; 0]);
    }
}
