//! Decides when to offer a message, from how often it has failed on this relay, and follows each offered lane until a peer has it.
//!
//! A relay that fails with some messages and succeeds with others never steps back. Without offers, it would use up the attempts of those
//! messages. But the relay cannot tell them from messages that fail everywhere, so a sound fleet makes offers too, and the other keys of
//! an offered lane wait during the move. The rules therefore keep offers rare and short:
//!
//! * Among its first ten attempts, a message is offered once it has used as many here as it has left. That is after half of them on the
//!   first relay, and after half of the rest on a second one.
//! * Later, an unordered message goes to whichever relay claims it, but an ordered one would stay with its lane. Its attempts 12, 14, 18,
//!   26, 42 and so on are therefore offered, by the relay on which the previous attempt has failed.
//! * An outage uses no attempt, so a message could wait here for good. It is offered after every fourth one. The wait after an outage
//!   grows to 30 s, so the offers end up about two minutes apart.
//! * A relay offers each attempt once. If the message returns without a further attempt, it runs here.

use std::{collections::HashMap, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::{Candidate, DECLINED_FOR, FailedCall, LaneStance, SEVERAL, Subject};
use crate::{lifecycle::EARLY_ATTEMPTS, row::lane::LANES, store::ALIVE};

/// The relay remembers at least this many of the messages that have failed last, and at most twice as many.
pub(super) const REMEMBERED: usize = 10_000;

/// The outages before each offer of a message.
const OUTAGES: u32 = 4;

/// A released message would be the first of this relay's next claim. So the claims pause each time that they meet it, which leaves the
/// row to the peers for most of the time. A longer pause would slow a sound relay that has a few bad messages.
const PAUSE: Duration = Duration::from_millis(50);

/// How long the relay avoids a lane that a peer has taken, if an outage caused the offer. A peer with an outage can hold the lane for a
/// minute before it offers the lane in turn, and there may be several such peers.
///
/// After other offers the time is only `DECLINED_FOR`. A sound relay offers lanes too, for bad messages. If it avoided them for minutes, it
/// would have no head start on two broken relays that pass a lane back and forth, and they would use up a good message's attempts.
const AVOIDED_AFTER_OUTAGE: Duration = Duration::from_mins(5);

#[derive(Debug)]
pub(super) struct Offers {
    /// How long an unordered message is offered.
    lasts: Duration,
    /// When `newer` is full, it replaces `older`.
    newer: HashMap<Uuid, Record>,
    older: HashMap<Uuid, Record>,
    lanes: [Option<LaneOffer>; LANES],
    /// No row is claimed before this time.
    paused_until: Option<Instant>,
    /// When a message last came close to an offer.
    expected_at: Option<Instant>,
}

/// The failures of one message on this relay.
#[derive(Debug, Clone, Copy)]
struct Record {
    attempts: u32,
    /// The number of the last of those attempts.
    last_attempt: u32,
    /// The outages since the last offer.
    outages: u32,
    /// The attempt that was last offered, and when. A further failure here allows a new offer.
    offer: Option<(u32, Instant)>,
    /// The attempt whose offer has ended because calls in flight kept the lane from leaving.
    kept_attempt: Option<u32>,
}

/// The latest offer of a lane.
#[derive(Debug, Clone, Copy)]
enum LaneOffer {
    /// No peer has the lane yet.
    Open(Instant, Cause),
    Taken(Instant, Cause),
    TakenBack(Instant),
}

/// Why a lane is offered. If there are several causes, the last one of these counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Attempts,
    Outages,
    /// The lane has failed to leave for an earlier attempt of the message.
    Urgent,
}

impl Offers {
    pub(super) fn new(lasts: Duration) -> Self {
        Self {
            lasts,
            newer: HashMap::new(),
            older: HashMap::new(),
            lanes: [None; LANES],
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

    pub(super) fn remembers(&self, message: Uuid) -> bool {
        self.newer.contains_key(&message) || self.older.contains_key(&message)
    }

    pub(super) fn failed(&mut self, call: FailedCall, now: Instant) {
        let mut record = self.take(call.message).unwrap_or(Record {
            attempts: 0,
            last_attempt: 0,
            outages: 0,
            offer: None,
            kept_attempt: None,
        });
        if record.offer.take().is_some() {
            record.outages = 0;
        }
        match call.outage {
            Some(_) => record.outages += 1,
            None => {
                record.attempts += 1;
                record.last_attempt = call.attempt;
            }
        }
        let left = early_attempts_left(call.attempt + 1, call.max_attempts);
        if (1..=record.attempts + 2).contains(&left) || record.outages + 1 >= OUTAGES {
            self.expected_at = Some(now);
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
    ///
    /// `is_doubted` is true if nothing has succeeded here since the message failed. It is then offered at once, and for as long as its
    /// lane takes to leave.
    pub(super) fn offer(&mut self, row: Candidate, is_doubted: bool, now: Instant) -> bool {
        let has_several = self.open_lanes(now).count() >= SEVERAL;
        let record = self.newer.get_mut(&row.message);
        let Some(record) = record.or_else(|| self.older.get_mut(&row.message)) else {
            return false;
        };
        // A redrive starts the attempts again.
        let used = record.attempts.min(row.attempt.saturating_sub(1));
        let left = early_attempts_left(row.attempt, row.max_attempts);
        let has_failed_enough = (1..=used).contains(&left) || record.offers_late_attempt(row);
        if !(is_doubted || has_failed_enough || record.outages >= OUTAGES) {
            return false;
        }
        let offer = record.offer.filter(|(attempt, _)| *attempt == row.attempt);
        let (_, since) = *record.offer.insert(offer.unwrap_or((row.attempt, now)));
        let lane = match row.subject {
            Subject::Message(_) if now < since + self.lasts => {
                self.paused_until = Some(now + PAUSE);
                return true;
            }
            Subject::Message(_) => return false,
            Subject::Key(key) => key.lane(),
        };
        let cause = match record.kept_attempt {
            Some(kept) if kept != row.attempt => Cause::Urgent,
            _ if record.outages > 0 => Cause::Outages,
            _ => Cause::Attempts,
        };
        if was_taken(self.lanes[lane], since) {
            return false;
        }
        // A lane leaves only when it has no call in flight, and its other keys wait for that. A call may be slow or hang, so the first
        // offer gives up soon, and costs the message one attempt. The next one waits longer.
        let patience = if cause == Cause::Urgent || has_several {
            DECLINED_FOR
        } else {
            2 * self.lasts
        };
        if is_doubted || now < since + patience {
            return self.offer_lane(lane, cause, now);
        }
        record.kept_attempt.get_or_insert(row.attempt);
        self.lanes[lane]
            .take_if(|offer| matches!(offer, LaneOffer::Open(_, open) if *open <= cause));
        false
    }

    /// Offers the lane, unless the last offer has found no taker a short time ago. Returns whether it is offered.
    pub(super) fn offer_lane(&mut self, lane: usize, cause: Cause, now: Instant) -> bool {
        let open = match self.lanes[lane] {
            Some(LaneOffer::TakenBack(at)) if now < at + ALIVE => return false,
            offer => offer.and_then(|offer| offer.open_cause(now)),
        };
        self.lanes[lane] = Some(LaneOffer::Open(
            now,
            open.map_or(cause, |open| open.max(cause)),
        ));
        true
    }

    /// Records that a peer holds this lane.
    pub(super) fn peer_holds(&mut self, lane: usize, now: Instant) {
        if let Some(LaneOffer::Open(_, cause)) = self.lanes[lane] {
            self.lanes[lane] = Some(LaneOffer::Taken(now, cause));
        }
    }

    /// Records that no peer has taken this lane.
    pub(super) fn took_back(&mut self, lane: usize, now: Instant) {
        self.lanes[lane] = Some(LaneOffer::TakenBack(now));
    }

    pub(super) fn stance(&self, lane: usize, now: Instant) -> LaneStance {
        match self.lanes[lane] {
            Some(offer) if offer.open_cause(now).is_some() => LaneStance::Declined,
            Some(LaneOffer::Taken(at, _)) if now < at + DECLINED_FOR => LaneStance::Avoided,
            Some(LaneOffer::Taken(at, Cause::Outages)) if now < at + AVOIDED_AFTER_OUTAGE => {
                LaneStance::Avoided
            }
            _ => LaneStance::Wanted,
        }
    }

    /// The cause of each open offer of a lane.
    fn open_lanes(&self, now: Instant) -> impl Iterator<Item = Cause> {
        let offers = self.lanes.iter().flatten();
        offers.filter_map(move |offer| offer.open_cause(now))
    }

    /// Whether the offered lanes should leave however long their calls take. With several of them, the relay is probably at fault.
    pub(super) fn insists(&self, now: Instant) -> bool {
        self.open_lanes(now).count() >= SEVERAL
            || self.open_lanes(now).any(|cause| cause == Cause::Urgent)
    }

    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    /// Whether an offer is open or may be due soon, so that the view of the peers has to be current.
    pub(super) fn is_expected(&self, now: Instant) -> bool {
        self.expected_at.is_some_and(|at| now < at + DECLINED_FOR)
            || self.open_lanes(now).next().is_some()
    }
}

impl Record {
    /// The gaps between these offers double, because a bad message keeps failing for more than a day, and each offer moves its lane.
    /// A peer that remembers older failures of the message runs the attempt, or it would only return the lane.
    fn offers_late_attempt(&self, row: Candidate) -> bool {
        let late = row.attempt.saturating_sub(EARLY_ATTEMPTS);
        matches!(row.subject, Subject::Key(_))
            && late > 1
            && late.is_power_of_two()
            && self.last_attempt + 1 == row.attempt
    }
}

impl LaneOffer {
    /// Returns `None` if the offer is over.
    fn open_cause(self, now: Instant) -> Option<Cause> {
        match self {
            Self::Open(since, cause) if now < since + DECLINED_FOR => Some(cause),
            _ => None,
        }
    }
}

/// How many early attempts a message has left, including the one with this number.
fn early_attempts_left(attempt: u32, max_attempts: u32) -> u32 {
    (max_attempts.min(EARLY_ATTEMPTS) + 1).saturating_sub(attempt)
}

fn was_taken(offer: Option<LaneOffer>, since: Instant) -> bool {
    matches!(offer, Some(LaneOffer::Taken(at, _)) if at >= since)
}
