//! Dedup keys and cancellations of ordered messages.

use std::time::Duration;

use outbox::{
    HandlerError, Outbox,
    operator::{Cancellation, MessageRef},
};
use outbox_tests::{
    Db, Gate,
    accounts::{ACCOUNTS, AccountChanged, Judge, in_hand},
    each, eventually, on_every_database, relay,
    wait::{LONG, millis, secs},
};

use crate::support::{all_delivered, drained, until};

on_every_database! {
    all: [
        a_duplicate_is_skipped_and_a_cancelled_message_frees_its_key,
        a_message_in_flight_is_not_cancelled,
        cancelling_a_failing_message_unblocks_its_key,
    ],
    servers: [a_claim_does_not_take_a_message_that_is_being_cancelled],
}

fn change(number: u32) -> AccountChanged {
    let account = "ann".to_owned();
    AccountChanged { account, number }
}

async fn cancel(db: &Db, message: impl Into<MessageRef>) -> Cancellation {
    let mut tx = db.begin().await;
    let cancelled = db.outbox().cancel(message, &mut tx).await;
    tx.commit().await;
    cancelled.expect("runs")
}

async fn a_duplicate_is_skipped_and_a_cancelled_message_frees_its_key(db: Db) {
    let publish = async |number, key| {
        db.publish(&change(number).publication().dedup_key(key, Duration::ZERO))
            .await
    };
    assert!(!publish(1, "first").await.is_duplicate());
    assert!(publish(1, "first").await.is_duplicate());
    publish(7, "second").await;
    let unwanted = db.publish(&change(8)).await;
    let second = MessageRef::dedup_key::<AccountChanged>("second");
    assert_eq!(cancel(&db, second).await, Cancellation::Cancelled);
    assert_eq!(cancel(&db, &unwanted).await, Cancellation::Cancelled);
    let kept = publish(2, "second").await;
    assert!(!kept.is_duplicate());

    let mut tx = db.begin().await;
    let moved = db.outbox().reschedule(&kept, secs(60), &mut tx).await;
    assert!(moved.expect_err("is refused").is_config());
    db.outbox().cancel(&kept, &mut tx).await.expect("cancels");
    tx.rollback().await;
    let judge = Judge::content();
    drained(&relay!(db, ACCOUNTS, judge)).await;
    assert_eq!(judge.done()["ann"], [1, 2]);
}

async fn a_message_in_flight_is_not_cancelled(db: Db) {
    let gate = Gate::closed();
    let judge = Judge::gated(&gate, millis(0));
    let ids = db.publish_all(&[change(1), change(2)]).await;
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    eventually(LONG, || in_hand(&db), |rows| *rows == 2).await;
    for id in ids {
        assert_eq!(cancel(&db, id).await, Cancellation::Running);
    }
    gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["ann"], [1, 2]);
}

async fn cancelling_a_failing_message_unblocks_its_key(db: Db) {
    let judge = Judge::new(millis(0), |_, number, _| match number {
        7 => Err(HandlerError::retry("no such account")),
        _ => Ok(()),
    });
    let ids = db.publish_all(&[change(7), change(1)]).await;
    let relay = relay!(db, ACCOUNTS, judge; backoff(secs(600), secs(600))).spawn();
    until(&db, ids[0], |row| !row.errors.is_empty()).await;
    assert_eq!(cancel(&db, ids[0]).await, Cancellation::Cancelled);
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["ann"], [1]);
}

/// The open transaction is the barrier: the relay starts after the cancel, and has to wait for the commit.
async fn a_claim_does_not_take_a_message_that_is_being_cancelled(db: Db) {
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge; store_timeout(LONG));
    for round in 1..=2 {
        // In the first round, no relay has held the lane yet.
        let ids = db.publish_all(&[change(7), change(round)]).await;
        let (outbox, mut tx): (Outbox, _) = (db.outbox(), db.begin().await);
        let cancelled = outbox.cancel(ids[0], &mut tx).await;
        assert_eq!(cancelled.expect("runs"), Cancellation::Cancelled);
        let commits = async {
            eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits > 0).await;
            tx.commit().await;
        };
        tokio::join!(drained(&relay), commits);
        drained(&relay).await;
        assert_eq!(judge.done()["ann"], Vec::from_iter(1..=round));
    }
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    assert_eq!(stats.routes, []);
}
