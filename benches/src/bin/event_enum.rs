//! What an ordered event enum costs Postgres, idle and in a drain, beside the same events in one ordered topic.
//!
//! ```text
//! scripts/test --serve cargo run -p outbox-benches --no-default-features --bin event_enum [-- KEYS [ROUNDS]]
//! ```
//!
//! Each key (default 500) has ten events of random variants. The keys' events are interleaved, as if all aggregates were active at once.

use std::{
    collections::HashMap,
    env,
    error::Error,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use outbox::{Outbox, Publish, Relay, Router, State};
use outbox_benches::{
    mix,
    processors::{postmaster, precise_cpu_time_of_all},
    table::{self, Figures},
};
use sqlx::PgPool;

const EVENTS: u64 = 10;
const IDLE: Duration = Duration::from_secs(3);

/// The steps of each key, as they were handled.
type Seen = Arc<Mutex<HashMap<u64, Vec<u64>>>>;

struct Side {
    name: &'static str,
    router: Router<Seen>,
    event: fn(u64, u64) -> Box<dyn Publish>,
}

macro_rules! side {
    ($name:literal, #[$attribute:meta], $($variant:ident)+) => {{
        #[$attribute]
        enum Event { $($variant(#[outbox(key)] u64, u64)),+ }

        #[outbox::handler]
        async fn record(event: Event, seen: State<Seen>) {
            let ($(Event::$variant(key, step))|+) = event;
            seen.lock().expect("not poisoned").entry(key).or_default().push(step);
        }

        let event = |key, step| -> Box<dyn Publish> {
            let variants = [$(Event::$variant),+];
            Box::new(variants[mix(key * EVENTS + step) as usize % variants.len()](key, step))
        };
        Side { name: $name, router: outbox::router![record], event }
    }};
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let keys: u64 = args.next().map_or(Ok(500), |arg| arg.parse())?;
    let rounds: usize = args.next().map_or(Ok(3), |arg| arg.parse())?;
    let pool = PgPool::connect(
        &env::var("OUTBOX_TEST_POSTGRES").map_err(|_| "run this with `scripts/test --serve`")?,
    )
    .await?;
    sqlx::raw_sql("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
        .execute(&pool)
        .await?;
    let sides = [
        side!("one topic", #[outbox::message(topic = "bench", ordered)], A B C D E F G H I J),
        side!("10 variants", #[outbox::event(prefix = "bench", ordered)], A B C D E F G H I J),
        side!("32 variants", #[outbox::event(prefix = "bench", ordered)],
            A0 A1 A2 A3 A4 A5 A6 A7 B0 B1 B2 B3 B4 B5 B6 B7 C0 C1 C2 C3 C4 C5 C6 C7 D0 D1 D2 D3 D4 D5 D6 D7),
        side!("50 variants", #[outbox::event(prefix = "bench", ordered)],
            A0 A1 A2 A3 A4 A5 A6 A7 A8 A9 B0 B1 B2 B3 B4 B5 B6 B7 B8 B9 C0 C1 C2 C3 C4 C5 C6 C7 C8 C9
            D0 D1 D2 D3 D4 D5 D6 D7 D8 D9 E0 E1 E2 E3 E4 E5 E6 E7 E8 E9),
    ];
    let mut figures: [[Figures; 5]; 4] = Default::default();
    for round in 0..rounds {
        for (side, figures) in sides.iter().zip(&mut figures) {
            for (all, figure) in figures.iter_mut().zip(measure(&pool, side, keys).await?) {
                all.insert(round, figure);
            }
        }
    }
    let rows = sides.iter().zip(&figures).map(|(side, figures)| {
        [side.name.to_owned()]
            .into_iter()
            .chain(figures.iter().map(|all| all.spread(2)))
            .collect()
    });
    let columns = [
        "",
        "messages/s",
        "statements a message",
        "server's ms a message",
        "idle statements/s",
        "idle server's ms/s",
    ];
    table::print(
        &format!("{keys} keys with {EVENTS} events each"),
        &columns,
        &Vec::from_iter(rows),
    );
    Ok(())
}

async fn measure(pool: &PgPool, side: &Side, keys: u64) -> Result<[f64; 5], Box<dyn Error>> {
    sqlx::raw_sql("DROP SCHEMA IF EXISTS event_enum CASCADE; CREATE SCHEMA event_enum")
        .execute(pool)
        .await?;
    let (outbox, seen) = (
        Outbox::builder().table("event_enum.outbox").build()?,
        Seen::default(),
    );
    outbox.migrate(pool).await?;
    let relay = Relay::builder("bench", pool, &side.router)
        .outbox(&outbox)
        .state(seen.clone())
        .build()
        .await?;
    let mut tx = pool.begin().await?;
    outbox
        .publish_all(
            (0..keys * EVENTS).map(|n| (side.event)(n % keys, n / keys)),
            &mut tx,
        )
        .await?;
    tx.commit().await?;

    let (before, began) = (cost(pool).await?, Instant::now());
    let relay = relay.spawn();
    while relay.counts().delivered < keys * EVENTS {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let (seconds, drained) = (began.elapsed().as_secs_f64(), cost(pool).await?);
    tokio::time::sleep(IDLE / 2).await;
    let calm = cost(pool).await?;
    tokio::time::sleep(IDLE).await;
    let idle = cost(pool).await?;
    relay.shutdown().await?;
    assert!(
        seen.lock()
            .expect("not poisoned")
            .values()
            .all(|steps| steps.iter().copied().eq(0..EVENTS)),
        "out of order"
    );

    let messages = (keys * EVENTS) as f64;
    let [statements, time] = [0, 1].map(|n| (drained[n] - before[n]) / messages);
    let [idle_statements, idle_time] = [0, 1].map(|n| (idle[n] - calm[n]) / IDLE.as_secs_f64());
    Ok([
        messages / seconds,
        statements,
        time,
        idle_statements,
        idle_time,
    ])
}

/// The server's statements and its milliseconds of processor time so far.
async fn cost(pool: &PgPool) -> Result<[f64; 2], Box<dyn Error>> {
    const CALLS: &str = "SELECT sum(calls)::float8 FROM pg_stat_statements WHERE query !~ 'pg_stat_statements|^SHOW data'";
    let server = postmaster(&mut *pool.acquire().await?).await?;
    Ok([
        sqlx::query_scalar(CALLS).fetch_one(pool).await?,
        precise_cpu_time_of_all(&server, "").as_secs_f64() * 1e3,
    ])
}
