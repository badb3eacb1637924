//! `HandlerError::postpone`: waiting is not failing.

use std::{
    assert_matches,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use outbox::{
    HandlerError, Router,
    handle::Batch,
    relay::Health,
    testing::{Kit, Outcome},
};
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{MIXED, OrderedTask, Task},
    relay,
    wait::{HARDLY_EVER, secs},
};

use crate::support::{all_delivered, names, row};

on_every_database! {
    postponements_use_no_attempt_and_keep_earlier_errors,
    a_postponed_message_blocks_only_its_key,
    a_postponed_message_expires,
    a_running_relay_stays_healthy_and_waits_at_least_a_second,
    a_batch_handler_postpones_single_messages,
}

const HOUR: Duration = secs(3_600);

/// Postpones the messages with the number 1, this many times in all.
fn postponing(times: usize, delay: Duration) -> Recorder {
    let calls = AtomicUsize::new(0);
    Recorder::new(move |call| {
        std::future::ready(if call.number == 1 && calls.fetch_add(1, Relaxed) < times {
            Err(HandlerError::postpone(delay, "not ready"))
        } else {
            Ok(())
        })
    })
}

fn ordered(name: &str, number: i64) -> OrderedTask {
    OrderedTask {
        name: name.to_owned(),
        number,
    }
}

async fn postponements_use_no_attempt_and_keep_earlier_errors(db: Db) {
    let id = db.publish_all(&Task::numbered(1)).await[0];
    // An error is a failure, whatever its text says.
    const ERROR: &str = "postponed by its handler: broken";
    let failing = Recorder::new(|_| async { Err(HandlerError::retry(ERROR)) });
    let outcome = Kit::new(relay!(db, MIXED, failing))
        .deliver_one(id)
        .await
        .expect("runs");
    assert_matches!(outcome, Outcome::Failed { .. });
    let kit = Kit::new(relay!(db, MIXED, postponing(4, HOUR); max_attempts(2)));
    for _ in 0..4 {
        kit.advance(HOUR).await.expect("advances");
        let outcome = kit.deliver_one(id).await.expect("runs");
        assert_matches!(&outcome, Outcome::Postponed { reason, due_in } if reason == "not ready" && *due_in > HOUR / 2);
    }
    let stored = row(&db, id).await;
    assert_eq!(stored.attempts, 1);
    assert_eq!(
        stored.texts(),
        [ERROR, "postponed by its handler: not ready"]
    );
    assert_eq!(kit.settle().await.expect("settles").claimed, 0);
    kit.advance(HOUR).await.expect("advances");
    assert_eq!(kit.deliver_one(id).await.expect("runs"), Outcome::Delivered);
}

async fn a_postponed_message_blocks_only_its_key(db: Db) {
    let ids = db
        .publish_all(&[ordered("a", 1), ordered("a", 2), ordered("b", 3)])
        .await;
    let recorder = postponing(4, HOUR);
    let kit = Kit::new(relay!(db, MIXED, recorder; max_attempts(1)));
    for round in 0..4 {
        let counts = kit.settle().await.expect("settles");
        assert_eq!(
            (counts.postponed, counts.delivered, counts.failed),
            (1, u64::from(round == 0), 0)
        );
        assert_eq!(row(&db, ids[0]).await.errors.len(), 1);
        kit.advance(HOUR).await.expect("advances");
    }
    assert_eq!(recorder.starts(ids[1]), 0);
    assert_eq!(kit.settle().await.expect("settles").delivered, 2);
    assert_eq!(recorder.calls().last().map(|call| call.number), Some(2));
}

async fn a_postponed_message_expires(db: Db) {
    let (task, mut tx) = (Task::numbered(1).remove(0), db.begin().await);
    let publication = task.publication().to(&db.outbox()).expires_in(HOUR * 3 / 2);
    publication.publish(&mut tx).await.expect("publishes");
    tx.commit().await;
    let kit = Kit::new(relay!(db, MIXED, postponing(usize::MAX, HOUR)));
    for expected in [(1, 0), (1, 0), (0, 1)] {
        let counts = kit.drain().await.expect("drains");
        assert_eq!((counts.postponed, counts.dead), expected);
        kit.advance(HOUR).await.expect("advances");
    }
}

async fn a_running_relay_stays_healthy_and_waits_at_least_a_second(db: Db) {
    db.publish_all(&Task::numbered(1)).await;
    db.publish(&ordered("a", 1)).await;
    let recorder = postponing(10, Duration::ZERO);
    let relay = relay!(db, MIXED, recorder; poll_interval(HARDLY_EVER)).spawn();
    let calls = recorder.started(10).await;
    assert!(
        calls[9].at - calls[0].at >= secs(3),
        "{:?}",
        names(&recorder)
    );
    assert_eq!((relay.health(), relay.failing().len()), (Health::Live, 0));
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.postponed, counts.failed, counts.delivered),
        (10, 0, 2)
    );
}

#[outbox::handler(batch = 10, subscriber = "export")]
async fn export(batch: Batch<Task>) -> Vec<Result<(), HandlerError>> {
    let results = batch.iter().map(|item| match item.message.number {
        2 => Err(HandlerError::postpone(HOUR, "not ready")),
        _ => Ok(()),
    });
    results.collect()
}

async fn a_batch_handler_postpones_single_messages(db: Db) {
    static ROUTER: Router<Recorder> = outbox::router![export];
    let kit = Kit::new(relay!(db, ROUTER, Recorder::succeeding()));
    db.publish_all(&Task::numbered(3)).await;
    let counts = kit.settle().await.expect("settles");
    assert_eq!((counts.delivered, counts.postponed), (2, 1));
    assert_eq!(db.count("state = 'pending' AND attempts = 0").await, 1);
}
