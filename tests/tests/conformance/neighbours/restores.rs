//! A database that is reset, restored or set back in time, beside a running relay or between two runs.

use std::{
    io::Write as _,
    process::{Command, Stdio},
};

use outbox::{
    Router,
    relay::{Health, Outboxes, RelayHandle, Retention},
};
use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS_10, change},
    each, eventually, on_every_database,
    readers::{self, Readers},
    recorder::{MIXED, OrderedTask, Task},
    relay,
    team::{ALL, MAILER, PLAIN, Team, once},
    trace::listened,
    wait::{HARDLY_EVER, LONG, millis, secs},
};

use crate::support::{all_delivered, drained, subscribers, troubled};

on_every_database! {
    unpooled: [
        a_relay_registers_its_subscribers_and_groups_again_after_a_reset,
        #[ignore = "takes long; run scripts/test --full sqlite"]
        a_relay_that_runs_through_a_restore_registers_before_it_delivers,
        #[ignore = "takes long; run scripts/test --full sqlite"]
        a_relay_that_runs_through_a_restore_registers_before_it_delivers_in_order,
        a_drain_registers_again_after_a_restore,
        an_idle_one_of_many_outboxes_registers_again_after_a_restore,
        released_lanes_and_locks_stay_free_when_the_clock_is_set_back,
    ],
    servers: [
        a_relay_that_reconnects_to_a_reset_database_registers_before_it_claims,
        an_outage_undoes_no_unsubscribe,
        a_relay_whose_row_is_in_the_backup_waits_for_the_subscribers_of_other_services,
    ],
    // The server's tools need a direct connection.
    direct: [a_dump_is_restored_beside_a_running_relay, a_restore_before_the_first_probe_is_noticed],
    mariadb: [a_dump_is_restored_beside_a_running_relay],
}

#[outbox::message(topic = "lab.opened", ordered(group = "door"))]
struct Opened {
    #[outbox(key)]
    door: u8,
}

#[outbox::message(topic = "lab.closed", ordered(group = "door"))]
struct Closed {
    #[outbox(key)]
    door: u8,
}

#[outbox::handler]
async fn opened(_: Opened) {}

#[outbox::handler]
async fn closed(_: Closed) {}

static WITH_GROUP: Router<Team> = outbox::router![..ALL, opened, closed];

/// Leaves the tables as a migration creates them.
async fn reset(db: &Db) {
    let mut tx = db.begin().await;
    for table in ["lanes", "topics", "subscribers", "relays"] {
        tx.execute(&format!("DELETE FROM outbox_{table}")).await;
    }
    tx.commit().await;
}

/// The row is visible a moment before the relay knows that it has written it.
async fn is_registered(relay: &RelayHandle) {
    eventually(LONG, async || relay.is_ready(), |is_ready| *is_ready).await;
}

async fn has_heartbeat(db: &Db) {
    let recent = format!(
        "SELECT count(*) FROM outbox_relays WHERE seen_at > {}",
        db.ago(secs(60))
    );
    eventually(LONG, || db.scalar(&recent), |relays| *relays == 1).await;
}

async fn a_relay_registers_its_subscribers_and_groups_again_after_a_reset(db: Db) {
    let ((), log) = listened(move || async move {
        let (db, team) = (db.reopened().await, Team::succeeding());
        let relay = relay!(db, WITH_GROUP, team).spawn();
        is_registered(&relay).await;
        reset(&db).await;
        has_heartbeat(&db).await;
        db.publish(&Task::named("later")).await;
        all_delivered(&db).await;
        assert_eq!(team.starts(), [(); 3].map(|()| once(&["later"])));
        let grouped = "SELECT count(*) FROM outbox_topics WHERE order_group = 'door'";
        assert_eq!(db.scalar(grouped).await, 2);
        relay.shutdown().await.expect("stops");
    })
    .await;
    let lines = log.iter().filter(|line| line.contains("reset or restored"));
    assert_eq!(lines.count(), 1, "{log:#?}");
}

/// Restores a backup from before the relay's start, without a failed statement or a lost connection. The backup has the subscribers
/// that meet the condition.
async fn restore_in_silence(db: &Db, condition: &str) {
    let mut tx = db.begin().await;
    tx.execute("DELETE FROM outbox_relays").await;
    let later = format!("DELETE FROM outbox_subscribers WHERE NOT ({condition})");
    tx.execute(&later).await;
    tx.commit().await;
}

/// Backups without subscribers, and with all but one.
const BACKUPS: [&str; 2] = ["1 = 0", "subscriber NOT IN ('search', 'books')"];

async fn a_relay_that_runs_through_a_restore_registers_before_it_delivers(db: Db) {
    for backup in BACKUPS {
        let team = Team::succeeding();
        let relay = relay!(db, ALL, team).spawn();
        is_registered(&relay).await;
        // The second restore stands for a dump that reaches the subscribers only after the register.
        for name in ["first", "second"] {
            restore_in_silence(&db, backup).await;
            db.publish(&Task::named(name)).await;
            eventually(LONG, || subscribers(&db), |queues| queues.len() == 3).await;
        }
        all_delivered(&db).await;
        let expected = [(); 3].map(|()| once(&["first", "second"]));
        assert_eq!(team.starts(), expected, "{backup}");
        relay.shutdown().await.expect("stops");
    }
}

async fn a_drain_registers_again_after_a_restore(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, WITH_GROUP, team);
    for backup in BACKUPS {
        restore_in_silence(&db, backup).await;
        db.publish(&Task::named(backup)).await;
        drained(&relay).await;
    }
    assert_eq!(team.starts(), [(); 3].map(|()| once(&BACKUPS)));
    db.execute("DELETE FROM outbox_topics").await;
    drained(&relay).await;
    let grouped = "SELECT count(*) FROM outbox_topics WHERE order_group = 'door'";
    assert_eq!(db.scalar(grouped).await, 2);
}

async fn an_idle_one_of_many_outboxes_registers_again_after_a_restore(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team; outboxes([Outboxes::table("outbox")])).spawn();
    db.publish(&Task::named("first")).await;
    all_delivered(&db).await;
    let working = "SELECT count(*) FROM outbox_relays";
    eventually(LONG, || db.scalar(working), |relays| *relays == 0).await;
    restore_in_silence(&db, BACKUPS[0]).await;
    db.publish(&Task::named("later")).await;
    all_delivered(&db).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["first", "later"])));
    relay.shutdown().await.expect("stops");
}

async fn a_restore_before_the_first_probe_is_noticed(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team);
    db.publish(&Task::named("first")).await;
    let mut barrier = db.begin().await;
    barrier.execute("LOCK TABLE outbox").await;
    let relay = relay.spawn();
    is_registered(&relay).await;
    restore_in_silence(&db, BACKUPS[0]).await;
    barrier.commit().await;
    all_delivered(&db).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["first"])));
    relay.shutdown().await.expect("stops");
}

async fn a_relay_that_runs_through_a_restore_registers_before_it_delivers_in_order(db: Db) {
    for backup in BACKUPS {
        let judges = Readers::content();
        let relay = relay!(db, readers::ALL, judges).spawn();
        is_registered(&relay).await;
        change(&db, &ACCOUNTS_10, 1..=1).await;
        all_delivered(&db).await;
        restore_in_silence(&db, backup).await;
        change(&db, &ACCOUNTS_10, 2..=3).await;
        all_delivered(&db).await;
        assert_eq!(judges.counts(), [30; 3], "{backup}");
        relay.shutdown().await.expect("stops");
    }
}

async fn a_relay_that_reconnects_to_a_reset_database_registers_before_it_claims(db: Db) {
    let ((distant, proxy), team) = (db.behind_a_proxy().await, Team::succeeding());
    let relay = relay!(distant, ALL, team).spawn();
    is_registered(&relay).await;
    proxy.refuse();
    troubled(&relay, "").await;
    reset(&db).await;
    db.publish(&Task::named("first")).await;
    proxy.admit();
    all_delivered(&db).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["first"])));
    relay.shutdown().await.expect("stops");
}

async fn an_outage_undoes_no_unsubscribe(db: Db) {
    let (distant, proxy) = db.behind_a_proxy().await;
    let relay = relay!(distant, ALL, Team::succeeding()).spawn();
    is_registered(&relay).await;
    proxy.refuse();
    troubled(&relay, "").await;
    each!(db, pool => db.outbox().unsubscribe(pool, "lab.task@search").await).expect("ends");
    let left = subscribers(&db).await;
    proxy.admit();
    has_heartbeat(&db).await;
    db.publish(&Task::named("later")).await;
    all_delivered(&db).await;
    assert_eq!(subscribers(&db).await, left);
    assert!(left.iter().all(|queue| !queue.contains("search")));
    relay.shutdown().await.expect("stops");
}

async fn a_relay_whose_row_is_in_the_backup_waits_for_the_subscribers_of_other_services(db: Db) {
    let team = Team::succeeding();
    let ((near, to_near), (far, to_far)) = (db.behind_a_proxy().await, db.behind_a_proxy().await);
    let plain = relay!(near, PLAIN, team, "shop").spawn();
    let mailer = relay!(far, MAILER, team, "mail").spawn();
    db.publish(&Task::named("before")).await;
    all_delivered(&db).await;
    for (relay, proxy) in [(&plain, &to_near), (&mailer, &to_far)] {
        is_registered(relay).await;
        proxy.refuse();
        troubled(relay, "").await;
    }
    // The backup is an hour old, and from before the deploy of the mailer.
    let long_ago = db.ago(secs(3_600));
    db.execute(&format!(
        "DELETE FROM outbox_relays WHERE name = 'mail'; UPDATE outbox_relays SET seen_at = {long_ago}; DELETE FROM outbox_subscribers"
    ))
    .await;
    db.publish(&Task::named("after")).await;
    to_near.admit();
    troubled(&plain, "probably restored").await;
    to_far.admit();
    eventually(LONG, async || plain.is_ready(), |is_ready| *is_ready).await;
    assert!(format!("{:?}", plain.health()).contains("probably restored"));
    eventually(2 * LONG, || db.count("1 = 1"), |rows| *rows == 0).await;
    let handled = team
        .starts()
        .into_iter()
        .filter(|starts| *starts == once(&["before", "after"]));
    assert_eq!(handled.count(), 2);
    for relay in [plain, mailer] {
        relay.shutdown().await.expect("stops");
    }
}

/// The server's own programs for a dump and for running SQL, with their arguments for this database.
fn tools(db: &Db) -> [Command; 2] {
    let ((host, port), url) = (db.server(), db.url());
    if let Db::Postgres(_) = db {
        let [mut dump, mut client] = ["pg_dump", "psql"].map(outbox_tests::server::postgres_tool);
        dump.args(["--clean", &url]);
        client.args(["--quiet", "--set=ON_ERROR_STOP=1", &url]);
        return [dump, client];
    }
    let (_, name) = url.rsplit_once('/').expect("the URL names a database");
    ["mariadb-dump", "mariadb"].map(|program| {
        let mut command = Command::new(program);
        command.args([
            "--no-defaults",
            "-uroot",
            "-h",
            &host,
            "-P",
            &port.to_string(),
            name,
        ]);
        command
    })
}

/// The backup is from before the deploy of two of the three subscribers.
async fn a_dump_is_restored_beside_a_running_relay(db: Db) {
    drained(&relay!(db, MAILER, Team::succeeding())).await;
    let [mut dump, mut client] = tools(&db);
    let backup = dump.output().expect("the dump runs");
    assert!(backup.status.success(), "{backup:?}");
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team).spawn();
    is_registered(&relay).await;

    let restore = move || {
        let client = client.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut client = client.spawn().expect("the client runs");
        let mut input = client.stdin.take().expect("it is piped");
        let backup = String::from_utf8(backup.stdout).expect("the dump is text");
        // The pauses let the relay meet the tables in every state.
        for part in backup.split_inclusive("\n\n") {
            input.write_all(part.as_bytes()).expect("the client reads");
            std::thread::sleep(millis(40));
        }
        drop(input);
        client.wait().expect("the client ends")
    };
    let restored = tokio::task::spawn_blocking(restore).await;
    assert!(restored.expect("no panic").success());

    eventually(2 * LONG, || subscribers(&db), |queues| queues.len() == 3).await;
    db.publish(&Task::named("later")).await;
    all_delivered(&db).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["later"])));
    eventually(
        LONG,
        async || relay.health(),
        |health| *health == Health::Live,
    )
    .await;
    relay.shutdown().await.expect("stops");
}

/// Moves the stored times an hour ahead, which is how they look after the clock has been set back.
async fn released_lanes_and_locks_stay_free_when_the_clock_is_set_back(db: Db) {
    let start = async || {
        let retention = Retention::new().inbox(HARDLY_EVER);
        relay!(db, MIXED, Recorder::succeeding(); retention(retention)).spawn()
    };
    let held = async |table: &str| {
        let now = db.now();
        db.scalar(&format!(
            "SELECT count(*) FROM {table} WHERE held_until > {now}"
        ))
        .await
    };
    let relay = start().await;
    let both = async || (held("outbox_lanes").await, held("outbox_locks").await);
    eventually(2 * LONG, both, |held| *held == (16, 1)).await;
    relay.shutdown().await.expect("stops");
    let hour = db.pick("interval '1 hour'", "INTERVAL 1 HOUR", "3600000");
    for table in ["outbox_lanes", "outbox_locks"] {
        db.execute(&format!(
            "UPDATE {table} SET held_until = held_until + {hour}"
        ))
        .await;
    }
    assert_eq!(both().await, (0, 0));

    let relay = start().await;
    let (name, number) = ("key".to_owned(), 1);
    db.publish(&OrderedTask { name, number }).await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}
