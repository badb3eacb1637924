//! Protects single messages from a relay that fails with them, but succeeds with others, and so never steps back.
//!
//! The relay remembers how often each message has failed here. Once a message has used as many attempts here as it has left, the relay
//! *offers* it to its peers. That is after half of its attempts on the first relay, and after half of the rest on a second one.
//! A message runs here if no peer takes it in time.

use std::{collections::HashMap, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::step_back::{Candidate, DECLINED_FOR, FailedCall, SEVERAL, Subject};
use crate::{row::lane::LANES, store::ALIVE};

/// The relay remembers at least this many of the messages that have failed last, and at most twice as many.
const REMEMBERED: usize = 10_000;

/// An outage uses no attempts, so a message is offered after this many of them.
const OUTAGES: u32 = 4;

/// A released message would be the first of this relay's next claim. So the claims pause each time that they meet it, which leaves the
/// row to the peers for most of the time. A longer pause would slow a sound relay that has a few bad messages.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct Offers {
    /// How long an unordered message is offered.
    lasts: Duration,
    /// When `newer` is full, it replaces `older`.
    newer: HashMap<Uuid, Record>,
    older: HashMap<Uuid, Record>,
    lanes: [LaneOffer; LANES],
    /// No row is claimed before this time.
    paused_until: Option<Instant>,
    /// When a message last came close to an offer.
    expected_at: Option<Instant>,
}

/// The failures of one message on this relay.
#[derive(Debug, Clone, Copy, Default)]
struct Record {
    attempts: u32,
    /// The outages since the last offer.
    outages: u32,
    /// The attempt that was last offered, and when. A further failure here allows a new offer.
    offer: Option<(u32, Instant)>,
    /// The attempt whose offer has ended because calls in flight kept the lane from leaving.
    kept_attempt: Option<u32>,
}

#[derive(Debug, Clone, Copy, Default)]
struct LaneOffer {
    offered_at: Option<Instant>,
    taken_back_at: Option<Instant>,
    /// The lane has failed to leave for an earlier attempt of the message.
    is_urgent: bool,
}

impl Offers {
    pub(super) fn new(lasts: Duration) -> Self {
        Self {
            lasts,
            newer: HashMap::new(),
            older: HashMap::new(),
            lanes: Default::default(),
            paused_until: None,
            expected_at: None,
        }
    }

    pub(super) fn succeeded(&mut self, message: Uuid) {
        if !self.is_empty() {
            self.take(message);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.newer.is_empty() && self.older.is_empty()
    }

    pub(super) fn failed(&mut self, call: FailedCall) {
        let mut record = self.take(call.message).unwrap_or_default();
        if record.offer.take().is_some() {
            record.outages = 0;
        }
        match call.outage {
            Some(_) => record.outages += 1,
            None => record.attempts += 1,
        }
        if record.attempts + 2 >= call.attempts_left || record.outages + 1 >= OUTAGES {
            self.expected_at = Some(Instant::now());
        }
        if self.newer.len() >= REMEMBERED {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(call.message, record);
    }

    fn take(&mut self, message: Uuid) -> Option<Record> {
        let record = self.newer.remove(&message);
        record.or_else(|| self.older.remove(&message))
    }

    /// Whether this attempt is left to the peers. If so, the row has to be released.
    pub(super) fn offer(&mut self, row: Candidate) -> bool {
        let record = self.newer.get_mut(&row.message);
        let Some(record) = record.or_else(|| self.older.get_mut(&row.message)) else {
            return false;
        };
        // A redrive starts the attempts again.
        let used = record.attempts.min(row.attempt.saturating_sub(1));
        let left = row.max_attempts.saturating_sub(row.attempt) + 1;
        if used < left && record.outages < OUTAGES {
            return false;
        }
        let now = Instant::now();
        let offer = record.offer.filter(|(attempt, _)| *attempt == row.attempt);
        let (_, since) = *record.offer.insert(offer.unwrap_or((row.attempt, now)));
        let is_urgent = record.kept_attempt.is_some_and(|kept| kept != row.attempt);
        match row.subject {
            Subject::Message(_) if now < since + self.lasts => {
                self.paused_until = Some(now + PAUSE);
                true
            }
            Subject::Message(_) => false,
            Subject::Key(key) => {
                // The row is claimed here again only if calls in flight keep its lane from leaving. One of them may hang.
                let patience = match is_urgent || offered_lanes(&self.lanes).count() >= SEVERAL {
                    true => DECLINED_FOR,
                    false => 2 * self.lasts,
                };
                let lane = &mut self.lanes[key.lane()];
                let is_unwanted = lane.taken_back_at.is_some_and(|at| now < at + ALIVE);
                let is_offered = !is_unwanted && now < since + patience;
                if is_offered {
                    lane.is_urgent = is_urgent || (lane.is_urgent && lane.is_offered());
                    lane.offered_at = lane.offered_at.max(Some(since));
                } else {
                    record.kept_attempt.get_or_insert(row.attempt);
                    lane.offered_at.take_if(|at| *at == since);
                }
                is_offered
            }
        }
    }

    /// Records that no peer has taken this lane. It is not offered again for a while, because each offer delays its other keys.
    pub(super) fn took_back(&mut self, lane: usize) {
        self.lanes[lane] = LaneOffer {
            taken_back_at: Some(Instant::now()),
            ..LaneOffer::default()
        };
    }

    /// For each lane, whether it is offered.
    pub(super) fn lanes(&self) -> [bool; LANES] {
        self.lanes.map(|lane| lane.is_offered())
    }

    /// Whether the offered lanes should leave however long their calls take. With several of them, the relay is probably at fault.
    pub(super) fn insists(&self) -> bool {
        offered_lanes(&self.lanes).count() >= SEVERAL
            || offered_lanes(&self.lanes).any(|lane| lane.is_urgent)
    }

    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    /// Whether an offer may be due soon, so that the view of the peers has to be current.
    pub(super) fn is_expected(&self) -> bool {
        self.expected_at
            .is_some_and(|at| at.elapsed() < DECLINED_FOR)
    }
}

impl LaneOffer {
    fn is_offered(&self) -> bool {
        self.offered_at
            .is_some_and(|at| at.elapsed() < DECLINED_FOR)
    }
}

fn offered_lanes(lanes: &[LaneOffer]) -> impl Iterator<Item = &LaneOffer> {
    lanes.iter().filter(|lane| lane.is_offered())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::DbTime;

    fn fail(offers: &mut Offers, message: Uuid) {
        offers.failed(FailedCall {
            message,
            subject: Subject::Message(message),
            version: 1,
            attempts_left: 9,
            outage: None,
        });
    }

    fn is_offered(offers: &mut Offers, message: Uuid, attempt: u32) -> bool {
        offers.offer(Candidate {
            message,
            subject: Subject::Message(message),
            version: 1,
            attempt,
            max_attempts: 10,
            due_at: DbTime::default(),
            claimed_at: DbTime::default(),
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_is_offered_once_it_has_used_as_many_attempts_here_as_it_has_left() {
        for (first_attempt_here, offered_attempt) in [(1, 6), (6, 9), (9, 10)] {
            let mut offers = Offers::new(Duration::from_secs(2));
            let message = Uuid::nil();
            for attempt in first_attempt_here..offered_attempt {
                assert!(!is_offered(&mut offers, message, attempt));
                fail(&mut offers, message);
            }
            assert!(is_offered(&mut offers, message, offered_attempt));
            tokio::time::advance(Duration::from_secs(2)).await;
            assert!(!is_offered(&mut offers, message, offered_attempt));
        }
    }

    #[test]
    fn only_the_latest_failures_are_remembered() {
        let mut offers = Offers::new(Duration::from_secs(2));
        let messages: Vec<_> = (0..=2 * REMEMBERED as u128).map(Uuid::from_u128).collect();
        messages.iter().for_each(|id| fail(&mut offers, *id));
        assert!(!is_offered(&mut offers, messages[REMEMBERED - 1], 10));
        assert!(is_offered(&mut offers, messages[REMEMBERED], 10));
    }
}
