//! One run of the simulation. Messages keep arriving during its first three phases:
//!
//! 1. Random faults hit processes, connections, rows and destinations.
//! 2. The faults stop, and every healthy key must advance within a bound.
//! 3. One row stays locked, or one call hangs, and everything else must advance within a shorter bound.
//! 4. The table must become empty.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use uuid::Uuid;

use super::{
    RANDOM, below,
    checker::{Call, Checker, Destination, Kind, Message},
    millis, one_in, pick,
    process::{Network, Process, STORE_TIMEOUT, Settings},
    service::{ORDERED, PLAIN, Topic},
};
use crate::{
    row::lane::LaneKey,
    store::{DbTime, memory::Table},
};

const STEP: Duration = millis(100);

/// The bound of the second phase. It covers the longest wait of an outage, the crashes that poison messages still cause, and the
/// isolated runs of all messages that were in flight with them.
const RECOVERY: Duration = millis(150_000);

/// The bound of the third phase. A lane that is being handed to another relay can wait for the next rebalancing.
const CONFINED: Duration = millis(20_000);

/// The key that the third phase hits.
const VICTIM: &str = "victim";

/// Something that ends at a given time.
#[derive(Debug, Clone, Copy)]
enum Temporary {
    Transaction(i64),
    Lock(Uuid),
    Outage(&'static str),
    /// A freeze or a bad network, of the process with this index.
    Disruption(usize),
}

struct Scenario {
    seed: u64,
    settings: Settings,
    /// A topic that always has slow messages waiting.
    backlog: Option<Topic>,
    now: DbTime,
    table: Arc<Mutex<Table>>,
    checker: Arc<Mutex<Checker>>,
    processes: Vec<Process>,
    started: usize,
    temporary: Vec<(DbTime, Temporary)>,
    /// For the id of a process, the time until which a fault can affect it.
    disrupted: BTreeMap<usize, DbTime>,
}

/// Panics if a guarantee is broken. Returns all calls.
pub(super) fn run(seed: u64) -> Vec<Call> {
    let mut scenario = Scenario::new(seed);
    scenario.random_faults();
    scenario.recover();
    scenario.lasting_fault();
    let since = scenario.now;
    while scenario.checker.lock().waiting().next().is_some() {
        scenario.step();
        scenario.check_progress(since, RECOVERY, |_| false);
    }
    assert!(
        scenario.table.lock().rows.is_empty(),
        "seed {seed} leaves rows"
    );
    scenario.processes.clear();
    std::mem::take(&mut scenario.checker.lock().calls)
}

impl Scenario {
    fn new(seed: u64) -> Self {
        RANDOM.set(Some(seed));
        let mut settings = Settings::random();
        // Like Postgres, or like MySQL and SQLite.
        let has_unwritten_rows = one_in(2);
        settings.listens = has_unwritten_rows && !one_in(4);
        let table = Table {
            has_unwritten_rows,
            skew: STEP,
            ..Table::default()
        };
        let mut scenario = Self {
            seed,
            settings,
            backlog: pick(&[None, None, Some(ORDERED), Some(PLAIN)]),
            now: DbTime::default(),
            table: Arc::new(Mutex::new(table)),
            checker: Arc::default(),
            processes: Vec::new(),
            started: 0,
            temporary: Vec::new(),
            disrupted: BTreeMap::new(),
        };
        scenario.checker.lock().concurrency = scenario.settings.concurrency;
        scenario.processes = (0..pick(&[1, 2, 3])).map(|_| scenario.start()).collect();
        scenario
    }

    fn start(&mut self) -> Process {
        self.started += 1;
        Process::start(
            self.started,
            &self.settings,
            &self.table,
            &self.checker,
            self.now,
        )
    }

    fn random_faults(&mut self) {
        let mut poisons = below(3);
        let mut refusals = usize::from(one_in(3));
        let rarity = pick(&[8, 25, 100]);
        for _ in 0..200 {
            let topic = pick(&self.settings.topics);
            if one_in(50) {
                (0..below(60)).for_each(|_| self.publish(topic, None, Kind::Healthy, millis(5)));
            } else if poisons > 0 && one_in(50) {
                poisons -= 1;
                self.publish(topic, None, Kind::Poison, millis(below(1_500)));
            } else if refusals > 0 && topic.name.starts_with("forwarded") {
                refusals -= 1;
                self.publish(topic, Some("refused"), Kind::Refused, Duration::ZERO);
            } else if one_in(15) {
                self.publish(topic, None, Kind::Healthy, millis(below(3_000)));
            }
            if one_in(rarity) {
                self.fault(topic);
            }
            self.traffic();
            self.step();
        }
    }

    fn fault(&mut self, topic: Topic) {
        let index = below(self.processes.len());
        let until = self.now.plus(millis(below(12_000)));
        let process = &mut self.processes[index];
        let temporary = match below(7) {
            0 | 1 => {
                let mut table = self.table.lock();
                let nth = below(table.rows.len());
                let Some(row) = table.rows.values_mut().nth(nth) else {
                    return;
                };
                row.is_locked = true;
                Temporary::Lock(row.id)
            }
            2 | 3 => {
                let destination = pick(&[
                    Destination::Down,
                    Destination::Flaky(50),
                    Destination::Flaky(90),
                ]);
                self.checker
                    .lock()
                    .destinations
                    .insert(topic.name, destination);
                Temporary::Outage(topic.name)
            }
            _ => {
                match below(6) {
                    0 => drop(self.checker.lock().crashed.insert(process.id)),
                    1 => process.run.context.stop.cancel(),
                    2 => process.is_frozen = true,
                    _ => {
                        *process.network.lock() =
                            pick(&[Network::Slow, Network::Lossy, Network::Down])
                    }
                }
                let disrupted = self.disrupted.entry(process.id).or_default();
                *disrupted = until.plus(STORE_TIMEOUT).max(*disrupted);
                Temporary::Disruption(index)
            }
        };
        self.temporary.push((until, temporary));
    }

    /// Runs until everything that was published during the faults is settled, and the relays have caught up.
    fn recover(&mut self) {
        let since = self
            .temporary
            .iter()
            .map(|(until, _)| until.plus(STORE_TIMEOUT))
            .max()
            .unwrap_or(self.now);
        for phase in 0..3 {
            if phase == 1 {
                self.inherit_suspect();
            }
            let published = self.checker.lock().messages.len();
            while self.now < since
                || self
                    .checker
                    .lock()
                    .waiting()
                    .any(|(number, _)| number < published)
            {
                self.traffic();
                self.step();
                self.check_progress(since, RECOVERY, |message| message.kind == Kind::Refused);
                self.check_progress(since, 10 * RECOVERY, |_| false);
            }
        }
    }

    /// Adds a message that was in flight when other relays crashed, so that a busy relay has to make way for it.
    fn inherit_suspect(&mut self) {
        self.publish(PLAIN, Some("suspect"), Kind::Healthy, millis(300));
        let mut table = self.table.lock();
        let row = table
            .rows
            .values_mut()
            .next_back()
            .expect("it is committed");
        for crashes in 1..self.settings.max_attempts.min(3) {
            row.lease(Uuid::nil(), crashes, self.now);
        }
    }

    fn lasting_fault(&mut self) {
        // The row is locked during its delivery, or during its backoff.
        let kind = pick(&[Kind::Healthy, Kind::FailsOnce, Kind::Hangs]);
        let since = self.now;
        self.checker.lock().is_hanging = true;
        // The longer call outlasts its lease, which the lock can keep from being renewed.
        self.publish(
            ORDERED,
            Some(VICTIM),
            kind,
            millis(pick(&[300, 8_000, 8_000])),
        );
        for _ in 0..5 {
            self.publish(ORDERED, Some(VICTIM), Kind::Healthy, millis(300));
        }
        let lane = |key: &str| LaneKey::of(Some(key)).lane();
        let is_affected = |message: &Message| {
            message.key == VICTIM
                || (kind != Kind::Hangs
                    && message.topic == ORDERED
                    && lane(&message.key) == lane(VICTIM))
        };
        let neighbour = (0..)
            .map(|n| format!("neighbour-{n}"))
            .find(|key| lane(key) == lane(VICTIM));
        while self.now.since(since) < CONFINED + millis(12_000) {
            if let Some(first) = self
                .table
                .lock()
                .rows
                .values_mut()
                .find(|row| row.key == VICTIM)
            {
                first.is_locked |= (kind == Kind::Healthy
                    && self.checker.lock().was_called(first.id))
                    || first.blocked_key.is_some();
            }
            if one_in(20) {
                self.publish(ORDERED, neighbour.as_deref(), Kind::Healthy, Duration::ZERO);
            }
            self.traffic();
            self.step();
            self.check_progress(since, CONFINED, is_affected);
        }
        self.checker.lock().is_hanging = false;
        self.table
            .lock()
            .rows
            .values_mut()
            .for_each(|row| row.is_locked = false);
    }

    fn traffic(&mut self) {
        for topic in self.settings.topics.clone() {
            if one_in(8) {
                self.publish(
                    topic,
                    None,
                    if one_in(10) {
                        Kind::FailsOnce
                    } else {
                        Kind::Healthy
                    },
                    millis(pick(&[0, 5, 80])),
                );
            }
        }
        if let Some(topic) = self.backlog {
            let waiting = self
                .table
                .lock()
                .rows
                .values()
                .filter(|row| row.queue.topic == topic.name)
                .count();
            let most = if topic == PLAIN { 6 } else { 36 };
            for _ in waiting..most {
                let key = format!("slow-{}", below(4));
                self.publish(topic, Some(&key), Kind::Healthy, millis(200 + below(200)));
            }
        }
    }

    fn publish(&mut self, topic: Topic, key: Option<&str>, kind: Kind, duration: Duration) {
        let mut checker = self.checker.lock();
        let mut table = self.table.lock();
        let commits_late = key.is_none() && one_in(15);
        let key = match topic.order {
            Some(_) => key.map_or_else(|| format!("key-{}", below(12)), str::to_owned),
            None => checker.messages.len().to_string(),
        };
        // The publishers of one key lock its aggregate, so the previous one has committed.
        if let Some((&previous, _)) = table.uncommitted.iter().find(|(_, row)| row.key == key) {
            table.commit(previous);
        }
        let number = checker.published(
            Message {
                topic,
                key: key.clone(),
                kind,
                duration,
            },
            self.now,
        );
        let transaction = table.publish(topic.name, &key, number, topic.order.is_some());
        if commits_late {
            self.temporary.push((
                self.now.plus(millis(below(3_000))),
                Temporary::Transaction(transaction),
            ))
        } else {
            table.commit(transaction)
        }
    }

    /// Advances all processes by one step, and replaces those that have ended.
    fn step(&mut self) {
        let from = self.now;
        self.now = from.plus(STEP);
        for index in 0..self.processes.len() {
            let process = &mut self.processes[index];
            if !process.step(from, self.now) || self.checker.lock().crashed.contains(&process.id) {
                self.processes[index] = self.start();
            }
        }
        let mut checker = self.checker.lock();
        let mut table = self.table.lock();
        table.now = self.now;
        for row in table.rows.values() {
            if row
                .isolated_by
                .is_some_and(|process| row.is_locked || self.disrupted.get(&process) >= Some(&from))
            {
                checker.unlucky.insert(row.id);
            }
        }
        checker.check_settled(&mut table);
        for (_, ended) in self
            .temporary
            .extract_if(.., |(until, _)| *until <= self.now)
        {
            match ended {
                Temporary::Transaction(transaction) => table.commit(transaction),
                Temporary::Lock(id) => {
                    table.rows.entry(id).and_modify(|row| row.is_locked = false);
                }
                Temporary::Outage(topic) => drop(checker.destinations.remove(topic)),
                Temporary::Disruption(index) => {
                    self.processes[index].is_frozen = false;
                    *self.processes[index].network.lock() = Network::Good;
                }
            }
        }
        assert!(
            checker.violations.is_empty(),
            "{}: {:#?}",
            self.describe(),
            checker.violations
        );
    }

    fn check_progress(&self, since: DbTime, bound: Duration, is_exempt: impl Fn(&Message) -> bool) {
        let checker = self.checker.lock();
        for (number, advanced_at) in checker.waiting() {
            let message = &checker.messages[number];
            assert!(
                self.now.since(since.max(advanced_at)) <= bound || is_exempt(message),
                "{}: no progress for {bound:?}: {message:?} in {:?}",
                self.describe(),
                self.table
                    .lock()
                    .rows
                    .values()
                    .filter(|row| row.number == number)
                    .collect::<Vec<_>>()
            );
        }
    }

    fn describe(&self) -> String {
        let seed = self.seed;
        let time = self.now.since(DbTime::default());
        let relays = self.processes.len();
        format!(
            "OUTBOX_TEST_SEED={seed}, at {time:?}, {relays} relays, backlog {:?}, {:?}",
            self.backlog, self.settings
        )
    }
}
