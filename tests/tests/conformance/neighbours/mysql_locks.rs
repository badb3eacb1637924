//! What a publisher locks on MySQL and MariaDB. Each of the manual's statements about that has a test here, or in `dedup_races`.

use std::{assert_matches, time::Duration};

use outbox::{
    Delivery, State,
    operator::{Cancellation, MessageRef, Rescheduling},
    publish::Fate,
};
use outbox_tests::{
    Db, Recorder, Tx, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, within},
};
use sqlx::AssertSqlSafe;

use crate::support::{drained, insert, rows_at};

on_every_database! {
    snapshots: [
        a_new_key_blocks_no_other_publisher,
        a_duplicate_blocks_no_other_publisher,
        a_new_key_that_is_repeated_blocks_no_other_publisher,
        changing_a_message_by_its_key_blocks_no_other_publisher,
        a_taken_key_locks_the_gap_before_it_only_with_snapshot_isolation,
        a_duplicate_does_not_deadlock_with_a_plain_publisher,
        relays_skip_the_message_that_a_duplicate_has_found,
        a_duplicate_that_waits_for_the_first_publisher_then_sees_its_changes,
        a_fan_out_of_a_duplicate_does_not_wait_for_the_subscribers_handler,
        a_freed_key_and_a_lost_race_block_other_publishers,
        cancelling_a_missing_message_blocks_other_publishers_at_repeatable_read,
    ]
}

const LEVELS: [&str; 2] = ["REPEATABLE READ", "READ COMMITTED"];

/// With snapshot isolation, a taken key locks the gap before it. Without a lower key, messages that have no key would go there.
async fn commit_a_lower_key(db: &Db) {
    if db.has_snapshot_isolation().await {
        commit_key(db, "0").await;
    }
}

async fn begin_at(db: &Db, level: &str) -> Tx {
    let mut tx = db.begin().await;
    tx.execute(&format!(
        "COMMIT; SET SESSION TRANSACTION ISOLATION LEVEL {level}; BEGIN"
    ))
    .await;
    tx
}

/// Whether a publisher without a key would have to wait, in the topic of the tasks or in one before or after it.
async fn blocks_others(db: &Db) -> bool {
    blocks(db, &["a", "lab.task", "z"]).await
}

async fn blocks(db: &Db, topics: &[&str]) -> bool {
    let Db::Mysql(inner) = db else {
        unreachable!("this test is for MySQL")
    };
    let mut session = inner.pool.acquire().await.expect("connects").detach();
    // As with UUIDv7, the ids are higher than all others.
    let rows = topics.iter().map(|topic| {
        let id = db.uuid(uuid::Uuid::now_v7());
        format!("({id}, '{topic}', '{{}}')")
    });
    let sql = format!(
        "SET innodb_lock_wait_timeout = 1; BEGIN; INSERT INTO outbox (id, topic, payload) VALUES {}; ROLLBACK",
        Vec::from_iter(rows).join(", ")
    );
    match sqlx::raw_sql(AssertSqlSafe(sql))
        .execute(&mut session)
        .await
    {
        Ok(_) => false,
        Err(error) if error.to_string().contains("Lock wait timeout") => true,
        Err(error) => panic!("{error}"),
    }
}

async fn publish(db: &Db, key: &str, tx: &mut Tx) -> Fate {
    let task = Task::named("keyed");
    let keyed = task.publication().dedup_key(key, HARDLY_EVER);
    let published = db.outbox().publish(&keyed, tx).await;
    published.expect("publishes").fate
}

async fn commit_key(db: &Db, key: &str) {
    let mut tx = db.begin().await;
    assert_eq!(publish(db, key, &mut tx).await, Fate::New);
    tx.commit().await;
}

async fn a_new_key_blocks_no_other_publisher(db: Db) {
    // Each key is lower than the earlier ones, so the gap before it is where messages without a key go.
    for (level, key) in [(LEVELS[0], "c"), (LEVELS[1], "b"), ("SERIALIZABLE", "a")] {
        let mut tx = begin_at(&db, level).await;
        assert_eq!(publish(&db, key, &mut tx).await, Fate::New);
        assert!(!blocks_others(&db).await, "{level}");
        tx.commit().await;
    }
}

async fn a_duplicate_blocks_no_other_publisher(db: Db) {
    commit_a_lower_key(&db).await;
    commit_key(&db, "ké🦀").await;
    for level in LEVELS {
        let mut tx = begin_at(&db, level).await;
        assert_ne!(publish(&db, "ké🦀", &mut tx).await, Fate::New);
        assert!(!blocks_others(&db).await, "{level}");
        tx.commit().await;
    }
}

async fn a_new_key_that_is_repeated_blocks_no_other_publisher(db: Db) {
    commit_a_lower_key(&db).await;
    let task = Task::named("keyed");
    for (level, key) in LEVELS.into_iter().zip(["b", "a"]) {
        let mut tx = begin_at(&db, level).await;
        let keyed = vec![task.publication().dedup_key(key, Duration::ZERO); 3];
        let published = db.outbox().publish_all(keyed, &mut tx).await;
        let published = published.expect("publishes");
        assert!(!published[0].is_duplicate());
        assert!(published[1..].iter().all(|outcome| outcome.is_duplicate()));
        assert!(!blocks_others(&db).await, "{level}");
        tx.commit().await;
    }
}

async fn changing_a_message_by_its_key_blocks_no_other_publisher(db: Db) {
    commit_a_lower_key(&db).await;
    let (outbox, task) = (db.outbox(), Task::named("newer"));
    commit_key(&db, "key").await;
    let by_key = || MessageRef::dedup_key::<Task>("key");
    for level in LEVELS {
        let mut tx = begin_at(&db, level).await;
        let replaced = task.publication().replace("key", &mut tx).await;
        assert_matches!(replaced, Ok(outbox::publish::Replacement::Replaced { .. }));
        assert!(!blocks_others(&db).await, "replacing at {level}");
        let moved = outbox.reschedule(by_key(), HARDLY_EVER, &mut tx).await;
        assert_eq!(moved.expect("reschedules"), Rescheduling::Rescheduled);
        let cancelled = outbox.cancel(by_key(), &mut tx).await;
        assert_eq!(cancelled.expect("cancels"), Cancellation::Cancelled);
        assert!(!blocks_others(&db).await, "cancelling at {level}");
        tx.rollback().await;
    }
}

async fn a_taken_key_locks_the_gap_before_it_only_with_snapshot_isolation(db: Db) {
    commit_key(&db, "lowest").await;
    for level in LEVELS {
        let mut tx = begin_at(&db, level).await;
        assert_ne!(publish(&db, "lowest", &mut tx).await, Fate::New);
        let locks_gap = level == LEVELS[0] && db.has_snapshot_isolation().await;
        assert_eq!(blocks(&db, &["lab.task"]).await, locks_gap, "{level}");
        assert!(!blocks(&db, &["z"]).await, "{level}");
        tx.commit().await;
    }
}

async fn a_duplicate_does_not_deadlock_with_a_plain_publisher(db: Db) {
    const PAY: &str = "UPDATE accounts SET cents = cents + 1 WHERE id = 1";
    db.execute(
        "CREATE TABLE accounts (id INT PRIMARY KEY, cents INT); INSERT INTO accounts VALUES (1, 0)",
    )
    .await;
    commit_a_lower_key(&db).await;
    commit_key(&db, "key").await;
    let (mut keyed, mut plain) = (db.begin().await, db.begin().await);
    publish(&db, "key", &mut keyed).await;
    plain.execute(PAY).await;
    let publishes = async {
        eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits > 0).await;
        let published = db.outbox().publish(&Task::named("plain"), &mut plain).await;
        published.expect("publishes");
        plain.commit().await;
    };
    within(LONG, async { tokio::join!(keyed.execute(PAY), publishes) }).await;
    keyed.commit().await;
    assert_eq!(db.count("dedup_key IS NULL OR dedup_key = 'key'").await, 2);
}

async fn relays_skip_the_message_that_a_duplicate_has_found(db: Db) {
    commit_key(&db, "key").await;
    let (relay, mut tx) = (relay!(db, TASKS, Recorder::succeeding()), db.begin().await);
    publish(&db, "key", &mut tx).await;
    assert_eq!(drained(&relay).await.delivered, 0);
    tx.commit().await;
    assert_eq!(drained(&relay).await.delivered, 1);
}

async fn a_duplicate_that_waits_for_the_first_publisher_then_sees_its_changes(db: Db) {
    db.execute("CREATE TABLE orders (id INT)").await;
    let (mut first, mut second) = (db.begin().await, begin_at(&db, LEVELS[0]).await);
    publish(&db, "key", &mut first).await;
    first.execute("INSERT INTO orders VALUES (1)").await;
    let commits = async {
        eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits > 0).await;
        first.commit().await;
    };
    let (fate, ()) = tokio::join!(publish(&db, "key", &mut second), commits);
    assert_ne!(fate, Fate::New);
    assert_eq!(second.scalar("SELECT count(*) FROM orders").await, 1);
}

#[outbox::handler(subscriber = "mailer")]
async fn mail(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), outbox::HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static MAILER: outbox::Router<Recorder> = outbox::router![mail];

/// A fan-out that waited for the key would block the publishers behind it, including that handler.
async fn a_fan_out_of_a_duplicate_does_not_wait_for_the_subscribers_handler(db: Db) {
    let (gate, recorder) = Recorder::gated();
    let relay = relay!(db, MAILER, recorder).spawn();
    insert(&db, "first", &[("dedup_key", "'key'")]).await;
    let (call, mut tx) = (recorder.started(1).await.remove(0), db.begin().await);
    call.delivery.settle_in(&mut tx).await.expect("settles");
    // A key without a period leaves no stub, so the fan-out has to drop the repeat.
    insert(&db, "repeated", &[("dedup_key", "'key'")]).await;
    rows_at(&db, "lab.task", 0).await;
    tx.commit().await;
    gate.open();
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 1);
}

/// The two limits that the manual states beside its example of dedup keys.
async fn a_freed_key_and_a_lost_race_block_other_publishers(db: Db) {
    let mut loser = begin_at(&db, LEVELS[0]).await;
    // With snapshot isolation, a race that is lost after a read is an error; see `dedup_races`.
    if !db.has_snapshot_isolation().await {
        loser.scalar("SELECT count(*) FROM outbox").await;
    }
    commit_key(&db, "raced").await;
    assert_ne!(publish(&db, "raced", &mut loser).await, Fate::New);
    assert!(blocks_others(&db).await);
    loser.rollback().await;

    // An open snapshot keeps the server from purging the deleted row.
    let mut dump = begin_at(&db, LEVELS[0]).await;
    dump.scalar("SELECT count(*) FROM outbox").await;
    db.execute("DELETE FROM outbox").await;
    let mut tx = db.begin().await;
    assert_eq!(publish(&db, "raced", &mut tx).await, Fate::New);
    assert!(blocks_others(&db).await);
    tx.commit().await;
    assert!(!blocks_others(&db).await);
}

async fn cancelling_a_missing_message_blocks_other_publishers_at_repeatable_read(db: Db) {
    for (level, blocks) in LEVELS.into_iter().zip([true, false]) {
        let mut tx = begin_at(&db, level).await;
        let missing = MessageRef::dedup_key::<Task>("missing");
        let cancelled = db.outbox().cancel(missing, &mut tx).await;
        assert_eq!(cancelled.expect("answers"), Cancellation::Gone);
        assert_eq!(blocks_others(&db).await, blocks, "{level}");
        tx.commit().await;
    }
}
