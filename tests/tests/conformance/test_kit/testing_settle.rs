//! The test kit: delivering until no messages are left, and forwarding without a broker.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use outbox::{
    HandlerError,
    testing::{Kit, Recording},
};
use outbox_tests::{
    Call, Db, Recorder,
    accounts::{ACCOUNTS, Judge, change},
    broker::{Broker, FORWARDS},
    on_every_database,
    recorder::{ALL, OtherTask, TASKS, Task},
    relay,
    wait::{LONG, secs, within},
};

use crate::{support::row, test_kit::testing_published::errand};

on_every_database![
    settle_delivers_the_messages_that_handlers_publish,
    failed_messages_are_tried_again_at_once,
    an_ordered_topic_settles_in_its_order,
    settle_names_a_topic_that_republishes_forever,
    forwards_are_recorded_without_a_broker,
];

async fn settle_delivers_the_messages_that_handlers_publish(db: Db) {
    let recorder = Recorder::new({
        let db = db.clone();
        move |call: Call| {
            let db = db.clone();
            async move {
                // A task publishes an errand, which publishes another task. The third task ends the chain.
                match (call.delivery.topic(), call.number) {
                    (_, 3) => {}
                    ("lab.task", number) => {
                        let name = call.name;
                        db.publish(&OtherTask { name, number }).await;
                    }
                    (_, number) => {
                        let (name, number) = (call.name, number + 1);
                        db.publish(&Task { name, number }).await;
                    }
                }
                Ok(())
            }
        }
    });
    let reminder = Task::named("reminder");
    let delayed = reminder.publication().delay(secs(60));
    let delayed = db.publish(&delayed).await.id;
    db.publish(&Task::named("first")).await;
    let kit = Kit::new(relay!(db, ALL, recorder));
    let counts = within(LONG, kit.settle()).await.expect("settles");
    assert_eq!((counts.delivered, counts.failed), (7, 0), "{counts:?}");
    assert_eq!(db.count("1 = 1").await, 1);
    assert_eq!(row(&db, delayed).await.attempts, 0, "its time has not come");
}

async fn failed_messages_are_tried_again_at_once(db: Db) {
    let was_away = Arc::new(AtomicBool::new(false));
    let recorder = Recorder::new(move |call: Call| {
        let was_away = Arc::clone(&was_away);
        async move {
            match (call.name.as_str(), call.delivery.attempt()) {
                ("hopeless", _) | (_, 1) => Err(HandlerError::retry("the bank is closed")),
                // This does not count as an attempt.
                _ if !was_away.swap(true, Ordering::SeqCst) => {
                    Err(HandlerError::unavailable("no connection"))
                }
                _ => Ok(()),
            }
        }
    });
    let hopeless = db.publish(&Task::named("hopeless")).await.id;
    db.publish(&Task::named("patient")).await;
    let kit = Kit::new(relay!(db, TASKS, recorder; backoff(secs(600), secs(600)), max_attempts(3)));
    let counts = within(LONG, kit.drain()).await.expect("drains");
    assert_eq!(counts.failed, 2, "{counts:?}");
    let counts = within(LONG, kit.settle()).await.expect("settles");
    assert_eq!(
        (counts.delivered, counts.failed, counts.dead),
        (1, 1, 1),
        "{counts:?}"
    );
    let dead = row(&db, hopeless).await;
    assert_eq!((dead.state.as_str(), dead.texts().len()), ("dead", 3));
}

async fn an_ordered_topic_settles_in_its_order(db: Db) {
    let was_away = AtomicBool::new(false);
    let judge = Judge::new(secs(0), move |account, number, attempt| {
        match (account, number, attempt) {
            ("a", 2, 1..=3) => Err(HandlerError::retry("not now")),
            ("b", 3, _) if !was_away.swap(true, Ordering::SeqCst) => {
                Err(HandlerError::unavailable("no connection"))
            }
            _ => Ok(()),
        }
    });
    change(&db, &["a", "b"], 1..=5).await;
    let kit = Kit::new(relay!(db, ACCOUNTS, judge; backoff(secs(600), secs(600))));
    let counts = within(LONG, kit.settle()).await.expect("settles");
    assert_eq!((counts.delivered, counts.failed), (10, 3), "{counts:?}");
    let all = vec![1, 2, 3, 4, 5];
    let expected = ["a", "b"].map(|account| (account.to_owned(), all.clone()));
    assert_eq!(judge.done(), expected.into());
    assert_eq!(judge.violations(), Vec::<String>::new());
}

async fn settle_names_a_topic_that_republishes_forever(db: Db) {
    let recorder = Recorder::forgetful({
        let db = db.clone();
        move |call: Call| {
            let db = db.clone();
            async move {
                db.publish(&Task::named(&call.name)).await;
                Ok(())
            }
        }
    });
    db.publish(&Task::named("again")).await;
    db.publish(&errand("not served")).await;
    let kit = Kit::new(relay!(db, TASKS, recorder));
    let error = within(LONG * 6, kit.settle()).await.expect_err("no end");
    assert!(error.is_config(), "{error}");
    assert!(error.to_string().contains("`lab.task`"), "{error}");
}

async fn forwards_are_recorded_without_a_broker(db: Db) {
    // This broker would reject the topic if it were called.
    let broker = Broker::without("lab.task");
    let recording = Recording::new();
    let relay = relay!(db, FORWARDS, broker.state(); record_forwards(&recording));
    let tasks = Task::numbered(3);
    db.publish_all(&tasks).await;
    db.publish(&errand("handled")).await;
    let headed = Task::named("headed");
    let headed = headed.publication().header("tenant", "a");
    let id = db.publish(&headed).await.id;

    let kit = Kit::new(relay);
    let counts = within(LONG, kit.settle()).await.expect("settles");
    assert_eq!(counts.delivered, 5, "{counts:?}");
    assert!(broker.calls().is_empty(), "it was never asked");
    let mut sent = recording.messages::<Task>().expect("they are tasks");
    sent.sort_by_key(|task| task.number);
    assert_eq!(sent[1..], tasks);
    assert_eq!(recording.messages::<OtherTask>().expect("none"), []);
    let sent = recording.sent().into_iter().find(|sent| sent.id == id);
    let sent = sent.expect("it was sent");
    assert_eq!((sent.topic, sent.version), ("lab.task", 1));
    assert_eq!(sent.key.as_deref(), Some("headed"));
    assert_eq!(sent.headers["tenant"], "a");
}
