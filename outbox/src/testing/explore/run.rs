//! Delivers the messages of one scenario, one at a time.
//!
//! Each delivery is chosen among the rows that a relay could claim at that moment, so no schedule can break a declared order.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use futures_util::future::BoxFuture;
use uuid::Uuid;

use super::plan::Schedule;
use crate::{
    Error, Relay,
    error::Context as _,
    lifecycle::MessageState,
    operator::Paused,
    relay::Receiver,
    row::{postponed::POSTPONED, route::Queue},
    store::{MessageRow, Recorded, pause_of, testing::StoredRow},
};

/// Upper limit on the deliveries of one run.
const MAX_STEPS: usize = 300;

const READING: &str = "reading the scenario's messages";

/// Identifies a message across runs, in which its id, its key and its payload may all differ.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Label {
    /// The message whose handler published this one.
    pub(super) cause: Option<Arc<Label>>,
    /// Counts the rows with that cause.
    number: usize,
}

/// One delivery.
#[derive(Debug, Clone)]
pub(super) struct Step {
    pub(super) label: Label,
    /// Counts the rows of the run, from 1.
    pub(super) number: usize,
    pub(super) queue: Queue<String>,
    pub(super) key: Option<String>,
    pub(super) handler: &'static str,
    pub(super) is_received: bool,
    pub(super) can_repeat: bool,
    pub(super) end: End,
    /// The number of earlier deliveries of the message in this run.
    tries: usize,
    order: Option<Order>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum End {
    Delivered,
    LeaseLost { was_handled: bool },
    Failed(String),
    Dead(String),
}

/// Messages are delivered in order if all of these fields are equal.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Order {
    group: Option<String>,
    /// Set outside a group.
    topic: Option<String>,
    subscriber: String,
    key: String,
}

impl Step {
    pub(super) fn shares_order_with(&self, other: &Self) -> bool {
        self.order.is_some() && self.order == other.order
    }

    fn is_attempt(&self, other: &Self) -> bool {
        self.label == other.label && self.tries == other.tries
    }
}

pub(super) struct Trace {
    pub(super) steps: Vec<Step>,
    /// The queue of each dead letter, sorted.
    pub(super) dead_letters: Vec<String>,
    pub(super) undelivered: usize,
    pub(super) panics: u64,
}

/// The future is boxed, because an unboxed one would be compiled in the crate that awaits it.
pub(super) fn run(
    relay: Relay,
    schedule: Option<&Schedule>,
) -> BoxFuture<'_, Result<Trace, Error>> {
    Box::pin(async move {
        if relay.has_many_outboxes() {
            return Err(Error::config(
                "can't explore a relay with many outboxes; build the kit's relay for one of them, with `outbox`",
            ));
        }
        relay.reconvert().await?;
        let admin = relay.store().admin();
        admin.end_backoffs().await.context("ending backoffs")?;
        let subscribers = admin.subscribers().await.context(READING)?;
        let runner = Runner {
            relay: &relay,
            schedule,
            topics: admin.topics().await.context(READING)?,
            pauses: admin.pauses().await.context(READING)?,
            with_subscribers: subscribers.into_iter().map(|listed| listed.topic).collect(),
            labels: HashMap::new(),
            steps: Vec::new(),
        };
        runner.deliver_all().await
    })
}

struct Runner<'a> {
    relay: &'a Relay,
    /// `None` in a plain run, and once the change has been made.
    schedule: Option<&'a Schedule>,
    topics: BTreeMap<String, Recorded>,
    pauses: Vec<Paused>,
    with_subscribers: HashSet<String>,
    /// The number and the label of each row.
    labels: HashMap<Uuid, (usize, Label)>,
    steps: Vec<Step>,
}

impl Runner<'_> {
    async fn deliver_all(mut self) -> Result<Trace, Error> {
        let mut rows = self.read_rows(None).await?;
        let mut panics = 0;
        loop {
            let Some((row, receiver, mut step)) = self.choose(&rows) else {
                // Nothing else can be delivered, so the held messages stop waiting.
                match self.schedule.take() {
                    Some(_) => continue,
                    None => break,
                }
            };
            if self.steps.len() == MAX_STEPS {
                return Err(Error::config(format!(
                    "messages of topic `{}` are still due after {MAX_STEPS} deliveries in one run; use a smaller scenario or fewer \
                     attempts, and check whether a handler publishes to its own topic or stays unavailable",
                    step.queue.reported()
                )));
            }
            let id = row.message.id;
            let loses_lease = step.end != End::Delivered;
            let (was_handled, panicked) =
                self.relay.deliver_one(row, receiver, loses_lease).await?;
            panics += panicked;
            rows = self.read_rows(Some(Arc::new(step.label.clone()))).await?;
            let error = |row: &MessageRow| {
                row.errors
                    .last()
                    .map_or("unavailable", |failure| &failure.text)
                    .to_owned()
            };
            step.end = match rows.iter().map(|row| &row.message).find(|row| row.id == id) {
                _ if loses_lease => End::LeaseLost { was_handled },
                None => End::Delivered,
                Some(row) if row.state == MessageState::Dead => End::Dead(error(row)),
                Some(row) => End::Failed(error(row)),
            };
            self.schedule.take_if(|schedule| {
                step.is_attempt(&schedule.until)
                    || (step.label == schedule.until.label && !matches!(step.end, End::Failed(_)))
            });
            self.steps.push(step);
        }
        let dead = rows
            .iter()
            .filter(|row| row.message.state == MessageState::Dead);
        let mut dead_letters: Vec<_> = dead
            .map(|row| row.message.route.queue.reported().to_string())
            .collect();
        dead_letters.sort();
        Ok(Trace {
            steps: self.steps,
            undelivered: rows.len() - dead_letters.len(),
            dead_letters,
            panics,
        })
    }

    /// Reads the rows after assigning lanes and fanning out, and labels the new ones with this cause.
    async fn read_rows(&mut self, cause: Option<Arc<Label>>) -> Result<Vec<StoredRow>, Error> {
        let admin = self.relay.store().admin();
        let rows = loop {
            let rows = admin.stored_rows().await.context(READING)?;
            let mut changed = 0;
            for row in rows
                .iter()
                .map(|row| &row.message)
                .filter(|row| is_due(row))
            {
                if row.route.lane.is_none() && self.relay.orders(&row.route.queue.topic) {
                    changed += self.relay.assign_lanes(row.route.queue.borrowed()).await?;
                }
                if row.route.queue.is_published()
                    && self.with_subscribers.contains(&row.route.queue.topic)
                {
                    changed += admin
                        .fan_out_one(row)
                        .await
                        .context("fanning out a message")?;
                }
            }
            if changed == 0 {
                break rows;
            }
        };
        // The ids of copies are hashes, so their order differs between runs.
        let mut new: Vec<_> = rows
            .iter()
            .filter(|row| !self.labels.contains_key(&row.message.id))
            .collect();
        new.sort_by_key(|StoredRow { message: row, seq }| {
            (
                row.due_at,
                *seq,
                row.message_id.unwrap_or(row.id),
                &row.route.queue.subscriber,
            )
        });
        for row in new {
            let number = self
                .labels
                .values()
                .filter(|(_, label)| label.cause == cause)
                .count();
            let label = Label {
                cause: cause.clone(),
                number,
            };
            self.labels
                .insert(row.message.id, (self.labels.len() + 1, label));
        }
        Ok(rows)
    }

    /// Whether the row was postponed since the last delivery of any message. It is probably waiting for another one.
    fn is_postponed(&self, number: usize) -> bool {
        let mut since = self
            .steps
            .iter()
            .rev()
            .take_while(|step| step.end != End::Delivered);
        since.any(|step| {
            step.number == number
                && matches!(&step.end, End::Failed(error) if error.starts_with(POSTPONED))
        })
    }

    /// Chooses the next delivery: a repeat that is due, or the oldest message among those that have failed least often. Its `end` says
    /// whether to lose its lease.
    fn choose<'r>(&self, rows: &'r [StoredRow]) -> Option<(&'r StoredRow, Receiver, Step)> {
        // The orders that have an unsettled message. The value is its queue if a relay could continue there: it handles the messages
        // of a key without waiting for their settles, and loses all later outcomes with the first.
        let mut unsettled = HashMap::<Order, Option<&Queue<String>>>::new();
        let mut possible = Vec::new();
        for stored @ StoredRow { message: row, .. } in rows {
            if row.state == MessageState::Dead && row.route.blocked_key_column() == 0 {
                continue;
            }
            let queue = &row.route.queue;
            let receiver = self.relay.receiver(&row.route);
            let (number, label) = self.labels[&row.id].clone();
            let ends: Vec<_> = self
                .steps
                .iter()
                .filter(|step| step.number == number)
                .map(|step| &step.end)
                .collect();
            let order = self.order_of(row, receiver);
            let follows = order
                .as_ref()
                .and_then(|order| unsettled.get(order))
                .copied();
            let is_next = follows.is_none_or(|earlier| earlier == Some(queue));
            let lost = self
                .schedule
                .and(ends.last())
                .filter(|end| matches!(end, End::LeaseLost { .. }));
            if let Some(order) = &order {
                let continues =
                    is_next && matches!(lost, Some(End::LeaseLost { was_handled: true }));
                unsettled.insert(order.clone(), continues.then_some(queue));
            }
            let is_held = self.schedule.is_some_and(|schedule| {
                !schedule.repeats
                    && (schedule.first.label == label || schedule.also_held.contains(&label))
            });
            let is_paused = pause_of(&self.pauses, queue.borrowed()).is_some();
            let Some(receiver) = receiver
                .filter(|_| is_next && is_due(row) && !is_paused && !is_held && lost.is_none())
                .filter(|_| !self.is_postponed(number))
            else {
                continue;
            };
            let mut step = Step {
                label,
                number,
                queue: queue.clone(),
                key: row.key.clone(),
                handler: receiver.name,
                is_received: row.source.is_some(),
                can_repeat: receiver.max_attempts > 1,
                end: End::Delivered,
                tries: ends.len(),
                order,
            };
            if follows.is_some()
                || self
                    .schedule
                    .is_some_and(|schedule| schedule.repeats && step.is_attempt(&schedule.first))
            {
                step.end = End::LeaseLost { was_handled: false };
            }
            let failures = ends
                .iter()
                .filter(|end| matches!(end, End::Failed(_)))
                .count();
            // A message that needs a held one must not use up its attempts meanwhile.
            let as_in_plain_run =
                |plain: &Step| plain.label == step.label && failures <= plain.tries;
            if failures == 0
                || self
                    .schedule
                    .is_none_or(|schedule| schedule.plain.iter().any(as_in_plain_run))
            {
                let is_repeat = matches!(ends.last(), Some(End::LeaseLost { .. }));
                possible.push(((!is_repeat, failures, number), (stored, receiver, step)));
            }
        }
        let next = possible.into_iter().min_by_key(|(rank, _)| *rank);
        next.map(|(_, next)| next)
    }

    fn order_of(&self, row: &MessageRow, receiver: Option<Receiver>) -> Option<Order> {
        let queue = &row.route.queue;
        let recorded = self.topics.get(&queue.topic).cloned().unwrap_or_default();
        receiver
            .map_or(recorded.is_ordered, Receiver::is_ordered)
            .then(|| Order {
                topic: recorded.group.is_none().then(|| queue.topic.clone()),
                group: recorded.group,
                subscriber: queue.name().unwrap_or_default().to_owned(),
                key: row.key.clone().unwrap_or_default(),
            })
    }
}

fn is_due(row: &MessageRow) -> bool {
    row.state != MessageState::Dead && row.due_at <= row.now
}
