//! The task that holds the lanes of ordered topics and claims from them.
//!
//! Relays coordinate lanes only through the table. After acquiring a lane, a relay first *restores* it: it waits until the previous
//! holder's leases have expired, and makes the rows that were left claimed pending again. Whenever the relay cannot be sure of a
//! lane's state, for example after it lost a lease, it *restarts* the lane by restoring it in the same way.

mod balance;
mod batches;
mod blocked;
pub(super) mod deliver;
mod fan_out;
mod fetch;
pub(super) mod group;
mod hold;
pub(super) mod keys;
mod listing;
mod maintain;
mod overview;
mod probe;
mod room;
mod stalls;
mod start;
mod topic;
mod watermark;

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc, time::Duration};

use tokio::{sync::oneshot, time::Instant};
use tokio_util::sync::CancellationToken;

use self::{
    deliver::{KeyDelivery, OrderedDeliveries},
    fan_out::Readers,
    group::Group,
    keys::TopicState,
    topic::{ClaimedBy, Lane, Topic},
};
use super::{
    Mode,
    connection::{Connection, until_stopped},
    deliver::workers::Workers,
    scheduler::{
        backoff::Backoffs,
        cooldown::{Cooldown, LANE_COOLDOWN},
        isolation::Claimant,
    },
    state::{activity::Task, admission::Admission, context::RunContext, wake::Wake},
    status::health::Operation,
    support::{breaks::Expected, log_limit::LogLimiter},
    task::{
        polling::{self, Idled, Poller, Step, before_claims},
        watch::Watch,
    },
};
use crate::{
    Error,
    row::lane::LANES,
    store::{DbTime, Fault, Limits},
};

/// Maximum time that a relay holds a lane without renewing it. The hold is also never longer than a lease, since both delay the next
/// holder.
const LONGEST_HOLD: Duration = Duration::from_secs(10);

/// How long the task waits for room before it runs a round anyway. Fan-out and the reserve need no room.
const LONGEST_WAIT_FOR_ROOM: Duration = Duration::from_millis(100);

/// How long a statement waits for a row lock. All ordered topics wait with it.
const LOCK_TIMEOUT: Duration = Duration::from_millis(250);

/// Holds lanes until the run is stopped and none of their rows are in flight, or until `done` is cancelled. A drain reports on
/// `drained` when nothing is left to claim.
pub(in crate::relay) async fn run(
    run: &RunContext,
    admission: &Admission,
    wake: &Wake,
    ordered: &Arc<OrderedDeliveries>,
    done: &CancellationToken,
    drained: oneshot::Sender<Result<(), Error>>,
) {
    let config = &run.setup.config;
    let topics = run.setup.ordered.iter().map(|_| Topic::new(&run.setup));
    let hold = config.lease.min(LONGEST_HOLD);
    let mut limits = Limits::from(config.store_timeout);
    // A drain would not come back to a locked row.
    if run.mode == Mode::Serve {
        limits.lock = LOCK_TIMEOUT.min(config.store_timeout / 4);
    }
    let mut holder = LaneHolder {
        run,
        admission,
        wake,
        ordered,
        hold,
        poll: config.poll_interval.min(hold / 3),
        connection: run.connection(limits).reporting_moves(),
        watch: Watch::new(&run.setup, wake),
        backoffs: Backoffs::default(),
        first_topic: 0,
        first_group: 0,
        groups_go_first: false,
        apart_until: Instant::now(),
        topics: topics.collect(),
        groups: Vec::new(),
        keys: Workers::new(&ordered.deliveries.tasks),
        renewed_at: Instant::now(),
        next_renewal: None,
        locked_since: None,
        polled_at: None,
        counted_at: None,
        shared_failures: LogLimiter::default(),
        cutoff: None,
        cooldown: run.setup.cooldown(LANE_COOLDOWN),
        has_cooled_down: false,
        claimed_in_step: 0,
        is_notified: false,
        announced: None,
        woken_before: None,
        waits: false,
        is_held_back: false,
        round: RoundKind::Usual,
    };
    holder.expect_renewal();
    let result = until_stopped(done, polling::poll(run, &mut holder, &run.stop))
        .await
        .unwrap_or(Ok(()));
    // The caller of a drain may have stopped waiting.
    let _ = drained.send(result);
    until_stopped(done, holder.finish()).await;
    holder.leave().await;
    holder.connection.close().await;
}

struct LaneHolder<'r> {
    run: &'r RunContext,
    admission: &'r Admission,
    wake: &'r Wake,
    ordered: &'r Arc<OrderedDeliveries>,
    /// How long the hold on a lane lasts. It is renewed after a third of this time.
    hold: Duration,
    /// How often the relay checks for free lanes and for keys that have been unblocked.
    poll: Duration,
    connection: Connection,
    watch: Watch<'r>,
    topics: Vec<Topic>,
    groups: Vec<Group>,
    /// The topics whose last turn failed.
    backoffs: Backoffs<usize>,
    /// The topic that has the first turn in the next round.
    first_topic: usize,
    first_group: usize,
    /// The last rows were claimed in a topic's own turn, so the groups get the next room.
    groups_go_first: bool,
    /// Until this time, each topic maintains its lanes separately.
    apart_until: Instant,
    /// The keys whose messages are queued for delivery.
    keys: Arc<Workers<KeyDelivery>>,
    /// The time from which the interval to the next renewal counts.
    renewed_at: Instant,
    /// Makes handlers that block their threads pause while the next renewal is late.
    next_renewal: Option<Expected<'r>>,
    /// When the relay last checked for free lanes and blocked keys.
    polled_at: Option<Instant>,
    /// The time of the view from which it has derived its shares.
    counted_at: Option<Instant>,
    shared_failures: LogLimiter,
    /// Since when a lock on a lane's row has made the renewals fail.
    locked_since: Option<Instant>,
    /// A drain claims only rows that were due at this time, by the database's clock.
    cutoff: Option<DbTime>,
    cooldown: Cooldown,
    /// The current step began with a cooldown.
    has_cooled_down: bool,
    /// The rows that the current step has claimed from lanes.
    claimed_in_step: usize,
    /// A publisher sent a notification before this round.
    is_notified: bool,
    /// The lanes from which the next step claims instead of running a full round.
    announced: Option<BTreeSet<(usize, usize)>>,
    /// The current step interrupted an idle wait for new rows, which would have ended at this time.
    woken_before: Option<Instant>,
    /// Some work can continue only after in-flight rows have been settled.
    waits: bool,
    /// A handler's limits currently prevent more rows from starting.
    is_held_back: bool,
    round: RoundKind,
}

/// The condition under which the last round began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RoundKind {
    Usual,
    /// Another outbox had the turn, so the round did not claim.
    OutOfTurn,
    /// A drain had rows of ordered topics in flight, whose outcomes the round may have missed.
    Unsettled,
}

impl Poller for LaneHolder<'_> {
    const TASK: Task = Task::HoldingLanes;
    const OPERATION: Operation = Operation::ClaimingInOrder;

    async fn step(&mut self) -> Result<Step, Error> {
        let cooldown = self.cooldown.take();
        self.has_cooled_down = cooldown.is_some();
        self.claimed_in_step = 0;
        if let Some(until) = cooldown {
            // The lanes have to be renewed in time, however long `max_delay` is.
            let until = until.min(self.renewed_at + self.hold / 3);
            let over = tokio::time::sleep_until(until);
            if self.run.stop.run_until_cancelled(over).await.is_none() {
                return Ok(Step::Again);
            }
        }
        self.room().await;
        let step = match (self.announced.take(), self.woken_before) {
            (Some(lanes), Some(full_round_at)) if Instant::now() < full_round_at => {
                self.claim_announced(lanes, full_round_at).await
            }
            _ => {
                let step = self.round().await;
                self.admission.permits.round_ended(Claimant::Ordered);
                step
            }
        };
        self.is_notified = false;
        self.woken_before = None;
        if self.waits || self.is_held_back {
            self.cooldown.left_behind();
        }
        step.map(Step::worked)
    }

    async fn idle(&mut self, next: Option<Duration>) -> Idled {
        if !self.is_drained() {
            self.wait_for_work(next).await;
        } else if !(self.round == RoundKind::Unsettled && self.run.has_released()) {
            return ControlFlow::Break(Ok(()));
        }
        ControlFlow::Continue(())
    }

    fn recover(&mut self, _: &Error) {
        // The failed statement may have acquired a lane or claimed rows even though its reply was lost.
        (0..self.topics.len()).for_each(|topic| self.restart(topic));
    }
}

impl LaneHolder<'_> {
    /// Waits until there is enough room to make a claim worth its round trip.
    async fn room(&self) {
        let run = self.run;
        let is_full = || {
            !self.admission.in_flight.capacity().is_half_free()
                && !self.ordered.topics.iter().all(TopicState::is_empty)
                && !self.ordered.gate.is_stalled()
        };
        let left = run
            .stop
            .run_until_cancelled(self.admission.in_flight.left(is_full));
        tokio::select! {
            biased;
            _ = tokio::time::timeout(LONGEST_WAIT_FOR_ROOM.min(self.hold / 3), left) => {}
            () = self.ordered.gate.stalled.notified() => {}
        }
    }

    /// Whether a drain is complete. It does not wait for lanes that other relays hold, or for messages in backoff.
    fn is_drained(&self) -> bool {
        self.run.mode == Mode::Drain
            && !self.is_held_back
            && !self.admission.permits.is_waiting(Claimant::Ordered)
            && self.ordered.topics.iter().all(TopicState::is_drained)
    }

    /// Runs one round: maintains the lanes of every topic, and claims the rows that are due.
    async fn round(&mut self) -> Result<Step, Error> {
        let (connection, cutoff) = (&mut self.connection, &mut self.cutoff);
        before_claims(self.run, connection, cutoff).await?;
        self.renew_lanes().await?;
        let _claiming = self.run.setup.claiming().await;
        self.round = if !self.run.setup.has_turn() {
            RoundKind::OutOfTurn
        } else if self.run.mode == Mode::Drain
            && !self.ordered.topics.iter().all(TopicState::is_empty)
        {
            RoundKind::Unsettled
        } else {
            RoundKind::Usual
        };
        self.is_held_back = false;
        let are_lanes_left = self.wake.take_lanes_left();
        self.is_notified |= self.wake.lanes.take_notified();
        (0..self.topics.len()).for_each(|topic| self.resume_lanes(topic));
        let (began, first) = (Instant::now(), self.first_topic);
        // A topic whose turn failed may have missed a poll.
        let is_retried =
            |topic| self.backoffs.has_failed(topic) && self.backoffs.is_due(topic, began);
        let is_poll = are_lanes_left
            || (0..self.topics.len()).any(is_retried)
            || self.polled_at.is_none_or(|at| at + self.poll <= began);
        let maintained = Box::pin(self.prepare(is_poll)).await?;
        let mut round = maintained.unwrap_or(Step::Idle(None));
        let groups_go_first = self.groups_go_first;
        if groups_go_first {
            round = round.and(Box::pin(self.claim_groups()).await?);
        }
        for topic in (first..self.topics.len()).chain(0..first) {
            let turn_began = Instant::now();
            if self.run.stop.is_cancelled() {
                break;
            }
            if !self.backoffs.is_due(topic, turn_began) {
                continue;
            }
            let is_maintained = maintained.is_some() && !self.backoffs.has_failed(topic);
            match self.turn(topic, is_poll, is_maintained).await {
                Ok(step) => {
                    self.backoffs.retain(|failed| *failed != topic);
                    let backoffs = &self.topics[topic].backoffs;
                    if backoffs.is_empty() {
                        let (health, name) = (
                            &self.run.setup.health_state,
                            self.run.setup.ordered[topic].name,
                        );
                        for operation in [
                            Operation::ClaimingTopic(name),
                            Operation::FanningOutTopic(name),
                        ] {
                            health.note(operation, Ok::<_, Error>(()));
                        }
                    }
                    round = round.and(step).or_at(backoffs.next_after(began));
                }
                Err(error) => {
                    self.first_topic = (topic + 1) % self.topics.len();
                    if self.confine(topic, error, self.backoffs.has_failed(topic))? != Fault::Locked
                    {
                        self.restart(topic);
                    }
                    self.backoffs
                        .failed(&[topic], turn_began.elapsed(), Instant::now());
                    self.renew_lanes().await?;
                }
            }
        }
        if !groups_go_first {
            round = round.and(Box::pin(self.claim_groups()).await?);
        }
        if is_poll {
            self.polled_at = Some(Instant::now());
        }
        let next_poll = self.polled_at.map(|at| at + self.poll);
        Ok(round
            .or_at(self.backoffs.next_after(began))
            .or_at(next_poll))
    }

    /// Sends the statements that all topics share. Returns the result of [`maintain_all`](Self::maintain_all).
    async fn prepare(&mut self, is_poll: bool) -> Result<Option<Step>, Error> {
        self.topics.iter_mut().for_each(|holding| {
            (holding.overview, holding.claimed_by) = (None, ClaimedBy::OwnTurn)
        });
        if self.groups.is_empty() {
            self.groups = Group::all(self.ordered, self.admission, &mut self.topics);
        }
        // A drain takes every free lane, and counts each waiting key as unfinished.
        let is_routine = is_poll && self.run.mode == Mode::Serve;
        if is_routine {
            self.read_overview(true).await?;
        }
        let maintained = self.maintain_all(is_poll).await?;
        if self.run.mode == Mode::Drain {
            // The overview shows that a group is empty even if there is no room for a claim.
            self.read_overview(false).await?;
        }
        self.merge_groups();
        if is_routine {
            self.find_waiting_predecessors().await?;
        } else if self.run.mode == Mode::Serve {
            self.read_overview(false).await?;
        }
        if maintained.is_some() {
            self.choose_singles();
        }
        Ok(maintained)
    }

    /// Whether the whole task has to recover from this error.
    fn affects_all(&self, error: &Error) -> bool {
        matches!(
            self.connection.fault(error),
            Fault::Connection | Fault::Busy
        )
    }

    /// Reports the failure of a topic's statement. Returns the error if the whole task has to recover from it.
    fn confine(&self, topic: usize, error: Error, is_repeated: bool) -> Result<Fault, Error> {
        let fault = self.connection.fault(&error);
        if self.run.mode == Mode::Drain && fault == Fault::Refused {
            self.run.fail_at_the_end(error);
            return Ok(fault);
        }
        if self.run.mode == Mode::Drain || self.affects_all(&error) {
            return Err(error);
        }
        // Relays and operators lock lanes briefly all the time.
        if fault != Fault::Locked || is_repeated {
            let name = self.run.setup.ordered[topic].name;
            let operation = match self.topics[topic].readers {
                Readers::Several => Operation::FanningOutTopic(name),
                _ => Operation::ClaimingTopic(name),
            };
            self.run.setup.health_state.note(operation, Err(error));
        }
        Ok(fault)
    }

    /// Claims the due rows of one topic. First maintains its lanes, unless that is done.
    async fn turn(
        &mut self,
        topic: usize,
        is_poll: bool,
        is_maintained: bool,
    ) -> Result<Step, Error> {
        self.ordered.topics[topic].forget_postponed();
        // With many topics or a distant database, a round can take longer than a hold lasts.
        self.renew_lanes().await?;
        let restored = match is_maintained {
            true => Step::Idle(None),
            false => Box::pin(self.maintain(&[topic], is_poll)).await?,
        };
        // Such a run may end before its next poll.
        let is_brief = self.run.mode == Mode::Drain || self.run.setup.one_of_many.is_some();
        if is_poll && !is_brief {
            self.check_stalls(topic).await?;
        }
        if !self.is_served(topic) {
            self.topics[topic].backoffs = Backoffs::default();
            return Ok(Step::Idle(None));
        }
        if self.round == RoundKind::OutOfTurn {
            return Ok(restored);
        }
        let step = restored.and(self.claim_due(topic).await?);
        let is_idle = matches!(step, Step::Idle(_))
            && self.topics[topic].claimed_by != ClaimedBy::Single
            && self.ordered.topics[topic].is_empty();
        // This claim may have ended a reported stall, and may be the last one of the run.
        let is_degraded = !self.run.setup.health_state.is_well();
        if is_brief
            && (is_idle || is_degraded || (is_poll && self.polled_at.is_some()))
            && !self.run.setup.config.is_in_test_kit
        {
            self.topics[topic].stalls.skip_waiting();
            Box::pin(self.check_stalls(topic)).await?;
        }
        Ok(step)
    }

    /// Whether the relay may claim from this lane.
    fn is_open(&self, topic: usize, lane: usize) -> bool {
        self.topics[topic].lanes[lane] == Lane::Held
            && self.ordered.topics[topic].lanes.stopped(lane).is_none()
    }

    /// Waits until there may be new work.
    async fn wait_for_work(&mut self, next: Option<Duration>) {
        // Only a pause lets these keys be listed again. If they expired between rounds, slow rounds would never end.
        for holding in &mut self.topics {
            holding
                .empty_claims
                .retain(|_, at| at.elapsed() < self.poll);
        }
        let wait = next.map_or(self.poll, |next| next.min(self.poll));
        let until = Instant::now() + self.cooldown.idle_wait(wait, Instant::now());
        let run = self.run;
        self.is_held_back |= self.admission.permits.is_waiting(Claimant::Ordered);
        let can_resume = |topic: &TopicState| (0..LANES).any(|lane| topic.lanes.can_resume(lane));
        let waits = std::mem::take(&mut self.waits)
            || (run.mode == Mode::Drain && !self.is_held_back)
            || self
                .ordered
                .topics
                .iter()
                .any(|state| state.lanes.is_any_stopped());
        let left = async {
            match waits {
                true => {
                    self.admission
                        .in_flight
                        .left(|| {
                            !self.admission.in_flight.is_empty()
                                && !self.ordered.topics.iter().any(can_resume)
                        })
                        .await
                }
                false => std::future::pending().await,
            }
        };
        match self.round != RoundKind::OutOfTurn && !waits && !self.is_held_back {
            true => run.activity.idle(Task::HoldingLanes),
            false => run.activity.busy(Task::HoldingLanes),
        }
        let idle_until = (!waits && !self.is_held_back).then_some(until);
        tokio::select! {
            biased;
            () = run.stop.cancelled() => {}
            () = run.setup.next_turn(), if self.round == RoundKind::OutOfTurn => {}
            () = tokio::time::sleep_until(until) => {}
            reasons = self.wake.lanes.next() => {
                self.is_notified = reasons.is_notified;
                self.announced = (!reasons.look).then_some(reasons.announced);
                self.woken_before = idle_until;
            }
            () = left => {}
            // The calls of other outboxes remove no row from this one's in-flight set.
            () = self.admission.slots.next_end(), if self.is_held_back && run.setup.one_of_many.is_some() => {}
            () = self.admission.permits.available(Claimant::Ordered) => {}
            () = self.ordered.gate.stalled.notified() => {}
            () = self.watch.committed(&mut self.connection) => self.woken_before = idle_until,
        }
        run.activity.busy(Task::HoldingLanes);
    }
}
