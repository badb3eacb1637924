//! Dedup windows: an id or a dedup key is remembered after the delivery, without the payload.

use std::{
    assert_matches,
    time::{Duration, SystemTime},
};

use outbox::{
    Delivery, HandlerError, Router, State,
    operator::{Cancellation, Standing},
    relay::Retention,
    testing::Kit,
};
use outbox_tests::{
    Db, Gate, Recorder, each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, millis, secs},
};
use uuid::Uuid;

use crate::support::{drained, rows_left};

on_every_database! {
    all: [
        an_id_and_a_key_are_remembered_until_the_window_ends,
        a_retained_message_outlasts_its_purge_without_its_payload,
        subscribers_get_a_message_once_and_a_replay_skips_it,
        a_cancel_and_an_erasure_free_the_key,
        a_running_relay_ends_a_window_from_plain_sql,
    ],
    servers: [a_publish_during_the_settle_is_a_duplicate],
}

const DAY: Duration = secs(86_400);

/// Publishes a task with the dedup key and the key `key`, and returns whether it is new.
async fn publish(db: &Db, key: &str) -> bool {
    let task = Task::named("secret");
    let publication = task
        .publication()
        .key(key)
        .dedup_key(key, DAY)
        .header("a", "b");
    !db.publish(&publication).await.is_duplicate()
}

async fn holds_nothing(db: &Db, rows: usize) {
    let found = db.rows("state = 'delivered'").await;
    assert_eq!(found.len(), rows);
    for row in found {
        assert_eq!((&*row.payload, row.headers), ("null", None));
    }
}

async fn an_id_and_a_key_are_remembered_until_the_window_ends(db: Db) {
    let (task, id) = (Task::named("secret"), Uuid::now_v7());
    let all = [
        task.publication().id(id).dedup_window(DAY),
        task.publication().dedup_key("short", secs(3_600)),
        task.publication().dedup_key("none", Duration::ZERO),
    ];
    let duplicates = async || {
        let mut tx = db.begin().await;
        let published = db.outbox().publish_all(&all, &mut tx).await;
        tx.commit().await;
        Vec::from_iter(
            published
                .expect("publishes")
                .iter()
                .map(|outcome| outcome.is_duplicate()),
        )
    };
    let kit = Kit::new(relay!(db, TASKS, Recorder::succeeding()));
    assert_eq!(duplicates().await, [false, false, false]);
    // The window counts from the delivery.
    kit.advance(2 * DAY).await.expect("advances");
    assert_eq!(kit.drain().await.expect("drains").delivered, 3);
    holds_nothing(&db, 2).await;
    let story = each!(db, pool => db.outbox().story(pool, id).await);
    let standing = story.expect("reads").expect("it is there").standing;
    let is_tomorrow = |until| until > SystemTime::now() + DAY / 2;
    assert_matches!(standing, Standing::Remembered { until } if is_tomorrow(until));
    assert_eq!(duplicates().await, [true, true, false]);

    kit.advance(secs(7_200)).await.expect("advances");
    kit.drain().await.expect("drains");
    assert_eq!(duplicates().await, [true, false, false]);
    kit.advance(DAY).await.expect("advances");
    kit.drain().await.expect("drains");
    assert_eq!(duplicates().await, [false, true, false]);
}

async fn a_retained_message_outlasts_its_purge_without_its_payload(db: Db) {
    assert!(publish(&db, "a").await);
    db.publish(&Task::named("plain")).await;
    let retention = Retention::new().delivered(secs(3_600));
    let kit = Kit::new(relay!(db, TASKS, Recorder::succeeding(); retention(retention)));
    kit.drain().await.expect("drains");
    assert_eq!(
        db.count("state = 'delivered' AND remembered_until IS NULL")
            .await,
        2
    );

    kit.advance(secs(7_200)).await.expect("advances");
    let relay = relay!(db, TASKS, Recorder::succeeding(); retention(retention)).spawn();
    rows_left(&db, 1).await;
    relay.shutdown().await.expect("stops");
    holds_nothing(&db, 1).await;
    assert!(!publish(&db, "a").await);
    kit.advance(DAY).await.expect("advances");
    kit.drain().await.expect("drains");
    assert!(publish(&db, "a").await);
}

#[outbox::handler(subscriber = "audit")]
async fn audit(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static WITH_SUBSCRIBERS: Router<Recorder> = outbox::router![..TASKS, audit];

async fn subscribers_get_a_message_once_and_a_replay_skips_it(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, WITH_SUBSCRIBERS, recorder);
    for _ in 0..2 {
        publish(&db, "a").await;
        drained(&relay).await;
    }
    let replay =
        each!(db, pool => db.outbox().replay(pool, "lab.task@audit", SystemTime::UNIX_EPOCH).await);
    assert_eq!(replay.expect("replays"), 0);
    drained(&relay).await;
    assert_eq!(recorder.calls().len(), 2);
    holds_nothing(&db, 1).await;
}

async fn a_cancel_and_an_erasure_free_the_key(db: Db) {
    assert!(publish(&db, "ann").await);
    let (message, mut tx) = (
        outbox::operator::MessageRef::dedup_key::<Task>("ann"),
        db.begin().await,
    );
    let cancelled = db.outbox().cancel(message, &mut tx).await;
    assert_eq!(cancelled.expect("cancels"), Cancellation::Cancelled);
    tx.commit().await;
    assert!(publish(&db, "ann").await);

    drained(&relay!(db, TASKS, Recorder::succeeding())).await;
    assert!(!publish(&db, "ann").await);
    let erased = each!(db, pool => db.outbox().erase(pool, "lab.task", "ann").await);
    assert_eq!(erased.expect("erases").messages, 1);
    assert_eq!(
        db.count(r#"dedup_key IS NOT NULL OR "key" IS NOT NULL"#)
            .await,
        0
    );
    assert!(publish(&db, "ann").await);
}

async fn a_running_relay_ends_a_window_from_plain_sql(db: Db) {
    let insert = |key: &str, window: i64| {
        let ignore = db.pick(
            "ON CONFLICT DO NOTHING",
            "ON DUPLICATE KEY UPDATE attempts = attempts",
            "ON CONFLICT DO NOTHING",
        );
        format!(
            r#"INSERT INTO outbox (topic, payload, dedup_key, dedup_window_ms)
            VALUES ('lab.task', '{{"name":"plain","number":1}}', '{key}', {window}) {ignore}"#
        )
    };
    for (key, window) in [("short", 1), ("negative", -5), ("forever", i64::MAX)] {
        db.execute(&insert(key, window)).await;
    }
    let relay = relay!(db, TASKS, Recorder::succeeding());
    assert_eq!(drained(&relay).await.delivered, 3);
    db.execute(&insert("forever", 1)).await;
    holds_nothing(&db, 3).await;
    tokio::time::sleep(millis(5)).await;
    let relay = relay.spawn();
    rows_left(&db, 1).await;
    relay.shutdown().await.expect("stops");
}

/// The handler settles the message in a transaction that stays open until the publisher waits for it.
async fn a_publish_during_the_settle_is_a_duplicate(db: Db) {
    let (settled, commits) = (Gate::closed(), Gate::closed());
    let recorder = Recorder::new({
        let all = (db.clone(), settled.clone(), commits.clone());
        move |call| {
            let (db, settled, commits) = all.clone();
            async move {
                let mut tx = db.begin().await;
                call.delivery.settle_in(&mut tx).await?;
                settled.open();
                commits.pass().await;
                tx.commit().await;
                Ok(())
            }
        }
    });
    assert!(publish(&db, "a").await);
    let relay = relay!(db, TASKS, recorder).spawn();
    settled.pass().await;
    let ends = async {
        eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits > 0).await;
        commits.open();
    };
    let (is_new, ()) = tokio::join!(publish(&db, "a"), ends);
    assert!(!is_new);
    relay.shutdown().await.expect("stops");
    holds_nothing(&db, 1).await;
    assert_eq!(recorder.calls().len(), 1);
}
