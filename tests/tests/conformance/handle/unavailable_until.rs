//! When a handler reports that its dependency is unavailable until a given time, all relays wait until then.

use std::time::{Duration, SystemTime};

use outbox::{Delivery, HandlerError, State, operator::Unavailable};
use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS, Judge, change},
    each, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay,
    wait::{LONG, secs},
};

use crate::support::{all_delivered, delivered, drained, pause, resume};

on_every_database! {
    all: [
        all_relays_wait_until_the_requested_retry_time,
        an_operator_can_end_an_outage_wait,
        a_running_relay_resumes_by_itself_after_the_wait,
        an_outage_wait_is_capped_by_the_handlers_maximum,
        an_outage_wait_neither_ends_nor_shortens_a_pause,
        an_outage_wait_applies_to_ordered_topics,
    ],
    direct: [without_the_privilege_an_outage_wait_applies_to_one_relay_only]
}

/// Returns this error on the first call, and succeeds afterwards.
fn at_first(error: impl Fn() -> HandlerError + Send + Sync + 'static) -> Recorder {
    let first = std::sync::atomic::AtomicBool::new(true);
    Recorder::new(move |_| {
        let is_first = first.swap(false, std::sync::atomic::Ordering::Relaxed);
        let result = if is_first { Err(error()) } else { Ok(()) };
        async move { result }
    })
}

fn too_many(left: Duration) -> HandlerError {
    HandlerError::unavailable("429 too \"many\" requests").until(SystemTime::now() + left)
}

/// The topic's outage, as reported by the statistics.
async fn unavailable(db: &Db) -> Option<Unavailable> {
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    stats.routes.into_iter().find_map(|route| route.unavailable)
}

/// Simulates reaching the end of the wait.
async fn pass_the_time(db: &Db) {
    let passed = db.ago(secs(1));
    let sql = format!("UPDATE outbox_outages SET until = {passed} WHERE topic = 'lab.task'");
    assert_eq!(db.execute(&sql).await, 1);
}

async fn all_relays_wait_until_the_requested_retry_time(db: Db) {
    let recorder = at_first(|| too_many(secs(600)));
    let id = db.publish(&Task::named("one")).await.id;
    drained(&relay!(db, TASKS, recorder)).await;
    assert_eq!(recorder.calls().len(), 1);
    db.publish(&Task::named("two")).await;
    drained(&relay!(db, TASKS, recorder)).await;
    assert_eq!(recorder.calls().len(), 1, "the other relay does not ask");
    assert_eq!(db.count("state = 'pending' AND attempts = 0").await, 2);

    let told = unavailable(&db).await.expect("it is shown");
    assert_eq!(
        (&*told.why, told.handler.as_deref()),
        ("429 too \"many\" requests", Some("run_task"))
    );
    let left = told
        .until
        .and_then(|until| until.duration_since(SystemTime::now()).ok());
    let left = left.expect("until a time to come");
    assert!(left <= secs(600) && left > secs(600) - LONG, "{left:?}");
    let story = each!(db, pool => db.outbox().story(pool, id).await).expect("reads");
    let standing = story.expect("it is there").standing.to_string();
    assert!(
        standing.contains("429") || standing.contains("no live relay"),
        "{standing}"
    );

    pass_the_time(&db).await;
    assert_eq!(unavailable(&db).await, None);
    all_due(&db).await;
    assert_eq!(drained(&relay!(db, TASKS, recorder)).await.delivered, 2);
}

/// Makes all messages due, because the message that was attempted is otherwise briefly delayed.
async fn all_due(db: &Db) {
    db.execute(&format!(
        "UPDATE outbox SET available_at = {}",
        db.ago(secs(1))
    ))
    .await;
}

async fn an_operator_can_end_an_outage_wait(db: Db) {
    let recorder = at_first(|| too_many(secs(600)));
    // The wait may begin and end between two of this relay's polls.
    let relay = relay!(db, TASKS, recorder; poll_interval(secs(1))).spawn();
    db.publish(&Task::named("one")).await;
    recorder.started(1).await;
    let told = || unavailable(&db);
    outbox_tests::eventually(LONG, told, |told| {
        told.as_ref().is_some_and(|told| told.until.is_some())
    })
    .await;
    assert!(resume(&db, TASK).await);
    all_delivered(&db).await;
    assert!(!resume(&db, TASK).await, "it does not wait any more");
    relay.shutdown().await.expect("stops");
    assert_eq!(recorder.calls().len(), 2);
}

async fn a_running_relay_resumes_by_itself_after_the_wait(db: Db) {
    let recorder = at_first(|| too_many(secs(2)));
    let relays = [
        relay!(db, TASKS, recorder).spawn(),
        relay!(db, TASKS, recorder).spawn(),
    ];
    let id = db.publish(&Task::named("one")).await.id;
    delivered(&db, id).await;
    let calls = recorder.calls();
    assert_eq!(calls.len(), 2);
    assert!(calls[1].at - calls[0].at >= secs(1), "nobody asks before");
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}

#[outbox::handler(max_unavailable = "2h")]
async fn patient(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static PATIENT: outbox::Router<Recorder> = outbox::router![patient];

async fn an_outage_wait_is_capped_by_the_handlers_maximum(db: Db) {
    db.publish(&Task::named("one")).await;
    for (router, longest) in [(&TASKS, secs(900)), (&PATIENT, secs(7_200))] {
        drained(&relay!(db, router, at_first(|| too_many(secs(86_400))))).await;
        let until = unavailable(&db).await.and_then(|told| told.until);
        let left = until.and_then(|until| until.duration_since(SystemTime::now()).ok());
        let left = left.expect("until a time to come");
        assert!(left <= longest && left > longest - LONG, "{left:?}");
        assert!(resume(&db, TASK).await);
        all_due(&db).await;
    }
}

async fn an_outage_wait_neither_ends_nor_shortens_a_pause(db: Db) {
    db.publish(&Task::named("one")).await;
    drained(&relay!(db, TASKS, at_first(|| too_many(secs(600))))).await;
    assert!(pause(&db, TASK).await);
    pass_the_time(&db).await;
    all_due(&db).await;
    let relay = relay!(db, TASKS, Recorder::succeeding());
    assert_eq!(drained(&relay).await.delivered, 0);
    assert!(resume(&db, TASK).await);
    assert_eq!(drained(&relay).await.delivered, 1);
}

async fn an_outage_wait_applies_to_ordered_topics(db: Db) {
    let judge = Judge::new(Duration::ZERO, |_, _, _| Err(too_many(secs(600))));
    change(&db, &["a", "b"], 1..=1).await;
    drained(&relay!(db, ACCOUNTS, judge)).await;
    let others = Judge::content();
    let relay = relay!(db, ACCOUNTS, others);
    drained(&relay).await;
    assert_eq!(others.count(), 0, "the other relay does not ask");
    assert!(resume(&db, "lab.account").await);
    let relay = relay.spawn();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn without_the_privilege_an_outage_wait_applies_to_one_relay_only(db: Db) {
    db.execute(
        "CREATE ROLE waits_alone LOGIN; GRANT SELECT, UPDATE, DELETE ON outbox TO waits_alone; \
         GRANT SELECT ON outbox_history, outbox_pauses, outbox_outages, outbox_settings TO waits_alone; \
         GRANT SELECT ON outbox_subscribers, outbox_lanes TO waits_alone; GRANT SELECT, INSERT, UPDATE ON outbox_topics TO waits_alone; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON outbox_relays TO waits_alone",
    )
    .await;
    let recorder = at_first(|| too_many(secs(2)));
    let relay = relay!(db.as_role("waits_alone"), TASKS, recorder).spawn();
    db.publish_all(&[Task::named("one"), Task::named("two")])
        .await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_outages").await, 0);
    let calls = recorder.calls();
    assert_eq!(calls.len(), 3);
    assert!(calls[2].at - calls[0].at >= secs(1), "it waits");
    db.execute("DROP OWNED BY waits_alone; DROP ROLE waits_alone")
        .await;
}
