//! Dedup keys and the snapshot of the application's transaction. With `innodb_snapshot_isolation`, MariaDB fails a transaction that
//! locks a row which is newer than its snapshot. These applications never read, so only the library could start one.

use std::{assert_matches, time::Duration};

use futures_util::future::join_all;
use outbox::{
    operator::{Cancellation, MessageRef, Rescheduling},
    publish::Replacement,
};
use outbox_tests::{
    Db, Tx, eventually, on_every_database,
    recorder::Task,
    wait::{HARDLY_EVER, LONG},
};

on_every_database! {
    snapshots: [
        a_request_that_waits_for_its_dedup_key_gets_a_duplicate,
        a_request_that_waits_for_its_dedup_key_replaces_the_message,
        no_request_fails_if_all_clients_publish_the_same_keys,
        a_request_can_update_a_contended_row_after_a_call_with_a_dedup_key,
    ]
}

async fn create_shop(db: &Db) {
    db.execute(
        "CREATE TABLE orders (id INT); \
         CREATE TABLE stock (id INT PRIMARY KEY, sold INT); INSERT INTO stock VALUES (1, 0)",
    )
    .await;
}

async fn place_order(db: &Db) -> Tx {
    let mut tx = db.begin().await;
    tx.execute("INSERT INTO orders VALUES (1)").await;
    tx
}

async fn is_duplicate(db: &Db, key: &str, tx: &mut Tx) -> bool {
    let task = Task::named("keyed");
    let keyed = task
        .publication()
        .dedup_key(key, HARDLY_EVER)
        .to(&db.outbox());
    keyed.publish(tx).await.expect("publishes").is_duplicate()
}

async fn replace(db: &Db, key: &str, tx: &mut Tx) -> Replacement {
    let task = Task::named("newer");
    let publication = task.publication().to(&db.outbox());
    publication.replace(key, tx).await.expect("replaces")
}

/// Runs `call` in a second request, while the first one has published the key and not yet committed.
async fn lose_race<T>(db: &Db, call: impl AsyncFnOnce(&mut Tx) -> T) -> T {
    create_shop(db).await;
    let (mut first, mut second) = (place_order(db).await, place_order(db).await);
    assert!(!is_duplicate(db, "key", &mut first).await);
    let commits = async {
        eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits > 0).await;
        first.commit().await;
    };
    let (outcome, ()) = tokio::join!(call(&mut second), commits);
    second.commit().await;
    assert_eq!(db.scalar("SELECT count(*) FROM orders").await, 2);
    assert_eq!(db.count("1 = 1").await, 1);
    outcome
}

async fn a_request_that_waits_for_its_dedup_key_gets_a_duplicate(db: Db) {
    assert!(lose_race(&db, async |tx| is_duplicate(&db, "key", tx).await).await);
}

async fn a_request_that_waits_for_its_dedup_key_replaces_the_message(db: Db) {
    let replacement = lose_race(&db, async |tx| replace(&db, "key", tx).await).await;
    assert_matches!(replacement, Replacement::Replaced { .. });
}

async fn no_request_fails_if_all_clients_publish_the_same_keys(db: Db) {
    create_shop(&db).await;
    let client = async || {
        let mut new = 0;
        for order in 0..50 {
            let mut tx = place_order(&db).await;
            new += usize::from(!is_duplicate(&db, &format!("order-{order:02}"), &mut tx).await);
            tx.commit().await;
        }
        new
    };
    let new = join_all([client(), client(), client(), client()]).await;
    assert_eq!(new.iter().sum::<usize>(), 50);
    assert_eq!(db.count("1 = 1").await, 50);
}

async fn a_request_can_update_a_contended_row_after_a_call_with_a_dedup_key(db: Db) {
    const SELL: &str = "UPDATE stock SET sold = sold + 1 WHERE id = 1";
    create_shop(&db).await;
    let (outbox, task) = (db.outbox(), Task::named("keyed"));
    let by_key = MessageRef::dedup_key::<Task>;
    // A message that has been fanned out to one subscriber.
    db.execute(
        "INSERT INTO outbox (topic, subscriber, message_id, copies, dedup_key, payload) \
         VALUES ('lab.task', 'mailer', UNHEX(REPEAT('ab', 16)), 1, 'copied', '{}')",
    )
    .await;
    for call in 0..8 {
        let mut tx = place_order(&db).await;
        let is_done = match call {
            0 => !is_duplicate(&db, "key", &mut tx).await,
            1 => is_duplicate(&db, "key", &mut tx).await,
            2 => {
                let keyed = ["key", "new", "new"]
                    .map(|key| task.publication().dedup_key(key, Duration::ZERO));
                let published = outbox.publish_all(keyed, &mut tx).await.expect("publishes");
                let duplicates = published.iter().map(outbox::Published::is_duplicate);
                duplicates.eq([true, false, true])
            }
            3 => matches!(
                replace(&db, "key", &mut tx).await,
                Replacement::Replaced { .. }
            ),
            4 => {
                let moved = outbox.reschedule(by_key("key"), HARDLY_EVER, &mut tx).await;
                moved.expect("answers") == Rescheduling::Rescheduled
            }
            5 | 6 => {
                let key = ["key", "copied"][call - 5];
                outbox.cancel(by_key(key), &mut tx).await.expect("answers")
                    == Cancellation::Cancelled
            }
            _ => {
                outbox
                    .cancel(by_key("key"), &mut tx)
                    .await
                    .expect("answers")
                    == Cancellation::Gone
            }
        };
        assert!(is_done, "call {call}");
        db.execute(SELL).await;
        tx.execute(SELL).await;
        tx.commit().await;
    }
    assert_eq!(
        db.scalar("SELECT sold FROM stock WHERE id = 1").await,
        8 * 2
    );
}
