//! Follows every message and every call, and records each broken guarantee.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use uuid::Uuid;

use super::{millis, service::Topic};
use crate::store::{DbTime, memory::Table};

#[derive(Debug, Clone)]
pub(super) struct Message {
    pub(super) topic: Topic,
    pub(super) key: String,
    pub(super) kind: Kind,
    pub(super) duration: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Healthy,
    FailsOnce,
    /// Its handler returns at once, so it succeeds on a broken replica too.
    NeedsNoWork,
    /// Its first call postpones it by this time.
    Postponed(Duration),
    /// It fails on every replica.
    Bad,
    /// Every replica reports that its dependency is unavailable, such as the server of one customer.
    Unavailable,
    /// Its call lasts as long as `Checker::is_hanging` is set.
    Hangs,
    Poison,
    /// The sink always gets an ambiguous answer for it.
    Refused,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Destination {
    #[default]
    Up,
    Down,
    /// A sink gets an ambiguous answer for this percentage of its messages.
    Flaky(usize),
}

/// Why all calls of one process fail.
#[derive(Debug, Clone, Copy)]
pub(super) enum Defect {
    Errors,
    CutOff,
}

/// A message's number, and one of its subscribers.
pub(super) type MessageCopy = (usize, String);

/// The messages that a subscriber must get in sequence. An unordered message has a key of its own.
#[derive(Debug, Default)]
struct Sequence {
    unsettled: VecDeque<usize>,
    advanced_at: DbTime,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Call {
    at: DbTime,
    pub(super) process: usize,
    topic: &'static str,
    messages: Vec<MessageCopy>,
    pub(super) is_isolated: bool,
}

#[derive(Debug, Default)]
pub(super) struct Checker {
    pub(super) concurrency: usize,
    pub(super) messages: Vec<Message>,
    pub(super) calls: Vec<Call>,
    pub(super) violations: Vec<String>,
    pub(super) destinations: BTreeMap<&'static str, Destination>,
    pub(super) defects: BTreeMap<usize, Defect>,
    pub(super) is_hanging: bool,
    /// Handlers settle their messages in transactions of their own, as with `Delivery::begin`.
    pub(super) handlers_commit: bool,
    /// The rows that such a transaction has deleted.
    pub(super) committed: BTreeSet<Uuid>,
    pub(super) postponed: BTreeSet<Uuid>,
    pub(super) crashed: BTreeSet<usize>,
    /// The rows whose isolated run was hit by a fault. No relay can tell them from poison messages.
    pub(super) unlucky: BTreeSet<Uuid>,
    /// For each message, how long its first call came after its publication, or after the end of its key's previous message.
    pub(super) delays: BTreeMap<MessageCopy, Duration>,
    /// By order, key and subscriber.
    sequences: BTreeMap<(&'static str, String, String), Sequence>,
    copies: BTreeMap<Uuid, MessageCopy>,
    delivered: BTreeSet<MessageCopy>,
    /// Indexes in `calls`.
    running: BTreeSet<usize>,
}

impl Checker {
    pub(super) fn destination(&self, topic: Topic) -> Destination {
        self.destinations
            .get(topic.name)
            .copied()
            .unwrap_or_default()
    }

    pub(super) fn was_called(&self, row: Uuid) -> bool {
        self.copies.contains_key(&row)
    }

    /// The processes that have called a handler for this message, once for each call.
    pub(super) fn callers(&self, number: usize) -> Vec<usize> {
        let calls = self
            .calls
            .iter()
            .filter(|call| call.messages.iter().any(|copy| copy.0 == number));
        calls.map(|call| call.process).collect()
    }

    pub(super) fn message_of(&self, row: Uuid) -> Message {
        self.messages[self.copies[&row].0].clone()
    }

    fn sequence_of(&self, (number, subscriber): &MessageCopy) -> (&'static str, String, String) {
        let Message { topic, key, .. } = &self.messages[*number];
        (
            topic.order.unwrap_or(topic.name),
            key.clone(),
            subscriber.clone(),
        )
    }

    /// Returns the message's number.
    pub(super) fn published(&mut self, message: Message, now: DbTime) -> usize {
        let number = self.messages.len();
        let subscribers = message.topic.subscribers;
        self.messages.push(message);
        for subscriber in subscribers {
            let sequence = self
                .sequences
                .entry(self.sequence_of(&(number, (*subscriber).to_owned())));
            sequence
                .or_insert(Sequence {
                    advanced_at: now,
                    ..Sequence::default()
                })
                .unsettled
                .push_back(number);
        }
        number
    }

    pub(super) fn delivered(&mut self, row: Uuid) {
        self.delivered.insert(self.copies[&row].clone());
    }

    /// Checks the order, the isolation and the limits. Returns the index of the call.
    pub(super) fn call_started(&mut self, table: &mut Table, ids: &[Uuid]) -> usize {
        let mut call = Call {
            at: table.now,
            process: table.process,
            topic: "",
            messages: Vec::new(),
            is_isolated: false,
        };
        let mut broken = Vec::new();
        for id in ids {
            let Some(row) = table.rows.get(id) else {
                broken.push("its message is already settled");
                continue;
            };
            let copy = (row.number, row.queue.subscriber.clone());
            let sequence = &self.sequences[&self.sequence_of(&copy)];
            let delay = call.at.since(sequence.advanced_at);
            self.delays.entry(copy.clone()).or_insert(delay);
            let mut earlier = sequence
                .unsettled
                .iter()
                .take_while(|number| **number < row.number);
            if earlier.any(|number| !self.delivered.contains(&(*number, copy.1.clone()))) {
                broken.push("it overtakes an earlier message");
            }
            call.topic = self.messages[row.number].topic.name;
            call.is_isolated |= row.isolated_by == Some(call.process);
            call.messages.push(copy.clone());
            self.copies.insert(*id, copy);
        }
        let others = self
            .running
            .iter()
            .map(|n| &self.calls[*n])
            .filter(|other| other.process == call.process);
        if others
            .clone()
            .any(|other| other.is_isolated || call.is_isolated)
        {
            broken.push("an isolated run is not alone");
        }
        if others.clone().count() >= self.concurrency {
            broken.push("it exceeds the relay's concurrency");
        }
        if call.topic == "limited" {
            let own = self
                .calls
                .iter()
                .rev()
                .filter(|other| other.process == call.process);
            let recent = own.take_while(|other| call.at.since(other.at) < millis(1_000));
            // The rate allows a burst of a tenth.
            if recent.filter(|other| other.topic == call.topic).count() >= 22
                || others.filter(|other| other.topic == call.topic).count() >= 2
            {
                broken.push("it exceeds the handler's limits");
            }
        }
        self.violations
            .extend(broken.iter().map(|what| format!("{call:?}: {what}")));
        self.running.insert(self.calls.len());
        self.calls.push(call);
        self.calls.len() - 1
    }

    pub(super) fn call_ended(&mut self, call: usize) {
        self.running.remove(&call);
    }

    /// Checks the rows that were settled since the last time. Discards dead letters, as an operator would.
    pub(super) fn check_settled(&mut self, table: &mut Table) {
        let dead: Vec<_> = table
            .rows
            .extract_if(.., |_, row| row.is_dead)
            .map(|(_, row)| row)
            .collect();
        for row in table.deleted.drain(..).chain(dead) {
            let copy = (row.number, row.queue.subscriber.clone());
            let may_die = matches!(
                self.messages[row.number].kind,
                Kind::Poison | Kind::Refused | Kind::Bad
            ) || (self.is_hanging && self.messages[row.number].kind == Kind::Hangs)
                || self.unlucky.contains(&row.id);
            if row.is_dead && !may_die {
                self.violations
                    .push(format!("a healthy message died: {row:?}"));
            } else if !row.is_dead && !self.delivered.contains(&copy) {
                self.violations.push(format!("a message was lost: {row:?}"));
            }
            let name = self.sequence_of(&copy);
            let sequence = self.sequences.entry(name.clone()).or_default();
            sequence.advanced_at = table.now;
            if self.committed.contains(&row.id) {
                // The relay may still be recording an earlier message that needed no transaction.
                sequence.unsettled.retain(|number| *number != row.number);
            } else if sequence.unsettled.pop_front() != Some(row.number) {
                self.violations.push(format!(
                    "a message was settled before an earlier one: {row:?}"
                ));
            }
            if sequence.unsettled.is_empty() {
                self.sequences.remove(&name);
            }
        }
    }

    /// The first unsettled message of each sequence, and when the sequence last advanced.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (usize, DbTime)> {
        self.sequences
            .values()
            .map(|sequence| (sequence.unsettled[0], sequence.advanced_at))
    }
}
