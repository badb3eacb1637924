//! Delivers the messages of an ordered topic: sequentially within a key, and concurrently across keys.
//!
//! A message that fails becomes the head of its key's queue in the table. The key's other in-flight messages are moved into the
//! queue behind it. See [`lane`](crate::row::lane).
//!
//! A key's next message starts as soon as the previous one has succeeded, before that outcome is recorded. Waiting for the record would
//! limit a key to one message for each round trip to the database. The price is that a crash can repeat several messages of a key instead
//! of one. They are repeated in order. A key does wait for the record if its handler has settled the message in its own transaction, or if its
//! next message belongs to another topic of the group.

mod batches;
pub(crate) mod gate;
pub(crate) mod keys;
pub(super) mod start;

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use self::{
    batches::joined,
    gate::{Cleared, Gate},
    keys::{Blocked, InOrder, TopicState},
};
use crate::{
    relay::{
        Mode,
        deliver::{
            Deliveries,
            run_handler::{End, attempt},
            workers::Job,
        },
        state::lanes::Stop,
    },
    router::Work,
    row::lane::LaneKey,
    store::Verdict,
};

/// What the deliveries of ordered topics need beyond those of other topics.
pub(crate) struct OrderedDeliveries {
    pub(super) deliveries: Arc<Deliveries>,
    /// In the order of `Setup::ordered`.
    pub(crate) topics: Vec<TopicState>,
    /// Holds back the messages that have an earlier one in another topic of their order group.
    pub(crate) gate: Gate,
}

impl OrderedDeliveries {
    pub(crate) fn new(deliveries: &Arc<Deliveries>) -> Arc<Self> {
        let topics = 0..deliveries.run.setup.ordered.len();
        let lanes = topics.map(|topic| deliveries.in_flight.lanes(topic));
        Arc::new(Self {
            deliveries: Arc::clone(deliveries),
            topics: lanes.map(TopicState::new).collect(),
            gate: Gate::default(),
        })
    }
}

/// The job of delivering one key's messages, starting with `first`.
pub(crate) struct KeyDelivery {
    pub(super) ordered: Arc<OrderedDeliveries>,
    pub(super) topic: usize,
    pub(super) key: LaneKey,
    pub(super) first: InOrder,
}

impl Job for KeyDelivery {
    fn run(self) -> impl Future<Output = ()> + Send {
        deliver(self.ordered, self.topic, self.key, self.first)
    }
}

/// Starts delivering a row that the test kit has claimed.
#[cfg(feature = "testing")]
pub(in crate::relay) fn spawn_one(
    ordered: &Arc<OrderedDeliveries>,
    topic: usize,
    row: crate::store::OrderedRow,
) {
    let rows = start::lease_all(ordered, topic, vec![row], 1, Instant::now());
    for (key, first) in ordered.topics[topic].add(rows, false) {
        ordered
            .deliveries
            .tasks
            .spawn(deliver(Arc::clone(ordered), topic, key, first));
    }
}

/// Delivers the waiting rows of one key until one fails or none are left.
async fn deliver(all: Arc<OrderedDeliveries>, topic: usize, key: LaneKey, first: InOrder) {
    let run = &all.deliveries.run;
    let ordered = &run.setup.ordered[topic];
    let state = &all.topics[topic];
    let guard = KeyGuard { state, key };
    let mut first = Some(first);
    let is_grouped = run.setup.subscribed.is_grouped(ordered.queue.topic);
    let mut cleared = Cleared::default();
    while let Some(next) = state.next(key, first.take()) {
        let InOrder {
            mut leased,
            claimed_at,
            needs_isolation,
        } = next;
        let work = run.setup.served[leased.route].work;
        let mut held_back = if is_grouped {
            Box::pin(cleared.check(&all, topic, key, &mut leased)).await
        } else {
            None
        };
        if needs_isolation && held_back.is_none() {
            // The message waits in its key's queue, so that the lane's other keys continue.
            state.add_suspect(key);
            held_back = Some(Verdict::Postpone {
                delay: Duration::ZERO,
                why: String::new(),
            });
        }
        let judged = match (held_back, work) {
            (Some(verdict), _) => Some((leased, verdict)),
            (None, Work::Many(callee)) => joined(&all, topic, leased, callee, claimed_at).await,
            (None, Work::One(start)) => match attempt(&mut leased, start, claimed_at).await {
                End::Verdict(verdict) => Some((leased, verdict)),
                End::LeaseLost => None,
            },
        };
        // If the lease was lost, the relay restarts the lane.
        let Some((leased, verdict)) = judged else {
            continue;
        };
        let (verdict, blocked) = match verdict {
            Verdict::Retry { delay, text } => {
                let until = Instant::now().checked_add(delay);
                let until = until.map_or(Blocked::ByDeadLetter, Blocked::Until);
                (Verdict::Blocked { key, delay, text }, Some(until))
            }
            Verdict::Dead { text } if !ordered.passes => (
                Verdict::DeadOrdered {
                    blocks: Some(key),
                    text,
                },
                Some(Blocked::ByDeadLetter),
            ),
            Verdict::Dead { text } => {
                // The message may have failed before and come from its key's queue, where it would block later messages. Store it in
                // the lane.
                (Verdict::DeadOrdered { blocks: None, text }, None)
            }
            Verdict::Postpone { delay, .. } => {
                if leased.crashes > 0 && !needs_isolation && !leased.waits_in_group {
                    state.clear_suspect(key, leased.row.id);
                }
                if needs_isolation || run.awaits_trial(&run.setup.served[leased.route]) {
                    state.note_postponed();
                }
                // Block the key for that time, so that the next trial takes another key. Only this one may be failing.
                let verdict = Verdict::Behind {
                    key,
                    attempts: leased.row.attempts.saturating_sub(1),
                    delay: Some(delay),
                };
                (verdict, Some(Blocked::Until(Instant::now() + delay)))
            }
            Verdict::PostponedByHandler { delay, .. } => {
                if run.mode == Mode::Drain {
                    state.leave_blocked(key, false);
                }
                let until = Instant::now().checked_add(delay);
                (
                    verdict,
                    Some(until.map_or(Blocked::ByDeadLetter, Blocked::Until)),
                )
            }
            Verdict::Release { .. } => {
                // The message keeps its position, and so do all messages behind it.
                state.lanes.stop(key.lane(), Stop::Released);
                (leased.release(), None)
            }
            done => (done, None),
        };
        let Some(until) = blocked else {
            leased.settle(verdict);
            continue;
        };
        if !leased.lease.is_in_tx() {
            state.block(key, until, Some((leased, verdict)));
            break;
        }
        // The key's rows in other topics must wait until it is blocked here.
        let _place = leased.place.clone();
        // Only the table shows whether the handler's own transaction committed.
        if leased.settle_unless_committed(verdict).await == Some(false) {
            state.block(key, until, None);
            break;
        }
    }
    // The key's entry is already removed, and a row that arrives later starts a new delivery. The guard must not remove that one's
    // entry.
    std::mem::forget(guard);
}

/// Guards the delivery of a key. If the delivery panics or is dropped with its runtime, the key's waiting rows count as lost.
struct KeyGuard<'h> {
    state: &'h TopicState,
    key: LaneKey,
}

impl Drop for KeyGuard<'_> {
    fn drop(&mut self) {
        self.state.abandon(self.key);
    }
}
