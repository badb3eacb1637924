//! A candidate's processes, with a database of their own.

use std::{collections::BTreeMap, fs, process::Stdio, time::Duration};

use outbox_benches::{Latencies, processors::thread_times};
use outbox_tests::{Db, Server};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    process::{Child, Command},
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::Failure;

/// A server that keeps what it commits.
const DURABLE: [&str; 2] = ["innodb-flush-log-at-trx-commit=1", "innodb-doublewrite=1"];

const TABLES: [&str; 3] = [
    "CREATE TABLE orders (id BIGINT PRIMARY KEY, item TEXT NOT NULL)",
    "CREATE TABLE minimal (id CHAR(36) PRIMARY KEY, topic TEXT NOT NULL, payload TEXT NOT NULL, \
     created_at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP)",
    "CREATE INDEX minimal_created_at ON minimal (created_at)",
];

/// After this long without progress, the remaining messages count as lost.
const PATIENCE: Duration = Duration::from_secs(120);

/// Long enough for a relay to record its last deliveries.
const SETTLING: Duration = Duration::from_millis(150);

pub(crate) struct Service {
    replicas: Vec<Child>,
    /// The output of all replicas.
    lines: UnboundedReceiver<String>,
    has_messages: bool,
    orders: usize,
    /// The last known time of each measured thread. Threads that have ended stay here, so that the sum never falls.
    threads: BTreeMap<u32, Duration>,
    db: Db,
    _server: Option<Server>,
}

impl Service {
    pub(crate) async fn start(
        database: &str,
        program: &str,
        candidate: &str,
        replicas: usize,
    ) -> Result<Self, Failure> {
        let (db, server) = match database {
            "mariadb" => {
                let server = Server::mariadb(&DURABLE);
                (Db::on(&server).await, Some(server))
            }
            "sqlite" => (Db::sqlite().await, None),
            other => return Err(format!("`{other}` is neither mariadb nor sqlite").into()),
        };
        for table in TABLES {
            db.execute(table).await;
        }
        let (sender, mut lines) = unbounded_channel();
        let mut children = Vec::new();
        for _ in 0..replicas {
            let mut child = Command::new(program)
                .args([&db.url(), candidate])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .kill_on_drop(true)
                .spawn()?;
            let mut output = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
            let sender = sender.clone();
            tokio::spawn(async move {
                while let Ok(Some(line)) = output.next_line().await
                    && sender.send(line).is_ok()
                {}
            });
            timeout(PATIENCE, lines.recv()).await?;
            children.push(child);
        }
        Ok(Self {
            replicas: children,
            lines,
            has_messages: candidate != "orders-only",
            orders: 0,
            threads: BTreeMap::new(),
            db,
            _server: server,
        })
    }

    /// Has the replicas take turns to place an order at each of these times, in microseconds from now. Returns the messages' delays.
    pub(crate) async fn deliver(&mut self, schedule: &[u64]) -> Result<Latencies, Failure> {
        let began = Instant::now();
        for micros in schedule {
            sleep_until(began + Duration::from_micros(*micros)).await;
            self.orders += 1;
            let replica = self.orders % self.replicas.len();
            let input = self.replicas[replica].stdin.as_mut().ok_or("no input")?;
            input
                .write_all(format!("{}\n", self.orders).as_bytes())
                .await?;
        }
        let mut delays = Latencies::default();
        for _ in schedule.iter().filter(|_| self.has_messages) {
            let line = timeout(PATIENCE, self.lines.recv()).await?;
            delays.push(Duration::from_micros(
                line.ok_or("the replicas have ended")?.parse()?,
            ));
        }
        sleep(SETTLING).await;
        Ok(delays.finish())
    }

    /// The CPU time and the statements of the server so far. SQLite runs in the replicas, and does not count its statements.
    pub(crate) async fn counters(&mut self) -> Result<(Duration, f64), Failure> {
        let Db::Mysql(db) = &self.db else {
            for id in self.replicas.iter().filter_map(Child::id) {
                self.threads.extend(thread_times(&id.to_string()));
            }
            return Ok((self.threads.values().sum(), f64::NAN));
        };
        let (pid_file, statements): (String, String) = sqlx::query_as(
            "SELECT CAST(@@pid_file AS CHAR), CAST(variable_value AS CHAR) \
             FROM information_schema.global_status WHERE variable_name = 'QUESTIONS'",
        )
        .fetch_one(&db.pool)
        .await?;
        let pid = fs::read_to_string(pid_file)?;
        self.threads.extend(thread_times(pid.trim()));
        Ok((self.threads.values().sum(), statements.parse()?))
    }
}
