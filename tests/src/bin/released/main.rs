//! A long-running service for the upgrade tests: `released ADDRESS`. It reads one command per line, and answers each with one line.
//!
//! `scripts/fetch released` compiles this program against the last release, so it may use only the API and the harness that the
//! release and the current build have in common.

mod fleet;

use std::{
    io::BufRead as _,
    sync::{Arc, Mutex},
    time::Duration,
};

use outbox::{Error, Relay, State};
use outbox_tests::{Db, accounts::AccountChanged, each};

#[outbox::message(topic = "lab.task")]
struct Task {
    #[outbox(key)]
    name: String,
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
}

static ROUTER: outbox::Router<App> = outbox::router![run_task];

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    let address = std::env::args().nth(1).expect("released ADDRESS");
    let db = Db::open(&address).await;
    let started = Started::default();
    // This blocks only the main thread. Relays run on the workers.
    for line in std::io::stdin().lock().lines() {
        let answer = run(&db, &started, &line.expect("a command")).await;
        let answer = answer.unwrap_or_else(|error| format!("error: {error}"));
        println!("{}", answer.replace('\n', " "));
    }
    // The test has ended, so there is no reason to wait for handlers.
    std::process::exit(0);
}

async fn run(db: &Db, started: &Started, line: &str) -> Result<String, Error> {
    let outbox = db.outbox();
    match Vec::from_iter(line.split(' '))[..] {
        ["migrate"] => {
            each!(db, pool => outbox.migrate(pool).await)?;
            Ok("migrated".to_owned())
        }
        ["relay"] => {
            let started = started.clone();
            let builder = each!(db, pool => Relay::builder("lab", pool, &ROUTER))
                .state(App { started })
                .outbox(&outbox);
            let relay = builder
                .poll_interval(Duration::from_millis(50))
                .build()
                .await?;
            tokio::spawn(async move { relay.run_until(std::future::pending()).await });
            Ok("running".to_owned())
        }
        ["started"] => Ok(started.0.lock().expect("not poisoned").join(" ")),
        ["ordered", account, number] => {
            let change = AccountChanged {
                account: account.to_owned(),
                number: number.parse().expect("a number"),
            };
            Ok(format!("{:?}", db.publish(&change).await.fate))
        }
        ["fleet-relay", name] => fleet::start(db, name.to_owned()).await,
        ["fleet-publish", number] => {
            let mut tx = db.begin().await;
            let answer = fleet::publish(db, &mut tx, number.parse().expect("a number")).await?;
            tx.commit().await;
            Ok(answer)
        }
        _ => panic!("no command {line}"),
    }
}
