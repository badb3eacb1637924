//! A long-running service for the upgrade tests: `released ADDRESS`. It reads one command per line, and answers each with one line.
//!
//! `scripts/fetch released` compiles this program against each released version, so this file may use only the API and the harness of
//! the oldest one. The current build compiles it too, which shows that the released API still works.

mod format_6;

use std::{
    io::BufRead as _,
    sync::{Arc, Mutex},
    time::Duration,
};

use outbox::{
    Error, Relay, State,
    operator::MessageRef,
    relay::{RelayHandle, Retention},
};
use outbox_tests::{Db, each};

#[outbox::message(topic = "lab.task")]
struct Task {
    #[outbox(key)]
    name: String,
    /// How many milliseconds the handler takes.
    number: u64,
}

/// The names of the tasks whose handlers have started.
#[derive(Clone, Default)]
struct Started(Arc<Mutex<Vec<String>>>);

#[derive(Clone, outbox::FromRef)]
struct App {
    started: Started,
}

#[outbox::handler]
async fn run_task(task: Task, State(started): State<Started>) {
    started.0.lock().expect("not poisoned").push(task.name);
    tokio::time::sleep(Duration::from_millis(task.number)).await;
}

static ROUTER: outbox::Router<App> = outbox::router![run_task];

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    let address = std::env::args().nth(1).expect("released ADDRESS");
    let db = Db::open(&address).await;
    let (started, mut relays) = (Started::default(), Vec::new());
    // This blocks only the main thread. Relays run on the workers.
    for line in std::io::stdin().lock().lines() {
        let line = line.expect("a command");
        let answer = match line.split_once(' ').unwrap_or((line.as_str(), "")) {
            ("started", _) => Ok(started.0.lock().expect("not poisoned").join(" ")),
            ("relay", kind) => relay(&db, kind, started.clone()).await.map(|relay| {
                relays.push(relay);
                "running".to_owned()
            }),
            (command, argument) => run(&db, command, argument).await,
        };
        let answer = answer.unwrap_or_else(|error| format!("error: {error}"));
        println!("{}", answer.replace('\n', " "));
    }
    // The test has ended, so there is no reason to wait for handlers.
    std::process::exit(0);
}

/// Starts a relay with one route. It is `polling`, `listening` with a long poll interval, or `purging` dead letters.
async fn relay(db: &Db, kind: &str, started: Started) -> Result<RelayHandle, Error> {
    let poll_interval = if kind == "listening" { 600_000 } else { 50 };
    let mut builder = each!(db, pool => Relay::builder(pool, &ROUTER))
        .state(App { started })
        .outbox(&db.outbox())
        .poll_interval(Duration::from_millis(poll_interval))
        .lease(Duration::from_secs(4))
        .concurrency(2)
        .prefetch(16);
    if kind == "listening" && matches!(db, Db::Postgres(_)) {
        let url = db.url();
        builder = builder.listener(url.as_str());
    }
    if kind == "purging" {
        builder = builder.retention(Retention::new().dead(Duration::from_secs(1)));
    }
    Ok(builder.build().await?.spawn())
}

async fn run(db: &Db, command: &str, argument: &str) -> Result<String, Error> {
    let outbox = db.outbox();
    let (name, number) = argument.split_once(' ').unwrap_or((argument, "0"));
    let number = number.parse().expect("a number");
    match command {
        "migrate" => {
            each!(db, pool => outbox.migrate(pool).await)?;
            return Ok("migrated".to_owned());
        }
        "discard" => {
            let id = name.parse().expect("an id");
            let letters = each!(db, pool => outbox.dead_letters(pool));
            return Ok(letters.discard(id, "unwanted").await?.to_string());
        }
        _ => {}
    }
    let by_key = MessageRef::dedup_key::<Task>(name);
    let mut tx = db.begin().await;
    let answer = match command {
        // The name is also the dedup key.
        "publish" => {
            let name = name.to_owned();
            let task = Task { name, number };
            let publication = task.publication().to(&outbox).dedup_key(task.name.clone());
            format!("{:?}", publication.publish(&mut tx).await?.fate)
        }
        "cancel" => format!("{:?}", outbox.cancel(by_key, &mut tx).await?),
        "reschedule" => {
            let delay = Duration::from_millis(number);
            format!("{:?}", outbox.reschedule(by_key, delay, &mut tx).await?)
        }
        _ => format_6::run(db, &mut tx, command, name, number).await?,
    };
    tx.commit().await;
    Ok(answer)
}
