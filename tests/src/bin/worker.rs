//! The child process of the conformance suite: `worker ROLE ADDRESS [ARGUMENT...]`.

use std::{path::PathBuf, str::FromStr, time::Duration};

use outbox::{Delivery, HandlerError, Relay, State};
use outbox_tests::{
    Call, Db, Recorder, each,
    log::{self, Entry},
    recorder::{ALL, MIXED, Task},
    relay,
    wait::millis,
    worker::{HOLD, POISON, Settings},
};

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    std::thread::spawn(end_with_the_test);
    let mut arguments = std::env::args().skip(1);
    let mut next = || arguments.next().expect("worker ROLE ADDRESS [ARGUMENT...]");
    let (role, address) = (next(), next());
    let db = Db::open(&address).await;
    match role.as_str() {
        "migrate" => {
            each!(db, pool => db.outbox().migrate(pool).await).expect("migrates");
        }
        "publish" => {
            let task = Task::named(&next());
            let delay = millis(number(&next()));
            let mut tx = db.begin().await;
            task.publication()
                .to(&db.outbox())
                .delay(delay)
                .publish(&mut tx)
                .await
                .expect("publishes");
            tx.commit().await;
        }
        "relay" => {
            let log = PathBuf::from(next());
            let settings = serde_json::from_str(&next()).expect("settings are JSON");
            let relay = relay(&db, &db.url(), log, settings).await;
            relay
                .run_until(std::future::pending())
                .await
                .expect("the relay runs");
        }
        "defaults" => {
            let log = PathBuf::from(next());
            let recorder = Recorder::forgetful(move |call| handle(call, log.clone()));
            let counts = relay!(db, MIXED, recorder).drain().await.expect("drains");
            // A slow relay releases the rows that it cannot start soon.
            assert_eq!(counts.claimed, counts.delivered + counts.released);
        }
        "effects" => {
            let settings: Settings = serde_json::from_str(&next()).expect("settings are JSON");
            let relay = relay!(db, EFFECTS, db; lease(settings.lease), max_attempts(settings.max_attempts),
                concurrency(settings.concurrency), prefetch(settings.window));
            relay
                .run_until(std::future::pending())
                .await
                .expect("the relay runs");
        }
        role => panic!("no role {role}"),
    }
}

async fn relay(db: &Db, url: &str, log: PathBuf, settings: Settings) -> Relay<Recorder> {
    // The log already records the calls.
    let recorder = Recorder::forgetful(move |call| handle(call, log.clone()));
    let router = if settings.serves_ordered_tasks {
        &MIXED
    } else {
        &ALL
    };
    let builder = each!(db, pool => Relay::builder("lab", pool, router))
        .state(recorder)
        .outbox(&db.outbox())
        .poll_interval(settings.poll_interval)
        .store_timeout(settings.store_timeout)
        .lease(settings.lease)
        .max_attempts(settings.max_attempts)
        .concurrency(settings.concurrency)
        .prefetch(settings.window)
        .backoff(millis(20), millis(50));
    let builder = match std::env::var("TABLES") {
        Ok(tables) => builder.outboxes(tables.split(' ').map(outbox::relay::Outboxes::table)),
        Err(_) => builder,
    };
    let builder = if settings.listener {
        builder.listener(url)
    } else {
        builder
    };
    builder
        .build()
        .await
        .expect("the relay's settings are right")
}

static EFFECTS: outbox::Router<Db> = outbox::router![effect];

/// Commits exactly one effect. The first attempt never commits: it is rolled back, or its process crashes.
#[outbox::handler]
async fn effect(task: Task, State(db): State<Db>, delivery: Delivery) -> Result<(), HandlerError> {
    let into = |table| format!("INSERT INTO {table} VALUES ('{}')", task.number);
    db.execute(&into("starts")).await;
    let starts = format!("SELECT COUNT(*) FROM starts WHERE what = '{}'", task.number);
    let is_first = db.scalar(&starts).await == 1;
    let mut tx = db.begin().await;
    delivery.settle_in(&mut tx).await?;
    tx.execute(&into("effects")).await;
    if is_first && task.name == POISON {
        std::process::abort();
    }
    if !is_first {
        tx.commit().await;
    }
    Ok(())
}

/// The test holds the other end of the standard input and never writes to it.
fn end_with_the_test() {
    // Treat an error as end of input.
    let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    std::process::exit(1);
}

async fn handle(call: Call, file: PathBuf) -> Result<(), HandlerError> {
    let entry = |start| Entry {
        start,
        id: call.delivery.id(),
        attempt: call.delivery.attempt(),
        process: std::process::id(),
        at: log::now(),
        name: call.name.clone(),
    };
    entry(true).append(&file);
    match call.name.as_str() {
        POISON => {
            // Give the other messages of the same batch time to start, so that they are in flight.
            tokio::time::sleep(millis(20 + call.number.unsigned_abs())).await;
            std::process::abort();
        }
        HOLD => std::future::pending().await,
        // A task's number is its duration in milliseconds.
        _ => tokio::time::sleep(Duration::from_millis(call.number.unsigned_abs())).await,
    }
    entry(false).append(&file);
    Ok(())
}

fn number<T: FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().expect("a number")
}
