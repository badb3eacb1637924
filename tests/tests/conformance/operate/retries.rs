//! One action retries the failing messages of a topic now.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::SeqCst},
};

use outbox::{Delivery, HandlerError, State, operator::Bulk};
use outbox_tests::{
    Call, Db, Recorder, each, eventually, on_every_database,
    recorder::{TASK, Task},
    relay,
    team::{self, Mailer, Search, Team},
    wait::{LONG, millis, secs},
};

use crate::support::{insert, row};

on_every_database! {
    all: [
        the_backlog_of_a_long_outage_is_delivered_after_one_action,
        blocked_keys_continue_in_order_unless_a_dead_letter_blocks_them,
        only_failing_messages_are_retried_and_they_keep_their_expiry,
        a_message_that_fails_again_is_not_retried_twice,
    ],
}

fn retry_all(db: &Db, topic: &str) -> Bulk {
    each!(db, pool => db.outbox().operated_by("ann").messages(pool)).retry_all(topic)
}

/// A handler that fails while the flag is set, and always refuses messages named `dead`.
fn failing_while(is_down: &Arc<AtomicBool>) -> Recorder {
    let is_down = Arc::clone(is_down);
    Recorder::new(move |call: Call| {
        let is_down = is_down.load(SeqCst);
        async move {
            match &*call.name {
                "dead" => Err(HandlerError::dead_letter("refused")),
                _ if is_down => Err(std::io::Error::other("HTTP 500").into()),
                _ => Ok(()),
            }
        }
    })
}

async fn wait_for(db: &Db, condition: &str, rows: i64) {
    eventually(LONG, || db.count(condition), |found| *found == rows).await;
}

async fn the_backlog_of_a_long_outage_is_delivered_after_one_action(db: Db) {
    let is_down = Arc::new(AtomicBool::new(true));
    let team = Team {
        mailer: Mailer(failing_while(&is_down)),
        search: Search(failing_while(&is_down)),
        plain: failing_while(&is_down),
    };
    let relay =
        relay!(db, team::ALL, team; backoff(secs(3_600), secs(3_600)), jitter(0.0), max_attempts(60)).spawn();
    db.publish_all(&Task::numbered(110)).await;
    wait_for(&db, "state = 'pending' AND attempts = 1", 330).await;
    // Fourteen attempts take two hours.
    let (published, due) = (db.ago(secs(7_200)), db.ahead(secs(3_600)));
    db.execute(&format!(
        "UPDATE outbox SET attempts = 14, created_at = {published}, available_at = {due}"
    ))
    .await;
    is_down.store(false, SeqCst);

    assert_eq!(
        retry_all(&db, "lab.task@mailer").await.expect("retries"),
        110
    );
    wait_for(&db, "true", 220).await;
    assert_eq!(db.count("subscriber = 'mailer'").await, 0);

    let plan = retry_all(&db, TASK).plan().await.expect("counts");
    let mut retry = retry_all(&db, TASK).confirmed(plan);
    let entry = retry.journal_entry().expect("an entry");
    assert_eq!((plan.count(), retry.await.expect("retries")), (220, 220));
    let progress = retry_all(&db, TASK)
        .progress(plan, entry)
        .await
        .expect("reads");
    assert_eq!((progress.changed, progress.left), (Some(220), 0));
    wait_for(&db, "true", 0).await;
    relay.shutdown().await.expect("stops");

    let journal = each!(db, pool => db.outbox().journal(pool).list().await).expect("lists");
    let retries = journal.iter().filter(|entry| entry.action == "retry");
    assert_eq!(
        Vec::from_iter(retries.map(|entry| (entry.topic.as_deref(), entry.count))),
        [(Some(TASK), 220), (Some("lab.task@mailer"), 110)]
    );
}

#[outbox::message(topic = "lab.opened", ordered(group = "tickets"))]
struct Opened {
    #[outbox(key)]
    ticket: String,
    step: i64,
}

#[outbox::message(topic = "lab.closed", ordered(group = "tickets"))]
struct Closed {
    #[outbox(key)]
    ticket: String,
    step: i64,
}

#[outbox::handler(subscriber = "desk")]
async fn open(
    opened: Opened,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(opened.ticket, opened.step, delivery).await
}

#[outbox::handler(subscriber = "desk")]
async fn close(
    closed: Closed,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(closed.ticket, closed.step, delivery).await
}

static TICKETS: outbox::Router<Recorder> = outbox::router![open, close];

async fn blocked_keys_continue_in_order_unless_a_dead_letter_blocks_them(db: Db) {
    let is_down = Arc::new(AtomicBool::new(true));
    let recorder = failing_while(&is_down);
    let relay =
        relay!(db, TICKETS, recorder; backoff(secs(3_600), secs(3_600)), jitter(0.0)).spawn();
    for ticket in ["a", "b", "dead"] {
        let ticket = || ticket.to_owned();
        db.publish_all(&[1, 2].map(|step| Opened {
            ticket: ticket(),
            step,
        }))
        .await;
        db.publish(&Closed {
            ticket: ticket(),
            step: 3,
        })
        .await;
    }
    wait_for(&db, "blocked_key <> 0 AND state <> 'processing'", 9).await;
    is_down.store(false, SeqCst);

    assert_eq!(retry_all(&db, "lab.closed").await.expect("retries"), 0);
    assert_eq!(retry_all(&db, "lab.opened").await.expect("retries"), 2);
    wait_for(&db, "true", 3).await;
    relay.shutdown().await.expect("stops");
    for (ticket, steps) in [
        ("a", &[1, 1, 2, 3][..]),
        ("b", &[1, 1, 2, 3]),
        ("dead", &[1]),
    ] {
        let calls = recorder
            .calls()
            .into_iter()
            .filter(|call| call.name == ticket);
        assert_eq!(
            Vec::from_iter(calls.map(|call| call.number)),
            steps,
            "{ticket}"
        );
    }
}

async fn only_failing_messages_are_retried_and_they_keep_their_expiry(db: Db) {
    let (earlier, later) = (db.ago(secs(600)), db.ahead(secs(3_600)));
    let (waits, tried, put_off) = (
        ("available_at", &*later),
        ("attempts", "3"),
        ("settled_at", &*earlier),
    );
    let failed = (
        "errors",
        r#"'[{"attempt":3,"at":1700000000000,"text":"HTTP 500"}]'"#,
    );
    let postponed = (
        "errors",
        r#"'[{"attempt":3,"at":0,"text":"no"},{"attempt":3,"at":0,"text":"later","postponed":true}]'"#,
    );
    let blocks = ("retry_at", &*later);
    // A key's number takes the place of its hash. These keys have the first lane.
    let lane = ("lane", "1");
    let expiry = [("expires_from", &*earlier), ("expires_after_ms", "7200000")];
    db.execute("INSERT INTO outbox_topics (topic, ordered) VALUES ('lab.ordered', true)")
        .await;
    insert(
        &db,
        "dead",
        &[("state", "'dead'"), lane, ("blocked_key", "48")],
    )
    .await;
    let cases: [(_, &[_], _); _] = [
        (
            "failing",
            &[waits, tried, failed, expiry[0], expiry[1]],
            true,
        ),
        ("put off by a relay", &[waits, tried, failed, put_off], true),
        ("redriven and put off", &[waits, failed, put_off], true),
        (
            "with errors from plain SQL",
            &[waits, tried, ("errors", r#"'[{"at":"noon"}]'"#)],
            true,
        ),
        (
            "blocking",
            &[tried, failed, lane, ("blocked_key", "16"), blocks],
            true,
        ),
        ("delayed", &[waits], false),
        ("redriven and delayed", &[waits, failed], false),
        ("postponed", &[waits, tried, postponed, put_off], false),
        (
            "postponed and blocking",
            &[tried, postponed, lane, ("blocked_key", "32"), blocks],
            false,
        ),
        (
            "behind a dead letter",
            &[tried, failed, lane, ("blocked_key", "48"), blocks],
            false,
        ),
        (
            "in another topic",
            &[waits, tried, failed, ("topic", "'lab.task.other'")],
            false,
        ),
        (
            "not in its lane yet",
            &[waits, tried, failed, ("topic", "'lab.ordered'")],
            false,
        ),
    ];
    let mut rows = Vec::new();
    for (name, columns, _) in cases {
        rows.push(row(&db, insert(&db, name, columns).await).await);
    }
    let expires_from = format!(
        "SELECT {} FROM outbox WHERE expires_from IS NOT NULL",
        db.as_millis("expires_from")
    );
    let expiries = db.scalars(&expires_from).await;

    assert_eq!(retry_all(&db, TASK).dry_run(true).await.expect("counts"), 5);
    assert_eq!(retry_all(&db, TASK).await.expect("retries"), 5);
    assert_eq!(retry_all(&db, "lab.ordered").await.expect("retries"), 0);
    for ((name, _, is_retried), before) in cases.into_iter().zip(rows) {
        let is_due = format!(
            "id = {} AND coalesce(retry_at, available_at) <= {}",
            db.uuid(before.id),
            db.now()
        );
        assert_eq!(db.count(&is_due).await == 1, is_retried, "{name}");
        let mut after = row(&db, before.id).await;
        if before.lane == 0 {
            after.available_at = before.available_at;
        }
        assert_eq!(after, before, "{name}");
    }
    assert_eq!(db.scalars(&expires_from).await, expiries);
    assert!(
        retry_all(&db, "*")
            .await
            .is_err_and(|error| error.is_config())
    );
}

async fn a_message_that_fails_again_is_not_retried_twice(db: Db) {
    let later = db.ahead(secs(3_600));
    for name in ["stays", "fails again", "is put off"] {
        insert(
            &db,
            name,
            &[
                ("attempts", "1"),
                ("available_at", &later),
                ("key", &format!("'{name}'")),
            ],
        )
        .await;
    }
    let plan = retry_all(&db, TASK).plan().await.expect("counts");
    // The times of errors count milliseconds.
    tokio::time::sleep(millis(5)).await;
    let now = db
        .scalar(&format!("SELECT {}", db.as_millis(db.now())))
        .await;
    db.execute(&format!(r#"UPDATE outbox SET errors = '[{{"attempt":2,"at":{now},"text":"no"}}]' WHERE "key" = 'fails again'"#)).await;
    db.execute(&format!(
        r#"UPDATE outbox SET settled_at = {} WHERE "key" = 'is put off'"#,
        db.now()
    ))
    .await;
    assert_eq!(
        (
            plan.count(),
            retry_all(&db, TASK).confirmed(plan).await.expect("retries")
        ),
        (3, 1)
    );
}
