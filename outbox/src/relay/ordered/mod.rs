//! The task that holds lanes of ordered topics, and claims from them.
//!
//! A lane is taken from the table alone. What its last holder left is restored first, once none of its leases lasts. After
//! anything that leaves a doubt (a lease that was lost, a lane that ran out) the whole topic begins anew in the same way.

pub(super) mod deliver;
mod fan_out;
mod fetch;
mod gather;
mod hold;
mod prefetch;
mod watermark;

use std::{
    collections::HashMap,
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::{
    deliver::{Ending, Hand, OfKey},
    fan_out::Readers,
    fetch::Claimed,
    prefetch::LanePrefetch,
    watermark::LaneWatermark,
};
use super::claim::CLAIM_BATCH;
use crate::{
    Error,
    lane::{LANES, LaneKey},
    relay::{
        Mode, Run,
        activity::Task,
        backoff::{Backoff, random},
        connection::{Connection, with_session},
        deliver::side_by_side::SideBySide,
        health::Operation,
        wake::poll::committed,
    },
    store::{DbTime, relay_id},
};

/// The longest that a lane is held without another word: no longer than a lease, since both hold up who comes next.
const LONGEST_HOLD: Duration = Duration::from_secs(10);

/// How long a relay without room leaves messages that are for others, too.
const BESIDE_OTHERS: Duration = Duration::from_millis(100);

/// Holds lanes until the run is told to stop and has nothing of them in hand, or until it is `done`. A drain tells when
/// nothing is left.
pub(in crate::relay) async fn run<S: Send + Sync + 'static>(
    run: Arc<Run<S>>,
    done: CancellationToken,
    drained: oneshot::Sender<Result<(), Error>>,
) {
    let config = &run.setup.config;
    let topics = run.setup.ordered.iter().map(|ordered| Topic {
        lanes: vec![Lane::Free; LANES],
        token: relay_id::token(run.id),
        before: None,
        readers: Readers::One,
        versions: ordered.versions.clone(),
        handed_out: hand_out::MOST,
        in_vain: HashMap::new(),
        written: [false; LANES],
        watermarks: Default::default(),
        looked_at: None,
        spread_at: None,
        looked_at_all: Instant::now(),
        look_at: Instant::now(),
        shared_at: Instant::now(),
        careful: false,
        is_refused: false,
        prefetch: [LanePrefetch::new(Instant::now(), run.setup.store.lanes_at_once()); LANES],
        due: Vec::new(),
        probed_at: Instant::now(),
        is_paused: false,
        first: match run.setup.one_of_many {
            // A short run may not get to all lanes.
            Some(_) => (random() * LANES as f64) as usize,
            None => 0,
        },
    });
    let hold = config.lease.min(LONGEST_HOLD);
    let mut holder = Holder {
        run: &run,
        hold,
        poll: config.poll_interval.min(hold / 3),
        connection: run.setup.connection(config.store_timeout),
        topics: topics.collect(),
        keys: SideBySide::new(&run.deliveries),
        kept_at: Instant::now(),
        cutoff: None,
        backoff: Backoff::default(),
        are_lanes_left: false,
        waits: false,
        is_held_back: false,
        had_turn: true,
    };
    let result = tokio::select! {
        result = holder.serve() => result,
        () = done.cancelled() => Ok(()),
    };
    // Whoever waits for the end of a drain may have stopped waiting.
    let _ = drained.send(result);
    let _ = done.run_until_cancelled(holder.finish()).await;
    holder.leave().await;
    holder.connection.close().await;
}

struct Holder<'r, S: 'static> {
    run: &'r Arc<Run<S>>,
    /// How long a lane is held; it is kept at a third of that.
    hold: Duration,
    /// How often it looks for lanes, and for keys that are held up no more.
    poll: Duration,
    connection: Connection,
    topics: Vec<Topic>,
    /// Those whose messages are to be delivered.
    keys: Arc<SideBySide<OfKey<S>>>,
    kept_at: Instant,
    /// A drain takes what was due at this time of the database's.
    cutoff: Option<DbTime>,
    backoff: Backoff,
    /// Another relay has told that it left some.
    are_lanes_left: bool,
    /// Something goes on once rows have left.
    waits: bool,
    /// The limits of a handler let no more rows start now.
    is_held_back: bool,
    /// The last round was allowed to claim.
    had_turn: bool,
}

/// What the relay knows of an ordered topic.
struct Topic {
    lanes: Vec<Lane>,
    /// By which it puts lanes in order, and by which it did so before something was lost.
    token: Uuid,
    before: Option<Uuid>,
    readers: Readers,
    /// Those that somebody reads.
    versions: RangeInclusive<u32>,
    /// How many messages to hand out at a time: fewer after a time that was too short.
    handed_out: usize,
    /// Lines that were due by the last look, and from which a claim got nothing.
    in_vain: HashMap<LaneKey, Instant>,
    /// When it last looked for free lanes and for keys that are held up.
    looked_at: Option<Instant>,
    /// When it last found nothing to move into the lanes.
    spread_at: Option<Instant>,
    /// The lanes in which the last probe has found rows that were written since they were published.
    written: [bool; LANES],
    watermarks: [LaneWatermark; LANES],
    /// When it last looked for rows that are due from the very beginning.
    looked_at_all: Instant,
    /// When it looks for those keys again, unless there is a reason before.
    look_at: Instant,
    shared_at: Instant,
    /// A row that may end the process is claimed alone.
    careful: bool,
    /// The last claim has failed.
    is_refused: bool,
    prefetch: [LanePrefetch; LANES],
    /// The lanes in which the last probe has found rows, as long as they have their turn.
    due: Vec<usize>,
    probed_at: Instant,
    is_paused: bool,
    /// The lane that comes first.
    first: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lane {
    /// Somebody else's, or nobody's.
    Free,
    /// Given up, for others to take.
    Left(Instant),
    /// Taken; what its last holder left has to be restored, not before this time.
    Taken(Instant),
    Held,
    /// One too many: it is left once nothing of it is in hand.
    Leaving,
}

impl Lane {
    fn is_ours(self) -> bool {
        matches!(self, Self::Taken(_) | Self::Held | Self::Leaving)
    }

    fn is_in_order(self) -> bool {
        matches!(self, Self::Held | Self::Leaving)
    }
}

impl<S: Send + Sync + 'static> Holder<'_, S> {
    async fn serve(&mut self) -> Result<(), Error> {
        while !self.run.stop.is_cancelled() {
            self.room().await;
            match self.round().await {
                Ok(Round::Again) => self.run.activity.busy(Task::HoldingLanes),
                Ok(Round::Idle(_)) if self.is_drained() => return Ok(()),
                Ok(Round::Idle(next)) => {
                    self.note(Ok(()));
                    self.backoff.reset();
                    self.idle(next).await;
                }
                Err(error) if self.run.mode == Mode::Drain => return Err(error),
                Err(error) => {
                    self.note(Err(&error));
                    self.run.activity.busy(Task::HoldingLanes);
                    // The answer that was lost may have taken a lane or rows.
                    for hand in &self.run.hands {
                        hand.end(Ending::Lost);
                    }
                    let pause = tokio::time::sleep(self.backoff.next());
                    let _ = self.run.stop.run_until_cancelled(pause).await;
                }
            }
        }
        Ok(())
    }

    /// Waits until a claim is worth its round trip, but not for so long that a lane runs out.
    async fn room(&self) {
        let run = self.run;
        let is_full = || !run.in_flight.half_free() && !run.hands.iter().all(Hand::is_empty);
        let left = run.stop.run_until_cancelled(run.in_flight.left(is_full));
        let hands_out = |known: &Topic| known.readers == Readers::Several;
        let longest = match self.topics.iter().any(hands_out) {
            // Subscribers of other relays don't wait for the handlers of this one.
            true => BESIDE_OTHERS,
            false => self.hold / 3,
        };
        let _ = tokio::time::timeout(longest, left).await;
    }

    fn note(&self, result: Result<(), &Error>) {
        let health = &self.run.setup.health_state;
        health.note(Operation::ClaimingInOrder, result);
    }

    /// Whether a drain has come to its end: what others hold, and what waits for a retry, is not for it.
    fn is_drained(&self) -> bool {
        self.run.mode == Mode::Drain
            && !self.is_held_back
            && self
                .run
                .hands
                .iter()
                .all(|hand| hand.is_empty() && hand.ending().is_none())
    }

    /// Keeps the lanes while what is in hand ends.
    async fn finish(&mut self) {
        while !self.run.hands.iter().all(Hand::is_empty) {
            let _ = self.keep().await;
            for topic in 0..self.topics.len() {
                let _ = self.leave_all(topic).await;
            }
            let in_hand = || !self.run.hands.iter().all(Hand::is_empty);
            let left = self.run.in_flight.left(in_hand);
            let _ = tokio::time::timeout(self.hold / 3, left).await;
        }
    }

    /// One look at everything, with claims from what is due.
    async fn round(&mut self) -> Result<Round, Error> {
        self.run.setup.check_tables().await?;
        if self.run.mode == Mode::Drain && self.cutoff.is_none() {
            let now = with_session!(self.connection, "asking for the time", |session| session
                .now());
            self.cutoff = Some(now?);
        }
        self.keep().await?;
        let _claiming = self.run.setup.claiming().await;
        self.had_turn = self.run.setup.has_turn();
        self.is_held_back = false;
        let mut round = Round::Idle(None);
        let are_lanes_left = std::mem::take(&mut self.are_lanes_left);
        for topic in 0..self.topics.len() {
            self.begin_anew(topic);
            let is_due = |at: &Instant| at.elapsed() >= self.poll;
            let looks = self.topics[topic].looked_at.as_ref().is_none_or(is_due);
            if looks && self.may_be_shared(topic) {
                self.look_for_subscribers(topic).await?;
            }
            if !self.is_served(topic) {
                if looks {
                    self.leave_all(topic).await?;
                    self.topics[topic].looked_at = Some(Instant::now());
                }
                continue;
            }
            if looks || are_lanes_left {
                self.take(topic).await?;
            }
            if looks {
                self.share(topic).await?;
                let known = &mut self.topics[topic];
                match known.looked_at {
                    // Where many keys are held up, a look takes long, and others wait meanwhile.
                    Some(_) if Instant::now() < known.look_at => {
                        known.looked_at = Some(Instant::now());
                    }
                    _ => self.look(topic).await?,
                }
            }
            let restored = self.restore(topic).await?;
            let claimed = match self.had_turn {
                true => self.claim_due(topic).await?,
                false => Round::Idle(None),
            };
            round = round.and(restored).and(claimed);
        }
        Ok(round)
    }

    /// Waits until something may have changed.
    async fn idle(&mut self, next: Option<Duration>) {
        let wait = next.map_or(self.poll, |next| next.min(self.poll));
        let run = self.run;
        let waits = std::mem::take(&mut self.waits)
            || (run.mode == Mode::Drain && !self.is_held_back)
            || run.hands.iter().any(|hand| hand.ending().is_some());
        let left = async {
            match waits {
                true => run.in_flight.left(|| !run.in_flight.is_empty()).await,
                false => std::future::pending().await,
            }
        };
        match self.had_turn && !waits && !self.is_held_back {
            true => run.activity.idle(Task::HoldingLanes),
            false => run.activity.busy(Task::HoldingLanes),
        }
        tokio::select! {
            () = run.stop.cancelled() => {}
            () = run.setup.next_turn(), if !self.had_turn => {}
            () = tokio::time::sleep(wait) => {}
            are_left = run.wake.lanes() => self.are_lanes_left = are_left,
            () = left => {}
            () = committed(run, &mut self.connection) => {}
        }
        run.activity.busy(Task::HoldingLanes);
    }
}

/// What a round came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Round {
    /// There may be more to claim at once.
    Again,
    /// Nothing to do now; something is due after this time.
    Idle(Option<Duration>),
}

impl Round {
    fn until(at: Instant) -> Self {
        Self::Idle(Some(at.saturating_duration_since(Instant::now())))
    }

    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Idle(one), Self::Idle(other)) => {
                Self::Idle([one, other].into_iter().flatten().min())
            }
            _ => Self::Again,
        }
    }
}
