//! Sends ordered messages from one service to another through a broker, while each part fails in turn.
//!
//! Each service has a Postgres database and two processes. The processes run the calling test again, so that test must begin with
//! `if let Some(instance) = crossing::instance() { return instance.run(sink, source).await; }`.

mod instance;

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use futures_util::future::{LocalBoxFuture, join};
use outbox::Message as _;
use tokio::time::sleep;

pub use self::instance::{Instance, instance};
use crate::{
    Db, Proxy, Server,
    accounts::{AccountChanged, change},
    eventually,
    process::Process,
    scaled,
    wait::{LONG, millis, secs},
};

/// The topic of the messages.
pub const TOPIC: &str = AccountChanged::TOPIC;

/// The lease of all relays.
pub const LEASE: Duration = secs(2);

/// The messages are published in equal bursts: two for each of the five faults.
const BURSTS: usize = 10;

/// The settings of a run.
#[derive(Debug)]
#[must_use]
pub struct Crossing {
    test: String,
    broker: String,
    full_size: usize,
    expects_takeover: bool,
}

impl Crossing {
    /// `test` is the full path of the calling test. The child processes get `broker` as [`Instance::broker`].
    pub fn new(test: &str, broker: impl ToString) -> Self {
        Self {
            test: test.to_owned(),
            broker: broker.to_string(),
            full_size: 20_000,
            expects_takeover: true,
        }
    }

    /// Sets the number of messages for `scripts/test --full`, a multiple of 2,000. Default: 20,000.
    pub fn full_size(mut self, messages: usize) -> Self {
        self.full_size = messages;
        self
    }

    /// Resumes the frozen receiver soon after its lease has ended, instead of waiting until the other one has stored everything.
    pub fn without_takeover(mut self) -> Self {
        self.expects_takeover = false;
        self
    }

    /// Runs all faults. `broker_fault` makes the broker fail and recover.
    ///
    /// # Panics
    ///
    /// Unless each message has exactly one effect, in the order of its key.
    pub async fn run(self, broker_fault: impl Future<Output = ()>) {
        self.run_boxed(Box::pin(broker_fault)).await;
    }

    async fn run_boxed(self, broker_fault: LocalBoxFuture<'_, ()>) {
        // A server that can be crashed takes seconds to create, so the small run only cuts the database off.
        let mut server = (scaled(0, 1) == 1).then(Server::started);
        let run = Run::start(self, server.as_ref()).await;

        run.begin("a sender is killed").await;
        // Either sender may hold all keys.
        run.restart(0);
        run.burst().await;
        run.restart(1);

        let reader = run.begin("the reading receiver is killed").await;
        run.restart(reader);
        run.burst().await;

        run.begin("the broker fails").await;
        join(broker_fault, run.burst()).await;

        run.begin("the receiver's database fails").await;
        match &server {
            Some(server) => server.stop(),
            None => run.proxy.refuse(),
        }
        join(run.burst(), sleep(secs(1))).await;
        match &mut server {
            Some(server) => server.start(),
            None => run.proxy.admit(),
        }

        let reader = run.begin("the reading receiver is frozen").await;
        run.processes.borrow()[reader].freeze();
        run.publish(run.rounds / 2).await;
        sleep(LEASE * 3 / 2).await;
        if run.settings.expects_takeover {
            // Effects may have to wait, because the frozen process can be in a handler's transaction.
            run.reaches("outbox_received", run.published()).await;
        }
        run.publish(run.rounds - run.rounds / 2).await;
        run.processes.borrow()[reader].thaw();

        run.check().await;
    }
}

struct Run {
    settings: Crossing,
    /// Two senders, then two receivers.
    instances: [Instance; 4],
    processes: RefCell<[Process; 4]>,
    from: Db,
    to: Db,
    /// The receivers reach their database through it.
    proxy: Proxy,
    keys: Vec<String>,
    /// The number of messages for each key in a burst.
    rounds: u32,
    /// The number of each key's latest message.
    latest: Cell<u32>,
    started: Instant,
    _reports: tempfile::TempDir,
}

impl Run {
    async fn start(settings: Crossing, server: Option<&Server>) -> Self {
        let from = Db::postgres().await;
        let to = match server {
            Some(server) => Db::on(server).await,
            None => Db::postgres().await,
        };
        to.execute("CREATE TABLE effects (sequence bigserial, account text, number bigint)")
            .await;
        let (_, proxy) = to.behind_a_proxy().await;
        let reports = tempfile::tempdir().expect("a folder");
        let instances = [0, 1, 2, 3].map(|n| Instance {
            broker: settings.broker.clone(),
            is_receiver: n >= 2,
            index: n % 2,
            database: if n >= 2 {
                to.url_through(&proxy)
            } else {
                from.url()
            },
            report: reports.path().join(n.to_string()),
        });
        let keys = scaled(10, settings.full_size / 100);
        let rounds = scaled(400, settings.full_size) / keys / BURSTS;
        Self {
            processes: RefCell::new(instances.each_ref().map(|one| one.start(&settings.test))),
            instances,
            settings,
            from,
            to,
            proxy,
            keys: (0..keys).map(|n| format!("account-{n}")).collect(),
            rounds: rounds.try_into().expect("small"),
            latest: Cell::new(0),
            started: Instant::now(),
            _reports: reports,
        }
    }

    /// Waits until the services have recovered and a new burst has begun to arrive. Returns the index of a receiver that reads.
    async fn begin(&self, fault: &str) -> usize {
        let before = self.published();
        self.reaches("outbox_received", before).await;
        let reader = |states: &[String; 4]| {
            let reader = states
                .iter()
                .position(|state| state.contains("state: Reading"));
            reader.filter(|_| !states.iter().any(String::is_empty))
        };
        let states = eventually(
            LONG * 4,
            async || self.states(),
            |all| reader(all).is_some(),
        )
        .await;
        self.burst().await;
        self.reaches("outbox_received", before + 1).await;
        println!("{:.1?}: {fault}", self.started.elapsed());
        reader(&self.states())
            .or(reader(&states))
            .expect("a reader")
    }

    fn states(&self) -> [String; 4] {
        self.instances.each_ref().map(Instance::state)
    }

    fn restart(&self, index: usize) {
        let process = &mut self.processes.borrow_mut()[index];
        process.kill();
        *process = self.instances[index].start(&self.settings.test);
    }

    async fn burst(&self) {
        self.publish(self.rounds).await;
    }

    async fn publish(&self, rounds: u32) {
        let keys: Vec<_> = self.keys.iter().map(String::as_str).collect();
        let before = self.latest.replace(self.latest.get() + rounds);
        change(&self.from, &keys, before + 1..=before + rounds).await;
    }

    fn published(&self) -> i64 {
        i64::from(self.latest.get()) * self.keys.len() as i64
    }

    /// Waits until a table of the receiver has this many rows. Only a lack of progress fails the test.
    async fn reaches(&self, table: &str, rows: i64) {
        let sql = format!("SELECT count(*) FROM {table}");
        let probe = async || (self.to.scalar(&sql).await, (table, rows), self.states());
        let mut count = probe().await.0;
        while count < rows {
            sleep(millis(10)).await;
            count = eventually(LONG * 4, &probe, |now| now.0 > count).await.0;
        }
    }

    async fn check(self) {
        self.reaches("effects", self.published()).await;
        for db in [&self.from, &self.to] {
            let left = async || (db.count("true").await, self.states());
            eventually(LONG * 4, left, |left| left.0 == 0).await;
        }
        println!(
            "{:.1?}: {} effects",
            self.started.elapsed(),
            self.published()
        );
        drop(self.processes);
        let expected: Vec<_> = (1..=i64::from(self.latest.get())).collect();
        for key in &self.keys {
            let sql =
                format!("SELECT number FROM effects WHERE account = '{key}' ORDER BY sequence");
            assert_eq!(self.to.scalars(&sql).await, expected, "{key}");
        }
        self.from.remove().await;
        self.to.remove().await;
    }
}
