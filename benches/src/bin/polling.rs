//! Measures a relay on Postgres that has 40 topics and no listener: its transactions for each message, and the delay.
//!
//! usage: scripts/test --serve cargo run --release -p outbox-benches --no-default-features --bin polling

use std::{
    error::Error,
    hash::{BuildHasher as _, RandomState},
    str::FromStr as _,
    sync::Mutex,
    time::{Duration, SystemTime},
};

use outbox::{Outbox, Relay, Router};
use sqlx::{AssertSqlSafe, PgPool, PgTransaction, postgres::PgConnectOptions};
use tokio::time::{Instant, sleep, sleep_until};

type Failure = Box<dyn Error + Send + Sync>;

const DATABASE: &str = "outbox_bench_polling";
const SECONDS: u32 = 8;

static DELAYS: Mutex<Vec<Duration>> = Mutex::new(Vec::new());

macro_rules! topics {
    ($($number:literal $topic:literal $message:ident $handler:ident)+) => {
        $(
            #[outbox::message(topic = $topic)]
            struct $message {
                at: SystemTime,
            }

            #[outbox::handler]
            async fn $handler(message: $message) {
                let delay = message.at.elapsed().unwrap_or_default();
                DELAYS.lock().expect("no handler panics").push(delay);
            }
        )+

        static ROUTER: Router = outbox::router![$($handler),+];

        async fn publish(topic: u32, tx: &mut PgTransaction<'_>) -> Result<(), outbox::Error> {
            let at = SystemTime::now();
            match topic {
                $($number => $message { at }.publish(tx).await.map(drop),)+
                _ => unreachable!("there are 40 topics"),
            }
        }
    };
}

topics! {
    0 "t0" M0 h0  1 "t1" M1 h1  2 "t2" M2 h2  3 "t3" M3 h3  4 "t4" M4 h4
    5 "t5" M5 h5  6 "t6" M6 h6  7 "t7" M7 h7  8 "t8" M8 h8  9 "t9" M9 h9
    10 "t10" M10 h10  11 "t11" M11 h11  12 "t12" M12 h12  13 "t13" M13 h13  14 "t14" M14 h14
    15 "t15" M15 h15  16 "t16" M16 h16  17 "t17" M17 h17  18 "t18" M18 h18  19 "t19" M19 h19
    20 "t20" M20 h20  21 "t21" M21 h21  22 "t22" M22 h22  23 "t23" M23 h23  24 "t24" M24 h24
    25 "t25" M25 h25  26 "t26" M26 h26  27 "t27" M27 h27  28 "t28" M28 h28  29 "t29" M29 h29
    30 "t30" M30 h30  31 "t31" M31 h31  32 "t32" M32 h32  33 "t33" M33 h33  34 "t34" M34 h34
    35 "t35" M35 h35  36 "t36" M36 h36  37 "t37" M37 h37  38 "t38" M38 h38  39 "t39" M39 h39
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let server = PgConnectOptions::from_str(&std::env::var("OUTBOX_TEST_POSTGRES")?)?;
    println!("| messages/s | arrivals | topics in use | transactions a message | delay p50, ms |");
    println!("|---|---|---|---|---|");
    for (rate, is_even) in [(80, true), (80, false), (500, false)] {
        for topics in [1, 40] {
            let (transactions, delay) = measure(&server, rate, is_even, topics).await?;
            let arrivals = if is_even { "even" } else { "random" };
            println!(
                "| {rate} | {arrivals} | {topics} | {transactions:.2} | {} |",
                delay.as_millis()
            );
        }
    }
    Ok(())
}

/// Returns the transactions for each message, apart from its publish, and the median delay.
async fn measure(
    server: &PgConnectOptions,
    rate: u32,
    is_even: bool,
    topics: u32,
) -> Result<(f64, Duration), Failure> {
    let admin = PgPool::connect_with(server.clone()).await?;
    for sql in [
        format!("DROP DATABASE IF EXISTS {DATABASE}"),
        format!("CREATE DATABASE {DATABASE}"),
    ] {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(&admin).await?;
    }
    let connect = || {
        let options = sqlx::postgres::PgPoolOptions::new().test_before_acquire(false);
        options.connect_with(server.clone().database(DATABASE))
    };
    let pool = connect().await?;
    Outbox::default().migrate(&pool).await?;
    pool.close().await;
    let before = commits(&admin).await?;

    let pool = connect().await?;
    let relay = Relay::builder("bench", &pool, &ROUTER)
        .build()
        .await?
        .spawn();
    let (messages, random) = (rate * SECONDS, RandomState::new());
    let mut next = Instant::now();
    for number in 0..messages {
        let chance = (random.hash_one(number) % 1_000_000 + 1) as f64 / 1e6;
        let gaps = if is_even { 1.0 } else { -chance.ln() };
        next += Duration::from_secs_f64(gaps / f64::from(rate));
        sleep_until(next).await;
        let mut tx = pool.begin().await?;
        publish(number % topics, &mut tx).await?;
        tx.commit().await?;
    }
    while DELAYS.lock().expect("no handler panics").len() < messages as usize {
        sleep(Duration::from_millis(10)).await;
    }
    relay.shutdown().await?;
    pool.close().await;

    let mut delays = std::mem::take(&mut *DELAYS.lock().expect("no handler panics"));
    delays.sort();
    let all = (commits(&admin).await? - before) as f64;
    Ok((all / f64::from(messages) - 1.0, delays[delays.len() / 2]))
}

/// A session adds its last transactions to the statistics when it ends.
async fn commits(admin: &PgPool) -> Result<i64, sqlx::Error> {
    sleep(Duration::from_millis(200)).await;
    sqlx::query_scalar("SELECT xact_commit FROM pg_stat_database WHERE datname = $1")
        .bind(DATABASE)
        .fetch_one(admin)
        .await
}
