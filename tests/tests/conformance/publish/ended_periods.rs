//! A publisher frees a dedup key whose period has ended, also if no relay has run since.

use std::time::Duration;

use outbox::testing::Kit;
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{MIXED, OrderedTask, Task},
    relay,
    team::{ALL, Team, once},
};

on_every_database! {
    all: [
        a_key_is_free_once_its_period_has_ended,
        a_key_of_subscribers_is_free_once_its_period_has_ended,
        a_message_whose_key_was_freed_keeps_its_place_in_a_batch,
    ],
    postgres: [the_sql_function_reports_a_repeat_and_frees_an_ended_key],
    snapshots: [a_key_is_freed_at_any_isolation_level],
}

const HOUR: Duration = Duration::from_hours(1);

async fn is_new(db: &Db, name: &str) -> bool {
    let task = Task::named(name);
    let published = db.publish(&task.publication().dedup_key("key", HOUR)).await;
    !published.is_duplicate()
}

async fn a_key_is_free_once_its_period_has_ended(db: Db) {
    for keeps in [false, true] {
        let kit = Kit::new(relay!(db, MIXED, Recorder::succeeding(); keep_delivered(keeps)));
        for _ in 0..2 {
            assert!(is_new(&db, "report").await);
            assert_eq!(kit.drain().await.expect("drains").delivered, 1);
            kit.advance(HOUR / 2).await.expect("advances");
            assert!(!is_new(&db, "report").await);
            kit.advance(HOUR / 2).await.expect("advances");
        }
    }
}

async fn a_key_is_freed_at_any_isolation_level(db: Db) {
    a_key_is_free_once_its_period_has_ended(db).await;
}

async fn a_key_of_subscribers_is_free_once_its_period_has_ended(db: Db) {
    let team = Team::succeeding();
    let kit = Kit::new(relay!(db, ALL, team));
    for name in ["first", "second"] {
        assert!(is_new(&db, name).await);
        kit.drain().await.expect("drains");
        assert!(!is_new(&db, "repeat").await);
        kit.advance(HOUR).await.expect("advances");
    }
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["first", "second"])));
}

async fn a_message_whose_key_was_freed_keeps_its_place_in_a_batch(db: Db) {
    let recorder = Recorder::succeeding();
    let kit = Kit::new(relay!(db, MIXED, recorder));
    let [first, second, third] = [1, 2, 3].map(|number| OrderedTask {
        name: "account".to_owned(),
        number,
    });
    db.publish(&first.publication().dedup_key("key", HOUR))
        .await;
    kit.drain().await.expect("drains");
    kit.advance(HOUR).await.expect("advances");
    db.publish_all(&[
        second.publication().dedup_key("key", HOUR),
        third.publication(),
    ])
    .await;
    kit.drain().await.expect("drains");
    let numbers = Vec::from_iter(recorder.calls().iter().map(|call| call.number));
    // With snapshot isolation, the key is only found by the INSERT, when the third message already has its place.
    let expected: &[_] = if db.has_snapshot_isolation().await {
        &[1, 3]
    } else {
        &[1, 2, 3]
    };
    assert_eq!(numbers, expected);
}

async fn the_sql_function_reports_a_repeat_and_frees_an_ended_key(db: Db) {
    let team = Team::succeeding();
    let kit = Kit::new(relay!(db, ALL, team));
    let publish = async |name: &str| {
        let payload = format!(r#"{{"name": "{name}", "number": 0}}"#);
        let call = format!(
            "outbox_publish('lab.task', '{payload}', dedup_key => 'key', dedup_window => '1 hour')"
        );
        db.scalar(&format!("SELECT count({call})")).await
    };
    for name in ["first", "second"] {
        assert_eq!(publish(name).await, 1);
        kit.drain().await.expect("drains");
        assert_eq!(publish("repeat").await, 0);
        kit.advance(HOUR).await.expect("advances");
    }
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["first", "second"])));
}
