//! The task that holds the lanes of ordered topics and claims from them.
//!
//! Relays coordinate lanes only through the table. After acquiring a lane, a relay first *restores* it: it waits until the previous
//! holder's leases have expired, and makes the rows that were left claimed pending again. Whenever the relay cannot be sure of a
//! topic's state, for example after it lost a lease or a lane, it *restarts* the topic by restoring all of its lanes in the same way.

mod blocked;
pub(super) mod deliver;
mod fan_out;
mod fetch;
mod gather;
pub(super) mod group;
mod hold;
mod prefetch;
mod probe;
mod unprobed;
pub(super) mod warnings;
mod watermark;

use std::{
    collections::{BTreeSet, HashMap},
    ops::ControlFlow,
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
        backoff::random,
        connection::Connection,
        cooldown::{Cooldown, LANE_COOLDOWN},
        deliver::side_by_side::SideBySide,
        health::Operation,
        polling::{Idled, Poller, Step},
        wake::poll::committed,
    },
    store::DbTime,
};

/// Maximum time that a relay holds a lane without renewing it. The hold is also never longer than a lease, since both delay the next
/// holder.
const LONGEST_HOLD: Duration = Duration::from_secs(10);

/// How long a relay that does fan-out waits for room before it runs another round anyway.
const BESIDE_OTHERS: Duration = Duration::from_millis(100);

/// Holds lanes until the run is stopped and none of their rows are in flight, or until `done` is cancelled. A drain reports on
/// `drained` when nothing is left to claim.
pub(in crate::relay) async fn run(
    run: Arc<Run>,
    done: CancellationToken,
    drained: oneshot::Sender<Result<(), Error>>,
) {
    let config = &run.setup.config;
    let topics = run.setup.ordered.iter().map(|_| Topic {
        lanes: vec![Lane::Free; LANES],
        token: Uuid::new_v4(),
        before: None,
        readers: Readers::One,
        handed_out: fan_out::MOST,
        in_vain: HashMap::new(),
        last_key: None,
        lanes_go_first: false,
        written: [false; LANES],
        watermarks: Default::default(),
        looked_at: None,
        looked_at_all: Instant::now(),
        look_at: Instant::now(),
        shared_at: Instant::now(),
        careful: false,
        is_refused: false,
        prefetch: [LanePrefetch::new(Instant::now(), run.setup.store.lanes_at_once()); LANES],
        due: Vec::new(),
        had_rows: false,
        probed_at: Instant::now(),
        is_paused: false,
        first: match run.setup.one_of_many {
            // Start at a random lane, because a short run may not reach all of them.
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
        cooldown: Cooldown::of(&run.setup, LANE_COOLDOWN),
        has_cooled_down: false,
        is_notified: false,
        announced: None,
        waits: false,
        is_held_back: false,
        had_turn: true,
    };
    let result = tokio::select! {
        result = run.poll(&mut holder, &run.stop) => result,
        () = done.cancelled() => Ok(()),
    };
    // The caller of a drain may have stopped waiting.
    let _ = drained.send(result);
    let _ = done.run_until_cancelled(holder.finish()).await;
    holder.leave().await;
    holder.connection.close().await;
}

struct Holder<'r> {
    run: &'r Arc<Run>,
    /// How long the hold on a lane lasts. It is renewed after a third of this time.
    hold: Duration,
    /// How often the relay checks for free lanes and for keys that have been unblocked.
    poll: Duration,
    connection: Connection,
    topics: Vec<Topic>,
    /// The keys whose messages are queued for delivery.
    keys: Arc<SideBySide<OfKey>>,
    kept_at: Instant,
    /// A drain claims only rows that were due at this time, by the database's clock.
    cutoff: Option<DbTime>,
    cooldown: Cooldown,
    /// The current step began with a cooldown.
    has_cooled_down: bool,
    /// A publisher sent a notification before this round.
    is_notified: bool,
    /// The lanes from which the next step claims instead of running a full round, and the time at which a full round is due.
    announced: Option<(BTreeSet<(usize, usize)>, Instant)>,
    /// Some work can continue only after in-flight rows have been settled.
    waits: bool,
    /// A handler's limits currently prevent more rows from starting.
    is_held_back: bool,
    /// The last round was allowed to claim.
    had_turn: bool,
}

/// The relay's state for one ordered topic.
struct Topic {
    lanes: Vec<Lane>,
    /// The token under which the relay restores and holds lanes. `before` is the token that it used before the last restart.
    token: Uuid,
    before: Option<Uuid>,
    readers: Readers,
    /// How many messages to fan out at a time. The number shrinks after a failure, such as a timeout.
    handed_out: usize,
    /// Blocked keys that were listed as due, but whose queues returned no rows to a claim.
    in_vain: HashMap<LaneKey, Instant>,
    /// The blocked key that had the last turn.
    last_key: Option<LaneKey>,
    /// Rows of blocked keys were claimed, and the lanes have not had a turn since.
    lanes_go_first: bool,
    /// When the relay last checked for free lanes and blocked keys.
    looked_at: Option<Instant>,
    /// The lanes in which the last probe found rows that have been updated since they were published.
    written: [bool; LANES],
    watermarks: [LaneWatermark; LANES],
    /// When the relay last scanned the lanes from the beginning.
    looked_at_all: Instant,
    /// The earliest time for the next routine listing of blocked keys.
    look_at: Instant,
    shared_at: Instant,
    /// The last claim returned a possible poison message, so rows are claimed one at a time.
    careful: bool,
    /// The last claim failed.
    is_refused: bool,
    prefetch: [LanePrefetch; LANES],
    /// The lanes in which the last probe found due rows, and which may still have some.
    due: Vec<usize>,
    /// The lanes returned rows in their last turn.
    had_rows: bool,
    probed_at: Instant,
    is_paused: bool,
    /// The lane that is claimed from first.
    first: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lane {
    /// Held by another relay, or by none.
    Free,
    /// Released at this time, so that another relay can acquire it.
    Left(Instant),
    /// Acquired but not yet restored. The next attempt to restore it is not before this time.
    Taken(Instant),
    Held,
    /// A surplus lane. It is released when none of its rows are in flight.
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

impl Poller for Holder<'_> {
    const TASK: Task = Task::HoldingLanes;
    const OPERATION: Operation = Operation::ClaimingInOrder;

    async fn step(&mut self) -> Result<Step, Error> {
        let cooldown = self.cooldown.take();
        self.has_cooled_down = cooldown.is_some();
        if let Some(until) = cooldown {
            // The lanes have to be renewed in time, however long `max_delay` is.
            let until = until.min(self.kept_at + self.hold / 3);
            let over = tokio::time::sleep_until(until.into());
            if self.run.stop.run_until_cancelled(over).await.is_none() {
                return Ok(Step::Again);
            }
        }
        self.room().await;
        let step = match self.announced.take() {
            Some((lanes, full_round_at)) if Instant::now() < full_round_at => {
                self.claim_announced(lanes, full_round_at).await
            }
            _ => self.round().await,
        };
        self.is_notified = false;
        if self.waits || self.is_held_back {
            self.cooldown.left_behind();
        }
        step.map(Step::worked)
    }

    async fn idle(&mut self, next: Option<Duration>) -> Idled {
        if self.is_drained() {
            return ControlFlow::Break(Ok(()));
        }
        self.wait_for_work(next).await;
        ControlFlow::Continue(())
    }

    fn recover(&mut self, _: &Error) {
        // The failed statement may have acquired a lane or claimed rows even though its reply was lost.
        for hand in &self.run.hands {
            hand.end(Ending::Lost);
        }
    }
}

impl Holder<'_> {
    /// Waits until there is enough room to make a claim worth its round trip, but not so long that the hold on a lane expires.
    async fn room(&self) {
        let run = self.run;
        let is_full = || {
            !run.in_flight.half_free()
                && !run.hands.iter().all(Hand::is_empty)
                && !run.gate.is_stalled()
        };
        let left = run.stop.run_until_cancelled(run.in_flight.left(is_full));
        let hands_out = |known: &Topic| known.readers == Readers::Several;
        let longest = match self.topics.iter().any(hands_out) {
            // Subscribers on other relays must not wait for this relay's handlers.
            true => BESIDE_OTHERS,
            false => self.hold / 3,
        };
        tokio::select! {
            _ = tokio::time::timeout(longest, left) => {}
            () = run.gate.stalled.notified() => {}
        }
    }

    /// Whether a drain is complete. It does not wait for lanes that other relays hold, or for messages in backoff.
    fn is_drained(&self) -> bool {
        self.run.mode == Mode::Drain
            && !self.is_held_back
            && self
                .run
                .hands
                .iter()
                .all(|hand| hand.is_empty() && hand.ending().is_none())
    }

    /// Keeps renewing the lanes until their in-flight rows are finished.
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

    /// Runs one round: maintains the lanes of every topic, and claims the rows that are due.
    async fn round(&mut self) -> Result<Step, Error> {
        let (connection, cutoff) = (&mut self.connection, &mut self.cutoff);
        self.run.before_claims(connection, cutoff).await?;
        self.keep().await?;
        let _claiming = self.run.setup.claiming().await;
        self.had_turn = self.run.setup.has_turn();
        self.is_held_back = false;
        let mut round = Step::Idle(None);
        let are_lanes_left = self.run.wake.take_lanes_left();
        self.is_notified |= self.run.wake.lanes.take_notified();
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
                    // With many blocked keys the listing is slow and delays other keys, so it runs less often.
                    Some(_) if Instant::now() < known.look_at => {
                        known.looked_at = Some(Instant::now());
                    }
                    _ => self.look(topic).await?,
                }
            }
            let restored = self.restore(topic).await?;
            let claimed = match self.had_turn {
                true => self.claim_due(topic).await?,
                false => Step::Idle(None),
            };
            round = round.and(restored).and(claimed);
        }
        Ok(round)
    }

    /// Waits until there may be new work.
    async fn wait_for_work(&mut self, next: Option<Duration>) {
        // Only a pause lets these keys be listed again. If they expired between rounds, slow rounds would never end.
        for known in &mut self.topics {
            known.in_vain.retain(|_, at| at.elapsed() < self.poll);
        }
        let wait = next.map_or(self.poll, |next| next.min(self.poll));
        let until = Instant::now() + self.cooldown.idle_wait(wait, Instant::now());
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
            () = tokio::time::sleep_until(until.into()) => {}
            reasons = run.wake.lanes.next() => {
                self.is_notified = reasons.is_notified;
                let is_enough = !(reasons.look || waits || self.is_held_back);
                self.announced = is_enough.then_some((reasons.announced, until));
            }
            () = left => {}
            () = run.gate.stalled.notified() => {}
            () = committed(run, &mut self.connection) => {}
        }
        run.activity.busy(Task::HoldingLanes);
    }
}
