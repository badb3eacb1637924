//! Decides when a relay leaves the work of a queue to its peers, because it cannot do that work and they can.
//!
//! For each queue, a relay is in one of three states:
//!
//! | state | begins | the relay |
//! |---|---|---|
//! | working | with any success | claims as usual |
//! | failing | with a failure in a message's first ten attempts, which starts a [`Series`] | claims as usual, and makes its offers sooner |
//! | stepped back | when four messages of the series have failed while a peer succeeded | releases its lanes, and claims only for trials |
//!
//! Trials use no attempts, and come at growing intervals. The relay also resumes if its peers stop succeeding, or leave one of its lanes
//! free. A lane that waits for a version which only a peer reads makes the relay step back too, without trials.
//!
//! Stepping back needs evidence, which a single message, an idle peer or a partly broken relay never gives. So a relay that has not stepped
//! back *offers* a message that keeps failing: it does not make the next attempt, and lets a peer claim the row. An ordered message can
//! only move with its lane, so the relay releases the lane, and any peer acquires it at its next poll. [`offers`] has the rules.
//!
//! For example, relay A has a wrong password for the mail server, and relay B is sound.
//!
//! 1. A mail in lane 3 fails five times on A. Other messages need no mail and succeed, so A stays between *working* and *failing*.
//! 2. A claims the sixth attempt and offers it. Lane 3 is now [declined](LaneStance::Declined), and A releases it once its calls have ended.
//! 3. B acquires the lane, although that exceeds its quota, and delivers the mail. A sees the new holder, and only
//!    [avoids](LaneStance::Avoided) the lane from then on. B later releases another lane, which evens the numbers out.
//! 4. Later there are only mails. Four fail in a row on A while B succeeds, so A steps back, and B gets all lanes.
//! 5. A makes trials after 5, 10 and 20 seconds. The password is corrected, the next trial succeeds, and A is *working* again.
//!
//! If the mail had been bad, it would have failed on B too. B would have offered it after three attempts, and A after one more. Of the
//! 50 later attempts, only five would have been offered.

mod offers;
mod series;
#[cfg(test)]
mod tests;

use std::{ops::RangeInclusive, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use self::{
    offers::{Cause, Offers},
    series::{ONSET, Series},
};
use crate::{
    lifecycle::EARLY_ATTEMPTS,
    row::lane::{LANES, LaneKey},
    store::{ALIVE, DbTime, FailingMessages, Participation, RouteReport, traffic::millis},
};

/// This many different messages, or keys of an ordered topic, must have failed.
const SEVERAL: usize = 4;

/// Failures and unread versions are forgotten after this time, unless they recur.
const FORGET_AFTER: Duration = Duration::from_mins(10);

/// How long a lane stays declined after the relay last met the reason for it.
const DECLINED_FOR: Duration = Duration::from_secs(20);

/// Another live relay that serves the queue.
#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(crate) versions: RangeInclusive<u32>,
    pub(crate) has_stepped_back: bool,
    pub(crate) failing: FailingMessages,
    /// When the newest of its failing messages first failed.
    pub(crate) newest_failed_at: Option<Instant>,
    pub(crate) succeeded_at: Option<Instant>,
}

/// What counts as one message. The messages of an ordered key count together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Subject {
    Message(Uuid),
    Key(LaneKey),
}

/// A claimed row whose call is about to start.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate {
    pub(crate) message: Uuid,
    pub(crate) subject: Subject,
    pub(crate) version: u32,
    pub(crate) attempt: u32,
    pub(crate) max_attempts: u32,
    pub(crate) due_at: DbTime,
    pub(crate) claimed_at: DbTime,
}

/// A call that has failed for one message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FailedCall {
    pub(crate) message: Uuid,
    pub(crate) subject: Subject,
    pub(crate) version: u32,
    pub(crate) attempt: u32,
    pub(crate) max_attempts: u32,
    /// If the failure counts no attempt, the wait that it starts.
    pub(crate) outage: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    Failures,
    Version(u32),
}

/// How much a relay wants to hold a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LaneStance {
    Wanted,
    /// The relay has offered the lane, and a peer has taken it. If the lane becomes free again, the other peers get one poll to acquire it
    /// first. Otherwise it could pass back and forth between two broken relays, and never reach a sound one.
    Avoided,
    /// The relay releases the lane, and takes it back only if no peer does.
    Declined,
}

#[derive(Debug)]
pub(crate) struct StepBack {
    versions: RangeInclusive<u32>,
    /// The time within which every peer polls.
    offer_lasts: Duration,
    peers: Vec<Peer>,
    succeeded_at: Option<Instant>,
    series: Option<Series>,
    offers: Offers,
    /// For each lane, an unread version that it has waited for, and when.
    unread: [Option<(u32, Instant)>; LANES],
    /// When the relay had to take back a lane, because no peer wanted it.
    needed_at: Option<Instant>,
    /// When the relay first made all relays wait, since its last success.
    made_all_wait_at: Option<Instant>,
}

/// What the relay observes.
impl StepBack {
    pub(crate) fn new(versions: RangeInclusive<u32>, poll_interval: Duration) -> Self {
        let offer_lasts =
            (2 * poll_interval).clamp(Duration::from_millis(500), Duration::from_secs(10));
        Self {
            versions,
            offer_lasts,
            peers: Vec::new(),
            succeeded_at: None,
            series: None,
            offers: Offers::new(offer_lasts),
            unread: [None; LANES],
            needed_at: None,
            made_all_wait_at: None,
        }
    }

    pub(crate) fn set_peers(&mut self, peers: Vec<Peer>) {
        self.peers = peers;
    }

    pub(crate) fn succeeded(&mut self, message: Uuid, now: Instant) {
        self.offers.succeeded(message);
        self.succeeded_at = Some(now);
        self.series = None;
        self.made_all_wait_at = None;
    }

    pub(crate) fn failed(&mut self, call: FailedCall, now: Instant) {
        self.offers.failed(call, now);
        if call.attempt <= EARLY_ATTEMPTS {
            let series = self.series.get_or_insert_with(|| Series::new(now));
            series.failed(call, now);
        } else if let Some(series) = &mut self.series {
            // A message that has failed for so long says nothing about this relay. If it was a trial, that is over.
            series.end_trial(now);
        }
        self.update(now);
    }

    /// Records that a lane waits for a version that this relay does not read.
    pub(crate) fn stalled(&mut self, lane: usize, version: u32, now: Instant) {
        self.unread[lane] = Some((version, now));
    }

    /// Records that another relay holds this lane.
    pub(crate) fn peer_holds(&mut self, lane: usize, now: Instant) {
        self.offers.peer_holds(lane, now);
    }

    /// Records that no peer has taken a lane which this relay declined. The relay then resumes for a while.
    pub(crate) fn took_back(&mut self, lane: usize, now: Instant) {
        self.needed_at = Some(now);
        self.unread[lane] = None;
        self.offers.took_back(lane, now);
        self.update(now);
    }

    /// Steps back or resumes, according to the latest reports of the peers.
    pub(crate) fn update(&mut self, now: Instant) {
        for unread in &mut self.unread {
            unread.take_if(|(_, at)| now >= *at + FORGET_AFTER);
        }
        self.series
            .take_if(|series| series.trial_at().is_none() && now >= series.last + FORGET_AFTER);
        let successes = self
            .promising_peers(now)
            .filter_map(|peer| peer.succeeded_at);
        let recent: Vec<_> = successes.filter(|at| now < *at + ALIVE).collect();
        if let Some(series) = &mut self.series {
            series.compare(&recent, now);
        }
    }
}

/// What the relay decides.
impl StepBack {
    /// Whether the call may start. If not, the row has to be released.
    pub(crate) fn admits(&mut self, row: Candidate, now: Instant) -> bool {
        if self.series.is_none() && self.offers.is_empty() {
            return true;
        }
        let has_promising_peer = self.promising_peers(now).next().is_some();
        // An offer delays other messages, so a relay that has worked before waits longer with it.
        let own_attempts =
            (row.max_attempts / 2).min(if self.succeeded_at.is_some() { 5 } else { 2 });
        let lasts = self.offer_lasts;
        if let Some(series) = self.series.as_mut().filter(|_| has_promising_peer) {
            let is_offered = match row.subject {
                _ if series.trial_at().is_some() => return series.admits_trial(row, now),
                Subject::Message(_) => series.offers_row(row, own_attempts, lasts, now),
                Subject::Key(key) if series.offers_lanes(lasts, now) => {
                    self.offers.offer_lane(key.lane(), Cause::Outages, now)
                }
                Subject::Key(_) => {
                    series.doubts(row, own_attempts) && self.offers.offer(row, true, now)
                }
            };
            if is_offered {
                return false;
            }
        }
        // Any success ends the series. The message's own record outlasts it, and protects the message on a relay that partly works.
        let may_succeed = |peer: &Peer| {
            !peer.has_stepped_back
                && peer.failing != FailingMessages::Several
                && peer.versions.contains(&row.version)
        };
        !(self.peers.iter().any(may_succeed) && self.offers.offer(row, false, now))
    }

    /// Whether the relay remembers a failure of this message.
    pub(crate) fn has_failed(&self, message: Uuid) -> bool {
        self.offers.remembers(message)
    }

    /// Whether an outage with a known end may stop the peers too. A second such wait without a success has to come from a peer, or one
    /// broken replica could stop the topic for good.
    pub(crate) fn may_make_all_wait(&mut self, now: Instant) -> bool {
        let is_first = now < *self.made_all_wait_at.get_or_insert(now) + ONSET;
        let has_sound_peer = self
            .peers
            .iter()
            .any(|peer| peer.failing == FailingMessages::None);
        self.trial_at().is_none() && (is_first || !has_sound_peer)
    }

    /// Why the relay has stepped back. A trial does not end that until it has succeeded.
    pub(crate) fn reason(&self, now: Instant) -> Option<Reason> {
        let has_failed = self.trial_at().map(|_| Reason::Failures);
        has_failed.or_else(|| self.version_of_peer(now).map(Reason::Version))
    }

    /// Whether the relay has stepped back, and is not ready for a trial.
    pub(crate) fn is_away(&self, now: Instant) -> bool {
        Some(now) < self.trial_at() || self.version_of_peer(now).is_some()
    }

    /// Whether too few messages fail to say anything about the relay. It then keeps serving a declined lane while a call keeps the lane from leaving.
    pub(crate) fn may_be_sound(&self, now: Instant) -> bool {
        !self.series.as_ref().is_some_and(Series::has_several)
            && !self.offers.insists(now)
            && !self.is_away(now)
    }

    pub(crate) fn lanes(&self, now: Instant) -> [LaneStance; LANES] {
        let is_away = self.is_away(now);
        let takers = self
            .peers
            .iter()
            .filter(|peer| !peer.has_stepped_back)
            .count();
        let has_reader = |version| {
            self.peers
                .iter()
                .any(|peer| peer.versions.contains(&version))
        };
        std::array::from_fn(|lane| {
            let waits_for_reader = self.unread[lane]
                .is_some_and(|(version, at)| now < at + DECLINED_FOR && has_reader(version));
            match self.offers.stance(lane, now) {
                _ if is_away || waits_for_reader => LaneStance::Declined,
                LaneStance::Declined if takers > 0 => LaneStance::Declined,
                // A single peer is the one that has just released the lane.
                LaneStance::Avoided if takers > 1 => LaneStance::Avoided,
                _ => LaneStance::Wanted,
            }
        })
    }

    /// How many rows a claim may take now.
    pub(crate) fn claim_limit(&self, now: Instant) -> usize {
        match self.trial_at() {
            _ if self.waits(now).is_some() => 0,
            Some(_) => 1,
            None => usize::MAX,
        }
    }

    /// The time until the relay may claim again.
    pub(crate) fn waits(&self, now: Instant) -> Option<Duration> {
        self.leaves_work_for(now)
            .max(time_until(self.offers.paused_until(), now))
    }

    /// The time for which the relay leaves all of the work to its peers.
    pub(crate) fn leaves_work_for(&self, now: Instant) -> Option<Duration> {
        time_until(self.series.as_ref().map(Series::claims_from), now)
    }

    /// What the relay reports to its peers.
    pub(crate) fn report(&self, part: Participation, now: Instant) -> RouteReport {
        let series = self.series.as_ref();
        RouteReport {
            part,
            failing: series.map_or(FailingMessages::None, |series| series.report(now)),
            newest_failed_ms_ago: series.map(|series| millis(now - series.newest_at)),
            succeeded_ms_ago: self.succeeded_at.map(|at| millis(now - at)),
        }
    }

    /// Whether a change of the peers' reports could change a decision soon.
    pub(crate) fn watches_peers(&self, now: Instant) -> bool {
        let stalls = self.unread.iter().flatten().map(|(_, at)| *at);
        let mut troubles = stalls.chain(self.series.as_ref().map(|series| series.last));
        self.reason(now).is_some()
            || self.offers.is_expected(now)
            || troubles.any(|at| now < at + DECLINED_FOR)
    }

    fn trial_at(&self) -> Option<Instant> {
        self.series.as_ref()?.trial_at()
    }

    /// The peers that may succeed with the messages of the series.
    fn promising_peers(&self, now: Instant) -> impl Iterator<Item = &Peer> {
        let series = self.series.as_ref().filter(|_| !self.is_needed(now));
        let is_promising =
            move |peer: &&Peer| series.is_some_and(|series| series.is_promising(peer));
        self.peers.iter().filter(is_promising)
    }

    fn is_needed(&self, now: Instant) -> bool {
        self.needed_at.is_some_and(|at| now < at + ALIVE)
    }

    /// A version that a lane has waited for, if a working peer reads it and also all versions of this relay.
    fn version_of_peer(&self, now: Instant) -> Option<u32> {
        let mut unread = self.unread.iter().flatten().map(|(version, _)| *version);
        unread.find(|version| {
            let needed = [version, self.versions.start(), self.versions.end()];
            let mut working = self
                .peers
                .iter()
                .filter(|peer| !peer.has_stepped_back && peer.failing == FailingMessages::None);
            !self.is_needed(now)
                && working.any(|peer| needed.iter().all(|version| peer.versions.contains(version)))
        })
    }
}

/// Returns `None` unless the time is in the future.
fn time_until(at: Option<Instant>, now: Instant) -> Option<Duration> {
    Some(at?.saturating_duration_since(now)).filter(|wait| !wait.is_zero())
}
