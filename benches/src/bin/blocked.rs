//! What blocked keys cost the others: good messages of an ordered topic, alone and beside keys that keep failing.
//!
//! ```text
//! scripts/test --serve cargo run --release -p outbox-benches --bin blocked [-- ROUNDS [DATABASE...]]
//! ```

use std::{
    error::Error,
    time::{Duration, Instant},
};

use outbox::HandlerError;
use outbox_benches::table::{Figures, print};
use outbox_tests::{Db, relay};

const FAILING_KEYS: u32 = 3_000;

/// Each has its own key.
const GOOD_MESSAGES: u32 = 2_000;

/// The time that the relay's traffic takes in each direction.
const ONE_WAY: Duration = Duration::from_millis(1);

#[outbox::message(topic = "bench.ordered", ordered)]
struct Change {
    #[outbox(key)]
    account: u32,
}

#[outbox::handler]
async fn follow(change: Change) -> Result<(), HandlerError> {
    match change.account < FAILING_KEYS {
        true => Err(HandlerError::retry("no such customer")),
        false => Ok(()),
    }
}

static ROUTER: outbox::Router = outbox::router![follow];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let rounds: usize = arguments.next().map_or(Ok(5), |rounds| rounds.parse())?;
    let mut databases: Vec<_> = arguments.collect();
    if databases.is_empty() {
        databases = ["postgres", "mariadb"].map(str::to_owned).into();
    }
    let mut rows = Vec::new();
    for database in databases {
        let mut seconds = [(); 2].map(|()| Figures::default());
        for round in 0..rounds {
            // The side that goes first changes with each round.
            for side in [round % 2, (round + 1) % 2] {
                let db = match database.as_str() {
                    "postgres" => Db::postgres().await,
                    "mariadb" => Db::mariadb().await,
                    other => return Err(format!("there is no server `{other}` here").into()),
                };
                let took = measure(&db, [0, FAILING_KEYS][side]).await?;
                seconds[side].insert(round, took.as_secs_f64());
                db.remove().await;
            }
        }
        let [alone, beside] = &seconds;
        let figures = [
            alone.spread(2),
            beside.spread(2),
            beside.over(alone).spread(2),
        ];
        rows.push([vec![database], figures.into()].concat());
    }
    let title = format!("Seconds for {GOOD_MESSAGES} good messages");
    print(
        &title,
        &["", "alone", "beside failing keys", "× alone"],
        &rows,
    );
    Ok(())
}

/// Returns the time from the commit of the good messages until all are delivered.
async fn measure(db: &Db, failing_keys: u32) -> Result<Duration, Box<dyn Error>> {
    let changes =
        |accounts: std::ops::Range<u32>| Vec::from_iter(accounts.map(|account| Change { account }));
    let (distant, proxy) = db.behind_a_proxy().await;
    proxy.delay(ONE_WAY);
    // With this backoff, the failing keys are always due.
    let backoff = Duration::from_millis(20);
    let relay =
        relay!(distant, ROUTER, (); max_attempts(1_000_000), backoff(backoff, backoff)).spawn();
    let wait = || tokio::time::sleep(Duration::from_millis(2));

    // These show that the relay holds its lanes and has its connections.
    let first = FAILING_KEYS + GOOD_MESSAGES;
    db.publish_all(&changes(first..first + 200)).await;
    db.publish_all(&changes(0..failing_keys)).await;
    while relay.counts().delivered < 200 || relay.counts().failed < 2 * u64::from(failing_keys) {
        wait().await;
    }

    db.publish_all(&changes(FAILING_KEYS..first)).await;
    let began = Instant::now();
    while relay.counts().delivered < 200 + u64::from(GOOD_MESSAGES) {
        wait().await;
    }
    let took = began.elapsed();
    let counts = relay.shutdown().await?;
    let claimed = db.count("state <> 'pending'").await;
    match counts.lease_lost == 0 && claimed == 0 {
        true => Ok(took),
        false => Err(format!("{claimed} rows are still claimed after {counts:?}").into()),
    }
}
