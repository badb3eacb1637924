//! Decides when a relay leaves the work of a queue to its peers, because it cannot do that work and they can.
//!
//! * It *steps back* from the queue once several messages have failed in a row, during which a peer has succeeded. Likewise if a lane
//!   waits for a version that only a peer reads. It makes trials at growing intervals, and resumes when no peer takes the work.
//! * Without such evidence, it *offers* a message that keeps failing: it releases the row, and its lane if it has one, so that a peer gets
//!   the next attempt. That protects a single message, and gives an idle peer the chance to succeed.
//!
//! A success ends both. The messages that have failed before it are still protected, by [`Offers`].

use std::{collections::HashSet, ops::RangeInclusive, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::offers::Offers;
use crate::{
    row::lane::{LANES, LaneKey},
    store::{ALIVE, DbTime, FailingMessages, Participation, RouteReport, traffic::millis},
};

/// This many different messages, or keys of an ordered topic, must have failed.
pub(super) const SEVERAL: usize = 4;

/// Upper limit on the remembered messages. Beyond it, every message is assumed to have failed here.
const MOST_REMEMBERED: usize = 1_000;

/// An outage of all relays does not reach them at the same moment, so the start of a series of failures proves nothing.
const ONSET: Duration = Duration::from_secs(1);

/// The wait before the first trial, which doubles up to the second value.
const TRIAL_WAITS: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(120)];

/// The pause between two trials while the first one has no outcome.
const BETWEEN_TRIALS: Duration = Duration::from_secs(1);

/// Failures and unread versions are forgotten after this time, unless they recur.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// How long the relay does not acquire a lane that it has offered, so that the lane can pass several broken peers.
pub(super) const DECLINED_FOR: Duration = Duration::from_secs(20);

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
    pub(crate) attempts_left: u32,
    /// If the failure counts no attempt, the wait that it starts.
    pub(crate) outage: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    Failures,
    Version(u32),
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

/// The failures since the last success.
#[derive(Debug)]
struct Series {
    began: Instant,
    last: Instant,
    subjects: HashSet<Subject>,
    /// When the newest subject first failed.
    newest_at: Instant,
    /// The version of the last message.
    version: u32,
    /// If the last failure counted no attempt, the end of the wait that it started.
    outage_until: Option<Instant>,
    /// Set while the relay has stepped back: the time of the next trial, and the wait before it.
    trial: Option<(Instant, Duration)>,
    /// No row is claimed before this time.
    paused_until: Instant,
    /// The unordered rows that were due at this time have been offered.
    offered_up_to: Option<DbTime>,
    offered_lanes: [Option<Instant>; LANES],
}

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

    pub(crate) fn succeeded(&mut self, message: Uuid) {
        self.offers.succeeded(message);
        self.succeeded_at = Some(Instant::now());
        self.series = None;
        self.made_all_wait_at = None;
    }

    /// Whether an outage with a known end may stop the peers too. A second such wait without a success has to come from a peer, or one
    /// broken replica could stop the topic for good.
    pub(crate) fn may_make_all_wait(&mut self) -> bool {
        let is_first = self
            .made_all_wait_at
            .get_or_insert_with(Instant::now)
            .elapsed()
            < ONSET;
        let has_sound_peer = self
            .peers
            .iter()
            .any(|peer| peer.failing == FailingMessages::None);
        self.reason() != Some(Reason::Failures) && (is_first || !has_sound_peer)
    }

    pub(crate) fn failed(&mut self, call: FailedCall) {
        self.offers.failed(call);
        let FailedCall {
            subject,
            version,
            outage,
            ..
        } = call;
        let now = Instant::now();
        let series = self.series.get_or_insert_with(|| Series {
            began: now,
            last: now,
            subjects: HashSet::new(),
            newest_at: now,
            version,
            outage_until: None,
            trial: None,
            paused_until: now,
            offered_up_to: None,
            offered_lanes: [None; LANES],
        });
        series.last = now;
        series.version = version;
        series.outage_until = outage.map(|wait| now + wait);
        if !series.subjects.contains(&subject) {
            series.newest_at = now;
        }
        if series.subjects.len() < MOST_REMEMBERED {
            series.subjects.insert(subject);
        }
        series.end_trial(now);
        self.update();
    }

    /// Records that a lane waits for a version that this relay does not read.
    pub(crate) fn stalled(&mut self, lane: usize, version: u32) {
        self.unread[lane] = Some((version, Instant::now()));
    }

    /// Records that no peer has taken a lane which this relay declined. The relay then resumes for a while.
    pub(crate) fn took_back(&mut self, lane: usize) {
        self.needed_at = Some(Instant::now());
        self.unread[lane] = None;
        self.offers.took_back(lane);
        self.update();
    }

    /// Steps back or resumes, according to the latest reports of the peers.
    pub(crate) fn update(&mut self) {
        for unread in &mut self.unread {
            unread.take_if(|(_, at)| at.elapsed() >= FORGET_AFTER);
        }
        self.series
            .take_if(|it| it.trial.is_none() && it.last.elapsed() >= FORGET_AFTER);
        let successes = self.promising_peers().filter_map(|peer| peer.succeeded_at);
        let recent: Vec<_> = successes.filter(|at| at.elapsed() < ALIVE).collect();
        let Some(series) = &mut self.series else {
            return;
        };
        let meanwhile = series.began + ONSET..=series.last;
        if recent.is_empty() {
            series.trial = None;
        } else if series.trial.is_none()
            && series.subjects.len() >= SEVERAL
            && recent.iter().any(|at| meanwhile.contains(at))
        {
            series.wait_for_trial(TRIAL_WAITS[0]);
        }
    }

    /// The peers that may succeed with the messages that fail here.
    fn promising_peers(&self) -> impl Iterator<Item = &Peer> {
        let series = self.series.as_ref().filter(|_| !self.is_needed());
        self.peers.iter().filter(move |peer| {
            series.is_some_and(|series| {
                // A peer's trouble with earlier messages says nothing about a new one. Its report can be a heartbeat old.
                let failed_earlier = |margin| {
                    peer.newest_failed_at
                        .is_some_and(|at| at + margin < series.newest_at)
                };
                let does_better = match peer.failing {
                    FailingMessages::None => true,
                    FailingMessages::Few => {
                        failed_earlier(ONSET) || peer.succeeded_at > Some(series.began + ONSET)
                    }
                    FailingMessages::Several => failed_earlier(ALIVE),
                };
                does_better && !peer.has_stepped_back && peer.versions.contains(&series.version)
            })
        })
    }

    fn is_needed(&self) -> bool {
        self.needed_at.is_some_and(|at| at.elapsed() < ALIVE)
    }

    /// Whether the call may start. If not, the row has to be released.
    pub(crate) fn admits(&mut self, row: Candidate) -> bool {
        if self.offers.is_empty() {
            return self.series_admits(row);
        }
        let may_succeed = |peer: &Peer| {
            !peer.has_stepped_back
                && peer.failing != FailingMessages::Several
                && peer.versions.contains(&row.version)
        };
        let has_peer = self.peers.iter().any(may_succeed);
        let is_in_series = self
            .series
            .as_ref()
            .is_some_and(|it| it.subjects.contains(&row.subject));
        let is_admitted = self.series_admits(row);
        // The series decides about its own messages. If it offers one, that offer continues after a success has ended the series.
        let is_offered = has_peer && !(is_in_series && is_admitted) && self.offers.offer(row);
        is_admitted && !is_offered
    }

    fn series_admits(&mut self, row: Candidate) -> bool {
        let has_alternative = self.series.is_some() && self.promising_peers().next().is_some();
        let Some(series) = self.series.as_mut().filter(|_| has_alternative) else {
            return true;
        };
        let now = Instant::now();
        if let Some((trial_at, _)) = series.trial {
            if row.attempt >= row.max_attempts && series.outage_until.is_none() {
                series.end_trial(now);
                return false;
            }
            series.paused_until = now + BETWEEN_TRIALS;
            return now >= trial_at;
        }
        // An offer delays other messages, so a relay that has worked before waits longer with it.
        let own_attempts =
            (row.max_attempts / 2).min(if self.succeeded_at.is_some() { 5 } else { 2 });
        let has_failed_here =
            series.subjects.len() == MOST_REMEMBERED || series.subjects.contains(&row.subject);
        let keeps_failing =
            has_failed_here && row.attempt > own_attempts && series.outage_until.is_none();
        let has_outage = series.outage_until.is_some() && series.last > series.began + ONSET;
        match row.subject {
            Subject::Key(key) => {
                // After each failed trial of an outage, the lanes that have work are offered for a moment. The next trial follows.
                let mut offers = series.offered_lanes.iter().flatten();
                let is_cut_off = has_outage
                    && !offers.any(|at| *at > series.last && *at + self.offer_lasts < now);
                if keeps_failing || is_cut_off {
                    series.offered_lanes[key.lane()] = Some(now);
                }
                !(keeps_failing || is_cut_off)
            }
            Subject::Message(_) => {
                let keeps_failing = keeps_failing || (has_failed_here && has_outage);
                if keeps_failing && Some(row.due_at) > series.offered_up_to {
                    series.offered_up_to = Some(row.claimed_at);
                    series.paused_until = now + self.offer_lasts;
                }
                !keeps_failing || now >= series.paused_until
            }
        }
    }

    /// Why the relay has stepped back. A trial does not end that until it has succeeded.
    pub(crate) fn reason(&self) -> Option<Reason> {
        let has_failed = self
            .series
            .as_ref()
            .and_then(|it| it.trial)
            .map(|_| Reason::Failures);
        has_failed.or_else(|| self.version_of_peer().map(Reason::Version))
    }

    /// A version that a lane has waited for, if a working peer reads it and also all versions of this relay.
    fn version_of_peer(&self) -> Option<u32> {
        let mut unread = self.unread.iter().flatten().map(|(version, _)| *version);
        unread.find(|version| {
            let needed = [version, self.versions.start(), self.versions.end()];
            let mut working = self
                .peers
                .iter()
                .filter(|it| !it.has_stepped_back && it.failing == FailingMessages::None);
            !self.is_needed()
                && working.any(|peer| needed.iter().all(|it| peer.versions.contains(it)))
        })
    }

    /// Whether the relay has stepped back, and is not ready for a trial.
    pub(crate) fn is_away(&self) -> bool {
        let trial = self.series.as_ref().and_then(|it| it.trial);
        trial.is_some_and(|(at, _)| Instant::now() < at) || self.version_of_peer().is_some()
    }

    /// Whether messages are failing, but too few to say anything about the relay.
    pub(crate) fn has_few_failures(&self) -> bool {
        let has_few_in_a_row = match &self.series {
            Some(series) => series.subjects.len() < SEVERAL,
            None => self.offers.lanes().contains(&true),
        };
        has_few_in_a_row && !self.offers.insists()
    }

    /// The lanes that the relay should not hold.
    pub(crate) fn declined_lanes(&self) -> [bool; LANES] {
        let series = self
            .series
            .as_ref()
            .filter(|_| self.promising_peers().next().is_some());
        let is_away = self.is_away();
        let is_recent = |at: Instant| at.elapsed() < DECLINED_FOR;
        let has_reader = |version| {
            self.peers
                .iter()
                .any(|peer| peer.versions.contains(&version))
        };
        // A peer with the same outage holds the lane until its next trial. The relay declines the lane until it has passed all such peers,
        // or the lane could circle among them forever.
        let wait = series
            .and_then(|it| Some(it.outage_until? - it.last))
            .unwrap_or_default();
        let failing = self
            .peers
            .iter()
            .filter(|peer| peer.failing != FailingMessages::None);
        let declined_for = DECLINED_FOR + failing.map(|_| 2 * wait).sum::<Duration>();
        let offered = self.offers.lanes();
        std::array::from_fn(|lane| {
            is_away
                || offered[lane]
                || series
                    .and_then(|it| it.offered_lanes[lane])
                    .is_some_and(|at| at.elapsed() < declined_for)
                || self.unread[lane]
                    .is_some_and(|(version, at)| is_recent(at) && has_reader(version))
        })
    }

    /// How many rows a claim may take now.
    pub(crate) fn claim_limit(&self) -> usize {
        match &self.series {
            _ if self.waits().is_some() => 0,
            Some(Series { trial: Some(_), .. }) => 1,
            _ => usize::MAX,
        }
    }

    /// The time until the relay may claim again.
    pub(crate) fn waits(&self) -> Option<Duration> {
        self.leaves_work_for()
            .max(time_until(self.offers.paused_until()))
    }

    /// The time for which the relay leaves all of the work to its peers.
    pub(crate) fn leaves_work_for(&self) -> Option<Duration> {
        let series = self.series.as_ref()?;
        let trial_at = series.trial.map(|(at, _)| at);
        time_until(trial_at.max(Some(series.paused_until)))
    }

    /// What the relay reports to its peers.
    pub(crate) fn report(&self, part: Participation) -> RouteReport {
        let failing = match self
            .series
            .as_ref()
            .filter(|it| it.began.elapsed() >= ONSET / 2)
        {
            None => FailingMessages::None,
            Some(series) if series.subjects.len() < SEVERAL => FailingMessages::Few,
            Some(_) => FailingMessages::Several,
        };
        RouteReport {
            part,
            failing,
            newest_failed_ms_ago: self
                .series
                .as_ref()
                .map(|it| millis(it.newest_at.elapsed())),
            succeeded_ms_ago: self.succeeded_at.map(|at| millis(at.elapsed())),
        }
    }

    /// Whether a change of the peers' reports could change a decision soon.
    pub(crate) fn watches_peers(&self) -> bool {
        let stalls = self.unread.iter().flatten().map(|(_, at)| *at);
        let mut troubles = stalls.chain(self.series.as_ref().map(|it| it.last));
        self.reason().is_some()
            || self.offers.is_expected()
            || troubles.any(|at| at.elapsed() < DECLINED_FOR)
    }
}

impl Series {
    /// Starts a longer wait, if a trial was due.
    fn end_trial(&mut self, now: Instant) {
        if let Some((_, wait)) = self.trial.filter(|(at, _)| *at <= now) {
            self.wait_for_trial((2 * wait).min(TRIAL_WAITS[1]));
        }
    }

    /// The wait outlasts that of an outage, or the relay would hold lanes from which it cannot claim.
    fn wait_for_trial(&mut self, wait: Duration) {
        let at = Instant::now() + wait;
        self.trial = Some((self.outage_until.map_or(at, |until| until.max(at)), wait));
    }
}

/// Returns `None` unless the time is in the future.
fn time_until(at: Option<Instant>) -> Option<Duration> {
    Some(at?.saturating_duration_since(Instant::now())).filter(|wait| !wait.is_zero())
}
