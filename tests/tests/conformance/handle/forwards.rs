//! Messages forwarded to a sink: each has its own outcome, and a message without a reported outcome counts as failed.

use outbox::{HandlerError, relay::Health, sink::Outgoing};
use outbox_tests::{
    Db, Gate,
    broker::{Broker, FORWARDS, HURRIED, UNTYPED},
    eventually, on_every_database,
    recorder::{OtherTask, Task},
    relay, try_relay,
    wait::{LONG, millis, within},
};

use crate::support::{all_delivered, delivered, in_state, insert, row};

on_every_database![
    a_forwarded_message_keeps_its_payload_and_metadata,
    a_batch_never_exceeds_the_sinks_limit,
    a_slow_sink_gets_large_batches,
    an_unacknowledged_message_is_sent_again,
    an_undecodable_message_is_not_forwarded,
    an_untyped_topic_is_forwarded_unchanged,
    a_sink_panic_costs_only_unacknowledged_messages_an_attempt,
    an_hour_long_broker_outage_costs_no_attempt,
    a_frozen_broker_costs_no_attempt,
    a_message_that_hangs_the_broker_is_dead_lettered,
    a_missing_destination_is_found_at_the_start,
    shutdown_waits_for_the_current_send_and_releases_the_rest,
];

async fn a_forwarded_message_keeps_its_payload_and_metadata(db: Db) {
    let task = Task::named("Grüße, \"x\"");
    let mut tx = db.begin().await;
    let publication = task.publication().header("tenant", "a");
    let id = publication.publish(&mut tx).await.expect("publishes").id;
    tx.commit().await;
    let broker = Broker::willing(10);
    let counts = relay!(db, FORWARDS, broker.state())
        .drain()
        .await
        .expect("drains");
    assert_eq!(counts.delivered, 1, "{counts:?}");
    let sent = broker.sent();
    let [sent] = &sent[..] else {
        panic!("{sent:?}");
    };
    assert_eq!(
        (sent.id, sent.topic, sent.version, sent.attempt),
        (id, "lab.task", 1, 1)
    );
    assert_eq!(sent.key.as_deref(), Some("Grüße, \"x\""));
    assert_eq!(sent.headers["tenant"], "a");
    let payload: Task = serde_json::from_str(&sent.payload).expect("the payload");
    assert_eq!(payload, task);
}

async fn a_batch_never_exceeds_the_sinks_limit(db: Db) {
    db.publish_all(&Task::numbered(95)).await;
    let broker = Broker::willing(10);
    let counts = relay!(db, FORWARDS, broker.state())
        .drain()
        .await
        .expect("drains");
    assert_eq!(counts.delivered, 95, "{counts:?}");
    let calls = broker.calls();
    assert!(calls.iter().all(|call| call.len() <= 10), "{calls:?}");
    assert!(calls.len() < 20, "{} calls", calls.len());
}

async fn a_slow_sink_gets_large_batches(db: Db) {
    db.publish_all(&Task::numbered(5_000)).await;
    let broker = Broker::new(500, |messages| async {
        tokio::time::sleep(millis(100)).await;
        messages.into_iter().for_each(Outgoing::ack);
    });
    let counts = relay!(db, FORWARDS, broker.state())
        .drain()
        .await
        .expect("drains");
    assert_eq!(counts.delivered, 5_000, "{counts:?}");
    let calls = broker.calls().len();
    assert!(calls <= 50, "{calls} calls");
}

async fn an_unacknowledged_message_is_sent_again(db: Db) {
    db.publish_all(&Task::numbered(10)).await;
    // One message in ten is missing from both lists in the broker's response.
    let broker = Broker::new(10, |messages| async {
        for message in messages {
            if message.payload().contains("\"number\":7") && message.attempt() == 1 {
                continue;
            }
            message.ack();
        }
    });
    let relay = relay!(db, FORWARDS, broker.state()).spawn();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.failed), (10, 1), "{counts:?}");
    let sent = broker.sent();
    let again: Vec<_> = sent.iter().filter(|sent| sent.attempt == 2).collect();
    assert_eq!((sent.len(), again.len()), (11, 1));
    assert!(again[0].payload.contains("\"number\":7"));
}

async fn an_undecodable_message_is_not_forwarded(db: Db) {
    db.publish_all(&Task::numbered(3)).await;
    let broken = insert(&db, "", &[]).await;
    let broker = Broker::willing(10);
    let counts = relay!(db, FORWARDS, broker.state())
        .drain()
        .await
        .expect("drains");
    assert_eq!((counts.delivered, counts.dead), (3, 1), "{counts:?}");
    assert!(row(&db, broken).await.last_text().contains("`name`"));
    assert!(broker.sent().iter().all(|sent| sent.id != broken));
}

async fn an_untyped_topic_is_forwarded_unchanged(db: Db) {
    let payload = r#"{ "invoice": 7, "lines": [1.50] }"#;
    for payload in [payload, r#""a text""#] {
        let id = db.uuid(uuid::Uuid::now_v7());
        let topic = "legacy.invoice-made";
        db.execute(&format!(
            "INSERT INTO outbox (id, topic, payload) VALUES ({id}, '{topic}', '{payload}')"
        ))
        .await;
    }
    let broker = Broker::willing(10);
    let relay = relay!(db, UNTYPED, broker.state());
    let counts = relay.drain().await.expect("drains");
    assert_eq!(counts.delivered, 2, "{counts:?}");
    let sent: Vec<_> = broker.sent().into_iter().map(|sent| sent.payload).collect();
    assert!(sent.contains(&payload.to_owned()), "{sent:?}");
}

async fn a_sink_panic_costs_only_unacknowledged_messages_an_attempt(db: Db) {
    db.publish_all(&Task::numbered(4)).await;
    let broker = Broker::new(4, |messages| async {
        for message in messages {
            assert!(
                message.attempt() > 1 || !message.payload().contains("\"number\":3"),
                "the client is broken"
            );
            message.ack();
        }
    });
    let relay = relay!(db, FORWARDS, broker.state()).spawn();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, counts.failed, counts.panicked),
        (4, 2, 1),
        "{counts:?}"
    );
}

async fn an_hour_long_broker_outage_costs_no_attempt(db: Db) {
    db.publish_all(&Task::numbered(50)).await;
    let gate = Gate::closed();
    let is_there = gate.clone();
    let broker = Broker::new(10, move |messages| {
        let is_there = is_there.is_open();
        async move {
            for message in messages {
                if is_there {
                    message.ack()
                } else {
                    message.unavailable("connection refused")
                }
            }
        }
    });
    let relay = relay!(db, FORWARDS, broker.state(); max_attempts(1)).spawn();
    let health = eventually(
        LONG,
        || async { relay.health() },
        |health| matches!(health, Health::Degraded(_)),
    );
    assert!(format!("{:?}", health.await).contains("connection refused"));
    let other = OtherTask {
        name: "other".to_owned(),
        number: 1,
    };
    let other = db.publish(&other).await.id;
    delivered(&db, other).await;
    // Three trials of one message each.
    let before = broker.calls().len();
    let calls = eventually(
        LONG,
        || async { broker.calls() },
        |calls| calls.len() >= before + 3,
    );
    let trials = calls.await.split_off(before.max(1));
    assert!(trials.iter().all(|trial| trial.len() == 1), "{trials:?}");
    gate.open();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.failed, counts.dead), (0, 0), "{counts:?}");
}

async fn a_frozen_broker_costs_no_attempt(db: Db) {
    db.publish_all(&Task::numbered(20)).await;
    let thawed = Gate::closed();
    let gate = thawed.clone();
    let broker = Broker::new(100, move |messages| {
        let gate = gate.clone();
        async move {
            gate.pass().await;
            messages.into_iter().for_each(Outgoing::ack);
        }
    });
    // The message has two attempts, but finds the broker unresponsive more often than that.
    let relay = relay!(db, HURRIED, broker.state()).spawn();
    eventually(LONG, || async { broker.calls().len() }, |calls| *calls >= 6).await;
    thawed.open();
    all_delivered(&db).await;
    let calls = broker.calls();
    assert!(
        calls.iter().all(|call| call.len() <= 5),
        "as the router says"
    );
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.failed, counts.dead), (0, 0), "{counts:?}");
}

async fn a_message_that_hangs_the_broker_is_dead_lettered(db: Db) {
    let poison = db.publish(&Task::named("poison")).await.id;
    let broker = Broker::new(1, |messages| async {
        for message in messages {
            if message.payload().contains("poison") {
                std::future::pending::<()>().await;
            }
            message.ack();
        }
    });
    let relay = relay!(db, HURRIED, broker.state()).spawn();
    // The broker answers other messages meanwhile, so the failure cannot be attributed to an outage.
    let others = async {
        loop {
            db.publish(&Task::named("fine")).await;
            tokio::time::sleep(millis(20)).await;
        }
    };
    tokio::select! {
        dead = in_state(&db, poison, "dead") => {
            assert_eq!(dead.attempts, 2);
            assert!(dead.last_text().contains("did not answer within"), "{dead:?}");
        }
        () = others => {}
    }
    relay.shutdown().await.expect("stops");
}

async fn a_missing_destination_is_found_at_the_start(db: Db) {
    let state = Broker::without("lab.task").state();
    let error = try_relay!(db, FORWARDS, state).expect_err("is refused");
    assert!(error.is_config(), "{error}");
    let text = error.to_string();
    for part in ["`lab.task`", "there is no such queue"] {
        assert!(text.contains(part), "{text}");
    }
}

async fn shutdown_waits_for_the_current_send_and_releases_the_rest(db: Db) {
    db.publish_all(&Task::numbered(20)).await;
    let gate = Gate::closed();
    let pass = gate.clone();
    let broker = Broker::new(5, move |messages| {
        let gate = pass.clone();
        async move {
            gate.pass().await;
            for message in messages {
                message.fail(HandlerError::dead_letter("refused"));
            }
        }
    });
    let relay = relay!(db, FORWARDS, broker.state(); concurrency(1)).spawn();
    eventually(LONG, || async { broker.calls().len() }, |calls| *calls == 1).await;
    let stop = relay.shutdown();
    tokio::pin!(stop);
    assert!(
        tokio::time::timeout(millis(50), &mut stop).await.is_err(),
        "it waits for the call"
    );
    gate.open();
    let counts = within(LONG, stop).await.expect("stops");
    assert_eq!((counts.dead, counts.failed), (5, 0), "{counts:?}");
    assert_eq!(db.count("state = 'pending' AND attempts = 0").await, 15);
}
