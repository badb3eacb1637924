//! When a handler's dependency is unavailable, its messages wait without using up attempts, and other topics continue.

use outbox::{HandlerError, ResultExt as _, relay::Health};
use outbox_tests::{
    Call, Db, Gate, Recorder, eventually, on_every_database,
    recorder::{ALL, OtherTask, TASKS, Task},
    relay,
    wait::{LONG, millis, secs, within},
};

use crate::support::{all_delivered, delivered, row};

on_every_database![
    an_outage_costs_no_attempt_and_affects_no_other_topic,
    one_trial_message_at_a_time_tests_for_recovery,
    a_drain_does_not_wait_for_an_outage_to_end,
    a_message_that_is_refused_ends_the_outage,
];

const MESSAGES: usize = 100;

/// Reports the mail server as unavailable for tasks until the gate opens.
fn without_mail_server(gate: &Gate) -> Recorder {
    let gate = gate.clone();
    Recorder::new(move |call: Call| {
        let is_there = gate.is_open();
        async move {
            if call.delivery.topic() != "lab.task" || is_there {
                return Ok(());
            }
            Err::<(), _>("no mail server").or_unavailable()
        }
    })
}

async fn an_outage_costs_no_attempt_and_affects_no_other_topic(db: Db) {
    let gate = Gate::default();
    let recorder = without_mail_server(&gate);
    db.publish_all(&Task::numbered(MESSAGES)).await;
    let relay = relay!(db, ALL, recorder; max_attempts(2)).spawn();
    // If these calls counted as attempts, the messages would exceed their attempt limit after three cooldowns.
    let health = eventually(
        LONG,
        || async { relay.health() },
        |health| matches!(health, Health::Degraded(_)),
    );
    let Health::Degraded(troubles) = health.await else {
        panic!("it is degraded");
    };
    assert_eq!(troubles[0].doing, "delivering messages of topic `lab.task`");
    assert_eq!(troubles[0].why, "no mail server");
    let other = OtherTask {
        name: "other".to_owned(),
        number: 1,
    };
    let other = db.publish(&other).await.id;
    delivered(&db, other).await;
    let trials = recorder.calls().len();
    recorder.started(trials + 3).await;
    assert_eq!(
        db.count("attempts > 0 AND state = 'pending'").await,
        0,
        "no attempt is counted"
    );

    gate.open();
    all_delivered(&db).await;
    let counts = relay.counts();
    assert_eq!((counts.failed, counts.dead), (0, 0), "{counts:?}");
    let calls = recorder.calls();
    assert!(calls.iter().all(|call| call.delivery.attempt() == 1));
    eventually(
        LONG,
        || async { relay.health() },
        |health| *health == Health::Live,
    )
    .await;
    relay.shutdown().await.expect("stops");
}

async fn one_trial_message_at_a_time_tests_for_recovery(db: Db) {
    let recorder = without_mail_server(&Gate::default());
    db.publish_all(&Task::numbered(MESSAGES)).await;
    let relay = relay!(db, TASKS, recorder; concurrency(1)).spawn();
    let calls = recorder.started(4).await;
    relay.shutdown().await.expect("stops");
    for (n, rest) in [millis(250), millis(500), secs(1)].into_iter().enumerate() {
        let waited = calls[n + 1].at - calls[n].at;
        assert!(waited >= rest, "call {n}, then {waited:?}");
    }
}

async fn a_drain_does_not_wait_for_an_outage_to_end(db: Db) {
    let recorder = without_mail_server(&Gate::default());
    let id = db.publish(&Task::named("waits")).await.id;
    db.publish_all(&Task::numbered(MESSAGES)).await;
    let relay = relay!(db, ALL, recorder);
    let counts = within(LONG, relay.drain()).await.expect("drains");
    assert_eq!((counts.delivered, counts.failed), (0, 0), "{counts:?}");
    assert!(counts.released > 0, "{counts:?}");
    let waits = row(&db, id).await;
    assert_eq!(
        (waits.state.as_str(), waits.attempts, waits.errors.len()),
        ("pending", 0, 0)
    );
}

async fn a_message_that_is_refused_ends_the_outage(db: Db) {
    // The server is back but rejects the messages. A rejection is still a response, so it ends the outage.
    let calls = std::sync::atomic::AtomicUsize::new(0);
    let recorder = Recorder::new(move |_| {
        let call = calls.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        async move {
            match call {
                0 => Err(HandlerError::unavailable("no mail server")),
                1 => Err(HandlerError::dead_letter("no such mailbox")),
                _ => Ok(()),
            }
        }
    });
    db.publish_all(&Task::numbered(MESSAGES)).await;
    let relay = relay!(db, TASKS, recorder; concurrency(1)).spawn();
    eventually(LONG, || db.count("state <> 'dead'"), |left| *left == 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.dead, counts.failed), (1, 0), "{counts:?}");
}
