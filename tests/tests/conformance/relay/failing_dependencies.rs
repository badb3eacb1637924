//! A dependency that hangs or fails for some messages does not keep the others waiting. The simulation has the bounds on time.

use std::{future::pending, time::Duration};

use outbox::{
    HandlerError, Publish,
    operator::Problem,
    relay::{Health, RelayHandle},
};
use outbox_tests::{
    Db, Gate, Recorder,
    broker::{Broker, FORWARDS},
    each, eventually, on_every_database,
    recorder::{ALL, MIXED, OrderedTask, OtherTask, TASK, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, millis, secs, within},
};

use crate::support::{delivered, insert, row, troubled};

on_every_database![
    hanging_retries_leave_slots_to_new_messages,
    hanging_retries_leave_slots_to_other_keys,
    hanging_retries_leave_slots_in_a_sink,
    hanging_first_attempts_leave_slots_to_another_handler,
    the_newest_untried_message_gets_one_of_the_next_two_trials,
    a_shutdown_interrupts_an_isolated_run_before_a_kill_could_make_it_a_dead_letter,
    a_handler_whose_calls_all_hang_says_so,
];

const HANGING: usize = 12;
const SHORT_TIMEOUT: Duration = millis(200);

/// Never returns from a message whose name starts with `hangs`.
fn hanging() -> Recorder {
    Recorder::new(|call| async move {
        if call.name.starts_with("hangs") {
            pending::<()>().await;
        }
        Ok(())
    })
}

fn tasks(prefix: &str, count: usize) -> Vec<Task> {
    Vec::from_iter((0..count).map(|n| Task::named(&format!("{prefix}-{n}"))))
}

fn ordered(name: &str) -> OrderedTask {
    OrderedTask {
        name: name.to_owned(),
        number: 0,
    }
}

/// Stops the relay once each hanging message has timed out, and makes the retries due.
async fn after_timeouts(db: &Db, first: RelayHandle) {
    let failed = async || db.count("state = 'pending' AND attempts > 0").await;
    eventually(LONG, failed, |failed| *failed == HANGING as i64).await;
    first.shutdown().await.expect("stops");
    let past = db.ago(secs(1));
    db.execute(&format!(
        "UPDATE outbox SET available_at = {past} WHERE lane = 0"
    ))
    .await;
    db.execute(&format!(
        "UPDATE outbox SET retry_at = {past} WHERE lane > 0"
    ))
    .await;
}

/// Requires that a new message is delivered, although the relay's calls never time out, and that the retries lose no attempt for that.
async fn delivers_beside_the_retries(db: &Db, relay: RelayHandle, good: &impl Publish) {
    eventually(
        LONG,
        async || relay.counts().claimed,
        |claimed| *claimed >= 4,
    )
    .await;
    delivered(db, db.publish(good).await.id).await;
    let counts = relay.shutdown().await.expect("stops");
    // The shutdown interrupts the retries that were running.
    assert!(
        (1..=2).contains(&counts.failed) && counts.dead == 0,
        "{counts:?}"
    );
}

async fn hanging_retries_leave_slots_to_new_messages(db: Db) {
    db.publish_all(&tasks("hangs", HANGING)).await;
    let first = relay!(db, TASKS, hanging(); handler_timeout(SHORT_TIMEOUT), backoff(HARDLY_EVER, HARDLY_EVER), jitter(0.0));
    after_timeouts(&db, first.spawn()).await;
    let second = relay!(db, TASKS, hanging(); concurrency(4), grace(Duration::ZERO));
    delivers_beside_the_retries(&db, second.spawn(), &Task::named("good")).await;
}

async fn hanging_retries_leave_slots_to_other_keys(db: Db) {
    let keys = (0..HANGING).map(|n| ordered(&format!("hangs-{n}")));
    db.publish_all(&Vec::from_iter(keys)).await;
    let first = relay!(db, MIXED, hanging(); handler_timeout(SHORT_TIMEOUT), backoff(HARDLY_EVER, HARDLY_EVER), jitter(0.0));
    after_timeouts(&db, first.spawn()).await;
    let second = relay!(db, MIXED, hanging(); concurrency(4), grace(Duration::ZERO));
    delivers_beside_the_retries(&db, second.spawn(), &ordered("good")).await;
}

async fn hanging_retries_leave_slots_in_a_sink(db: Db) {
    db.publish_all(&tasks("hangs", HANGING)).await;
    let first = relay!(db, TASKS, hanging(); handler_timeout(SHORT_TIMEOUT), backoff(HARDLY_EVER, HARDLY_EVER), jitter(0.0));
    after_timeouts(&db, first.spawn()).await;
    let broker = Broker::new(1, |messages| async {
        for message in messages {
            if message.key() != Some("good") {
                pending::<()>().await;
            }
            message.ack();
        }
    });
    // A forwarded topic gets a quarter of the slots.
    let second = relay!(db, FORWARDS, broker.state(); concurrency(16), grace(Duration::ZERO));
    delivers_beside_the_retries(&db, second.spawn(), &Task::named("good")).await;
}

async fn hanging_first_attempts_leave_slots_to_another_handler(db: Db) {
    db.publish_all(&tasks("hangs", 100)).await;
    let recorder = hanging();
    let relay = relay!(db, ALL, recorder; grace(Duration::ZERO)).spawn();
    recorder.started(58).await;
    let good = OtherTask {
        name: "good".to_owned(),
        number: 0,
    };
    delivered(&db, db.publish(&good).await.id).await;
    assert_eq!(recorder.calls().len(), 59);
    relay.shutdown().await.expect("stops");
}

async fn the_newest_untried_message_gets_one_of_the_next_two_trials(db: Db) {
    db.publish_all(&tasks("offline", 100)).await;
    let trial = Gate::closed();
    let recorder = Recorder::new({
        let trial = trial.clone();
        move |call| {
            let trial = trial.clone();
            async move {
                match &*call.name {
                    "good" => return Ok(()),
                    "offline-0" => {}
                    _ => trial.pass().await,
                }
                Err(HandlerError::unavailable("the customer's server is down"))
            }
        }
    });
    let relay = relay!(db, TASKS, recorder; concurrency(1)).spawn();
    recorder.started(2).await;
    let good = db.publish(&Task::named("good")).await.id;
    trial.open();
    delivered(&db, good).await;
    let calls = recorder.calls();
    let before = calls.iter().position(|call| call.name == "good");
    assert!(before <= Some(3), "{before:?} calls came first");
    relay.shutdown().await.expect("stops");
}

async fn a_shutdown_interrupts_an_isolated_run_before_a_kill_could_make_it_a_dead_letter(db: Db) {
    // Two deploys have killed its calls, so it has two attempts without an outcome.
    let columns = [
        ("topic", "'lab.ordered-task'"),
        ("key", "'hangs'"),
        ("attempts", "2"),
    ];
    let id = insert(&db, "hangs", &columns).await;
    let recorder = hanging();
    let relay = relay!(db, MIXED, recorder; grace(HARDLY_EVER)).spawn();
    recorder.started(1).await;
    within(LONG, relay.shutdown()).await.expect("stops");
    let left = row(&db, id).await;
    assert_eq!(
        (&*left.state, left.attempts, left.unsettled),
        ("pending", 3, 0)
    );
    assert!(left.last_text().contains("shut down"), "{left:?}");
}

async fn a_handler_whose_calls_all_hang_says_so(db: Db) {
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |call| {
            let gate = gate.clone();
            async move {
                if call.name != "good" {
                    gate.pass().await;
                }
                Ok(())
            }
        }
    });
    let relay = relay!(db, TASKS, recorder; concurrency(2), lease(SAFE_LEASE)).spawn();
    delivered(&db, db.publish(&Task::named("good")).await.id).await;
    db.publish_all(&tasks("hangs", 3)).await;
    troubled(&relay, "slots are taken by calls that hang").await;
    let reason = async || {
        let stats = each!(&db, pool => db.outbox().stats(pool).await).expect("reads");
        let topics = stats.topics();
        let topic = topics.iter().find(|topic| topic.name == TASK)?;
        // Once the messages are gone, a report that is still stored is `WasUnavailable`.
        assert_eq!(
            topic.problems().contains(&Problem::Unavailable),
            topic.unavailable.is_some() && !topic.problems().contains(&Problem::WasUnavailable)
        );
        assert!(gate.is_open() || !topic.problems().contains(&Problem::WasUnavailable));
        Some(topic.unavailable?.why.clone())
    };
    let why = eventually(LONG, &reason, Option::is_some).await;
    assert!(why.is_some_and(|why| why.contains("set a shorter `timeout`")));
    gate.open();
    eventually(
        LONG,
        async || relay.health(),
        |health| *health == Health::Live,
    )
    .await;
    eventually(LONG, &reason, Option::is_none).await;
    relay.shutdown().await.expect("stops");
}
