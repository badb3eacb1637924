//! What a handler gains that takes many messages in one call: with a round trip to a database in each call, and with nothing
//! to do.
//!
//! ```text
//! scripts/test --serve cargo run --release -p outbox-benches --bin batches [-- ROUNDS]
//! ```

use std::{error::Error, time::Instant};

use outbox::{
    FromRef, HandlerError, State,
    sink::{Outgoing, Sink},
};
use outbox_benches::table::{Figures, print};
use outbox_tests::{Db, relay};
use sqlx::PgPool;

/// Due at once.
const MESSAGES: u32 = 50_000;

#[outbox::message(topic = "bench.batches")]
struct Changed {
    #[outbox(key)]
    account: u32,
    cents: u32,
}

async fn ask(pool: &PgPool) -> Result<(), HandlerError> {
    sqlx::query("SELECT 1").execute(pool).await?;
    Ok(())
}

#[outbox::handler]
async fn one(_: Changed, State(pool): State<PgPool>) -> Result<(), HandlerError> {
    ask(&pool).await
}

#[outbox::handler(batch = 100)]
async fn many(_: Vec<Changed>, State(pool): State<PgPool>) -> Result<(), HandlerError> {
    ask(&pool).await
}

#[outbox::handler]
async fn empty(_: Changed) {}

#[outbox::handler(batch = 100)]
async fn empty_batch(_: Vec<Changed>) {}

/// A sink that takes one message per call.
#[derive(Debug, Clone)]
struct Nowhere;

impl FromRef<PgPool> for Nowhere {
    fn from_ref(_: &PgPool) -> Self {
        Self
    }
}

impl Sink for Nowhere {
    fn batch(&self) -> usize {
        1
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        messages.into_iter().for_each(Outgoing::ack);
    }
}

static ROUTERS: [outbox::Router<PgPool>; 5] = [
    outbox::router![one],
    outbox::router![many],
    outbox::router![empty],
    outbox::router![empty_batch],
    outbox::router![Changed => Nowhere],
];

const NAMES: [&str; 5] = [
    "a round trip for each message",
    "a round trip for a hundred",
    "nothing to do, one at a time",
    "nothing to do, a hundred at a time",
    "a sink with nothing to do, one at a time",
];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let rounds: usize = arguments.next().map_or(Ok(7), |rounds| rounds.parse())?;
    let mut figures = ROUTERS.map(|_| Figures::default());
    for round in 0..rounds {
        // Who comes first changes with each round.
        for turn in 0..ROUTERS.len() {
            let side = (round + turn) % ROUTERS.len();
            figures[side].insert(round, drained(ROUTERS[side]).await?);
        }
    }
    let row = |side: usize| {
        vec![
            NAMES[side].to_owned(),
            figures[side].spread(0),
            figures[side]
                .over(&figures[if side < 2 { 0 } else { 2 }])
                .spread(2),
        ]
    };
    let rows = [row(0), row(1), row(2), row(3), row(4)];
    let title = format!("postgres: a drain of {MESSAGES}, messages a second");
    print(&title, &["", "speed", "× one at a time"], &rows);
    Ok(())
}

/// Messages a second.
async fn drained(router: outbox::Router<PgPool>) -> Result<f64, Box<dyn Error>> {
    let db = Db::postgres().await;
    let messages = |first| {
        (first..first + 10_000).map(|n| Changed {
            account: n,
            cents: n,
        })
    };
    for first in (0..MESSAGES).step_by(10_000) {
        db.publish_all(&messages(first).collect::<Vec<_>>()).await;
    }
    let Db::Postgres(inner) = &db else {
        return Err("this is for Postgres".into());
    };
    let pool = inner.pool.clone();
    let relay = relay!(db, router, pool);
    let began = Instant::now();
    let counts = relay.drain().await?;
    let took = began.elapsed().as_secs_f64();
    db.remove().await;
    match counts.delivered == u64::from(MESSAGES) {
        true => Ok(f64::from(MESSAGES) / took),
        false => Err(format!("{counts:?} of {MESSAGES} messages").into()),
    }
}
