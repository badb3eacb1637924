//! Decides when a relay polls for the messages that its own process has published.
//!
//! The library sees a publish but not its commit, because the caller owns the transaction. The relay therefore polls at increasing
//! intervals until it has claimed the message. After a rollback, during a pause, or if another relay takes the message, the polls end with
//! their schedule. A transaction that commits later than that is left to the regular poll.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use crate::store::{Announcement, Written};

/// How long after a publish the relay polls for it, in milliseconds. The last time is about the default poll interval.
const SCHEDULE: [u64; 8] = [4, 12, 28, 60, 124, 252, 508, 1_020];

const FIRST_POLL: Duration = Duration::from_millis(SCHEDULE[0]);
const SECOND_POLL: Duration = Duration::from_millis(SCHEDULE[1]);

/// The number of writes that the relay remembers.
const MOST: usize = 64;

/// The writes of this process whose messages the relay has not claimed yet, oldest first.
#[derive(Debug)]
pub(crate) struct Awaited {
    writes: VecDeque<Write>,
    /// The least time between two polls, however many messages are published.
    spacing: Duration,
    polled_at: Option<Instant>,
    /// When the process last wrote something other than a due message.
    unannounced_at: Option<Instant>,
    /// When the relay last found a message that it did not await.
    pub(crate) surprised_at: Instant,
}

#[derive(Debug)]
struct Write {
    written: Written,
    at: Instant,
    is_polled: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Poll {
    /// The first poll for these writes. Most transactions have committed by then, so the relay claims without a probe.
    Claim(Vec<Announcement>),
    /// A probe costs less than an empty claim.
    Probe,
}

impl Awaited {
    pub(crate) fn new(spacing: Option<Duration>, now: Instant) -> Self {
        Self {
            writes: VecDeque::new(),
            spacing: spacing.unwrap_or(FIRST_POLL),
            polled_at: None,
            unannounced_at: None,
            surprised_at: now,
        }
    }

    pub(crate) fn add(&mut self, written: Written, now: Instant) {
        if self.writes.len() == MOST
            && let Some(forgotten) = self.writes.pop_front()
            && !forgotten.is_polled
        {
            // A probe also finds the forgotten message.
            self.writes[0].written = Written::default();
        }
        if written.announcement.is_none() {
            self.unannounced_at = Some(now);
        }
        self.writes.push_back(Write {
            written,
            at: now,
            is_polled: false,
        });
    }

    /// Whether a probe may be the first to meet a delayed message of this process, which a due message would hide.
    pub(crate) fn may_have_delayed(&self, now: Instant) -> bool {
        let all_polls = Duration::from_millis(SCHEDULE[SCHEDULE.len() - 1]);
        self.unannounced_at
            .is_some_and(|at| now < at + 2 * all_polls)
    }

    /// `waited` is how long the message had been due.
    pub(crate) fn claimed(&mut self, message: Uuid, waited: Duration, now: Instant) {
        let is_awaited = |write: &Write| write.written.message == Some(message);
        match self.writes.iter().position(is_awaited) {
            Some(position) => drop(self.writes.remove(position)),
            // Another replica's relay would have claimed so young a message itself. If that counted, replicas would keep taking each
            // other's messages, and none would ever rest.
            None if waited < SECOND_POLL => {}
            None => self.surprised_at = now,
        }
    }

    /// A fan-out does not say which messages it has copied. If the relay awaits none, they came from another process.
    pub(crate) fn fanned_out(&mut self, now: Instant) {
        if self.writes.is_empty() {
            self.surprised_at = now;
        }
    }

    pub(crate) fn next_poll(&self) -> Option<Instant> {
        let first = self.writes.iter().find(|write| !write.is_polled);
        let first = first.map(|write| write.at + FIRST_POLL);
        let next = first.into_iter().chain(self.next_probe()).min()?;
        Some(
            self.polled_at
                .map_or(next, |at| next.max(at + self.spacing)),
        )
    }

    /// One probe serves all writes that their first poll has missed, so only the schedule of the newest one counts.
    fn next_probe(&self) -> Option<Instant> {
        let newest = self.writes.iter().rfind(|write| write.is_polled)?;
        newest.polls().find(|at| Some(*at) > self.polled_at)
    }

    /// Returns the poll that is due, if there is one.
    pub(crate) fn poll(&mut self, now: Instant) -> Option<Poll> {
        self.next_poll().filter(|at| *at <= now)?;
        let mut probes = self.next_probe().is_some_and(|at| at <= now);
        let mut announcements = Vec::new();
        for write in &mut self.writes {
            if !write.is_polled && write.at + FIRST_POLL <= now {
                write.is_polled = true;
                probes |= write.written.announcement.is_none();
                announcements.extend(write.written.announcement);
            }
        }
        self.polled_at = Some(now);
        self.writes.retain(|write| write.polls().any(|at| at > now));
        Some(if probes {
            Poll::Probe
        } else {
            Poll::Claim(announcements)
        })
    }
}

impl Write {
    fn polls(&self) -> impl Iterator<Item = Instant> {
        let after = SCHEDULE.into_iter().map(Duration::from_millis);
        after.map(|after| self.at + after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::route::Variant;

    /// Returns the times of the polls, in milliseconds. Each message has the time of its publish, and that of its claim.
    fn polls(messages: &[(u64, Option<u64>)]) -> Vec<u64> {
        let start = Instant::now();
        let mut awaited = Awaited::new(None, start);
        let announcement = Some(Announcement {
            topic: 1,
            variant: Variant::FIRST,
            lane: 0,
            is_copy: false,
        });
        let is_polled = |time: &u64| {
            let now = start + Duration::from_millis(*time);
            for (id, (published, claimed)) in (0..).map(Uuid::from_u128).zip(messages) {
                if published == time {
                    let message = Some(id);
                    awaited.add(
                        Written {
                            message,
                            announcement,
                        },
                        now,
                    );
                } else if *claimed == Some(*time) {
                    awaited.claimed(id, Duration::ZERO, now);
                }
            }
            awaited.poll(now).is_some()
        };
        (0..5_000).filter(is_polled).collect()
    }

    #[test]
    fn the_polls_end_with_the_claim_or_with_their_schedule() {
        assert_eq!(polls(&[(0, Some(6))]), [4]);
        assert_eq!(polls(&[(0, Some(62))]), [4, 12, 28, 60]);
        assert_eq!(polls(&[(0, None)]), SCHEDULE);
    }

    #[test]
    fn a_message_that_is_claimed_with_an_earlier_one_gets_no_poll() {
        assert_eq!(polls(&[(0, Some(5)), (2, Some(5))]), [4]);
    }

    #[test]
    fn the_claim_of_another_message_does_not_end_the_polls_for_a_slow_commit() {
        let polls = polls(&[(0, Some(510)), (130, Some(136))]);
        assert_eq!(polls, [4, 12, 28, 60, 124, 134, 252, 508]);
    }

    #[test]
    fn frequent_publishes_neither_add_polls_nor_postpone_them() {
        let unclaimed: Vec<_> = (0..200).map(|at| (at, None)).collect();
        let polls = polls(&unclaimed);
        assert_eq!(polls[..50], (1..=50).map(|n| 4 * n).collect::<Vec<_>>());
        assert!(polls.len() <= 50 + SCHEDULE.len(), "{polls:?}");
    }

    #[test]
    fn another_process_surprises_the_relay_only_with_a_message_that_has_waited() {
        let start = Instant::now();
        let later = start + Duration::from_secs(1);
        let mut awaited = Awaited::new(None, start);
        awaited.claimed(Uuid::nil(), FIRST_POLL, later);
        assert_eq!(awaited.surprised_at, start);
        awaited.claimed(Uuid::nil(), SECOND_POLL, later);
        assert_eq!(awaited.surprised_at, later);
    }
}
