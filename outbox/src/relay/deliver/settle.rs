//! Records outcomes, in batches.
//!
//! The outcomes of an ordered key are recorded in the order of its messages. After a crash, a message is then never redelivered once a
//! later one has been settled. An outcome that can't be recorded is *parked*, together with the later ones of its key.

use std::{
    collections::{HashSet, VecDeque},
    time::Duration,
};

use foldhash::fast::RandomState;
use futures_util::FutureExt as _;
use tokio::{sync::mpsc, task::coop::unconstrained, time::Instant};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    pace::Pace,
    report::{RecordedBy, Reporter},
};
use crate::{
    Error,
    relay::{
        connection::{Connection, until_stopped, with_session, with_short_lock_wait},
        scheduler::backoff::Backoff,
        setup::Setup,
        state::{
            context::RunContext,
            in_flight::{InFlight, Ticket},
            lanes::Stop,
        },
        status::health::Operation,
        support::log_limit::LogLimiter,
    },
    row::{lane::LaneKey, postponed::POSTPONED},
    store::{Fault, Settlement, Verdict},
};

/// The most outcomes in one settle. It matches the most rows in one claim.
pub(super) const SETTLE_BATCH: usize = 1_000;

/// The delay before retrying a row that can't be settled, because another transaction has locked it or a trigger refuses it. Each try
/// can make the other rows wait for the lock timeout, so retries are infrequent.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How often the database may refuse a row's outcome before the relay gives up and lets the lease expire. Reaching this limit takes
/// about one second per refusal.
const MAX_REFUSALS: u32 = 10;

/// Stored instead of an error text that the database refused.
const UNSTORABLE: &str = "the attempt failed; the text of its error could not be stored";

/// Settles outcomes until `done` is cancelled. Each row stays in flight, and its lease is renewed, until the database acknowledges the
/// settle or the lease ends.
pub(crate) async fn run(
    run: &RunContext,
    in_flight: &InFlight,
    reporter: &Reporter,
    outcomes: mpsc::UnboundedReceiver<Settlement>,
    done: &CancellationToken,
) {
    let connection = run.connection(with_short_lock_wait(run.setup.config.store_timeout));
    let mut settler = Settler {
        run,
        in_flight,
        reporter,
        connection,
        outcomes,
        queue: VecDeque::new(),
        lost: HashSet::new(),
        parked: Vec::new(),
        has_failed: false,
        backoff: Backoff::default(),
        refusals: LogLimiter::default(),
        pace: Pace::default(),
    };
    let _ = until_stopped(done, settler.settle()).await;
    settler.connection.close().await;
}

struct Settler<'a> {
    run: &'a RunContext,
    in_flight: &'a InFlight,
    reporter: &'a Reporter,
    connection: Connection,
    outcomes: mpsc::UnboundedReceiver<Settlement>,
    queue: VecDeque<Settlement>,
    /// Keys of ordered topics that have lost an outcome. Their delivery will resume at that message.
    lost: HashSet<(&'static str, LaneKey)>,
    parked: Vec<Parked>,
    /// The last settle failed as a whole, so the next batch does not mix ordered and unordered outcomes.
    has_failed: bool,
    backoff: Backoff,
    refusals: LogLimiter,
    pace: Pace,
}

/// An outcome that could not be recorded, followed by the later ones of its key.
struct Parked {
    retry_at: Instant,
    first: Settlement,
    later: Vec<Settlement>,
}

impl Settler<'_> {
    async fn settle(&mut self) {
        loop {
            self.wait().await;
            self.rest().await;
            // One at a time, because each retry can make the other outcomes wait for a lock.
            if self
                .parked
                .first()
                .is_some_and(|parked| parked.retry_at <= Instant::now())
            {
                let Parked { first, later, .. } = self.parked.remove(0);
                self.requeue(later);
                self.settle_batch(vec![first]).await;
            }
            self.gather();
            let batch = self.batch();
            self.pace.begins(batch.len());
            self.settle_batch(batch).await;
        }
    }

    /// Waits until there is something to settle.
    async fn wait(&mut self) {
        if !self.queue.is_empty() {
            return;
        }
        // The outcomes of a failed settle may have been dropped with their leases, and no success would then clear the failure.
        self.note(Ok(()));
        let next = self.parked.first().map(|parked| parked.retry_at);
        let again = async {
            match next {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            Some(settlement) = self.outcomes.recv() => self.queue.push_back(settlement),
            () = again => {}
        }
    }

    /// Waits until the next batch may begin.
    async fn rest(&mut self) {
        self.gather();
        self.pace
            .rest(
                self.run,
                self.in_flight,
                &mut self.queue,
                &mut self.outcomes,
            )
            .await;
    }

    fn gather(&mut self) {
        let mut queue = Vec::from(std::mem::take(&mut self.queue));
        unconstrained(self.outcomes.recv_many(&mut queue, usize::MAX)).now_or_never();
        self.queue = queue.into();
    }

    fn note(&self, result: Result<(), &Error>) {
        self.run
            .setup
            .health_state
            .note(Operation::Recording, result);
    }

    /// Takes a batch from the queue. No message appears twice in a batch.
    fn batch(&mut self) -> Vec<Settlement> {
        let mut most = self.queue.len().min(SETTLE_BATCH);
        if std::mem::take(&mut self.has_failed) {
            let is_like_first =
                |settlement: &&Settlement| settlement.key.is_some() == self.queue[0].key.is_some();
            most = self
                .queue
                .iter()
                .take(most)
                .take_while(is_like_first)
                .count();
        }
        let ids = self.queue.iter().take(most).map(|next| next.lease.message);
        // The ids are usually ascending, which rules out duplicates without a hash set.
        let rows = if ids.clone().is_sorted_by(|one, next| one < next) {
            most
        } else {
            let mut seen = HashSet::with_capacity_and_hasher(most, RandomState::default());
            ids.take_while(|id| seen.insert(*id)).count()
        };
        if rows == self.queue.len() {
            std::mem::replace(&mut self.queue, VecDeque::with_capacity(rows)).into()
        } else {
            self.queue.drain(..rows).collect::<Vec<_>>()
        }
    }

    /// Drops the outcomes whose leases ended before they could be recorded. For an ordered topic, also drops the later outcomes of the
    /// same key. Otherwise the lost message would be redelivered after its successors had been settled.
    fn still_held(&mut self, mut batch: Vec<Settlement>, now: Instant) -> Vec<Settlement> {
        let setup = &self.run.setup;
        let in_flight = self.in_flight;
        self.lost
            .retain(|(topic, key)| is_restarting(setup, in_flight, topic, *key));
        let tickets = batch.iter().map(Ticket::of);
        let mut are_held = in_flight.hold(tickets, now).into_iter();
        batch.retain(|settlement| {
            let follows = ordered_key(settlement).is_some_and(|at| self.lost.contains(&at));
            let is_held = are_held.next() == Some(true) && !follows;
            if !is_held {
                self.lose(settlement);
            }
            is_held
        });
        batch
    }

    fn lose(&mut self, settlement: &Settlement) {
        self.lost.extend(ordered_key(settlement));
        self.reporter
            .lost(self.in_flight, Ticket::of(settlement), settlement.topic);
    }

    /// Settles a batch. If the database refuses it, bisects the batch to isolate the row that is the cause.
    async fn settle_batch(&mut self, batch: Vec<Settlement>) {
        let mut batches = vec![batch];
        let mut has_reconnected = false;
        while let Some(batch) = batches.pop() {
            let batch = self.without_parked_keys(batch);
            let mut batch = self.still_held(batch, Instant::now());
            let Err(error) = self.try_to_settle(&batch).await else {
                continue;
            };
            match (self.connection.fault(&error), fallback(&batch[0].verdict)) {
                (Fault::Connection | Fault::Busy | Fault::Storage, _) => {
                    for settlement in &mut batch {
                        settlement.is_resent = true;
                    }
                    batch.extend(batches.into_iter().rev().flatten());
                    // One of the rows may be the cause, so other outcomes go first where no order forbids it.
                    let was_ordered = batch[0].key.is_some();
                    self.queue
                        .extend(batch.extract_if(.., |settlement| settlement.key.is_none()));
                    self.requeue(batch);
                    self.queue
                        .make_contiguous()
                        .sort_by_key(|settlement| settlement.key.is_some() == was_ordered);
                    self.has_failed = true;
                    self.note(Err(&error));
                    return tokio::time::sleep(self.backoff.next()).await;
                }
                _ if batch.len() > 1 => batches.push(batch.split_off(batch.len() / 2)),
                (Fault::Refused, Some(_)) if !has_reconnected => {
                    // The session itself may have been the cause.
                    self.connection.replace().await;
                    has_reconnected = true;
                }
                (Fault::Refused, Some(fallback)) => {
                    self.warn(&batch[0], &error);
                    batch[0].verdict = fallback;
                }
                (Fault::Locked | Fault::Refused, _) => self.park(batch.remove(0), &error),
            }
            batches.push(batch);
        }
    }

    /// Parks the outcomes that follow a parked one of their key, and returns the others.
    fn without_parked_keys(&mut self, mut batch: Vec<Settlement>) -> Vec<Settlement> {
        for parked in self
            .parked
            .iter_mut()
            .filter(|parked| parked.first.key.is_some())
        {
            for later in batch.extract_if(.., |settlement| {
                ordered_key(settlement) == ordered_key(&parked.first)
            }) {
                self.in_flight.park(Ticket::of(&later));
                parked.later.push(later);
            }
        }
        batch
    }

    /// Puts these outcomes at the front of the queue.
    fn requeue(&mut self, settlements: Vec<Settlement>) {
        for settlement in settlements.into_iter().rev() {
            self.queue.push_front(settlement);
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

    fn warn(&self, settlement: &Settlement, error: &Error) {
        Operation::Recording.count_failure();
        if self.refusals.allow("refused outcomes") {
            tracing::warn!(id = %settlement.lease.message, "failed to record an outcome, will retry: {error}");
        }
    }

    /// Schedules another try for a row that can't be settled yet.
    fn park(&mut self, mut settlement: Settlement, error: &Error) {
        self.warn(&settlement, error);
        if self.connection.fault(error) == Fault::Refused {
            settlement.refusals += 1;
        }
        if settlement.refusals < MAX_REFUSALS {
            self.in_flight.park(Ticket::of(&settlement));
            self.parked.push(Parked {
                retry_at: Instant::now() + RETRY_INTERVAL,
                first: settlement,
                later: Vec::new(),
            });
        } else {
            // Give up, or the row would occupy the relay's capacity forever.
            self.lose(&settlement);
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
        let leases = settled.iter().map(|settlement| Ticket::of(settlement));
        let attempts = self.in_flight.remove_all(leases);
        for (settlement, attempt) in settled.into_iter().zip(attempts) {
            if let Some(commit_report) = &settlement.commit_report {
                commit_report.send(false);
            }
            if let Some(number) = attempt {
                self.reporter.report(settlement, RecordedBy::Relay, number);
            }
        }
        for settlement in missing {
            self.miss(settlement);
        }
    }

    /// Handles a settle that found no row under its fencing token.
    fn miss(&self, settlement: &Settlement) {
        let ticket = Ticket::of(settlement);
        if settlement.is_resent || !self.in_flight.is_in_tx(ticket) {
            return self.reporter.lost(self.in_flight, ticket, settlement.topic);
        }
        // The handler's own transaction has already settled the row.
        if let Some(commit_report) = &settlement.commit_report {
            commit_report.send(true);
        }
        if let Some(number) = self.in_flight.remove(ticket) {
            self.reporter
                .report(settlement, RecordedBy::Handler, number);
        }
    }
}

/// Whether this key's lane is being restarted. Delivery then resumes at the first message whose outcome was lost.
fn is_restarting(setup: &Setup, in_flight: &InFlight, name: &str, key: LaneKey) -> bool {
    // A relay can have a topic twice: as its only handler, and as a subscriber.
    setup.ordered.iter().enumerate().any(|(topic, ordered)| {
        ordered.display_name == name
            && in_flight.lanes(topic).stopped(key.lane()) == Some(Stop::Lost)
    })
}

/// The message's topic and key, if the topic is ordered.
fn ordered_key(settlement: &Settlement) -> Option<(&'static str, LaneKey)> {
    settlement.key.map(|key| (settlement.topic, key))
}

/// A fallback verdict that the database may accept after it has refused the original.
fn fallback(refused: &Verdict) -> Option<Verdict> {
    let mut verdict = refused.clone();
    match &mut verdict {
        Verdict::Retry { text, .. }
        | Verdict::Dead { text }
        | Verdict::Blocked { text, .. }
        | Verdict::DeadOrdered { text, .. }
            if text.stored() != UNSTORABLE =>
        {
            *text = UNSTORABLE.to_owned().into()
        }
        Verdict::PostponedByHandler { text, .. } if text.stored() != POSTPONED => {
            *text = POSTPONED.to_owned().into()
        }
        // If the row can't be deleted, it may still be possible to mark it as delivered.
        Verdict::Delivered => verdict = Verdict::Kept,
        _ => return None,
    }
    Some(verdict)
}
