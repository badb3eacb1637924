//! One process of a small service on MariaDB or SQLite, which publishes messages and delivers them. `benches/steady` starts it, and also
//! builds this file with the latest release.
//!
//! Its arguments are a URL and a candidate. Each line of its input is the id of an order to place. It prints `ready` at the start, and then
//! the delay of each message that it handles, in microseconds.
//!
//! The candidates `failing` and `hanging` also publish bad messages, whose handler fails or whose webhook never answers. Those have no line.

use std::{
    error::Error,
    sync::Arc,
    time::{Duration, SystemTime},
};

use outbox::{Relay, Router};
use outbox_http::Http;
use sqlx::{AssertSqlSafe, MySqlPool, SqlitePool};
use tokio::{
    net::TcpListener,
    sync::{Notify, mpsc},
    time::{Instant, sleep, sleep_until, timeout},
};
use uuid::Uuid;

type Failure = Box<dyn Error + Send + Sync>;

const NOTE: &str = "a teapot, three times; please ring twice, the bell is broken";
/// The note of a bad message.
const BAD: &str = "bad";
/// The number of good messages for each bad one.
const GOOD_PER_BAD: u32 = 50;

#[outbox::message(topic = "orders.placed")]
struct Placed {
    #[outbox(key)]
    customer: u64,
    at: SystemTime,
    note: String,
}

#[outbox::message(topic = "orders.changed", ordered)]
struct Changed {
    #[outbox(key)]
    customer: u64,
    at: SystemTime,
    note: String,
}

fn handled(published_at: SystemTime) {
    println!("{}", published_at.elapsed().unwrap_or_default().as_micros());
}

#[outbox::handler]
async fn placed(order: Placed) {
    handled(order.at);
}

#[outbox::handler]
async fn changed(order: Changed) -> Result<(), Failure> {
    if order.note == BAD {
        return Err("a bad message".into());
    }
    handled(order.at);
    Ok(())
}

static PLAIN: Router = outbox::router![placed];
static ORDERED: Router = outbox::router![changed];
static FORWARD: Router<Http> = outbox::router![Placed => Http];

/// Starts a receiver on loopback, and returns its sink.
async fn webhook() -> Result<Http, Failure> {
    let receive = async |body: String| {
        let order: Placed = serde_json::from_str(&body).expect("a payload");
        if order.note == BAD {
            std::future::pending::<()>().await;
        }
        handled(order.at);
    };
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(receive)).into_future());
    Ok(Http::builder().url(url).allow_plain_http().build()?)
}

#[derive(Clone)]
enum Pool {
    Mysql(MySqlPool),
    Sqlite(SqlitePool),
}

/// Runs the same code for each kind of pool, with the statement that begins a transaction on it.
macro_rules! with {
    ($any:expr, |$pool:ident, $begin:pat_param| $body:expr) => {
        match $any {
            Pool::Mysql($pool) => {
                let $begin = "BEGIN";
                $body
            }
            Pool::Sqlite($pool) => {
                let $begin = "BEGIN IMMEDIATE";
                $body
            }
        }
    };
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [url, candidate] = &arguments[..] else {
        return Err("usage: replica URL CANDIDATE".into());
    };
    let pool = match url.starts_with("sqlite") {
        true => Pool::Sqlite(SqlitePool::connect(url).await?),
        false => Pool::Mysql(MySqlPool::connect(url).await?),
    };
    let committed = Arc::new(Notify::new());
    let mut _relay = None;
    if candidate == "by-hand" {
        tokio::spawn(or_exit(by_hand(pool.clone(), Arc::clone(&committed))));
    } else if candidate == "hanging" {
        let relay = with!(&pool, |pool, _| Relay::builder("bench", pool, &FORWARD));
        _relay = Some(relay.state(webhook().await?).build().await?.spawn());
    } else if candidate != "orders-only" {
        let router = if candidate == "plain" {
            &PLAIN
        } else {
            &ORDERED
        };
        _relay = Some(
            with!(&pool, |pool, _| Relay::builder("bench", pool, router))
                .build()
                .await?
                .spawn(),
        );
    }
    let (sender, mut orders) = mpsc::unbounded_channel();
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|it| sender.send(it)));
    println!("ready");
    while let Some(order) = orders.recv().await {
        place(&pool, candidate, order?.parse()?).await?;
        committed.notify_one();
    }
    Ok(())
}

async fn or_exit(work: impl Future<Output = Result<(), Failure>>) {
    if let Err(error) = work.await {
        eprintln!("{error}");
        std::process::exit(1);
    }
}

async fn place(pool: &Pool, candidate: &str, order: u32) -> Result<(), Failure> {
    let (customer, note) = (u64::from(order) * 7_919 % 10_000, NOTE.to_owned());
    with!(pool, |pool, begin| {
        let mut tx = pool.begin_with(begin).await?;
        sqlx::query("INSERT INTO orders (id, item) VALUES (?, 'teapot')")
            .bind(order)
            .execute(&mut *tx)
            .await?;
        let at = SystemTime::now();
        match candidate {
            "by-hand" => {
                sqlx::query(
                    "INSERT INTO minimal (id, topic, payload) VALUES (?, 'orders.placed', ?)",
                )
                .bind(Uuid::now_v7().to_string())
                .bind(serde_json::to_string(&Placed { customer, at, note })?)
                .execute(&mut *tx)
                .await?;
            }
            "plain" | "hanging" => _ = Placed { customer, at, note }.publish(&mut tx).await?,
            "ordered" | "failing" => _ = Changed { customer, at, note }.publish(&mut tx).await?,
            _ => {}
        }
        if order.is_multiple_of(GOOD_PER_BAD) {
            // No good message has this key.
            let (customer, note) = (10_000 + u64::from(order), BAD.to_owned());
            match candidate {
                "hanging" => _ = Placed { customer, at, note }.publish(&mut tx).await?,
                "failing" => _ = Changed { customer, at, note }.publish(&mut tx).await?,
                _ => {}
            }
        }
        Ok(tx.commit().await?)
    })
}

/// The loop that a team writes without a library. It polls each second, and after each commit of its process. It then waits as long as
/// the library does, so that both have about the same delay.
async fn by_hand(pool: Pool, committed: Arc<Notify>) -> Result<(), Failure> {
    let (isolation, lock, spacing) = match pool {
        // At REPEATABLE READ, the loop would lock the gap into which the publishers insert.
        Pool::Mysql(_) => (
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; ",
            "FOR UPDATE SKIP LOCKED",
            4,
        ),
        Pool::Sqlite(_) => ("", "", 20),
    };
    loop {
        let next = Instant::now() + Duration::from_millis(spacing);
        with!(&pool, |pool, begin| {
            let mut tx = pool
                .begin_with(AssertSqlSafe(format!("{isolation}{begin}")))
                .await?;
            let select =
                format!("SELECT id, payload FROM minimal ORDER BY created_at LIMIT 500 {lock}");
            let rows: Vec<(String, String)> = sqlx::query_as(AssertSqlSafe(select))
                .fetch_all(&mut *tx)
                .await?;
            for (_, payload) in &rows {
                handled(serde_json::from_str::<Placed>(payload)?.at);
            }
            if !rows.is_empty() {
                let ids = Vec::from_iter(rows.iter().map(|(id, _)| format!("'{id}'"))).join(", ");
                let delete = format!("DELETE FROM minimal WHERE id IN ({ids})");
                sqlx::raw_sql(AssertSqlSafe(delete))
                    .execute(&mut *tx)
                    .await?;
            }
            tx.commit().await?;
        });
        if timeout(Duration::from_secs(1), committed.notified())
            .await
            .is_ok()
        {
            sleep(Duration::from_millis(4)).await;
            sleep_until(next).await;
            // The next round also serves the commits that came during the wait.
            std::pin::pin!(committed.notified()).enable();
        }
    }
}
