//! Two transactions that publish the same dedup keys or ids concurrently. SQLite has a single writer, so it has no such race.

use std::time::Duration;

use outbox::publish::Fate;
use outbox_tests::{
    Db, on_every_database,
    recorder::Task,
    wait::{LONG, within},
};
use sqlx::AssertSqlSafe;
use uuid::Uuid;

use crate::support::unless_snapshot_is_stale;

on_every_database! {
    all: [],
    servers: [a_dedup_race_is_decided_by_the_first_transactions_outcome, two_dedup_keys_in_opposite_order_do_not_hang],
    postgres: [a_lost_race_is_retryable_at_repeatable_read],
    snapshots: [
        a_duplicate_is_reported_at_repeatable_read,
        publishing_with_an_own_id_locks_no_gap,
        an_id_is_a_duplicate_while_its_message_is_fanned_out,
        an_id_that_was_freed_after_the_snapshot_can_be_published_again,
    ]
}

async fn a_lost_race_is_retryable_at_repeatable_read(db: Db) {
    let Db::Postgres(inner) = &db else {
        unreachable!("this test is for Postgres")
    };
    let begin = AssertSqlSafe("BEGIN ISOLATION LEVEL REPEATABLE READ".to_owned());
    let mut loser = inner.pool.begin_with(begin).await.expect("begins");
    // The snapshot is taken here, before the winner's commit.
    sqlx::query("SELECT count(*) FROM outbox")
        .persistent(false)
        .execute(&mut *loser)
        .await
        .expect("reads");
    let mut winner = db.begin().await;
    Task::named("first")
        .publication()
        .dedup_key("once", Duration::ZERO)
        .to(&db.outbox())
        .publish(&mut winner)
        .await
        .expect("publishes");
    winner.commit().await;

    let second = Task::named("second");
    let error = second
        .publication()
        .dedup_key("once", Duration::ZERO)
        .to(&db.outbox())
        .publish(&mut loser)
        .await
        .expect_err("the race is lost");
    assert!(error.is_retryable(), "{error}");
    loser.rollback().await.expect("rolls back");
    assert_eq!(db.count("dedup_key = 'once'").await, 1);
}

/// On these servers, a locking statement reads the current rows instead of the transaction's snapshot.
async fn a_duplicate_is_reported_at_repeatable_read(db: Db) {
    let mut later = db.begin().await;
    later
        .execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        .await;
    // The snapshot is taken here, before the first transaction commits.
    assert_eq!(later.scalar("SELECT count(*) FROM outbox").await, 0);
    let task = Task::named("first");
    let publication = task
        .publication()
        .dedup_key("once", Duration::ZERO)
        .to(&db.outbox());
    let mut first = db.begin().await;
    let published = publication.clone().publish(&mut first).await;
    let id = published.expect("publishes").id;
    first.commit().await;

    let again = publication.publish(&mut later).await;
    later.commit().await;
    if let Some(again) = unless_snapshot_is_stale(&db, again).await {
        let state = outbox::operator::MessageState::Pending;
        assert_eq!(again.fate, Fate::Duplicate { id, state });
    }
    assert_eq!(db.count("dedup_key = 'once'").await, 1);
}

/// The INSERT with which a fan-out gives a subscriber its copy of a message.
fn copy_of(db: &Db, id: Uuid) -> String {
    format!(
        "INSERT INTO outbox (topic, subscriber, message_id, payload) VALUES ('lab.task', 'mailer', {}, '{{}}')",
        db.uuid(id)
    )
}

async fn publishing_with_an_own_id_locks_no_gap(db: Db) {
    let task = Task::named("own");
    let with_id = || task.publication().id(Uuid::now_v7()).to(&db.outbox());
    let (mut first, mut second) = (db.begin().await, db.begin().await);
    for _ in 0..2 {
        for tx in [&mut first, &mut second] {
            let published = within(LONG, with_id().publish(tx)).await;
            assert_eq!(published.expect("publishes").fate, Fate::New);
        }
    }
    within(LONG, db.execute(&copy_of(&db, Uuid::now_v7()))).await;
    first.commit().await;
    second.commit().await;
    assert_eq!(db.count("1 = 1").await, 5);
}

async fn an_id_is_a_duplicate_while_its_message_is_fanned_out(db: Db) {
    let (task, id) = (Task::named("own"), Uuid::now_v7());
    db.publish(&task.publication().id(id)).await;
    let mut fan_out = db.begin().await;
    fan_out.execute(&copy_of(&db, id)).await;
    let delete = format!("DELETE FROM outbox WHERE id = {}", db.uuid(id));
    fan_out.execute(&delete).await;

    let again = tokio::spawn({
        let db = db.clone();
        async move {
            let mut tx = db.begin().await;
            let again = task.publication().id(id).to(&db.outbox());
            let published = again.publish(&mut tx).await;
            tx.commit().await;
            published
        }
    });
    let blocked = db.lock_waits();
    outbox_tests::eventually(LONG, || db.scalar(blocked), |waiting| *waiting > 0).await;
    fan_out.commit().await;

    let again = within(LONG, again).await.expect("the task ends");
    // The search for the id has started a snapshot.
    if let Some(again) = unless_snapshot_is_stale(&db, again).await {
        let state = outbox::operator::MessageState::Pending;
        assert_eq!(again.fate, Fate::Duplicate { id, state });
    }
    assert_eq!(db.count("subscriber = ''").await, 0);
}

async fn an_id_that_was_freed_after_the_snapshot_can_be_published_again(db: Db) {
    let (task, id) = (Task::named("own"), Uuid::now_v7());
    let publication = task.publication().id(id).to(&db.outbox());
    db.publish(&publication).await;
    let mut later = db.begin().await;
    assert_eq!(later.scalar("SELECT count(*) FROM outbox").await, 1);
    db.execute("DELETE FROM outbox").await;
    let again = publication.clone().publish(&mut later).await;
    later.commit().await;
    let again = match unless_snapshot_is_stale(&db, again).await {
        Some(again) => again,
        None => db.publish(&publication).await,
    };
    assert_eq!(again.fate, Fate::New);
    assert_eq!(db.count("1 = 1").await, 1);
}

async fn a_dedup_race_is_decided_by_the_first_transactions_outcome(db: Db) {
    for (key, commits) in [("wins", true), ("gives up", false)] {
        let mut first = db.begin().await;
        let task = Task::named("first");
        let winner = task
            .publication()
            .dedup_key(key, Duration::ZERO)
            .to(&db.outbox())
            .publish(&mut first)
            .await
            .expect("publishes");

        let waiting = tokio::spawn({
            let db = db.clone();
            async move {
                let mut second = db.begin().await;
                let task = Task::named("second");
                let published = task
                    .publication()
                    .dedup_key(key, Duration::ZERO)
                    .to(&db.outbox())
                    .publish(&mut second)
                    .await;
                second.commit().await;
                published
            }
        });
        let blocked = db.lock_waits();
        outbox_tests::eventually(LONG, || db.scalar(blocked), |waiting| *waiting > 0).await;
        if commits {
            first.commit().await;
        } else {
            first.rollback().await;
        }

        let loser = within(LONG, waiting)
            .await
            .expect("the task ends")
            .expect("publishes");
        if commits {
            let state = outbox::operator::MessageState::Pending;
            assert_eq!(
                loser.fate,
                Fate::Duplicate {
                    id: winner.id,
                    state
                }
            );
        } else {
            assert_eq!(loser.fate, Fate::New);
        }
        assert_eq!(
            db.rows(&format!("dedup_key = '{key}'")).await.len(),
            1,
            "exactly one row"
        );
    }
}

async fn two_dedup_keys_in_opposite_order_do_not_hang(db: Db) {
    let task = Task::named("crossed");
    let with_key = |key: &str| {
        task.publication()
            .dedup_key(key, Duration::ZERO)
            .to(&db.outbox())
    };
    let (mut first, mut second) = (db.begin().await, db.begin().await);
    with_key("a").publish(&mut first).await.expect("publishes");
    with_key("b").publish(&mut second).await.expect("publishes");
    // Each transaction waits for the other, until the server aborts one of them.
    let (one, other) = within(LONG, async {
        tokio::join!(
            with_key("b").publish(&mut first),
            with_key("a").publish(&mut second)
        )
    })
    .await;
    let (won, mut lost) = match (one, other) {
        (Ok(_), Err(error)) => (first, Some((second, error))),
        (Err(error), Ok(_)) => (second, Some((first, error))),
        both => panic!("one of two: {both:?}"),
    };
    let (lost, error) = lost.take().expect("the other");
    assert!(error.is_retryable(), "{error}");
    lost.rollback().await;
    won.commit().await;
    assert_eq!(db.count("dedup_key IN ('a', 'b')").await, 2);
}
