//! The task that holds the lanes of ordered topics and claims from them. This file has its steps and its waits.
//!
//! One *overview* covers the lanes of all topics, and all topics maintain their lanes together. A topic gets statements of its own only if
//! it has due rows, or if a shared statement fails.
//!
//! A failure affects as little as possible. After a failed claim, its lanes or keys are tried one by one, and the one that fails again is
//! backed off. A lost lease restarts one lane. A lost connection restarts all lanes, each as soon as it has nothing in flight.

mod maintain;
mod round;

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc, time::Duration};

use tokio::{sync::oneshot, time::Instant};
use tokio_util::sync::CancellationToken;

use super::{
    claim::LaneClaims,
    deliver::{OrderedDeliveries, keys::TopicState},
    group::GroupClaims,
    held_lanes::HeldLanes,
    holds::TopicLane,
};
use crate::{
    Error,
    relay::{
        Mode,
        connection::until_stopped,
        scheduler::isolation::Claimant,
        state::{activity::Task, admission::Admission, context::RunContext, wake::Wake},
        status::health::Operation,
        task::{
            polling::{self, Idled, Poller, Step},
            watch::Watch,
        },
    },
    row::lane::LANES,
};

/// How long the task waits for room before it runs a round anyway. Fan-out and the reserve need no room.
const LONGEST_WAIT_FOR_ROOM: Duration = Duration::from_millis(100);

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
    let mut holder = LaneHolder {
        run,
        wake,
        held: HeldLanes::new(run, admission, &ordered.topics),
        claims: LaneClaims::new(run, admission, wake, ordered),
        groups: GroupClaims::default(),
        watch: Watch::new(&run.setup, wake),
        polled_at: None,
        apart_until: Instant::now(),
        announced: None,
        round: RoundKind::Usual,
        finished_before_pass: 0,
    };
    let result = until_stopped(done, polling::poll(run, &mut holder, &run.stop)).await;
    // The caller of a drain may have stopped waiting.
    let _ = drained.send(result.unwrap_or(Ok(())));
    let HeldLanes {
        holds, connection, ..
    } = &mut holder.held;
    until_stopped(done, holds.finish(connection)).await;
    holds.leave(connection).await;
    connection.close().await;
}

struct LaneHolder<'r> {
    run: &'r RunContext,
    wake: &'r Wake,
    held: HeldLanes<'r>,
    claims: LaneClaims<'r>,
    groups: GroupClaims,
    watch: Watch<'r>,
    /// When the relay last checked for free lanes and blocked keys.
    polled_at: Option<Instant>,
    /// Until this time, each topic maintains its lanes separately.
    apart_until: Instant,
    /// The lanes from which the next step claims instead of running a full round.
    announced: Option<BTreeSet<TopicLane>>,
    round: RoundKind,
    /// How many messages a drain had finished when it last returned to the keys that it had left.
    finished_before_pass: u64,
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
        if let Some(until) = self.claims.pacing.step_begins() {
            // The lanes have to be renewed in time, however long `max_delay` is.
            let until = until.min(self.held.holds.renewal_due_at());
            let over = tokio::time::sleep_until(until);
            if self.run.stop.run_until_cancelled(over).await.is_none() {
                return Ok(Step::Again);
            }
        }
        self.wait_for_room().await;
        let step = match (self.announced.take(), self.claims.pacing.woken_before) {
            (Some(lanes), Some(full_round_at)) if Instant::now() < full_round_at => {
                self.claim_announced(lanes, full_round_at).await
            }
            _ => {
                let step = self.round().await;
                self.claims.admission.permits.round_ended(Claimant::Ordered);
                step
            }
        };
        self.claims.pacing.step_ended();
        step.map(Step::worked)
    }

    async fn idle(&mut self, next: Option<Duration>) -> Idled {
        if !self.is_drained() {
            self.wait_for_work(next).await;
            return ControlFlow::Continue(());
        }
        let has_released = self.round == RoundKind::Unsettled && self.run.has_released();
        if has_released || self.begin_pass() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(Ok(()))
        }
    }

    fn recover(&mut self, _: &Error) {
        // The failed statement may have acquired a lane or claimed rows even though its reply was lost.
        for topic in 0..self.claims.topics.len() {
            self.held.holds.restart(topic);
        }
    }
}

impl LaneHolder<'_> {
    /// Waits until there is enough room to make a claim worth its round trip.
    async fn wait_for_room(&self) {
        let in_flight = &self.claims.admission.in_flight;
        let OrderedDeliveries { topics, gate, .. } = &**self.claims.ordered;
        let is_full = || {
            !in_flight.capacity().is_half_free()
                && !topics.iter().all(TopicState::is_empty)
                && !gate.is_stalled()
        };
        let left = self.run.stop.run_until_cancelled(in_flight.left(is_full));
        tokio::select! {
            biased;
            _ = tokio::time::timeout(LONGEST_WAIT_FOR_ROOM.min(self.held.holds.hold / 3), left) => {}
            () = gate.stalled.notified() => {}
        }
    }

    /// Whether a drain is complete. It does not wait for lanes that other relays hold, or for messages in backoff.
    fn is_drained(&self) -> bool {
        self.run.mode == Mode::Drain
            && !self.claims.pacing.is_held_back
            && !self.claims.admission.permits.is_waiting(Claimant::Ordered)
            && self
                .claims
                .ordered
                .topics
                .iter()
                .all(TopicState::is_drained)
    }

    /// Makes a drain return to the keys that it has left behind an earlier message of their group. Returns false if there is none, or if
    /// it has finished no message since its last such pass. The earlier messages are then out of its reach.
    fn begin_pass(&mut self) -> bool {
        let counts = self.run.counters.read();
        let finished = counts.delivered + counts.dead + counts.expired;
        let topics = self.claims.ordered.topics.iter();
        std::mem::replace(&mut self.finished_before_pass, finished) < finished
            && topics.map(TopicState::return_to_followers).sum::<usize>() > 0
    }

    /// Waits until there may be new work.
    async fn wait_for_work(&mut self, next: Option<Duration>) {
        let run = self.run;
        let Admission {
            in_flight,
            slots,
            permits,
            ..
        } = self.claims.admission;
        let OrderedDeliveries { topics, gate, .. } = &**self.claims.ordered;
        let poll = self.held.holds.poll;
        // Only a pause lets these keys be listed again. If they expired between rounds, slow rounds would never end.
        for keys in &mut self.held.blocked.topics {
            keys.forget_empty_claims(poll);
        }
        let pacing = &mut self.claims.pacing;
        let wait = next.map_or(poll, |next| next.min(poll));
        let until = Instant::now() + pacing.cooldown.idle_wait(wait, Instant::now());
        pacing.is_held_back |= permits.is_waiting(Claimant::Ordered);
        let is_held_back = pacing.is_held_back;
        let waits = std::mem::take(&mut pacing.waits)
            || (run.mode == Mode::Drain && !is_held_back)
            || topics.iter().any(|state| state.lanes.is_any_stopped());
        let can_resume = |topic: &TopicState| (0..LANES).any(|lane| topic.lanes.can_resume(lane));
        let left = async {
            if waits {
                in_flight
                    .left(|| !in_flight.is_empty() && !topics.iter().any(can_resume))
                    .await
            } else {
                std::future::pending().await
            }
        };
        let holds = &self.held.holds;
        let lane_to_release = async {
            while !holds.has_lane_to_release() {
                in_flight.left(|| !holds.has_lane_to_release()).await;
            }
        };
        if self.round != RoundKind::OutOfTurn && !waits && !is_held_back {
            run.activity.idle(Task::HoldingLanes)
        } else {
            run.activity.busy(Task::HoldingLanes)
        }
        let idle_until = (!waits && !is_held_back).then_some(until);
        tokio::select! {
            biased;
            () = run.stop.cancelled() => {}
            () = run.setup.next_turn(), if self.round == RoundKind::OutOfTurn => {}
            () = tokio::time::sleep_until(until) => {}
            reasons = self.wake.lanes.next() => {
                pacing.is_notified = reasons.is_notified;
                self.announced = (!reasons.look).then_some(reasons.announced);
                pacing.woken_before = idle_until;
            }
            () = left => {}
            () = lane_to_release, if !holds.leaving.is_empty() => {}
            // The calls of other outboxes remove no row from this one's in-flight set.
            () = slots.next_end(), if is_held_back && run.setup.one_of_many.is_some() => {}
            () = permits.available(Claimant::Ordered) => {}
            () = gate.stalled.notified() => {}
            () = self.watch.committed(&mut self.held.connection) => pacing.woken_before = idle_until,
        }
        run.activity.busy(Task::HoldingLanes);
    }
}
