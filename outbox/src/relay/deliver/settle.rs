//! Records outcomes, in batches.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use foldhash::fast::RandomState;
use futures_util::FutureExt as _;
use tokio::{sync::mpsc, task::coop::unconstrained};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{in_flight::Ticket, pace::Pace};
use crate::{
    Error,
    lane::LaneKey,
    relay::{
        Run,
        backoff::Backoff,
        connection::{Connection, with_session},
        counts::add,
        health::Operation,
        log_limit::LogLimiter,
    },
    store::{Fault, Limits, Settlement, Verdict},
};

/// The most outcomes in one settle. It matches the most rows in one claim.
pub(super) const SETTLE_BATCH: usize = 1_000;

/// The longest wait for a row lock. One locked row must not stall a whole batch.
const LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// The delay before retrying a row that can't be settled, because another transaction has locked it or a trigger refuses it. Each try
/// can make the other rows wait for the lock timeout, so retries are infrequent.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How often the database may refuse a row's outcome before the relay gives up and lets the lease expire. Reaching this limit takes
/// about one second per refusal.
const MAX_REFUSALS: u32 = 10;

/// Stored instead of an error text that the database refused.
const UNSTORABLE: &str = "the attempt failed; the text of its error could not be stored";

/// The order in which outcomes are recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// Later outcomes may overtake one that can't be recorded yet.
    Any,
    /// Outcomes are recorded in the order of their messages. After a crash, a message is then never redelivered once a later message
    /// of its key has been settled.
    Kept,
}

/// Settles outcomes until `done` is cancelled. Each row stays in flight, and its lease is renewed, until the database acknowledges the
/// settle or the lease ends.
pub(crate) async fn run(
    run: Arc<Run>,
    outcomes: mpsc::UnboundedReceiver<Settlement>,
    order: Order,
    done: CancellationToken,
) {
    let limits = limits(run.setup.config.store_timeout);
    let connection = run.setup.connection(limits);
    let mut settler = Settler {
        run: &run,
        connection,
        outcomes,
        order,
        queue: VecDeque::new(),
        lost: HashSet::new(),
        stuck: Vec::new(),
        backoff: Backoff::default(),
        refusals: LogLimiter::default(),
        pace: Pace::default(),
    };
    // After `done`, no task waits for a settle, so a running settle is dropped along with its connection.
    let _ = done.run_until_cancelled(settler.settle()).await;
    settler.connection.close().await;
}

/// The timeouts for a session that settles.
pub(crate) fn limits(timeout: Duration) -> Limits {
    Limits {
        statement: timeout,
        lock: LOCK_TIMEOUT.min(timeout / 4),
    }
}

struct Settler<'a> {
    run: &'a Run,
    connection: Connection,
    outcomes: mpsc::UnboundedReceiver<Settlement>,
    order: Order,
    queue: VecDeque<Settlement>,
    /// Keys of ordered topics that have lost an outcome. Their delivery will resume at that message.
    lost: HashSet<(&'static str, LaneKey)>,
    /// Rows that could not be settled, each with the time of its next try.
    stuck: Vec<(Instant, Settlement)>,
    backoff: Backoff,
    refusals: LogLimiter,
    pace: Pace,
}

impl Settler<'_> {
    async fn settle(&mut self) {
        loop {
            self.wait().await;
            self.rest().await;
            let now = Instant::now();
            // Retry each stuck row alone, so that it can't fail another batch.
            for settlement in self.due(now) {
                let batch = self.still_held(vec![settlement], now);
                self.settle_batch(batch).await;
            }
            self.gather();
            let batch = self.batch();
            self.pace.begins(batch.len());
            let batch = self.still_held(batch, now);
            self.settle_batch(batch).await;
        }
    }

    /// Waits until there is something to settle.
    async fn wait(&mut self) {
        if !self.queue.is_empty() {
            return;
        }
        let next = self.stuck.iter().map(|(at, _)| *at).min();
        let again = async {
            match next {
                Some(at) => tokio::time::sleep_until(at.into()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Some(settlement) = self.outcomes.recv() => self.queue.push_back(settlement),
            () = again => {}
        }
    }

    /// Waits until the next batch may begin.
    async fn rest(&mut self) {
        self.gather();
        self.pace
            .rest(self.run, &mut self.queue, &mut self.outcomes)
            .await;
    }

    fn gather(&mut self) {
        let mut queue = Vec::from(std::mem::take(&mut self.queue));
        unconstrained(self.outcomes.recv_many(&mut queue, usize::MAX)).now_or_never();
        self.queue = queue.into();
    }

    fn due(&mut self, now: Instant) -> Vec<Settlement> {
        let due = self.stuck.extract_if(.., |(at, _)| *at <= now);
        due.map(|(_, settlement)| settlement).collect()
    }

    fn note(&self, result: Result<(), &Error>) {
        self.run
            .setup
            .health_state
            .note(Operation::Recording, result);
    }

    /// Takes a batch from the queue. No message appears twice in a batch.
    fn batch(&mut self) -> Vec<Settlement> {
        let most = self.queue.len().min(SETTLE_BATCH);
        let ids = self.queue.iter().take(most).map(|next| next.lease.message);
        // The ids are usually ascending, which rules out duplicates without a hash set.
        let rows = match ids.clone().is_sorted_by(|one, next| one < next) {
            true => most,
            false => {
                let mut seen = HashSet::with_capacity_and_hasher(most, RandomState::default());
                ids.take_while(|id| seen.insert(*id)).count()
            }
        };
        match rows == self.queue.len() {
            true => std::mem::replace(&mut self.queue, VecDeque::with_capacity(rows)).into(),
            false => self.queue.drain(..rows).collect(),
        }
    }

    /// Drops the outcomes whose leases ended before they could be recorded. For an ordered topic, also drops the later outcomes of the
    /// same key. Otherwise the lost message would be redelivered after its successors had been settled.
    fn still_held(&mut self, mut batch: Vec<Settlement>, now: Instant) -> Vec<Settlement> {
        let run = self.run;
        self.lost.retain(|(topic, _)| run.begins_anew(topic));
        let tickets = batch.iter().map(Settlement::ticket);
        let mut are_held = run.in_flight.hold(tickets, now).into_iter();
        batch.retain(|settlement| {
            let follows = settlement.place().is_some_and(|at| self.lost.contains(&at));
            let is_held = are_held.next() == Some(true) && !follows;
            if !is_held {
                self.lose(settlement);
            }
            is_held
        });
        batch
    }

    fn lose(&mut self, settlement: &Settlement) {
        self.lost.extend(settlement.place());
        self.run.lost(settlement.ticket(), settlement.topic);
    }

    /// Settles a batch. If the database refuses it, bisects the batch to isolate the row that is the cause.
    async fn settle_batch(&mut self, batch: Vec<Settlement>) {
        let mut batches = vec![batch];
        let mut refused = VecDeque::new();
        while let Some(mut batch) = batches.pop() {
            let Err(error) = self.try_to_settle(&batch).await else {
                continue;
            };
            match (self.connection.fault(&error), batch.len()) {
                (Fault::Connection | Fault::Busy | Fault::Storage, _) => {
                    let later = batches.into_iter().rev().flatten();
                    let batch = batch.into_iter().map(|settlement| Settlement {
                        is_resent: true,
                        ..settlement
                    });
                    self.again(refused.into_iter().chain(batch).chain(later));
                    return self.pause(&error).await;
                }
                (Fault::Locked | Fault::Refused, 2..) => {
                    let half = batch.split_off(batch.len() / 2);
                    batches.extend([half, batch]);
                }
                (Fault::Locked | Fault::Refused, _) if self.order == Order::Kept => {
                    let later = batches.into_iter().rev().flatten();
                    let batch = batch.into_iter().filter_map(|row| self.insist(row, &error));
                    let batch: Vec<_> = batch.collect();
                    self.again(batch.into_iter().chain(later));
                    return tokio::time::sleep(self.backoff.next()).await;
                }
                (Fault::Locked | Fault::Refused, _) => {
                    for settlement in batch {
                        match settlement.plainer() {
                            Some(_) if self.connection.fault(&error) == Fault::Refused => {
                                refused.push_back(settlement);
                            }
                            _ => self.put_off(settlement, &error),
                        }
                    }
                }
            }
        }
        if !refused.is_empty() {
            // The session itself may have been the cause.
            self.connection.close_shared().await;
            self.settle_refused(refused).await;
        }
    }

    /// Queues these outcomes again. If order matters, they go to the front.
    fn again(&mut self, settlements: impl Iterator<Item = Settlement>) {
        match self.order {
            Order::Any => self.queue.extend(settlements),
            Order::Kept => {
                let mut queue: VecDeque<_> = settlements.collect();
                queue.append(&mut self.queue);
                self.queue = queue;
            }
        }
    }

    /// Handles a failed settle that later outcomes have to wait for. Returns the settlement to try next, or `None` once the relay
    /// gives up and lets the lease expire.
    fn insist(&mut self, mut settlement: Settlement, error: &Error) -> Option<Settlement> {
        Operation::Recording.count_failure();
        tracing::warn!(id = %settlement.lease.message, "failed to record an outcome, will retry: {error}");
        if self.connection.fault(error) == Fault::Refused {
            settlement.refusals += 1;
            if let Some(plainer) = settlement.plainer().filter(|_| settlement.refusals > 1) {
                settlement.verdict = plainer;
            }
        }
        if settlement.refusals < MAX_REFUSALS {
            return Some(settlement);
        }
        self.lose(&settlement);
        None
    }

    /// Settles refused outcomes one at a time, on a new session. An outcome that is refused again is replaced by its fallback verdict.
    async fn settle_refused(&mut self, mut refused: VecDeque<Settlement>) {
        while let Some(mut settlement) = refused.pop_front() {
            let tried = self.try_to_settle(std::slice::from_ref(&settlement));
            let Err(error) = tried.await else {
                continue;
            };
            match (self.connection.fault(&error), settlement.plainer()) {
                (Fault::Connection | Fault::Busy | Fault::Storage, _) => {
                    settlement.is_resent = true;
                    self.queue.push_back(settlement);
                    self.queue.extend(refused);
                    return self.pause(&error).await;
                }
                (Fault::Refused, Some(plainer)) => {
                    self.tell(&settlement, &error);
                    settlement.verdict = plainer;
                    refused.push_front(settlement);
                }
                (Fault::Locked | Fault::Refused, _) => self.put_off(settlement, &error),
            }
        }
    }

    async fn try_to_settle(&mut self, batch: &[Settlement]) -> Result<(), Error> {
        if batch.is_empty() {
            return Ok(());
        }
        let settled = with_session!(self.connection, "settling messages", |session| session
            .settle(batch))?;
        self.note(Ok(()));
        self.backoff.reset();
        self.acknowledge(batch, &settled);
        Ok(())
    }

    /// Reports a failure that affects all settles, and backs off.
    async fn pause(&mut self, error: &Error) {
        self.note(Err(error));
        tokio::time::sleep(self.backoff.next()).await;
    }

    fn tell(&self, settlement: &Settlement, error: &Error) {
        Operation::Recording.count_failure();
        if self.refusals.allow("refused outcomes") {
            tracing::warn!(id = %settlement.lease.message, "failed to record an outcome, will retry: {error}");
        }
    }

    /// Schedules another try for a row that can't be settled yet.
    fn put_off(&mut self, mut settlement: Settlement, error: &Error) {
        self.tell(&settlement, error);
        if self.connection.fault(error) == Fault::Refused {
            settlement.refusals += 1;
        }
        if settlement.refusals < MAX_REFUSALS {
            self.stuck
                .push((Instant::now() + RETRY_INTERVAL, settlement));
        } else {
            // Give up, or the row would occupy the relay's capacity forever.
            self.run.lost(settlement.ticket(), settlement.topic);
        }
    }

    fn acknowledge(&self, batch: &[Settlement], settled: &[Uuid]) {
        // Rows are rarely missing, so build the set only when some are.
        let some = (settled.len() < batch.len()).then(|| settled.iter().collect::<HashSet<_>>());
        let was_settled = |settlement: &&Settlement| {
            let message = &settlement.lease.message;
            some.as_ref().is_none_or(|some| some.contains(message))
        };
        let (settled, missing) = batch.iter().partition::<Vec<_>, _>(was_settled);
        let leases = settled.iter().map(|settlement| settlement.ticket());
        let attempts = self.run.in_flight.remove_all(leases);
        for (settlement, attempt) in settled.into_iter().zip(attempts) {
            if let Some(told) = &settlement.told {
                told.tell(false);
            }
            if let Some(number) = attempt {
                self.count(settlement, number);
            }
        }
        for settlement in missing {
            self.miss(settlement);
        }
    }

    /// Counts and reports an outcome that has been recorded.
    fn count(&self, settlement: &Settlement, number: u32) {
        let Settlement {
            lease,
            topic,
            verdict,
            has_expired,
            ..
        } = settlement;
        let counters = &self.run.counters;
        let attempt = || self.run.attempt(lease.message, topic, number);
        let counter = match verdict {
            Verdict::Delivered | Verdict::Kept if *has_expired => {
                self.run.expired(lease.message, topic);
                &counters.expired
            }
            Verdict::Dead { text } | Verdict::DeadInLine { text, .. } if *has_expired => {
                self.run
                    .dead(lease.message, topic, Some(number), text.logged());
                &counters.dead
            }
            Verdict::Delivered | Verdict::Kept | Verdict::Remembered => {
                self.run.delivered(lease.message, topic);
                &counters.delivered
            }
            Verdict::Retry { delay, text } => {
                self.run.failed_once(attempt(), *delay, text.logged());
                self.run.wake.retry_in(*delay);
                &counters.failed
            }
            Verdict::Dead { text } => {
                self.run.failed_for_good(attempt(), text.logged());
                &counters.dead
            }
            Verdict::Postpone { delay, .. } => {
                self.run.wake.retry_in(*delay);
                &counters.given_back
            }
            Verdict::HeldUp { delay, text, .. } => {
                self.run.failed_once(attempt(), *delay, text.logged());
                // The lanes' task may be idle, and has to learn when the key is due.
                self.run.wake.lanes.look();
                &counters.failed
            }
            Verdict::DeadInLine { text, .. } => {
                self.run.failed_for_good(attempt(), text.logged());
                &counters.dead
            }
            Verdict::Behind { .. } if settlement.waits_in_group => return,
            Verdict::Behind { delay: Some(_), .. } => {
                self.run.wake.lanes.look();
                &counters.given_back
            }
            Verdict::Release { .. } | Verdict::Behind { .. } => &counters.given_back,
        };
        add(counter, 1);
    }

    /// Handles a settle that found no row under its fencing token.
    fn miss(&self, settlement: &Settlement) {
        let Settlement {
            lease,
            topic,
            is_resent,
            told,
            ..
        } = settlement;
        if *is_resent || !self.run.in_flight.is_in_tx(settlement.ticket()) {
            return self.run.lost(settlement.ticket(), topic);
        }
        // The handler's own transaction has already settled the row.
        if let Some(told) = told {
            told.tell(true);
        }
        if self.run.in_flight.remove(settlement.ticket()).is_some() {
            self.run.delivered(lease.message, topic);
            add(&self.run.counters.delivered, 1);
        }
    }
}

impl Settlement {
    fn ticket(&self) -> Ticket {
        Ticket {
            lease: self.lease,
            index: self.index,
        }
    }

    /// The message's topic and key, if the topic is ordered.
    fn place(&self) -> Option<(&'static str, LaneKey)> {
        self.key.map(|key| (self.topic, key))
    }

    /// A fallback verdict that the database may accept after it has refused the original.
    fn plainer(&self) -> Option<Verdict> {
        let text = || UNSTORABLE.to_owned().into();
        match &self.verdict {
            Verdict::Retry { delay, text: said } if said.stored() != UNSTORABLE => {
                Some(Verdict::Retry {
                    delay: *delay,
                    text: text(),
                })
            }
            Verdict::Dead { text: said } if said.stored() != UNSTORABLE => {
                Some(Verdict::Dead { text: text() })
            }
            Verdict::HeldUp {
                key,
                delay,
                text: said,
            } if said.stored() != UNSTORABLE => Some(Verdict::HeldUp {
                key: *key,
                delay: *delay,
                text: text(),
            }),
            Verdict::DeadInLine { blocks, text: said } if said.stored() != UNSTORABLE => {
                Some(Verdict::DeadInLine {
                    blocks: *blocks,
                    text: text(),
                })
            }
            // If the row can't be deleted, it may still be possible to mark it as delivered.
            Verdict::Delivered => Some(Verdict::Kept),
            _ => None,
        }
    }
}
