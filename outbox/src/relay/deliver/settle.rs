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

use super::in_flight::Ticket;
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

/// As many as a claim brings.
const SETTLE_BATCH: usize = 1_000;

/// While so many more rows are in flight, their outcomes are worth a wait.
const WORTH_A_WAIT: usize = SETTLE_BATCH / 4;

/// Settles that follow each other begin so far apart, since each costs the database a transaction; unless a
/// batch is full, or the claims wait for room.
const SETTLE_INTERVAL: Duration = Duration::from_millis(2);

/// The longest wait for the lock of a row: one that is locked must not hold up a batch.
const LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// How long a row that can't be settled now (another transaction has it locked, or a trigger refuses it) waits
/// for its next try. Each try may cost the others the wait for its lock, so it is not too often.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How often the database may refuse a row's outcome, which takes about as many seconds, before the
/// row is left to its lease.
const MAX_REFUSALS: u32 = 10;

/// Stands in the error column where the error's own text was refused by the database.
const UNSTORABLE: &str = "the attempt failed; the text of its error could not be stored";

/// In which order outcomes reach the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// One that can't be recorded now lets the others pass.
    Any,
    /// In that of their messages: after a crash, none is delivered again behind one that is done.
    Kept,
}

/// Settles outcomes until `done`. Each row stays in flight, and so is renewed, until the
/// database has acknowledged its settle or its lease is over.
pub(crate) async fn run<S: Send + Sync + 'static>(
    run: Arc<Run<S>>,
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
        next_at: Instant::now(),
    };
    // After `done` no task waits for a settle: one that is under way is dropped with its connection.
    let _ = done.run_until_cancelled(settler.settle()).await;
    settler.connection.close().await;
}

/// The limits of a session that settles.
pub(crate) fn limits(timeout: Duration) -> Limits {
    Limits {
        statement: timeout,
        lock: LOCK_TIMEOUT.min(timeout / 4),
    }
}

struct Settler<'a, S: 'static> {
    run: &'a Run<S>,
    connection: Connection,
    outcomes: mpsc::UnboundedReceiver<Settlement>,
    order: Order,
    queue: VecDeque<Settlement>,
    /// Keys of ordered topics that are handled again from a message on whose outcome was lost.
    lost: HashSet<(&'static str, LaneKey)>,
    /// Rows that could not be settled, each with the time of its next try.
    stuck: Vec<(Instant, Settlement)>,
    backoff: Backoff,
    refusals: LogLimiter,
    /// When the next batch may begin.
    next_at: Instant,
}

impl<S: Send + Sync + 'static> Settler<'_, S> {
    async fn settle(&mut self) {
        loop {
            self.wait().await;
            self.rest().await;
            let now = Instant::now();
            // A row that was stuck is tried alone: it must not spoil a batch again.
            for settlement in self.due(now) {
                let batch = self.still_held(vec![settlement], now);
                self.settle_batch(batch).await;
            }
            self.gather();
            let batch = self.batch();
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

    async fn rest(&mut self) {
        self.gather();
        if self.queue.len() < SETTLE_BATCH && self.run.in_flight.half_free() {
            if self.run.in_flight.len() >= self.queue.len() + WORTH_A_WAIT {
                self.next_at = Instant::now() + SETTLE_INTERVAL;
            }
            tokio::time::sleep_until(self.next_at.into()).await;
        }
        self.next_at = Instant::now() + SETTLE_INTERVAL;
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

    /// Takes a batch off the queue, in which no row stands twice.
    fn batch(&mut self) -> Vec<Settlement> {
        let most = self.queue.len().min(SETTLE_BATCH);
        let ids = self.queue.iter().take(most).map(|next| next.lease.message);
        // Most often they rise.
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

    /// A settle that could not reach the database in time is over, like its lease. So are those of the next messages of
    /// its key, if there is an order: without them it would be handled again after them.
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

    /// Settles a batch; one that is refused is halved until the row that is to blame stands alone.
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
            // The session itself may have been to blame.
            self.connection.close_shared().await;
            self.settle_refused(refused).await;
        }
    }

    /// Settles these later: first of all, if there is an order.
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

    /// What is tried next for a row that the others behind it have to wait for; `None` once it is left to its lease.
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

    /// Settles rows one by one whose outcomes were refused, on another session. What that one refuses as well, it gets in
    /// plainer words.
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

    /// Nothing can be settled now.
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

    /// This row can't be settled now.
    fn put_off(&mut self, mut settlement: Settlement, error: &Error) {
        self.tell(&settlement, error);
        if self.connection.fault(error) == Fault::Refused {
            settlement.refusals += 1;
        }
        if settlement.refusals < MAX_REFUSALS {
            self.stuck
                .push((Instant::now() + RETRY_INTERVAL, settlement));
        } else {
            // Held any longer, it would take up room for ever.
            self.run.lost(settlement.ticket(), settlement.topic);
        }
    }

    fn acknowledge(&self, batch: &[Settlement], settled: &[Uuid]) {
        // Hardly ever one is missing.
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

    /// The outcome of this attempt is in the table.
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
            Verdict::Delivered | Verdict::Kept => {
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
                &counters.failed
            }
            Verdict::DeadInLine { text, .. } => {
                self.run.failed_for_good(attempt(), text.logged());
                &counters.dead
            }
            Verdict::Release { .. } | Verdict::Behind { .. } => &counters.given_back,
        };
        add(counter, 1);
    }

    /// The table had no such row under this lease.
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
        // The transaction of its own handler has taken the row along.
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

    /// Its topic and key, if there is an order.
    fn place(&self) -> Option<(&'static str, LaneKey)> {
        self.key.map(|key| (self.topic, key))
    }

    /// What a database may store that refuses the verdict as it is.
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
                line,
                delay,
                text: said,
            } if said.stored() != UNSTORABLE => Some(Verdict::HeldUp {
                line: line.clone(),
                delay: *delay,
                text: text(),
            }),
            Verdict::DeadInLine { line, text: said } if said.stored() != UNSTORABLE => {
                Some(Verdict::DeadInLine {
                    line: line.clone(),
                    text: text(),
                })
            }
            // A row that can't be deleted can perhaps be marked.
            Verdict::Delivered => Some(Verdict::Kept),
            _ => None,
        }
    }
}
