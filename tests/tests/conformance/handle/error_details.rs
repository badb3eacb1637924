//! The detail of an error is stored with the message, and appears nowhere else.

use std::sync::{Arc, Mutex};

use outbox::{HandlerError, Outbox, Router, relay::DeadLettered};
use outbox_tests::{
    Db,
    accounts::AccountChanged,
    broker::{Broker, Forwarding},
    eventually,
    keys::Keys,
    on_every_database,
    recorder::{OtherTask, Recorder, Task, run_errand},
    relay,
    trace::overheard,
    wait::LONG,
};

on_every_database![
    a_detail_is_masked_and_stored_but_not_reported,
    a_detail_is_not_stored_for_a_sealed_message,
];

const CARD: &str = "4929123456789012";

/// A forward, a forward of an ordered topic, and a handler.
static ROUTER: Router<Forwarding> =
    outbox::router![Task => Broker, AccountChanged => Broker, run_errand];

/// The 500-byte limit falls in the middle of the card number.
fn refusal() -> HandlerError {
    let detail = format!("echo{}{CARD}{}", "x".repeat(488), "y".repeat(100));
    HandlerError::retry("refused").detail(detail)
}

/// Fails one message of each route twice. Returns the stored errors, and everything that was logged or reported.
async fn fail_all(db: &Db, outbox: fn(&Db) -> Outbox) -> (Vec<String>, String) {
    let far = db.clone();
    let (reported, logged) = overheard(move || async move {
        let db = far.reopened().await;
        let outbox = outbox(&db);
        let (name, account) = ("handled".to_owned(), "a".to_owned());
        db.publish_to(&outbox, &Task::named("forwarded")).await;
        db.publish_to(&outbox, &OtherTask { name, number: 0 }).await;
        db.publish_to(&outbox, &AccountChanged { account, number: 1 }).await;
        let state = Forwarding {
            broker: Broker::new(1, |messages| async {
                messages.into_iter().for_each(|message| message.fail(refusal()));
            }),
            recorder: Recorder::new(|_| async { Err::<(), _>(refusal()) }),
        };
        let reported = Arc::new(Mutex::new(String::new()));
        let report = {
            let reported = Arc::clone(&reported);
            move |died: &DeadLettered| reported.lock().expect("not poisoned").push_str(&died.reason)
        };
        let mask = |text: &str| text.replace(CARD, "****");
        let relay = relay!(db, ROUTER, state; outbox(&outbox), max_attempts(2), error_text(mask), on_dead_letter(report));
        let relay = relay.spawn();
        eventually(LONG, async || relay.counts().dead, |dead| *dead == 3).await;
        relay.shutdown().await.expect("stops");
        reported.lock().expect("not poisoned").clone()
    })
    .await;
    let rows = db.rows("state = 'dead'").await;
    let stored = rows.iter().flat_map(|row| row.texts()).map(str::to_owned);
    (stored.collect(), reported + &logged)
}

async fn a_detail_is_masked_and_stored_but_not_reported(db: Db) {
    let (stored, reported) = fail_all(&db, Db::outbox).await;
    let expected = format!("refused: echo{}****yyyy", "x".repeat(488));
    assert_eq!(stored, vec![expected; 6]);
    assert!(
        reported.contains("dead letter") && reported.contains("refused"),
        "{reported}"
    );
    assert!(!reported.contains("echo"), "{reported}");
}

async fn a_detail_is_not_stored_for_a_sealed_message(db: Db) {
    let (stored, reported) = fail_all(&db, |db| Keys::named("one").outbox(db)).await;
    assert_eq!(stored, ["refused"; 6]);
    assert!(!reported.contains("echo"), "{reported}");
}
