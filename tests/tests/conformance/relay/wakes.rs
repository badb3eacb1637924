//! Publishers send notifications only while a relay is listening and the load is light, because a NOTIFY in every transaction
//! serializes all commits in the database. The relays here poll so rarely that a timely delivery cannot be the result of a poll.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use outbox::Outbox;
use outbox_tests::{
    Db, Recorder, Server, eventually, on_every_database,
    recorder::{OTHER_TASKS, OtherTask, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, millis, secs, within},
    worker::{Settings, Workers, signal},
};
use sqlx::{
    AssertSqlSafe, Connection as _, PgConnection,
    postgres::{PgListener, PgPoolOptions},
};

use crate::support::delivered;

on_every_database! {
    all: [],
    postgres: [
        no_notification_is_sent_when_no_relay_is_waiting,
        a_burst_sends_few_notifications,
        messages_published_while_notifications_were_off_are_found,
        a_late_commit_is_found_even_when_probes_are_slow,
        another_relay_becomes_notify_leader_when_the_leader_stops,
        only_one_relay_is_the_notify_leader,
        a_paused_notify_leader_does_not_block_publishers,
    ],
    direct: [
        the_notifications_of_fan_outs_do_not_turn_notifications_off,
        a_lock_granted_too_late_asks_for_no_wakes,
        commits_that_take_long_carry_few_wakes,
        notifications_stop_when_slow_commits_queue,
        a_listener_outlives_a_commit_that_others_wait_for,
        a_transaction_can_be_prepared_when_notifications_are_disabled,
    ]
}

/// Counts the notify leaders that have turned notifications on.
const ARMED: &str = "SELECT count(*) FROM pg_locks \
    WHERE locktype = 'advisory' AND mode = 'ExclusiveLock' AND granted AND classid = x'6f757462'::int \
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

pub(crate) async fn armed(db: &Db) {
    eventually(LONG, || db.scalar(ARMED), |armed| *armed == 1).await;
}

/// The channel on which the relays listen. One of them must be running.
pub(crate) async fn channel(db: &Db) -> String {
    // The notify leader's lock and the channel are derived from the same number.
    let number = "SELECT objid::bigint FROM pg_locks \
        WHERE locktype = 'advisory' AND classid = x'6f757462'::int AND granted \
            AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    format!("outbox_{:08x}", db.scalar(number).await)
}

/// Receives the same notifications as the relays.
struct Overheard {
    listener: PgListener,
    /// The notifications of plain SQL have no payload.
    counts_plain_sql: bool,
}

impl Overheard {
    async fn of(db: &Db) -> Self {
        let channel = channel(db).await;
        let mut listener = PgListener::connect(&db.url()).await.expect("connects");
        listener.listen(&channel).await.expect("listens");
        Self {
            listener,
            counts_plain_sql: true,
        }
    }

    /// The number of notifications since the last call.
    async fn wakes(&mut self) -> usize {
        let mut wakes = 0;
        // All earlier notifications have arrived by the time this query returns.
        sqlx::query("SELECT 1")
            .execute(&mut self.listener)
            .await
            .expect("answers");
        while let Some(heard) = self.listener.next_buffered() {
            wakes += usize::from(
                (self.counts_plain_sql && heard.payload().is_empty())
                    || heard.payload().starts_with("due "),
            );
        }
        wakes
    }
}

async fn no_notification_is_sent_when_no_relay_is_waiting(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), listener(db.url())).spawn();
    armed(&db).await;
    let mut overheard = Overheard::of(&db).await;
    let id = db.publish(&Task::named("awaited")).await.id;
    delivered(&db, id).await;
    assert!(overheard.wakes().await >= 1);

    relay.shutdown().await.expect("stops");
    eventually(LONG, || db.scalar(ARMED), |armed| *armed == 0).await;
    overheard.wakes().await;
    for n in 0..20 {
        db.publish(&Task::named(&format!("unawaited {n}"))).await;
    }
    assert_eq!(overheard.wakes().await, 0);
}

/// A fan-out notifies as soon as notifications are on again. If that counted as load, they would never stay on after a burst.
async fn the_notifications_of_fan_outs_do_not_turn_notifications_off(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), listener(db.url())).spawn();
    armed(&db).await;
    // After each turning on, the leader makes the relays poll.
    tokio::time::sleep(secs(1)).await;
    let Overheard { mut listener, .. } = Overheard::of(&db).await;
    let channel = channel(&db).await;
    let fan_outs = format!(
        "SELECT pg_notify('{channel}', 'copied ' || n || ' 1 false 0 0') FROM generate_series(1, 200) AS n"
    );
    db.execute(&fan_outs).await;
    let id = db.publish(&Task::named("next")).await.id;
    delivered(&db, id).await;
    let turned_on_again =
        async { while listener.recv().await.expect("hears").payload() != "poll" {} };
    assert!(
        tokio::time::timeout(secs(1), turned_on_again)
            .await
            .is_err()
    );
    relay.shutdown().await.expect("stops");
}

async fn a_burst_sends_few_notifications(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), listener(db.url())).spawn();
    armed(&db).await;
    let mut overheard = Overheard::of(&db).await;
    if db.pooled() {
        few_wakes_beside_plain_publishes(&db, &mut overheard).await
    } else {
        few_wakes_of_a_burst(&db, &mut overheard).await
    }
    crate::support::all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

/// Through a pooler, unoptimized publishers on a small machine stay below the rate at which notifications are turned off. So a loop in
/// the server adds load, and only the notifications of the pooled publishers are counted.
async fn few_wakes_beside_plain_publishes(db: &Db, overheard: &mut Overheard) {
    const LOAD: &str = "DO $$ BEGIN FOR n IN 1..200 LOOP \
        PERFORM outbox_publish('lab.load', '1'); COMMIT; PERFORM pg_sleep(0.001); END LOOP; END $$";
    overheard.counts_plain_sql = false;
    delivered(db, db.publish(&Task::named("before the load")).await.id).await;
    assert_eq!(overheard.wakes().await, 1);
    let is_over = Cell::new(false);
    let load = async {
        while !is_over.get() {
            db.execute(LOAD).await;
        }
    };
    let burst = async {
        few_wakes_of_a_burst(db, overheard).await;
        is_over.set(true);
    };
    tokio::join!(load, burst);
    db.execute("DELETE FROM outbox WHERE topic = 'lab.load'")
        .await;
}

/// The relay can turn notifications off only if it gets CPU time, so it is enough that one of five bursts passes.
async fn few_wakes_of_a_burst(db: &Db, overheard: &mut Overheard) {
    const COMMITS: usize = 300;
    let mut bursts = Vec::new();
    for _ in 0..5 {
        let began = Instant::now();
        // Several publishers, so that the rate is high enough on a slow machine.
        let publisher = async |_| {
            for n in 0..COMMITS / 3 {
                db.publish(&Task::named(&format!("one of many {n}"))).await;
            }
        };
        join_all((0..3).map(publisher)).await;
        let wakes = overheard.wakes().await;
        // The first 20 or so show the load. From then on, notifications are off for 10 ms after each one, but a few more may be sent
        // before publishers see that.
        let most = began.elapsed().as_millis() as usize / 10 * 3 + 23;
        // On a busy machine, that bound can exceed the number of commits.
        if wakes <= most && wakes < COMMITS {
            return;
        }
        bursts.push((wakes, began.elapsed()));
    }
    panic!("wakes in each burst: {bursts:?}");
}

async fn a_lock_granted_too_late_asks_for_no_wakes(_: Db) {
    // The test uses a dedicated server so that it can suspend a backend process.
    let server = Server::started();
    let db = Db::on(&server).await;
    let mut silent = db.begin().await;
    let task = Task::named("before anybody listened");
    let published = db.outbox().publish(&task, &mut silent).await;
    published.expect("publishes");
    let mut overheard = Overheard::of(&db).await;
    // A notify leader stops waiting for the lock after several unsuccessful waits.
    let (relay, leader) = within(LONG, async {
        loop {
            let relay =
                relay!(db, TASKS, Recorder::succeeding(); poll_interval(HARDLY_EVER), listener(db.url()));
            let relay = relay.spawn();
            match stopped_while_waiting(&db).await {
                Some(leader) => break (relay, leader),
                None => relay.shutdown().await.expect("stops"),
            };
        }
    })
    .await;
    silent.commit().await;
    eventually(LONG, || db.scalar(ARMED), |armed| *armed == 1).await;
    // The leader's 10 ms timeout also expires, before it can see that it was granted the lock.
    tokio::time::sleep(millis(50)).await;
    signal("-CONT", leader);

    few_wakes_of_a_burst(&db, &mut overheard).await;
    crate::support::all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn commits_that_take_long_carry_few_wakes(_: Db) {
    let wakes = wakes_of_slow_commits("commit_delay=4000", 160).await;
    assert!(
        wakes <= 400,
        "{wakes} of 1,920 commits waited for each other"
    );
}

/// These commits are so slow that the rate of their notifications stays low.
async fn notifications_stop_when_slow_commits_queue(_: Db) {
    let wakes = wakes_of_slow_commits("commit_delay=20000", 40).await;
    assert!(wakes <= 160, "{wakes} of 480 commits waited for each other");
}

/// Counts the notifications of twelve publishers that each commit `commits` times. `delay` simulates a disk that is slow to flush.
async fn wakes_of_slow_commits(delay: &str, commits: u32) -> usize {
    let server = Server::started_with(&["fsync=on", delay, "commit_siblings=0"]);
    let db = Db::on(&server).await;
    let relay =
        relay!(db, TASKS, Recorder::succeeding(); poll_interval(HARDLY_EVER), listener(db.url()));
    let relay = relay.spawn();
    armed(&db).await;
    let mut overheard = Overheard::of(&db).await;
    let pool = PgPoolOptions::new()
        .max_connections(12)
        .connect(&db.url())
        .await
        .expect("connects");
    let publishers = (0..12).map(|publisher| {
        let pool = pool.clone();
        tokio::spawn(async move {
            for n in 0..commits {
                let mut tx = pool.begin().await.expect("begins");
                let task = Task::named(&format!("{publisher} of twelve, {n}"));
                task.publish(&mut tx).await.expect("publishes");
                tx.commit().await.expect("commits");
            }
        })
    });
    for publisher in publishers.collect::<Vec<_>>() {
        publisher.await.expect("publishes");
    }
    let wakes = overheard.wakes().await;
    crate::support::all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    wakes
}

async fn a_listener_outlives_a_commit_that_others_wait_for(_: Db) {
    // A synchronous commit returns only when a standby has confirmed it, which never happens here.
    let server = Server::started_with(&[
        "synchronous_standby_names=nobody",
        "synchronous_commit=local",
    ]);
    let db = Db::on(&server).await;
    let mut silent = db.begin().await;
    let published = db
        .outbox()
        .publish(&Task::named("in silence"), &mut silent)
        .await;
    let id = published.expect("publishes").id;
    let relay =
        relay!(db, TASKS, Recorder::succeeding(); poll_interval(HARDLY_EVER), listener(db.url()));
    let relay = relay.spawn();
    let listener = "SELECT COALESCE(max(pid), 0)::bigint FROM pg_stat_activity \
        WHERE application_name = 'outbox listener'";
    // The notify leader has told all relays to probe, because the silent publisher sends no notification.
    let calls = "SELECT count(*) FROM pg_stat_activity \
        WHERE application_name = 'outbox lookout' AND query LIKE '%pg_notify%'";
    eventually(LONG, || db.scalar(calls), |calls| *calls == 1).await;
    let heard_by = db.scalar(listener).await;

    let mut stuck = PgConnection::connect(&db.url()).await.expect("connects");
    let stuck = tokio::spawn(async move {
        let commit = "BEGIN; SET LOCAL synchronous_commit = on; CREATE TABLE stuck (); NOTIFY anybody; COMMIT";
        sqlx::raw_sql(commit).execute(&mut stuck).await
    });
    // While the silent transaction is open, the notify leader keeps notifying all relays, so it blocks behind the stuck commit.
    let waiting = "SELECT count(*) FROM pg_locks AS l JOIN pg_stat_activity AS a USING (pid) \
        WHERE l.locktype = 'object' AND NOT l.granted AND a.application_name = 'outbox lookout'";
    eventually(LONG, || db.scalar(waiting), |waiting| *waiting == 1).await;
    tokio::time::sleep(millis(300)).await;
    assert_eq!(db.scalar(waiting).await, 1, "it is patient");
    assert_eq!(db.scalar(listener).await, heard_by);

    db.execute("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
        .await;
    stuck.await.expect("ends").expect("commits");
    silent.commit().await;
    delivered(&db, id).await;
    assert_eq!(db.scalar(listener).await, heard_by);
    relay.shutdown().await.expect("stops");
}

/// Suspends the notify leader's backend process while it waits for a silent publisher, which it does for a few milliseconds at a time
/// after it starts. Returns `None` if the process was not seen waiting.
async fn stopped_while_waiting(db: &Db) -> Option<i64> {
    let waiting = "SELECT COALESCE(max(pid), 0)::bigint FROM pg_locks \
        WHERE locktype = 'advisory' AND classid = x'6f757462'::int AND NOT granted";
    let end = Instant::now() + secs(2);
    while Instant::now() < end {
        let process = db.scalar(waiting).await;
        if process == 0 {
            continue;
        }
        signal("-STOP", process);
        // If the process was suspended at the wrong moment, it blocks this query.
        let waits = tokio::time::timeout(secs(1), db.scalar(waiting)).await;
        if waits == Ok(process) {
            return Some(process);
        }
        signal("-CONT", process);
    }
    None
}

async fn messages_published_while_notifications_were_off_are_found(db: Db) {
    let mut silent = db.begin().await;
    let task = Task::named("in silence");
    let errand = OtherTask {
        name: "in silence".to_owned(),
        number: 0,
    };
    let published = db.outbox().publish(&task, &mut silent).await;
    let task = published.expect("publishes").id;
    let published = db.outbox().publish(&errand, &mut silent).await;
    let errand = published.expect("publishes").id;
    let recorder = Recorder::succeeding();
    let leader =
        relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), listener(db.url())).spawn();
    // This message must be noticed while the silent transaction is still open, without waiting for that transaction.
    let other = db.publish(&Task::named("heard of")).await.id;
    delivered(&db, other).await;
    // This relay can be notified only by the notify leader.
    let told =
        relay!(db, OTHER_TASKS, recorder; poll_interval(HARDLY_EVER), listener(db.url())).spawn();
    tokio::time::sleep(millis(1_500)).await;
    silent.commit().await;
    delivered(&db, task).await;
    delivered(&db, errand).await;
    leader.shutdown().await.expect("stops");
    told.shutdown().await.expect("stops");
}

async fn a_late_commit_is_found_even_when_probes_are_slow(db: Db) {
    let (slow, proxy) = db.behind_a_proxy().await;
    let recorder = Recorder::succeeding();
    let relay =
        relay!(slow, TASKS, recorder; poll_interval(HARDLY_EVER), listener(db.url())).spawn();
    armed(&db).await;
    let mut late = db.begin().await;
    let published = db.outbox().publish(&Task::named("late"), &mut late).await;
    let late_id = published.expect("publishes").id;
    // Probes allow for transactions that last up to one second.
    tokio::time::sleep(millis(1_200)).await;
    // From here on, a probe is so slow that it is not repeated for several seconds.
    proxy.delay(millis(150));
    let mut tx = db.begin().await;
    let task = Task::named("put off");
    let task = task.publication().delay(secs(3_600)).to(&db.outbox());
    let put_off = task.publish(&mut tx).await.expect("publishes").id;
    tx.commit().await;
    let mut tx = db.begin().await;
    let called_in = db
        .outbox()
        .reschedule(put_off, Duration::ZERO, &mut tx)
        .await;
    called_in.expect("reschedules");
    tx.commit().await;
    delivered(&db, put_off).await;
    late.commit().await;
    delivered(&db, late_id).await;
    relay.shutdown().await.expect("stops");
}

async fn another_relay_becomes_notify_leader_when_the_leader_stops(db: Db) {
    let first = relay!(db, TASKS, Recorder::succeeding(); poll_interval(HARDLY_EVER), lease(secs(1)), listener(db.url()));
    let first = first.spawn();
    armed(&db).await;
    let second = relay!(db, TASKS, Recorder::succeeding(); poll_interval(HARDLY_EVER), lease(secs(1)), listener(db.url()));
    let second = second.spawn();
    let id = db.publish(&Task::named("with two")).await.id;
    delivered(&db, id).await;
    first.shutdown().await.expect("stops");
    armed(&db).await;
    let id = db.publish(&Task::named("with the second")).await.id;
    delivered(&db, id).await;
    second.shutdown().await.expect("stops");
}

async fn only_one_relay_is_the_notify_leader(db: Db) {
    let relay = async || {
        let relay = relay!(db, TASKS, Recorder::succeeding(); poll_interval(HARDLY_EVER), listener(db.url()));
        relay.spawn()
    };
    let relays = [relay().await, relay().await, relay().await];
    let asked = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() \
        AND application_name = 'outbox listener' AND query ~ 'pg_try_advisory_lock|SELECT true'";
    eventually(LONG, || db.scalar(asked), |asked| *asked == 3).await;
    let lookouts = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND classid = x'6f757463'::int \
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    assert_eq!(db.scalar(lookouts).await, 1);
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}

async fn a_paused_notify_leader_does_not_block_publishers(db: Db) {
    let workers = Workers::new(env!("CARGO_BIN_EXE_worker"), &db);
    let worker = workers.relay(&Settings {
        listener: true,
        lease: secs(3),
        poll_interval: HARDLY_EVER,
        ..Settings::default()
    });
    armed(&db).await;
    let mut overheard = Overheard::of(&db).await;
    worker.pause();
    // The server ends the relay's sessions after three heartbeat intervals of one second each.
    eventually(LONG, || db.scalar(ARMED), |armed| *armed == 0).await;
    overheard.wakes().await;
    let id = db.publish(&Task::named("meanwhile")).await.id;
    assert_eq!(overheard.wakes().await, 0, "nobody waits for it");
    worker.resume();
    delivered(&db, id).await;
    armed(&db).await;
}

async fn a_transaction_can_be_prepared_when_notifications_are_disabled(_: Db) {
    let server = Server::started_with(&["max_prepared_transactions=2"]);
    let db = Db::on(&server).await;
    let relay =
        relay!(db, TASKS, Recorder::succeeding(); poll_interval(millis(200)), listener(db.url()))
            .spawn();
    armed(&db).await;
    let silent = db.outbox_builder().wake(false).build().expect("an outbox");
    let prepare = async |outbox: &Outbox, name: &str| {
        let Db::Postgres(inner) = &db else {
            unreachable!("this test is for Postgres")
        };
        let mut tx = inner.pool.begin().await.expect("begins");
        let published = outbox.publish(&Task::named(name), &mut tx).await;
        let id = published.expect("publishes").id;
        let prepare = format!("PREPARE TRANSACTION '{name}'");
        let prepared = sqlx::query(AssertSqlSafe(prepare)).execute(&mut *tx).await;
        prepared.map(|_| id)
    };
    let refused = prepare(&db.outbox(), "loud")
        .await
        .expect_err("it carries a NOTIFY");
    assert!(refused.to_string().contains("NOTIFY"), "{refused}");
    let id = prepare(&silent, "silent").await.expect("prepares");
    db.execute("COMMIT PREPARED 'silent'").await;
    delivered(&db, id).await;
    relay.shutdown().await.expect("stops");
}
