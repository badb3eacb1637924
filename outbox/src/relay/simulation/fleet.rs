//! Relays on one table, which a test starts, stops and advances by itself.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;

use super::{
    checker::{Checker, Kind, Message},
    millis,
    process::{Process, Settings},
    service::Topic,
};
use crate::store::{DbTime, memory::Table};

pub(super) const STEP: Duration = millis(100);

pub(super) struct Fleet {
    pub(super) settings: Settings,
    pub(super) now: DbTime,
    pub(super) table: Arc<Mutex<Table>>,
    pub(super) checker: Arc<Mutex<Checker>>,
    pub(super) processes: Vec<Process>,
    /// The kinds from which `traffic` draws its messages.
    pub(super) kinds: &'static [Kind],
    started: usize,
}

impl Fleet {
    /// Starts these relays on a table like that of Postgres.
    pub(super) fn new(settings: Settings, relays: usize) -> Self {
        let table = Table {
            has_unwritten_rows: true,
            skew: STEP,
            ..Table::default()
        };
        let mut fleet = Self {
            settings,
            now: DbTime::default(),
            table: Arc::new(Mutex::new(table)),
            checker: Arc::default(),
            processes: Vec::new(),
            kinds: &[Kind::Healthy],
            started: 0,
        };
        fleet.checker.lock().concurrency = fleet.settings.concurrency;
        for _ in 0..relays {
            fleet.start();
        }
        fleet
    }

    /// Adds a relay with the current settings, and returns its id.
    pub(super) fn start(&mut self) -> usize {
        self.started += 1;
        self.processes.push(Process::start(
            self.started,
            &self.settings,
            &self.table,
            &self.checker,
            self.now,
        ));
        self.started
    }

    /// Commits a message, and returns its number.
    pub(super) fn publish(&self, topic: Topic, key: &str, kind: Kind, duration: Duration) -> usize {
        let mut checker = self.checker.lock();
        let mut table = self.table.lock();
        let key = topic
            .order
            .map_or_else(|| checker.messages.len().to_string(), |_| key.to_owned());
        let transaction = table.publish(
            topic.name,
            &key,
            checker.messages.len(),
            topic.order.is_some(),
        );
        table.commit(transaction);
        checker.published(
            Message {
                topic,
                key,
                kind,
                duration,
            },
            self.now,
        )
    }

    /// Advances all processes, and removes those that have ended. Panics if a guarantee is broken.
    pub(super) fn step(&mut self) {
        let from = self.now;
        self.now = from.plus(STEP);
        self.processes.retain_mut(|process| {
            process.step(from, self.now) && !self.checker.lock().crashed.contains(&process.id)
        });
        let mut checker = self.checker.lock();
        let mut table = self.table.lock();
        table.now = self.now;
        checker.check_settled(&mut table);
        let violations = std::mem::take(&mut checker.violations);
        drop((checker, table));
        assert!(violations.is_empty(), "{violations:#?}");
    }

    pub(super) fn wait(&mut self, duration: Duration) {
        let end = self.now.plus(duration);
        self.within(duration + STEP, |fleet| fleet.now >= end);
    }

    /// Advances until the condition holds, and panics if that takes longer than `bound`.
    #[track_caller]
    pub(super) fn within(&mut self, bound: Duration, condition: impl Fn(&Self) -> bool) {
        let began = self.now;
        while !condition(self) {
            if self.now.since(began) >= bound {
                let row = self.table.lock().rows.values().next().cloned();
                panic!("not within {bound:?}, at {:?}: {row:?}", self.now);
            }
            self.step();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.table.lock().rows.is_empty()
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.processes.is_empty()
    }
}
