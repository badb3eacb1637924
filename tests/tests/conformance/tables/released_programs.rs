//! Programs of the released versions that run while their tables are upgraded. Their publishers continue. Relays of formats 2 and 6 stop,
//! and later ones continue.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering},
};

use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS, Judge, change},
    each, eventually,
    keys::Keys,
    on_every_database,
    recorder::{TASK, TASKS, Task},
    relay, scaled,
    wait::{LONG, millis, secs, within},
    worker::signal,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

use super::upgrades::upgrade;
use crate::support::{all_delivered, drained, insert, names, rows_left};

on_every_database! {
    unpooled: [
        #[ignore = "needs the released programs; run scripts/test --full released"]
        released_programs_publish_during_and_after_the_upgrade,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        released_programs_keep_their_order_tenants_seals_expiry_and_replacements,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        released_programs_are_refused_when_they_restart,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        a_released_relay_with_a_listener_claims_nothing_after_the_upgrade,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        a_released_relay_stops_in_the_middle_of_a_backlog,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        a_released_relay_purges_nothing_after_the_upgrade,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        a_released_relay_that_was_frozen_changes_nothing,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        a_released_command_changes_nothing_after_the_upgrade,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        a_released_relay_delivers_after_the_way_back,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        a_released_relay_of_format_12_continues_after_the_upgrade,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        a_released_relay_of_format_13_continues_after_the_upgrade,
        #[ignore = "needs the released programs; run scripts/test --full released"]
        the_latest_released_relay_continues_after_the_upgrade,
    ],
    servers: [
        a_released_relay_of_format_12_shares_a_fleet_with_current_ones,
        a_released_relay_of_format_13_shares_a_fleet_with_current_ones,
        the_latest_released_relay_shares_a_fleet_with_current_ones,
        a_released_relay_that_is_broken_leaves_its_work_to_a_current_one_that_commits,
        a_released_relay_gets_the_work_of_a_current_one_that_partly_succeeds,
    ],
}

const FORMAT_2: &str = "340e23e";
const FORMAT_6: &str = "d47032a";
const FORMAT_12: &str = "fbb09a8";
const FORMAT_13: &str = "30b6ab5";
/// The release that `scripts/lib/releases.sh` names.
const LATEST: &str = "latest";
/// The releases that cannot use the current tables.
const RELEASES: [&str; 2] = [FORMAT_2, FORMAT_6];

/// The end of the error with which both releases refuse newer tables.
const REFUSAL: &str = "update the `outbox` crate";

fn program(release: &str, name: &str) -> PathBuf {
    let folder = std::env::var("OUTBOX_TEST_RELEASED").expect("scripts/test sets it");
    [&*folder, release, name].into_iter().collect()
}

/// A process of `tests/src/bin/released`, built with a released version.
struct Service {
    child: Child,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Service {
    fn start(release: &str, db: &Db) -> Self {
        Self::of_program(program(release, "released"), db)
    }

    fn of_program(program: PathBuf, db: &Db) -> Self {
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
    async fn with_tables(release: &str, db: &Db) -> (Self, Db) {
        let db = db.empty().await;
        let mut service = Self::start(release, &db);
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

    async fn has_started(&mut self, tasks: usize) {
        within(LONG, async {
            while self.started().await.len() < tasks {
                tokio::time::sleep(millis(10)).await;
            }
        })
        .await;
    }

    fn signal(&self, name: &str) {
        signal(name, self.child.id().expect("it runs").into());
    }

    async fn end(mut self, db: Db) {
        self.child.kill().await.expect("ends");
        db.remove().await;
    }
}

/// Publishes a clear task and a sealed one, which format 9 keeps under the same topic and version. Checks that neither is claimed.
async fn nothing_is_claimed(db: &Db) {
    let sealing = Keys::named("2026").outbox(db);
    db.publish(&Task::named("clear")).await;
    db.publish_to(&sealing, &Task::named("sealed")).await;
    let untouched = "state = 'pending' AND attempts = 0";
    let before = db.count(untouched).await;
    assert!(before >= 2, "only {before} rows were not claimed");
    tokio::time::sleep(secs(2)).await;
    assert_eq!(db.count(untouched).await, before);
}

/// Delivers all tasks with a current relay, and returns their names.
async fn deliver_the_rest(db: &Db) -> Vec<String> {
    let (sealing, recorder) = (Keys::named("2026").outbox(db), Recorder::succeeding());
    let relay = relay!(db, TASKS, recorder; outbox(&sealing)).spawn();
    all_delivered(db).await;
    relay.shutdown().await.expect("stops");
    names(&recorder)
}

async fn released_programs_publish_during_and_after_the_upgrade(db: Db) {
    for release in RELEASES {
        let (mut old, db) = Service::with_tables(release, &db).await;
        let backlog = scaled(2_000, 20_000);
        db.insert_tasks("lab.backlog@mailer", backlog).await;
        old.expect("publish before", "New").await;

        let is_upgraded = AtomicBool::new(false);
        let upgrading = async {
            upgrade(&db).await;
            is_upgraded.store(true, Ordering::Relaxed);
        };
        let publishing = async {
            let mut published = 0;
            while !is_upgraded.load(Ordering::Relaxed) {
                published += 1;
                old.expect(&format!("publish n{published}"), "New").await;
                old.expect("publish before", "Duplicate").await;
                tokio::time::sleep(millis(5)).await;
            }
            published
        };
        let ((), published) = tokio::join!(upgrading, publishing);
        let decoded = "topic = 'lab.backlog' AND subscriber = 'mailer'";
        let deleted = db
            .execute(&format!("DELETE FROM outbox WHERE {decoded}"))
            .await;
        assert_eq!(deleted, backlog as u64);

        old.expect("publish after", "New").await;
        old.expect("publish after", "Duplicate").await;
        old.expect("cancel before", "Cancelled").await;
        old.expect("reschedule after 3600000", "Rescheduled").await;
        let counts = drained(&relay!(db, TASKS, Recorder::succeeding())).await;
        assert_eq!(counts.delivered, published, "{release}");
        assert_eq!(db.count("state = 'pending'").await, 1, "{release}");
        old.end(db).await;
    }
}

async fn released_programs_keep_their_order_tenants_seals_expiry_and_replacements(db: Db) {
    let (mut old, db) = Service::with_tables(FORMAT_6, &db).await;
    old.expect("ordered a 1", "New").await;
    old.expect("replace-sealed cart 1", "New").await;
    old.expect("expiring postponed 3600000", "New").await;
    upgrade(&db).await;

    old.expect("ordered-sealed a 2", "New").await;
    // SQLite's clock counts milliseconds.
    tokio::time::sleep(millis(5)).await;
    change(&db, &["a"], 3..=3).await;
    tokio::time::sleep(millis(5)).await;
    old.expect("ordered a 4", "New").await;
    assert_eq!(db.count("topic = 'lab.account' AND lane > 0").await, 4);

    old.expect("tenant ann", "New").await;
    old.expect("sealed secret", "New").await;
    old.expect("sealed secret", "Duplicate").await;
    old.expect("expiring late 1", "New").await;
    old.expect("replace cart 2", "Replaced").await;
    old.expect("reschedule postponed 20", "Rescheduled").await;
    for (condition, rows) in [
        ("share > 0", 1),
        ("sealed", 2),
        ("late_replacements IS NOT NULL AND NOT sealed", 1),
        (
            "expires_after_ms = 3600000 AND expires_from > created_at",
            1,
        ),
        ("version <> 1 OR headers IS NOT NULL", 0),
    ] {
        assert_eq!(db.count(condition).await, rows, "{condition}");
    }

    let sealing = Keys::named("2026").outbox(&db);
    let (recorder, judge) = (Recorder::succeeding(), Judge::content());
    let tasks = relay!(db, TASKS, recorder; outbox(&sealing), tenants(TASK)).spawn();
    let accounts = relay!(db, ACCOUNTS, judge; outbox(&sealing)).spawn();
    eventually(LONG, || db.count("state <> 'dead'"), |rows| *rows == 0).await;
    tasks.shutdown().await.expect("stops");
    accounts.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [1, 2, 3, 4]);
    assert_eq!(names(&recorder), ["ann", "cart", "postponed", "secret"]);
    let calls = recorder.calls();
    assert!(
        calls
            .iter()
            .any(|call| call.name == "cart" && call.number == 2)
    );
    assert_eq!(db.count("state = 'dead'").await, 1, "`late` has expired");
    old.end(db).await;
}

async fn released_programs_are_refused_when_they_restart(db: Db) {
    for release in RELEASES {
        let mut old = Service::start(release, &db);
        for command in ["migrate", "relay polling"] {
            let answer = old.ask(command).await;
            assert!(answer.contains(REFUSAL), "{release}, {command}: {answer}");
        }
    }
}

/// Such a relay claims when it is notified, without a probe.
async fn a_released_relay_with_a_listener_claims_nothing_after_the_upgrade(db: Db) {
    for release in RELEASES {
        let (mut old, db) = Service::with_tables(release, &db).await;
        old.expect("publish before", "New").await;
        old.expect("relay listening", "running").await;
        all_delivered(&db).await;
        upgrade(&db).await;
        old.expect("publish after", "New").await;
        nothing_is_claimed(&db).await;
        assert_eq!(old.started().await, ["before"], "{release}");
        assert_eq!(deliver_the_rest(&db).await, ["after", "clear", "sealed"]);
        old.end(db).await;
    }
}

/// Such a relay claims again as soon as it has room, without a probe.
async fn a_released_relay_stops_in_the_middle_of_a_backlog(db: Db) {
    const BACKLOG: usize = 300;
    for release in RELEASES {
        let (mut old, db) = Service::with_tables(release, &db).await;
        for n in 0..BACKLOG {
            old.expect(&format!("publish n{n} 200"), "New").await;
        }
        old.expect("relay polling", "running").await;
        old.has_started(10).await;
        upgrade(&db).await;
        nothing_is_claimed(&db).await;
        let mut handled = BTreeSet::from_iter(deliver_the_rest(&db).await);
        let started = old.started().await;
        assert!(started.iter().all(|name| name.starts_with('n')));
        handled.extend(started);
        assert_eq!(handled.len(), BACKLOG + 2, "{release}");
        old.end(db).await;
    }
}

async fn a_released_relay_purges_nothing_after_the_upgrade(db: Db) {
    for release in RELEASES {
        let (mut old, db) = Service::with_tables(release, &db).await;
        let long_ago = db.ago(secs(3_600));
        let dead = [("state", "'dead'"), ("settled_at", &*long_ago)];
        insert(&db, "purged", &dead).await;
        old.expect("relay purging", "running").await;
        rows_left(&db, 0).await;
        upgrade(&db).await;
        // Format 6 never purges a dead letter that blocks its key, but this row now has the route of an ordinary one.
        let blocking = [dead[0], dead[1], ("lane", "1"), ("blocked_key", "16")];
        insert(&db, "blocks its key", &blocking).await;
        nothing_is_claimed(&db).await;
        assert_eq!(db.count("state = 'dead'").await, 1, "{release}");
        old.end(db).await;
    }
}

async fn a_released_relay_that_was_frozen_changes_nothing(db: Db) {
    for release in RELEASES {
        let (mut old, db) = Service::with_tables(release, &db).await;
        old.expect("publish slow 1500", "New").await;
        old.expect("relay listening", "running").await;
        old.has_started(1).await;
        // A relay that is frozen inside a transaction would block the migration. Its startup ends well before its first renewal.
        tokio::time::sleep(millis(400)).await;
        old.signal("-STOP");
        upgrade(&db).await;
        let in_flight = db.count("state = 'processing'").await;
        old.signal("-CONT");
        nothing_is_claimed(&db).await;
        assert_eq!(db.count("state = 'processing'").await, in_flight);
        assert_eq!(old.started().await, ["slow"], "{release}");
        let delivered = deliver_the_rest(&db).await;
        assert_eq!(delivered.len() as u64, 2 + in_flight.unsigned_abs());
        old.end(db).await;
    }
}

async fn a_released_command_changes_nothing_after_the_upgrade(db: Db) {
    for release in RELEASES {
        let (mut old, db) = Service::with_tables(release, &db).await;
        let dead = insert(&db, "dead", &[("state", "'dead'")]).await;
        let pending = insert(&db, "pending", &[]).await;
        upgrade(&db).await;
        let before = db.rows("1 = 1").await;
        for arguments in [
            format!("cancel {pending}"),
            format!("dead redrive {dead}"),
            "purge --dead 1s --yes".to_owned(),
        ] {
            let mut command = Command::new(program(release, "outbox"));
            command.args(["--database", &db.url()]);
            let ran = command.args(arguments.split(' ')).output().await;
            let ran = ran.expect("runs");
            let text = String::from_utf8_lossy(&ran.stderr);
            assert!(!ran.status.success(), "{release}, {arguments}");
            assert!(text.contains("update"), "{release}, {arguments}: {text}");
        }
        // A process that is already running does not check the format again.
        old.expect(&format!("discard {dead}"), "error").await;
        assert_eq!(db.rows("1 = 1").await, before, "{release}");
        old.end(db).await;
    }
}

async fn a_released_relay_delivers_after_the_way_back(db: Db) {
    for release in RELEASES {
        let db = db.empty().await;
        upgrade(&db).await;
        db.publish(&Task::named("newer")).await;
        super::upgrades::go_down(&db).expect("goes back");
        let mut old = Service::start(release, &db);
        old.expect("migrate", "migrated").await;
        old.expect("publish older", "New").await;
        old.expect("relay polling", "running").await;
        all_delivered(&db).await;
        assert_eq!(old.started().await.len(), 2, "{release}");
        old.end(db).await;
    }
}

async fn a_released_relay_of_format_12_continues_after_the_upgrade(db: Db) {
    if db.is_mysql_before_8_0_28().await {
        // That release does not adjust the SQL mode, so it has the documented limit of the printed scripts.
        let empty = db.empty().await;
        let mut old = Service::start(FORMAT_12, &empty);
        let answer = old.ask("migrate").await;
        assert!(answer.contains("Invalid default value"), "{answer}");
        upgrade(&empty).await;
        return continues_after_the_upgrade((old, empty)).await;
    }
    continues_after_the_upgrade(Service::with_tables(FORMAT_12, &db).await).await;
}

async fn a_released_relay_of_format_13_continues_after_the_upgrade(db: Db) {
    continues_after_the_upgrade(Service::with_tables(FORMAT_13, &db).await).await;
}

async fn the_latest_released_relay_continues_after_the_upgrade(db: Db) {
    continues_after_the_upgrade(Service::with_tables(LATEST, &db).await).await;
}

async fn continues_after_the_upgrade((mut old, db): (Service, Db)) {
    old.expect("relay polling", "running").await;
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

async fn a_released_relay_of_format_12_shares_a_fleet_with_current_ones(db: Db) {
    shares_a_fleet(FORMAT_12, db).await;
}

async fn a_released_relay_of_format_13_shares_a_fleet_with_current_ones(db: Db) {
    shares_a_fleet(FORMAT_13, db).await;
}

async fn the_latest_released_relay_shares_a_fleet_with_current_ones(db: Db) {
    shares_a_fleet(LATEST, db).await;
}

async fn a_released_relay_that_is_broken_leaves_its_work_to_a_current_one_that_commits(db: Db) {
    fewer_messages_die_than_with_the_latest_release_alone(db, "broken", "commits").await;
}

async fn a_released_relay_gets_the_work_of_a_current_one_that_partly_succeeds(db: Db) {
    fewer_messages_die_than_with_the_latest_release_alone(db, "plain", "partly").await;
}

/// Runs both fleets at the same time, so that they share any overload. A relay that is too slow to take an offer can cost a message.
async fn fewer_messages_die_than_with_the_latest_release_alone(db: Db, old: &str, new: &str) {
    const MESSAGES: usize = 300;
    let released = db.empty().await;
    upgrade(&released).await;
    let run = async |db: &Db, second| {
        let mut services = start_fleet(db, &[(Some(LATEST), old), (second, new)]).await;
        let holders = "SELECT count(*) FROM (SELECT DISTINCT holder FROM outbox_lanes WHERE holder IS NOT NULL) AS holders";
        eventually(LONG, || db.scalar(holders), |holders| *holders == 2).await;
        for number in 0..MESSAGES {
            services[0]
                .expect(&format!("fleet-publish all {number}"), "published")
                .await;
            tokio::time::sleep(millis(100)).await;
        }
        services
    };
    let _fleets = tokio::join!(run(&db, None), run(&released, Some(LATEST)));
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

/// Starts a relay for each release and name. `None` is the current build.
async fn start_fleet(db: &Db, relays: &[(Option<&str>, &str)]) -> Vec<Service> {
    db.execute("CREATE TABLE seen (id SERIAL, build VARCHAR(9), reader VARCHAR(9), k INT, n INT)")
        .await;
    let mut services = Vec::new();
    for (release, name) in relays {
        let mut service = match release {
            Some(release) => Service::start(release, db),
            None => Service::of_program(env!("CARGO_BIN_EXE_released").into(), db),
        };
        service
            .expect(&format!("fleet-relay {name}"), "running")
            .await;
        services.push(service);
    }
    services
}

async fn shares_a_fleet(release: &str, db: Db) {
    let relays = [(Some(release), "old"), (None, "new")].repeat(2);
    let mut services = start_fleet(&db, &relays).await;
    // Continue until lanes have moved, so that both builds have run all six handlers.
    let (pairs, mut published) = (
        "SELECT count(*) FROM (SELECT DISTINCT build, reader FROM seen) AS pairs",
        0,
    );
    within(10 * LONG, async {
        while published < 200 || db.scalar(pairs).await < 12 {
            services[published % 4]
                .expect(&format!("fleet-publish all {published}"), "published")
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
