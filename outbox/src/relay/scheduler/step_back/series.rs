//! The failures of a relay since its last success, and its trials once it has stepped back.

use std::{collections::HashSet, time::Duration};

use tokio::time::Instant;

use super::{Candidate, FailedCall, Peer, SEVERAL, Subject};
use crate::{
    lifecycle::EARLY_ATTEMPTS,
    store::{ALIVE, DbTime, FailingMessages},
};

/// Upper limit on the remembered messages. Beyond it, every message is assumed to have failed here.
const MOST_REMEMBERED: usize = 1_000;

/// An outage of all relays does not reach them at the same moment, so the start of a series of failures proves nothing.
pub(super) const ONSET: Duration = Duration::from_secs(1);

/// The wait before the first trial, which doubles up to the second value.
const TRIAL_WAITS: [Duration; 2] = [Duration::from_secs(5), Duration::from_mins(2)];

/// The pause between two trials while the first one has no outcome.
const BETWEEN_TRIALS: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Series {
    began: Instant,
    pub(super) last: Instant,
    subjects: HashSet<Subject>,
    /// When the newest subject first failed.
    pub(super) newest_at: Instant,
    /// The version of the last message.
    version: u32,
    /// If the last failure counted no attempt, the end of the wait that it started.
    outage_until: Option<Instant>,
    /// Set while the relay has stepped back.
    trial: Option<Trial>,
    /// No row is claimed before this time.
    paused_until: Instant,
    /// The unordered rows that were due at this time have been offered.
    offered_up_to: Option<DbTime>,
    /// When an outage first made the relay offer a lane since the last failure.
    offers_lanes_since: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
struct Trial {
    at: Instant,
    /// The wait before it.
    wait: Duration,
}

impl Series {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            began: now,
            last: now,
            subjects: HashSet::new(),
            newest_at: now,
            version: 0,
            outage_until: None,
            trial: None,
            paused_until: now,
            offered_up_to: None,
            offers_lanes_since: None,
        }
    }

    pub(super) fn failed(&mut self, call: FailedCall, now: Instant) {
        self.last = now;
        self.version = call.version;
        self.outage_until = call.outage.map(|wait| now + wait);
        self.offers_lanes_since = None;
        if !self.subjects.contains(&call.subject) {
            self.newest_at = now;
        }
        if self.subjects.len() < MOST_REMEMBERED {
            self.subjects.insert(call.subject);
        }
        self.end_trial(now);
    }

    pub(super) fn has_several(&self) -> bool {
        self.subjects.len() >= SEVERAL
    }

    /// The series as the peers get to see it. They learn nothing of a single failure that a success follows at once.
    pub(super) fn report(&self, now: Instant) -> FailingMessages {
        if now < self.began + ONSET / 2 {
            FailingMessages::None
        } else if self.has_several() {
            FailingMessages::Several
        } else {
            FailingMessages::Few
        }
    }

    /// Whether this peer may succeed with the messages that fail here.
    pub(super) fn is_promising(&self, peer: &Peer) -> bool {
        // A peer's trouble with earlier messages says nothing about a new one. Its report can be a heartbeat old.
        let failed_earlier = |margin| {
            peer.newest_failed_at
                .is_some_and(|at| at + margin < self.newest_at)
        };
        let does_better = match peer.failing {
            FailingMessages::None => true,
            FailingMessages::Few => {
                failed_earlier(ONSET) || peer.succeeded_at > Some(self.began + ONSET)
            }
            FailingMessages::Several => failed_earlier(ALIVE),
        };
        does_better && !peer.has_stepped_back && peer.versions.contains(&self.version)
    }

    /// Steps back or resumes, given the recent successes of the promising peers.
    pub(super) fn compare(&mut self, successes: &[Instant], now: Instant) {
        let meanwhile = self.began + ONSET..=self.last;
        if successes.is_empty() {
            self.trial = None;
        } else if self.trial.is_none()
            && self.has_several()
            && successes.iter().any(|at| meanwhile.contains(at))
        {
            self.wait_for_trial(TRIAL_WAITS[0], now);
        }
    }

    /// The time of the next trial, if the relay has stepped back.
    pub(super) fn trial_at(&self) -> Option<Instant> {
        self.trial.map(|trial| trial.at)
    }

    /// The time before which the relay claims nothing.
    pub(super) fn claims_from(&self) -> Instant {
        self.paused_until.max(self.trial_at().unwrap_or(self.began))
    }

    /// Whether this row may serve as the trial of a relay that has stepped back. A message's last attempt may not.
    pub(super) fn admits_trial(&mut self, row: Candidate, now: Instant) -> bool {
        if row.attempt >= row.max_attempts && self.outage_until.is_none() {
            self.end_trial(now);
            return false;
        }
        self.paused_until = now + BETWEEN_TRIALS;
        Some(now) >= self.trial_at()
    }

    fn has_failed(&self, subject: Subject) -> bool {
        self.subjects.len() == MOST_REMEMBERED || self.subjects.contains(&subject)
    }

    /// Whether an outage has lasted beyond its onset.
    fn has_outage(&self) -> bool {
        self.outage_until.is_some() && self.last > self.began + ONSET
    }

    /// Whether the row has failed in this series, and either waits for an outage, or has had those of its early attempts that the relay
    /// allows itself.
    pub(super) fn doubts(&self, row: Candidate, own_attempts: u32) -> bool {
        let has_had_attempts = (own_attempts + 1..=EARLY_ATTEMPTS).contains(&row.attempt)
            && self.outage_until.is_none();
        self.has_failed(row.subject) && (has_had_attempts || self.has_outage())
    }

    /// Whether an outage of several keys makes the relay offer all lanes that have work. It does so for `lasts` after each failed call,
    /// and then makes the next one. An outage allows few calls, so it would take minutes until each lane had a message that has failed.
    pub(super) fn offers_lanes(&mut self, lasts: Duration, now: Instant) -> bool {
        self.has_outage()
            && self.has_several()
            && now <= *self.offers_lanes_since.get_or_insert(now) + lasts
    }

    /// Whether this unordered row is offered. The relay then claims nothing for `lasts`, which offers all due rows at once.
    pub(super) fn offers_row(
        &mut self,
        row: Candidate,
        own_attempts: u32,
        lasts: Duration,
        now: Instant,
    ) -> bool {
        let is_doubted = self.doubts(row, own_attempts);
        if is_doubted && Some(row.due_at) > self.offered_up_to {
            self.offered_up_to = Some(row.claimed_at);
            self.paused_until = now + lasts;
        }
        is_doubted && now < self.paused_until
    }

    /// Starts a longer wait, if a trial was due.
    pub(super) fn end_trial(&mut self, now: Instant) {
        if let Some(trial) = self.trial.filter(|trial| trial.at <= now) {
            self.wait_for_trial((2 * trial.wait).min(TRIAL_WAITS[1]), now);
        }
    }

    /// The wait outlasts that of an outage, or the relay would hold lanes from which it cannot claim.
    fn wait_for_trial(&mut self, wait: Duration, now: Instant) {
        let at = (now + wait).max(self.outage_until.unwrap_or(now));
        self.trial = Some(Trial { at, wait });
    }
}
