//! Programs of the last release beside current ones, as during a rolling deploy.

use std::{path::PathBuf, process::Stdio};

use outbox_tests::{
    Db,
    accounts::{ACCOUNTS, Judge},
    each, eventually, on_every_database,
    recorder::Task,
    relay,
    wait::{LONG, millis, secs, within},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

use super::upgrades::upgrade;
use crate::support::all_delivered;

on_every_database! {
    unpooled: [
        #[ignore = "needs the released programs; run scripts/test --full released"]
        the_latest_released_relay_continues_after_the_upgrade,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        a_released_relay_keeps_the_delay_of_a_revision_that_met_a_call,
    ],
    servers: [
        the_latest_released_relay_shares_a_fleet_with_current_ones,
        a_released_relay_that_is_broken_leaves_its_work_to_a_current_one_that_commits,
        a_released_relay_gets_the_work_of_a_current_one_that_partly_succeeds,
    ],
}

#[derive(Clone, Copy)]
enum Build {
    /// The release that `scripts/lib/releases.sh` names.
    Released,
    Current,
}

/// A process of `tests/src/bin/released`.
struct Service {
    child: Child,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Service {
    fn start(build: Build, db: &Db) -> Self {
        let program = match build {
            Build::Released => {
                PathBuf::from(std::env::var("OUTBOX_TEST_RELEASED").expect("scripts/test sets it"))
                    .join("released")
            }
            Build::Current => env!("CARGO_BIN_EXE_released").into(),
        };
        let mut child = Command::new(program)
            .arg(db.address())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("the released program starts");
        let answers = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        Self { child, answers }
    }

    /// Starts a service on a new database, in which it creates the tables of its release.
    async fn with_tables(db: &Db) -> (Self, Db) {
        let db = db.empty().await;
        let mut service = Self::start(Build::Released, &db);
        service.expect("migrate", "migrated").await;
        // Open the file before it is busy, because SQLite does not wait for a lock when it changes the journal mode.
        assert_eq!(db.count("1 = 1").await, 0);
        (service, db)
    }

    async fn ask(&mut self, command: &str) -> String {
        let commands = self.child.stdin.as_mut().expect("a pipe");
        let line = format!("{command}\n");
        commands.write_all(line.as_bytes()).await.expect("writes");
        let answer = within(LONG, self.answers.next_line()).await;
        answer.expect("reads").expect("the program still runs")
    }

    async fn expect(&mut self, command: &str, beginning: &str) {
        let answer = self.ask(command).await;
        assert!(answer.starts_with(beginning), "{command}: {answer}");
    }

    /// The names of the tasks whose handlers have started.
    async fn started(&mut self) -> Vec<String> {
        let names = self.ask("started").await;
        names.split_whitespace().map(str::to_owned).collect()
    }

    async fn end(mut self, db: Db) {
        self.child.kill().await.expect("ends");
        db.remove().await;
    }
}

async fn the_latest_released_relay_continues_after_the_upgrade(db: Db) {
    let (mut old, db) = Service::with_tables(&db).await;
    old.expect("relay", "running").await;
    upgrade(&db).await;
    db.publish(&Task::named("newer")).await;
    all_delivered(&db).await;
    assert_eq!(old.started().await, ["newer"]);

    let judge = Judge::content();
    let current = relay!(db, ACCOUNTS, judge).spawn();
    old.expect("migrate", "migrated").await;
    old.expect("ordered a 1", "New").await;
    all_delivered(&db).await;
    current.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [1]);
    old.end(db).await;
}

async fn a_released_relay_keeps_the_delay_of_a_revision_that_met_a_call(db: Db) {
    let (mut old, db) = Service::with_tables(&db).await;
    upgrade(&db).await;
    let replace = async |name, delay| {
        let (task, mut tx) = (Task::named(name), db.begin().await);
        let replaced = task.publication().delay(delay).replace("key", &mut tx);
        replaced.await.expect("replaces");
        tx.commit().await;
    };
    replace("running", secs(0)).await;
    let claim = "UPDATE outbox SET state = 'processing', attempts = 1, unsettled = 1, leased_until";
    db.execute(&format!("{claim} = {}", db.ahead(secs(3_600))))
        .await;
    replace("tomorrow", secs(86_400)).await;
    old.expect("relay", "running").await;
    for name in ["first", "second"] {
        db.publish(&Task::named(name)).await;
        eventually(LONG, || db.count("1 = 1"), |rows| *rows <= 2).await;
    }
    assert_eq!(old.started().await, ["first", "second"]);
    old.end(db).await;
}

async fn a_released_relay_that_is_broken_leaves_its_work_to_a_current_one_that_commits(db: Db) {
    fewer_messages_die_than_with_the_latest_release_alone(db, "broken", "commits").await;
}

async fn a_released_relay_gets_the_work_of_a_current_one_that_partly_succeeds(db: Db) {
    fewer_messages_die_than_with_the_latest_release_alone(db, "plain", "partly").await;
}

/// A relay that is too slow to take an offer can cost a message in either fleet. So both run at the same time, and no other test does.
async fn fewer_messages_die_than_with_the_latest_release_alone(db: Db, old: &str, new: &str) {
    const MESSAGES: usize = 300;
    let released = db.empty().await;
    upgrade(&released).await;
    let run = async |db: &Db, second| {
        let mut services = start_fleet(db, &[(Build::Released, old), (second, new)]).await;
        let holders = "SELECT count(*) FROM (SELECT DISTINCT holder FROM outbox_lanes WHERE holder IS NOT NULL) AS holders";
        eventually(LONG, || db.scalar(holders), |holders| *holders == 2).await;
        for number in 0..MESSAGES {
            services[0]
                .expect(&format!("fleet-publish {number}"), "published")
                .await;
            tokio::time::sleep(millis(100)).await;
        }
        services
    };
    let _fleets = tokio::join!(run(&db, Build::Current), run(&released, Build::Released));
    // A dead letter blocks its key, so it is redriven at once.
    let mut died = [0, 0];
    within(10 * LONG, async {
        // The released fleet may keep killing the messages that are redriven, so it need only run until it has lost as many.
        while db.count("1 = 1").await > 0
            || (died[1] < died[0] && released.count("1 = 1").await > 0)
        {
            for (db, died) in [&db, &released].into_iter().zip(&mut died) {
                let redriven =
                    each!(db, pool => db.outbox().dead_letters(pool).redrive_all().await);
                *died += redriven.expect("redrives");
            }
            tokio::time::sleep(millis(500)).await;
        }
    })
    .await;
    let [mixed, alone] = died;
    eprintln!("{old} and {new}: {mixed} died in the mixed fleet, and {alone} in the released one");
    assert!(mixed <= alone, "{mixed} died, against {alone}");
    assert_each_delivered_in_order(&db, MESSAGES).await;
}

/// Starts a relay for each build and name.
async fn start_fleet(db: &Db, relays: &[(Build, &str)]) -> Vec<Service> {
    db.execute("CREATE TABLE seen (id SERIAL, build VARCHAR(9), reader VARCHAR(20), k INT, n INT)")
        .await;
    let mut services = Vec::new();
    for (build, name) in relays {
        let mut service = Service::start(*build, db);
        service
            .expect(&format!("fleet-relay {name}"), "running")
            .await;
        services.push(service);
    }
    services
}

async fn the_latest_released_relay_shares_a_fleet_with_current_ones(db: Db) {
    let relays = [(Build::Released, "old"), (Build::Current, "new")].repeat(2);
    let mut services = start_fleet(&db, &relays).await;
    // Continue until lanes have moved, so that both builds have run all six handlers.
    let (pairs, mut published) = (
        "SELECT count(*) FROM (SELECT DISTINCT build, reader FROM seen) AS pairs",
        0,
    );
    within(10 * LONG, async {
        while published < 200 || db.scalar(pairs).await < 12 {
            services[published % 4]
                .expect(&format!("fleet-publish {published}"), "published")
                .await;
            published += 1;
            tokio::time::sleep(millis(50)).await;
        }
    })
    .await;
    assert_each_delivered_in_order(&db, published).await;
}

async fn assert_each_delivered_in_order(db: &Db, published: usize) {
    all_delivered(db).await;
    let distinct = "SELECT count(*) FROM (SELECT DISTINCT reader, n FROM seen) AS deliveries";
    assert_eq!(db.scalar(distinct).await, 6 * published as i64);
    let overtaken = "SELECT count(*) FROM (SELECT n - lag(n) OVER (PARTITION BY reader, k ORDER BY id) AS step FROM seen \
                     WHERE reader LIKE 'ordered%') AS steps WHERE step <> 20";
    assert_eq!(db.scalar(overtaken).await, 0);
}
