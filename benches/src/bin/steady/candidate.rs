//! The candidates: how each publishes a message, and what delivers it.

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use outbox::{Relay, RelayHandle, Router, State};
use outbox_benches::{Latencies, mix, paced::PUBLISHERS};
use outbox_tests::{Db, each};
use sqlx::AssertSqlSafe;
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    task::JoinHandle,
    time::{sleep, sleep_until, timeout},
};
use uuid::Uuid;

use crate::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Candidate {
    OrdersOnly,
    Minimal,
    Default,
    Ordered,
    MaxDelay,
}

pub(crate) const CANDIDATES: [Candidate; 5] = [
    Candidate::OrdersOnly,
    Candidate::Minimal,
    Candidate::Default,
    Candidate::Ordered,
    Candidate::MaxDelay,
];

impl Candidate {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::OrdersOnly => "orders-only",
            Self::Minimal => "minimal-polling",
            Self::Default => "outbox-default",
            Self::Ordered => "outbox-ordered",
            Self::MaxDelay => "outbox-max-delay",
        }
    }
}

/// The pause of the minimal loop, and the `max_delay`.
const POLL: Duration = Duration::from_millis(100);

/// After this long without progress, the remaining messages count as lost.
const PATIENCE: Duration = Duration::from_secs(30);

const NOTE: &str = "a teapot, three times; please ring twice, the bell is broken";

const TABLES: [&str; 3] = [
    "CREATE TABLE orders (id BIGINT PRIMARY KEY, item TEXT NOT NULL)",
    "CREATE TABLE minimal (id CHAR(36) PRIMARY KEY, topic TEXT NOT NULL, payload TEXT NOT NULL, \
     created_at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP)",
    "CREATE INDEX minimal_created_at ON minimal (created_at)",
];

/// Each message carries the time of its publish, counted from this instant.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

type Delays = UnboundedSender<Duration>;

#[outbox::message(topic = "orders.placed")]
struct Placed {
    #[outbox(key)]
    customer: u64,
    at: Duration,
    note: String,
}

#[outbox::message(topic = "orders.changed", ordered)]
struct Changed {
    #[outbox(key)]
    customer: u64,
    at: Duration,
    note: String,
}

fn handled(published_at: Duration, delays: &Delays) {
    // The receiver outlives the relay.
    let _ = delays.send(START.elapsed().saturating_sub(published_at));
}

#[outbox::handler]
async fn placed(order: Placed, State(delays): State<Delays>) {
    handled(order.at, &delays);
}

#[outbox::handler]
async fn changed(order: Changed, State(delays): State<Delays>) {
    handled(order.at, &delays);
}

static UNORDERED: Router<Delays> = outbox::router![placed];
static ORDERED: Router<Delays> = outbox::router![changed];

/// A candidate whose relay is running in this process.
pub(crate) struct Running {
    db: Db,
    candidate: Candidate,
    relay: Option<RelayHandle>,
    minimal_loop: Option<JoinHandle<Result<(), sqlx::Error>>>,
    delays: UnboundedReceiver<Duration>,
    orders: u32,
}

impl Running {
    pub(crate) async fn start(db: &Db, candidate: Candidate) -> Result<Self, Failure> {
        for table in TABLES {
            db.execute(table).await;
        }
        let (sender, delays) = unbounded_channel();
        let (mut relay, mut minimal_loop) = (None, None);
        match candidate {
            Candidate::OrdersOnly => {}
            Candidate::Minimal => minimal_loop = Some(tokio::spawn(poll(db.clone(), sender))),
            Candidate::Default | Candidate::Ordered | Candidate::MaxDelay => {
                let router = match candidate {
                    Candidate::Ordered => &ORDERED,
                    _ => &UNORDERED,
                };
                let mut builder = each!(db, pool => Relay::builder(pool, router)).state(sender);
                if candidate == Candidate::MaxDelay {
                    builder = builder.max_delay(POLL);
                }
                relay = Some(builder.build().await?.spawn());
            }
        }
        Ok(Self {
            db: db.another_pool(PUBLISHERS.try_into()?).await,
            candidate,
            relay,
            minimal_loop,
            delays,
            orders: 0,
        })
    }

    /// Publishes a message at each of these times, in microseconds from now. Returns their delays when all deliveries are recorded.
    pub(crate) async fn deliver(&mut self, schedule: &[u64]) -> Result<Latencies, Failure> {
        // SQLite has one writer at a time, and further ones would only wait in its busy handler.
        let publishers = match self.db {
            Db::Sqlite(_) => 1,
            _ => PUBLISHERS,
        };
        let (began, this) = (Instant::now(), &*self);
        stream::iter(schedule.iter().zip(self.orders..))
            .map(|(micros, order)| async move {
                sleep_until((began + Duration::from_micros(*micros)).into()).await;
                this.publish(order).await
            })
            .buffer_unordered(publishers)
            .try_collect::<()>()
            .await?;
        self.orders += u32::try_from(schedule.len())?;

        let mut delays = Latencies::default();
        if self.candidate != Candidate::OrdersOnly {
            for _ in schedule {
                let delay = timeout(PATIENCE, self.delays.recv()).await?;
                delays.push(delay.ok_or("the relay has ended")?);
            }
        }
        let left = "SELECT (SELECT count(*) FROM outbox) + (SELECT count(*) FROM minimal)";
        let settled = async {
            while self.db.scalar(left).await > 0 {
                sleep(POLL).await;
            }
        };
        timeout(PATIENCE, settled).await?;
        Ok(delays.finish())
    }

    async fn publish(&self, order: u32) -> Result<(), Failure> {
        let (customer, note) = (mix(order.into()) % 10_000, NOTE.to_owned());
        macro_rules! publish_in {
            ($begin:expr) => {{
                let mut tx = $begin.await?;
                sqlx::query("INSERT INTO orders (id, item) VALUES (?, 'teapot')")
                    .bind(order)
                    .execute(&mut *tx)
                    .await?;
                let at = START.elapsed();
                match self.candidate {
                    Candidate::OrdersOnly => {}
                    Candidate::Minimal => {
                        sqlx::query("INSERT INTO minimal (id, topic, payload) VALUES (?, 'orders.placed', ?)")
                            .bind(Uuid::now_v7().to_string())
                            .bind(serde_json::to_string(&Placed { customer, at, note })?)
                            .execute(&mut *tx)
                            .await?;
                    }
                    Candidate::Ordered => _ = Changed { customer, at, note }.publish(&mut tx).await?,
                    _ => _ = Placed { customer, at, note }.publish(&mut tx).await?,
                }
                Ok(tx.commit().await?)
            }};
        }
        match &self.db {
            Db::Mysql(db) => publish_in!(db.pool.begin()),
            Db::Sqlite(db) => publish_in!(db.pool.begin_with("BEGIN IMMEDIATE")),
            Db::Postgres(_) => Err("`benches/speed rates` measures Postgres".into()),
        }
    }

    pub(crate) async fn stop(self) -> Result<(), Failure> {
        if let Some(relay) = self.relay {
            relay.shutdown().await?;
        }
        if let Some(task) = self.minimal_loop {
            task.abort();
        }
        Ok(())
    }
}

/// The loop that a team writes without a library.
async fn poll(db: Db, delays: Delays) -> Result<(), sqlx::Error> {
    const LIMIT: usize = 500;
    macro_rules! poll_with {
        ($pool:expr, $begin:literal, $lock:literal) => {
            loop {
                let mut tx = $pool.begin_with($begin).await?;
                let select = format!(
                    "SELECT id, payload FROM minimal ORDER BY created_at LIMIT {LIMIT} {}",
                    $lock
                );
                let rows: Vec<(String, String)> = sqlx::query_as(AssertSqlSafe(select))
                    .fetch_all(&mut *tx)
                    .await?;
                for (_, payload) in &rows {
                    let order = serde_json::from_str::<Placed>(payload);
                    handled(
                        order.map_err(|error| sqlx::Error::Decode(error.into()))?.at,
                        &delays,
                    );
                }
                if !rows.is_empty() {
                    let ids =
                        Vec::from_iter(rows.iter().map(|(id, _)| format!("'{id}'"))).join(", ");
                    let delete = format!("DELETE FROM minimal WHERE id IN ({ids})");
                    sqlx::raw_sql(AssertSqlSafe(delete))
                        .execute(&mut *tx)
                        .await?;
                }
                tx.commit().await?;
                if rows.len() < LIMIT {
                    sleep(POLL).await;
                }
            }
        };
    }
    match &db {
        // At REPEATABLE READ, the loop would lock the gap into which the publishers insert.
        Db::Mysql(db) => poll_with!(
            db.pool,
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; BEGIN",
            "FOR UPDATE SKIP LOCKED"
        ),
        Db::Sqlite(db) => poll_with!(db.pool, "BEGIN IMMEDIATE", ""),
        Db::Postgres(_) => Ok(()),
    }
}
