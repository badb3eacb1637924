//! Handler failures are visible: each attempt is logged, and a handler that keeps failing causes a warning.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Instant, SystemTime},
};

use outbox::{
    HandlerError,
    relay::{Failing, Health},
};
use outbox_tests::{
    Call, Db, Gate, Recorder, eventually, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay,
    trace::{Record, records, watch},
    wait::{LONG, millis, secs},
};
use uuid::Uuid;

use crate::support::{delivered, in_state};

on_every_database![
    a_failing_handler_is_reported_until_it_succeeds,
    one_bad_message_does_not_mark_its_handler_as_failing,
    a_handler_that_fails_most_messages_stays_marked_as_failing,
    a_dead_letter_is_logged_with_its_fields,
];

/// The events about a message that have this text.
fn events(id: Uuid, text: &str) -> Vec<Record> {
    let is_asked_for = |record: &Record| {
        let message = record.fields.get("message");
        message.is_some_and(|message| message == text)
    };
    records(id).into_iter().filter(is_asked_for).collect()
}

/// The fields that identify a failure's source and cause.
fn told(event: &Record) -> [&str; 4] {
    ["topic", "handler", "attempt", "error"].map(|field| event.fields[field].as_str())
}

async fn failing(failing: impl Fn() -> Vec<Failing>) -> Failing {
    let one = |all: &Vec<Failing>| all.len() == 1;
    eventually(LONG, || async { failing() }, one)
        .await
        .remove(0)
}

async fn a_failing_handler_is_reported_until_it_succeeds(db: Db) {
    let open = Gate::closed();
    let recorder = Recorder::new({
        let open = open.clone();
        move |_: Call| {
            let is_open = open.is_open();
            async move {
                if is_open {
                    Ok(())
                } else {
                    Err(HandlerError::retry("the bank is closed"))
                }
            }
        }
    });
    let id = Uuid::now_v7();
    watch(id);
    let relay = relay!(db, TASKS, recorder; max_attempts(1_000_000));
    let handle = relay.spawn();
    let before = SystemTime::now();
    db.publish(&Task::named("bill").publication().id(id)).await;
    let found = failing(|| relay.failing()).await;
    assert_eq!(
        (found.topic, found.handler, found.last_error.as_str()),
        (TASK, "run_task", "the bank is closed")
    );
    assert!(found.failures >= 3, "{found:?}");
    assert!(found.since >= before && found.since.elapsed().expect("no later than now") >= secs(3));
    assert_eq!(handle.failing().len(), 1);
    assert_eq!(relay.health(), Health::Live, "the relay itself works");

    open.open();
    delivered(&db, id).await;
    eventually(LONG, || async { relay.failing() }, Vec::is_empty).await;
    handle.shutdown().await.expect("stops");

    let failed = events(id, "attempt failed");
    for (n, event) in failed.iter().enumerate() {
        let attempt = (n + 1).to_string();
        let expected = [TASK, "run_task", &attempt, "the bank is closed"];
        assert_eq!(told(event), expected);
    }
    let warnings = events(id, "handler keeps failing");
    assert_eq!(warnings.len(), 1, "one a minute: {warnings:?}");
    assert_eq!(told(&warnings[0])[3], "the bank is closed");
    assert!(
        warnings[0].fields["failures"]
            .parse::<u64>()
            .expect("a number")
            >= 3
    );
    assert_eq!(events(id, "handler succeeds again").len(), 1);

    let spans = records(id).into_iter();
    let spans: Vec<_> = spans
        .filter(|span| span.name == "outbox.delivery")
        .collect();
    let (last, others) = spans.split_last().expect("it was delivered");
    assert_eq!(last.fields.get("error"), None, "{last:?}");
    assert_eq!(others.len(), failed.len());
    for span in others {
        assert_eq!(span.fields["error"], "the bank is closed");
        assert_eq!(span.fields["otel.status_code"], "ERROR");
    }
}

async fn one_bad_message_does_not_mark_its_handler_as_failing(db: Db) {
    let (good, bad) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let recorder = Recorder::forgetful({
        let (good, bad) = (Arc::clone(&good), Arc::clone(&bad));
        move |call: Call| {
            let (good, bad) = (Arc::clone(&good), Arc::clone(&bad));
            async move {
                if call.name != "bad" {
                    good.fetch_add(1, Ordering::SeqCst);
                    return Ok(());
                }
                // However slow the machine is, another message has succeeded since this one last failed.
                let seen = good.load(Ordering::SeqCst);
                let others = async || good.load(Ordering::SeqCst);
                eventually(LONG * 2, others, |now| *now >= seen + 2).await;
                bad.fetch_add(1, Ordering::SeqCst);
                Err(HandlerError::retry("no such account"))
            }
        }
    });
    let id = Uuid::now_v7();
    watch(id);
    let relay = relay!(db, TASKS, recorder; max_attempts(1_000_000)).spawn();
    db.publish(&Task::named("bad").publication().id(id)).await;
    let began = Instant::now();
    while began.elapsed() < secs(5) || bad.load(Ordering::SeqCst) < 5 {
        db.publish(&Task::named("good")).await;
        assert_eq!(relay.failing(), []);
        tokio::time::sleep(millis(20)).await;
    }
    relay.shutdown().await.expect("stops");
    assert!(!events(id, "attempt failed").is_empty());
    assert_eq!(events(id, "handler keeps failing"), []);
}

async fn a_handler_that_fails_most_messages_stays_marked_as_failing(db: Db) {
    let recorder = Recorder::forgetful(|call: Call| async move {
        match call.number % 4 {
            0 => Ok(()),
            _ => Err(HandlerError::retry("no such column")),
        }
    });
    let relay = relay!(db, TASKS, recorder; max_attempts(1_000_000)).spawn();
    db.publish_all(&Task::numbered(200)).await;
    failing(|| relay.failing()).await;
    relay.shutdown().await.expect("stops");
}

async fn a_dead_letter_is_logged_with_its_fields(db: Db) {
    let recorder = Recorder::new(|_| async { Err(HandlerError::dead_letter("no such mailbox")) });
    let id = Uuid::now_v7();
    watch(id);
    let relay = relay!(db, TASKS, recorder).spawn();
    db.publish(&Task::named("mail").publication().id(id)).await;
    in_state(&db, id, "dead").await;
    let logged = async || events(id, "dead letter");
    let logged = eventually(LONG, logged, |logged| !logged.is_empty()).await;
    assert_eq!(told(&logged[0]), [TASK, "run_task", "1", "no such mailbox"]);
    relay.shutdown().await.expect("stops");
}
