//! How a delivery can end: bad payloads, panics, timeouts, and rows that can't be settled.

use outbox::HandlerError;
use outbox_tests::{
    Call, Db, Recorder, on_every_database,
    recorder::{ALL, End, Order, TASKS, Task},
    relay,
    wait::{LONG, millis, secs, within},
};
use uuid::Uuid;

use crate::support::{delivered, in_state, insert, row};

on_every_database![
    an_undecodable_payload_is_dead_lettered_immediately,
    a_payload_that_fails_validation_is_dead_lettered_immediately,
    a_bad_payload_does_not_block_the_rest_of_its_claim,
    unknown_fields_and_missing_defaults_are_fine,
    a_panic_is_a_failed_attempt,
    a_value_that_panics_as_it_is_dropped_costs_one_attempt,
    a_handler_that_never_returns_is_timed_out,
    other_messages_are_delivered_while_one_handler_hangs,
    a_row_that_cannot_be_settled_does_not_fail_its_batch,
    delivered_rows_are_kept_on_request,
];

async fn insert_payload(db: &Db, topic: &str, payload: &str) -> Uuid {
    let id = Uuid::now_v7();
    let id_sql = db.uuid(id);
    db.execute(&format!(
        "INSERT INTO outbox (id, topic, payload) VALUES ({id_sql}, '{topic}', '{payload}')"
    ))
    .await;
    id
}

/// Runs a relay on these payloads, and expects each to be dead-lettered after one attempt, without its handler starting. The error
/// text must contain `expected` and none of the payload's values.
async fn dead_at_once(db: &Db, cases: &[(&str, &str, &str)]) {
    let mut ids = Vec::new();
    for (topic, payload, _) in cases {
        ids.push(insert_payload(db, topic, payload).await);
    }
    let recorder = Recorder::succeeding();
    let counts = within(LONG, relay!(db, ALL, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(
        counts.dead,
        u64::try_from(cases.len()).expect("few"),
        "{counts:?}"
    );
    assert!(recorder.calls().is_empty(), "no handler saw them");
    for (id, (_, payload, expected)) in ids.iter().zip(cases) {
        let dead = row(db, *id).await;
        assert_eq!(
            (dead.state.as_str(), dead.attempts, dead.errors.len()),
            ("dead", 1, 1),
            "{payload}"
        );
        let text = dead.last_text();
        assert!(
            text.contains(expected),
            "{payload}: the text names {expected}: {text}"
        );
        assert!(
            !text.contains("secret") && !text.contains("4711"),
            "a value of {payload} is in the text: {text}"
        );
    }
}

async fn an_undecodable_payload_is_dead_lettered_immediately(db: Db) {
    dead_at_once(
        &db,
        &[
            ("lab.task", r#"{"name": "secret"}"#, "number"),
            ("lab.task", r#"{"name": "x", "number": "secret"}"#, "`number`"),
            ("lab.task", r#"{"name": 4711, "number": 1}"#, "`name`"),
            ("lab.task", r#"["secret"]"#, "Task"),
            ("lab.task", "null", "decoded"),
            ("lab.order", r#"{"lines": [{"article": "a", "quantity": 1}, {"article": "secret", "quantity": -4711}]}"#, "`lines[1].quantity`"),
        ],
    )
    .await;
}

async fn a_payload_that_fails_validation_is_dead_lettered_immediately(db: Db) {
    dead_at_once(
        &db,
        &[
            ("lab.task", r#"{"name": "", "number": 1}"#, "`name`"),
            ("lab.task", r#"{"name": "x", "number": -4711}"#, "`number`"),
            ("lab.order", r#"{"lines": [{"article": "a", "quantity": 1}, {"article": "secret", "quantity": 0}]}"#, "lines[1].quantity"),
        ],
    )
    .await;
}

async fn a_bad_payload_does_not_block_the_rest_of_its_claim(db: Db) {
    db.publish_all(&Task::numbered(20)).await;
    let undecodable = insert_payload(&db, "lab.task", r#"{"name": 1}"#).await;
    let invalid = insert_payload(&db, "lab.task", r#"{"name": "", "number": 0}"#).await;
    db.publish(&Order { lines: Vec::new() }).await;
    let recorder = Recorder::succeeding();
    let counts = within(LONG, relay!(db, ALL, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(
        (counts.delivered, counts.dead, recorder.calls().len()),
        (21, 2, 21)
    );
    assert_eq!(row(&db, undecodable).await.state, "dead");
    assert_eq!(row(&db, invalid).await.state, "dead");
}

async fn unknown_fields_and_missing_defaults_are_fine(db: Db) {
    // A field that an older publisher omitted gets its default, and a field that a newer one added is ignored.
    insert_payload(&db, "lab.errand", r#"{"name": "old"}"#).await;
    insert_payload(
        &db,
        "lab.errand",
        r#"{"name": "new", "number": 1, "added": [1, 2]}"#,
    )
    .await;
    let recorder = Recorder::succeeding();
    let counts = within(LONG, relay!(db, ALL, recorder).drain())
        .await
        .expect("drains");
    let mut seen: Vec<_> = recorder
        .calls()
        .into_iter()
        .map(|call| (call.name, call.number))
        .collect();
    seen.sort();
    assert_eq!(seen, [("new".to_owned(), 1), ("old".to_owned(), 0)]);
    assert_eq!(counts.delivered, 2);
}

async fn a_panic_is_a_failed_attempt(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        if call.name == "good" {
            return Ok(());
        }
        if call.name.ends_with("later") {
            tokio::task::yield_now().await;
            tokio::time::sleep(millis(5)).await;
        }
        match call.name.split(' ').next() {
            Some("str") => panic!("a fixed text"),
            Some("string") => panic!("a text with {}", call.number),
            _ => std::panic::panic_any(call.number),
        }
    });
    let bad = [
        "str",
        "string",
        "other",
        "str later",
        "string later",
        "other later",
    ];
    let texts = ["a fixed text", "a text with 0", "panicked"];
    let ids = db.publish_all(&bad.map(Task::named)).await;
    let running = relay!(db, TASKS, recorder; max_attempts(2)).spawn();
    for (n, id) in ids.iter().enumerate() {
        let dead = in_state(&db, *id, "dead").await;
        assert_eq!((dead.attempts, dead.errors.len()), (2, 2), "{}", bad[n]);
        assert!(
            dead.texts()
                .iter()
                .all(|text| text.contains("panicked") && text.contains(texts[n % 3])),
            "{:?}",
            dead.texts()
        );
    }
    let good = db.publish(&Task::named("good")).await.id;
    delivered(&db, good).await;
    let counts = running.shutdown().await.expect("the relay lives");
    assert_eq!(
        (counts.panicked, counts.dead, counts.delivered),
        (12, 6, 1),
        "{counts:?}"
    );
}

/// Panics when it is dropped.
struct Grudge;

impl Drop for Grudge {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            panic!("dropped");
        }
    }
}

async fn a_value_that_panics_as_it_is_dropped_costs_one_attempt(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        match (call.name.as_str(), call.delivery.attempt()) {
            ("held", 1) => {
                let _held = Grudge;
                std::future::pending::<()>().await;
            }
            ("thrown", 1) => std::panic::panic_any(Grudge),
            _ => {}
        }
        Ok(())
    });
    // Waiting for the lease to expire would outlast this test.
    let relay = relay!(db, TASKS, recorder; lease(secs(600)), handler_timeout(millis(200))).spawn();
    let held = db.publish(&Task::named("held")).await.id;
    let thrown = db.publish(&Task::named("thrown")).await.id;
    delivered(&db, held).await;
    delivered(&db, thrown).await;
    assert_eq!((recorder.starts(held), recorder.starts(thrown)), (2, 2));
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.failed, counts.delivered, counts.lease_lost),
        (2, 2, 0),
        "{counts:?}"
    );
}

async fn a_handler_that_never_returns_is_timed_out(db: Db) {
    let recorder = Recorder::new(|_| std::future::pending());
    let id = db.publish(&Task::named("endless")).await.id;
    let began = std::time::Instant::now();
    let running =
        relay!(db, TASKS, recorder; handler_timeout(millis(300)), max_attempts(2)).spawn();
    let dead = in_state(&db, id, "dead").await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(
        (
            recorder.starts(id),
            counts.failed,
            counts.dead,
            counts.lease_lost
        ),
        (2, 1, 1, 0),
        "{counts:?}"
    );
    assert!(
        dead.texts().iter().all(|text| text.contains("300ms")),
        "the text names the timeout: {:?}",
        dead.texts()
    );
    let calls = recorder.calls();
    assert!(
        calls
            .iter()
            .all(|call| call.delivery.cancellation().is_cancelled()),
        "what the handler spawned is told"
    );
    assert_eq!(recorder.ends(id), [End::Dropped, End::Dropped]);
    assert!(
        calls[1].at - began >= millis(300) && began.elapsed() >= millis(600),
        "each attempt had its time"
    );
}

async fn other_messages_are_delivered_while_one_handler_hangs(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        if call.name == "hangs" {
            std::future::pending::<()>().await;
        }
        Ok(())
    });
    let hanging = db.publish(&Task::named("hangs")).await.id;
    let running =
        relay!(db, TASKS, recorder; handler_timeout(secs(600)), concurrency(2), grace(millis(10)))
            .spawn();
    recorder.started(1).await;
    let others = db.publish_all(&Task::numbered(100)).await;
    for id in others {
        delivered(&db, id).await;
    }
    assert_eq!(row(&db, hanging).await.state, "processing");
    running.shutdown().await.expect("stops");
}

async fn a_row_that_cannot_be_settled_does_not_fail_its_batch(db: Db) {
    // The database rejects any row whose errors contain "cursed", as a user's constraint or trigger might.
    let errors = db.pick("NEW.errors::text", "NEW.errors", "NEW.errors");
    db.refuse_updates(&format!("{errors} LIKE '%cursed%'"))
        .await;
    let gate = outbox_tests::Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |call: Call| {
            let gate = gate.clone();
            async move {
                // All end at the same moment, so that they are settled in the same batch.
                gate.pass().await;
                match (call.name.as_str(), call.number % 2) {
                    ("cursed", _) => Err(HandlerError::retry("cursed")),
                    (_, 0) => Err(HandlerError::dead_letter("given up")),
                    _ => Ok(()),
                }
            }
        }
    });
    let mut tasks = Task::numbered(30);
    tasks.insert(13, Task::named("cursed"));
    let ids = db.publish_all(&tasks).await;
    let running =
        relay!(db, TASKS, recorder; lease(secs(60)), backoff(secs(600), secs(600)), jitter(0.0))
            .spawn();
    recorder.started(31).await;
    gate.open();

    let cursed = crate::support::until(&db, ids[13], |row| row.state != "processing").await;
    outbox_tests::eventually(LONG, || db.count("state = 'dead'"), |dead| *dead == 15).await;
    outbox_tests::eventually(LONG, || db.count("1 = 1"), |rows| *rows == 16).await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(
        (cursed.state.as_str(), cursed.attempts, cursed.errors.len()),
        ("pending", 1, 1),
        "settled as what it is: a retry"
    );
    assert!(
        !cursed.last_text().contains("cursed") && !cursed.last_text().is_empty(),
        "with a fixed text: {:?}",
        cursed.texts()
    );
    assert_eq!(
        (counts.delivered, counts.dead, counts.lease_lost),
        (15, 15, 0),
        "{counts:?}"
    );
    assert_eq!(recorder.calls().len(), 31, "nothing ran twice");
}

async fn delivered_rows_are_kept_on_request(db: Db) {
    let id = insert(&db, "kept", &[]).await;
    let recorder = Recorder::succeeding();
    let running = relay!(db, TASKS, recorder; keep_delivered(true)).spawn();
    let kept = in_state(&db, id, "delivered").await;
    let another = db.publish(&Task::named("kept as well")).await.id;
    in_state(&db, another, "delivered").await;
    running.shutdown().await.expect("stops");
    assert_eq!((kept.attempts, kept.unsettled), (1, 0));
    assert!(
        kept.settled_at.is_some_and(|at| at >= kept.created_at),
        "{kept:?}"
    );
    let counts = within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(
        (counts.claimed, recorder.calls().len()),
        (0, 2),
        "a delivered row is not delivered again"
    );
}
