//! Services that share an outbox, each with a retention of its own.

use std::time::Duration;

use outbox::{
    inbox::Inbox,
    relay::{RelayHandle, Retention},
};
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database,
    recorder::{OTHER_TASKS, TASKS},
    relay,
    team::{MAILER, Team},
    trace,
    wait::{LONG, millis, secs},
};
use uuid::Uuid;

use super::purges::settled;

on_every_database! {
    all: [
        a_relay_purges_only_the_queues_that_it_serves,
        every_service_purges_with_its_own_retention,
        the_longest_retention_applies_to_the_inbox_and_the_journal,
        the_inbox_retentions_of_earlier_versions_still_count,
        a_service_without_an_inbox_retention_counts_with_the_default,
        overdue_rows_that_no_relay_serves_are_reported,
    ],
}

const DAY: u64 = 86_400;
const ERRAND: (&str, &str) = ("topic", "'lab.errand'");

fn days(days: u64) -> Duration {
    secs(days * DAY)
}

/// Purges at every poll.
fn short() -> Retention {
    Retention::new()
        .delivered(millis(1))
        .dead(days(7))
        .discarded(days(7))
}

/// Inserts a delivered message, a dead letter and the record of a discarded message, all 10 days old.
async fn old_rows(db: &Db, columns: &[(&str, &str)]) {
    settled(db, "delivered", days(10), columns).await;
    settled(db, "dead", days(10), columns).await;
    let id = settled(db, "dead", secs(1), columns).await;
    let letters = each!(db, pool => db.outbox().dead_letters(pool));
    assert!(letters.discard(id, "old").await.expect("discards"));
    let old = db.ago(days(10));
    db.execute(&format!("UPDATE outbox_discarded SET discarded_at = {old}"))
        .await;
}

async fn left(db: &Db, condition: &str) -> i64 {
    let notes = format!("SELECT count(*) FROM outbox_discarded WHERE {condition}");
    db.count(condition).await + db.scalar(&notes).await
}

/// Waits until this many whole purges have run, of a relay with a `short` retention for the rows with these columns.
async fn purges(db: &Db, count: usize, columns: &[(&str, &str)]) {
    for _ in 0..=count {
        let id = settled(db, "delivered", days(1), columns).await;
        eventually(LONG, || db.row(id), Option::is_none).await;
    }
}

async fn stop(relay: RelayHandle) {
    relay.shutdown().await.expect("stops");
}

async fn a_relay_purges_only_the_queues_that_it_serves(db: Db) {
    let (mailer, unnamed) = (("subscriber", "'mailer'"), ("subscriber", "'(unnamed)'"));
    old_rows(&db, &[ERRAND]).await;
    old_rows(&db, &[("subscriber", "'search'")]).await;
    old_rows(&db, &[]).await;
    old_rows(&db, &[unnamed]).await;
    old_rows(&db, &[mailer]).await;
    old_rows(&db, &[mailer, ("version", "7")]).await;

    let relay = relay!(db, MAILER, Team::succeeding(); retention(short())).spawn();
    purges(&db, 2, &[mailer]).await;
    stop(relay).await;
    assert_eq!(left(&db, "subscriber = 'mailer'").await, 0);
    assert_eq!(left(&db, "1 = 1").await, 12);

    // The unnamed handler has the published messages and its copies.
    db.execute("DELETE FROM outbox_subscribers").await;
    let relay = relay!(db, TASKS, Recorder::succeeding(); retention(short())).spawn();
    purges(&db, 2, &[]).await;
    stop(relay).await;
    assert_eq!(
        left(&db, "topic = 'lab.errand' OR subscriber = 'search'").await,
        6
    );
    assert_eq!(left(&db, "1 = 1").await, 6);
}

async fn every_service_purges_with_its_own_retention(db: Db) {
    let (holder, until) = (db.uuid(Uuid::new_v4()), db.ahead(days(1)));
    // A relay of 0.1 holds its lock.
    db.execute(&format!(
        "INSERT INTO outbox_locks (name, holder, held_until) VALUES ('purge', {holder}, {until})"
    ))
    .await;
    settled(&db, "dead", days(10), &[]).await;
    let kept = settled(&db, "dead", days(10), &[ERRAND]).await;
    settled(&db, "dead", days(100), &[ERRAND]).await;
    let recorder = Recorder::succeeding();
    let tasks = relay!(db, TASKS, recorder; retention(short())).spawn();
    let errands = relay!(db, OTHER_TASKS, recorder; retention(short().dead(days(90)))).spawn();
    purges(&db, 2, &[]).await;
    purges(&db, 2, &[ERRAND]).await;
    stop(tasks).await;
    stop(errands).await;
    let rows = db.rows("1 = 1").await;
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row.id)), [kept]);
}

/// Creates the inbox. Gives it and the journal one row of each age in days.
async fn inbox_and_journal_rows(db: &Db, ages: &[u64]) {
    each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("migrates");
    for age in ages {
        let (name, mut tx) = (age.to_string(), db.begin().await);
        let received = Inbox::new("billing").receive(&*name, &mut tx).await;
        assert!(received.expect("receives").is_first());
        tx.commit().await;
        let (id, at) = (db.uuid(Uuid::new_v4()), db.ago(days(*age)));
        db.execute(&format!(
            "UPDATE outbox_inbox SET handled_at = {at} WHERE message = '{name}'; \
             INSERT INTO outbox_journal (id, \"at\", \"action\", \"count\") VALUES ({id}, {at}, 'pause', 1)"
        ))
        .await;
    }
}

/// Runs one of two services with this retention for the inbox and the journal. Returns the numbers of their rows afterwards.
async fn run_service(db: &Db, serves_errands: bool, age: u64) -> [i64; 2] {
    let retention = short().inbox(days(age)).journal(days(age));
    let recorder = Recorder::succeeding();
    let (relay, columns) = if serves_errands {
        (
            relay!(db, OTHER_TASKS, recorder, "errands"; retention(retention)),
            &[ERRAND][..],
        )
    } else {
        (relay!(db, TASKS, recorder; retention(retention)), &[][..])
    };
    let relay = relay.spawn();
    purges(db, 1, columns).await;
    stop(relay).await;
    [
        db.scalar("SELECT count(*) FROM outbox_inbox").await,
        db.scalar("SELECT count(*) FROM outbox_journal").await,
    ]
}

async fn the_longest_retention_applies_to_the_inbox_and_the_journal(db: Db) {
    inbox_and_journal_rows(&db, &[3, 10, 25, 60, 100]).await;
    assert_eq!(run_service(&db, true, 90).await, [4, 4]);
    assert_eq!(
        run_service(&db, false, 7).await,
        [4, 4],
        "the other service only rests"
    );
    assert_eq!(
        run_service(&db, true, 20).await,
        [2, 2],
        "a service lowers its own"
    );
    assert_eq!(run_service(&db, false, 7).await, [2, 2]);
    assert_eq!(run_service(&db, true, 1).await, [1, 1]);
}

async fn the_inbox_retentions_of_earlier_versions_still_count(db: Db) {
    inbox_and_journal_rows(&db, &[45, 60, 100]).await;
    let of_0_2 = format!(
        r#"{{"seconds":{},"service":{{"name":null,"serves":["lab.task"]}}}}"#,
        50 * DAY
    );
    db.execute(&format!(
        "INSERT INTO outbox_settings (name, value) VALUES ('inbox retention', '{}'), ('inbox retention of 1', '{of_0_2}')",
        90 * DAY
    ))
    .await;
    assert_eq!(run_service(&db, false, 40).await[0], 2);
    db.execute("DELETE FROM outbox_settings WHERE name = 'inbox retention'")
        .await;
    assert_eq!(run_service(&db, false, 40).await[0], 1);
}

async fn a_service_without_an_inbox_retention_counts_with_the_default(db: Db) {
    inbox_and_journal_rows(&db, &[2, 60]).await;
    drop(relay!(db, OTHER_TASKS, Recorder::succeeding(), "errands"));
    assert_eq!(run_service(&db, false, 1).await[0], 1);
    each!(db, pool => db.outbox().forget_service(pool, "errands", "*").await).expect("forgets");
    assert_eq!(run_service(&db, false, 1).await[0], 0);
}

async fn overdue_rows_that_no_relay_serves_are_reported(db: Db) {
    old_rows(&db, &[("topic", "'lab.retired'")]).await;
    old_rows(&db, &[ERRAND]).await;
    settled(&db, "dead", days(1), &[("topic", "'lab.young'")]).await;
    let errands = relay!(db, OTHER_TASKS, Recorder::succeeding()).spawn();
    let relays = || db.scalar("SELECT count(*) FROM outbox_relays");
    eventually(LONG, relays, |relays| *relays == 1).await;
    let same = db.clone();
    let ((), said) = trace::listened(move || async move {
        let db = same.reopened().await;
        let relay = relay!(db, TASKS, Recorder::succeeding(); retention(short())).spawn();
        purges(&db, 8, &[]).await;
        stop(relay).await;
    })
    .await;
    stop(errands).await;
    let warnings = Vec::from_iter(said.iter().filter(|line| line.contains("outbox purge")));
    assert_eq!(warnings.len(), 3, "{said:?}");
    let commands = [
        "--dead 7d --topic lab.retired`",
        "--delivered 1s --topic lab.retired`",
        "--discarded 7d`",
    ];
    for (warning, command) in warnings.iter().zip(commands) {
        assert!(warning.contains(command), "{warning}");
    }
    assert_eq!(left(&db, "1 = 1").await, 7);
}
