//! What the manual says about a table of messages, without lanes, leases or relays. Times are in minutes.

use std::collections::BTreeSet;

use outbox::operator::Cancellation;

use super::messages::{Deliveries, Reader, add, order_of, reads};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Waiting,
    Dead,
    Delivered,
}

#[derive(Debug, Clone)]
pub(super) struct Row {
    /// Counts the published messages.
    pub(super) number: usize,
    pub(super) topic: &'static str,
    /// `None` for the message as it was published.
    pub(super) copy_for: Option<Reader>,
    /// `None` once the row is erased.
    pub(super) key: Option<&'static str>,
    pub(super) dedup_key: Option<&'static str>,
    pub(super) window: Option<u64>,
    /// Whether the dedup key has a period of zero.
    pub(super) ends_with_delivery: bool,
    pub(super) due_at: u64,
    pub(super) expires_at: Option<u64>,
    pub(super) window_ends_at: Option<u64>,
    /// Whether the row only keeps the dedup key of its subscribers' copies.
    pub(super) is_stub: bool,
    pub(super) state: State,
}

impl Row {
    /// The name under which the API lists the row.
    pub(super) fn name(&self) -> String {
        let reader = self.copy_for.map(|reader| format!("@{reader}"));
        format!("{}{}", self.topic, reader.unwrap_or_default())
    }

    fn repeats(&self, other: &Self) -> bool {
        let identity = |row: &Self| (row.topic, row.copy_for, row.dedup_key);
        self.dedup_key.is_some() && identity(self) == identity(other)
    }
}

#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) readers: &'static [Reader],
    pub(super) keeps_delivered: bool,
    pub(super) now: u64,
    /// In the order of their numbers.
    pub(super) rows: Vec<Row>,
    /// Topics, and subscribers of topics.
    pub(super) paused: BTreeSet<(&'static str, Option<Reader>)>,
    pub(super) rejected: BTreeSet<(Reader, usize)>,
    pub(super) delivered: Deliveries,
}

impl Model {
    /// The readers that get copies. There are none if the topic has only an unnamed handler.
    pub(super) fn subscribers(&self, topic: &str) -> Vec<Reader> {
        let mut readers = self.readers.to_vec();
        readers.retain(|reader| reads(reader, topic));
        if readers == [""] { Vec::new() } else { readers }
    }

    /// Adds a row, unless it is a duplicate.
    pub(super) fn publish(&mut self, row: Row) -> bool {
        let is_new = !self.rows.iter().any(|other| other.repeats(&row));
        self.rows.extend(is_new.then_some(row));
        is_new
    }

    /// Whether subscribers' copies make a publish with a period a duplicate.
    pub(super) fn is_held(&self, new: &Row) -> bool {
        let holders = Vec::from_iter(self.rows.iter().filter(|row| {
            (row.topic, row.dedup_key) == (new.topic, new.dedup_key)
                && row.copy_for.is_some()
                && row.state != State::Dead
        }));
        new.window.is_some()
            && !holders.is_empty()
            && holders.len() == self.subscribers(new.topic).len()
    }

    /// Frees the dedup key of a new message if its period has ended, as the library does.
    pub(super) fn free_key(&mut self, new: &Row) {
        for row in &mut self.rows {
            if row.repeats(new) && row.window_ends_at.is_some_and(|at| at <= self.now) {
                row.dedup_key = None;
            }
        }
    }

    /// Whether a subscriber's earlier copy could be delivered either before or after the fan-out of a message with its dedup key.
    pub(super) fn has_race(&self) -> bool {
        let mut copies = self
            .rows
            .iter()
            .filter(|row| row.copy_for.is_some() && row.state == State::Waiting);
        copies.any(|copy| {
            let published = Row {
                copy_for: None,
                ..copy.clone()
            };
            self.rows.iter().any(|row| row.repeats(&published))
        })
    }

    pub(super) fn settle(&mut self) {
        let now = self.now;
        self.rows.retain(|row| {
            self.keeps_delivered && !row.is_stub || row.window_ends_at.is_none_or(|at| at > now)
        });
        for row in std::mem::take(&mut self.rows) {
            let subscribers = self.subscribers(row.topic);
            if row.copy_for.is_some() || row.is_stub || row.due_at > now || subscribers.is_empty() {
                self.rows.push(row);
                continue;
            }
            for reader in subscribers {
                let mut copy = Row {
                    copy_for: Some(reader),
                    window: None,
                    ..row.clone()
                };
                let holder = self.rows.iter().find(|earlier| earlier.repeats(&copy));
                if holder
                    .is_some_and(|holder| holder.state != State::Dead && !row.ends_with_delivery)
                {
                    continue;
                }
                if holder.is_some() || row.window.is_some() {
                    copy.dedup_key = None;
                }
                self.rows.push(copy);
            }
            self.rows.extend(row.window.map(|window| Row {
                is_stub: true,
                state: State::Delivered,
                window_ends_at: Some(now + window),
                ..row
            }));
        }
        let mut blocked = BTreeSet::new();
        for mut row in std::mem::take(&mut self.rows) {
            let line =
                order_of(row.topic).map(|order| (row.copy_for.unwrap_or_default(), order, row.key));
            let is_paused = [None, row.copy_for]
                .iter()
                .any(|reader| self.paused.contains(&(row.topic, *reader)));
            let is_blocked = line.is_some_and(|line| blocked.contains(&line));
            if row.state == State::Waiting && row.due_at <= now && !is_paused && !is_blocked {
                self.attempt(&mut row);
            }
            if row.state != State::Delivered {
                blocked.extend(line);
            }
            if row.state != State::Delivered || self.keeps_delivered || row.window.is_some() {
                self.rows.push(row);
            }
        }
    }

    fn attempt(&mut self, row: &mut Row) {
        let reader = row.copy_for.unwrap_or_default();
        if row.expires_at.is_some_and(|at| at <= self.now)
            || self.rejected.remove(&(reader, row.number))
        {
            row.state = State::Dead;
            return;
        }
        row.state = State::Delivered;
        row.dedup_key = row.dedup_key.filter(|_| !row.ends_with_delivery);
        row.window_ends_at = row.window.map(|window| self.now + window);
        let key = row.key.expect("an erased row does not wait");
        add(&mut self.delivered, reader, row.topic, key, row.number);
    }

    pub(super) fn cancel(&mut self, number: usize) -> Cancellation {
        let mut rows = Vec::from_iter(self.rows.iter().filter(|row| row.number == number));
        if rows.len() > 1 {
            rows.retain(|row| !row.is_stub);
        }
        let Some(first) = rows.first() else {
            return Cancellation::Gone;
        };
        let is_whole =
            first.copy_for.is_none() || rows.len() == self.subscribers(first.topic).len();
        match first.state {
            _ if rows.iter().any(|row| row.state != first.state) => Cancellation::Running,
            State::Dead => Cancellation::Dead,
            State::Delivered => Cancellation::Delivered,
            State::Waiting if !is_whole => Cancellation::Running,
            State::Waiting => {
                self.rows.retain(|row| row.number != number);
                Cancellation::Cancelled
            }
        }
    }

    pub(super) fn redrive(&mut self, topic: &str) {
        for row in &mut self.rows {
            if row.topic == topic && row.state == State::Dead && row.key.is_some() {
                (row.state, row.expires_at) = (State::Waiting, None);
            }
        }
    }

    pub(super) fn discard(&mut self, topic: &str) {
        self.rows
            .retain(|row| row.topic != topic || row.state != State::Dead);
    }

    pub(super) fn erase(&mut self, topic: &str, key: &str) {
        self.rows.retain_mut(|row| {
            let is_erased = row.topic == topic && row.key == Some(key);
            if is_erased {
                (row.key, row.dedup_key) = (None, None);
            }
            !is_erased || row.state != State::Waiting
        });
    }
}
