//! The metrics that are reported to a metrics system.

use outbox::{HandlerError, relay::Health};
use outbox_tests::{
    Call, Db, Proxy, Recorder, each, eventually, on_every_database,
    recorder::{ALL, OtherTask, TASKS, Task},
    relay,
    wait::{LONG, SAFE_LEASE, secs, within},
};

use crate::{
    metrics_recorder::recorded,
    support::{delivered, in_state, insert},
};

on_every_database! {
    all: [
        deliveries_are_counted,
        backlog_gauges_are_set_when_the_backlog_is_counted,
        a_quick_count_sets_no_gauges,
        a_topic_without_rows_has_gauges_of_zero,
        a_source_that_is_gone_has_gauges_of_zero,
    ],
    servers: [lost_leases_and_failed_claims_are_counted],
    direct: [a_replaced_listener_is_counted]
}

async fn deliveries_are_counted(db: Db) {
    let told = recorded(move || async move {
        let db = db.reopened().await;
        let recorder = Recorder::new(|call: Call| async move {
            match (call.name.as_str(), call.delivery.attempt()) {
                ("panics", 1) => panic!("on purpose"),
                ("again", 1) => Err(HandlerError::retry("again")),
                ("never", _) => Err(HandlerError::dead_letter("no")),
                _ => Ok(()),
            }
        });
        let names = ["good", "better", "panics", "again", "never"].map(Task::named);
        let ids = db.publish_all(&names).await;
        let errand = OtherTask {
            name: "errand".to_owned(),
            number: 0,
        };
        let errand = db.publish(&errand).await.id;
        let relay = relay!(db, ALL, recorder).spawn();
        in_state(&db, ids[4], "dead").await;
        for id in [ids[0], ids[1], ids[2], ids[3], errand] {
            delivered(&db, id).await;
        }
        relay.shutdown().await.expect("stops");
    })
    .await;
    let expected = [
        ("outbox_published_total topic=lab.task", 5.0),
        ("outbox_delivered_total topic=lab.task", 4.0),
        ("outbox_retried_total topic=lab.task", 2.0),
        ("outbox_dead_total topic=lab.task", 1.0),
        ("outbox_panics_total topic=lab.task", 1.0),
        ("outbox_handler_seconds topic=lab.task", 7.0),
        ("outbox_due_to_start_seconds topic=lab.task", 7.0),
        ("outbox_in_flight topic=lab.task", 0.0),
        ("outbox_published_total topic=lab.errand", 1.0),
        ("outbox_delivered_total topic=lab.errand", 1.0),
    ];
    for (name, value) in expected {
        assert_eq!(told.get(name), Some(&value), "{name}: {told:?}");
    }
    assert!(!told.contains_key("outbox_lease_lost_total topic=lab.task"));
}

async fn backlog_gauges_are_set_when_the_backlog_is_counted(db: Db) {
    let told = recorded(move || async move {
        let db = db.reopened().await;
        db.publish_all(&Task::numbered(3)).await;
        db.execute(&format!(
            "UPDATE outbox SET available_at = {}",
            db.ago(secs(60))
        ))
        .await;
        let backoff = db.ahead(secs(60));
        let failed = "'[{\"attempt\":1,\"at\":1700000000000,\"text\":\"no\"}]'";
        let columns = [
            ("attempts", "1"),
            ("available_at", &*backoff),
            ("errors", failed),
        ];
        insert(&db, "failing", &columns).await;
        each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    })
    .await;
    let of = |name: &str| told.get(name).copied();
    let route = "topic=lab.task version=1";
    let pending = of(&format!("outbox_messages {route} state=pending"));
    let dead = of(&format!("outbox_messages {route} state=dead"));
    assert_eq!((pending, dead), (Some(4.0), Some(0.0)), "{told:?}");
    assert_eq!(of(&format!("outbox_failing_messages {route}")), Some(1.0));
    let failing = of(&format!("outbox_oldest_failing_seconds {route}")).expect("an age");
    assert!(failing > 1_000_000.0, "{failing} s");
    let unrouted = of(&format!("outbox_unrouted {route}"));
    assert_eq!((unrouted, of("outbox_relays")), (Some(1.0), Some(0.0)));
    let oldest = of(&format!("outbox_oldest_due_seconds {route}")).expect("an age");
    assert!((59.0..120.0).contains(&oldest), "{oldest} s");
}

/// The web page counts in this way. Gauges that it set would go stale, and raise an alert.
async fn a_quick_count_sets_no_gauges(db: Db) {
    let told = recorded(move || async move {
        let db = db.reopened().await;
        db.publish_all(&Task::numbered(3)).await;
        each!(db, pool => db.outbox().stats(pool).quick().await).expect("counts");
    })
    .await;
    let is_of_publish = |name: &String| name.starts_with("outbox_published_total");
    assert!(told.keys().all(is_of_publish), "{told:?}");
}

async fn a_topic_without_rows_has_gauges_of_zero(db: Db) {
    let told = recorded(move || async move {
        let db = db.reopened().await;
        let other = db.outbox_builder().table("letters").build();
        let other = other.expect("an outbox");
        each!(db, pool => other.migrate(pool).await).expect("migrates");
        db.publish(&Task::named("leaves")).await;
        let letter = OtherTask {
            name: "stays".to_owned(),
            number: 0,
        };
        db.publish_to(&other, &letter).await;
        each!(db, pool => db.outbox().stats(pool).await).expect("counts");
        each!(db, pool => other.stats(pool).await).expect("counts");
        db.execute("DELETE FROM outbox").await;
        each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    })
    .await;
    let pending = |topic: &str| {
        let name = format!("outbox_messages topic={topic} version=1 state=pending");
        told.get(&name).copied()
    };
    assert_eq!(pending("lab.task"), Some(0.0), "an alert would never end");
    assert_eq!(pending("lab.errand"), Some(1.0), "it is another outbox's");
    let unrouted = told.get("outbox_unrouted topic=lab.task version=1");
    assert_eq!(unrouted, Some(&0.0));
}

async fn a_source_that_is_gone_has_gauges_of_zero(db: Db) {
    let told = recorded(move || async move {
        let db = db.reopened().await;
        db.execute("INSERT INTO outbox_topics (topic, received) VALUES ('a', TRUE)")
            .await;
        db.execute("INSERT INTO outbox_sources (name, lost) VALUES ('gone', 12), ('stays', 3)")
            .await;
        each!(db, pool => db.outbox().stats(pool).await).expect("counts");
        db.execute("DELETE FROM outbox_sources WHERE name = 'gone'")
            .await;
        each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    })
    .await;
    let lost =
        ["gone", "stays"].map(|name| told[&format!("outbox_source_lost_records source={name}")]);
    assert_eq!(lost, [0.0, 3.0]);
}

async fn lost_leases_and_failed_claims_are_counted(db: Db) {
    let told = recorded(move || async move {
        let db = db.reopened().await;
        let recorder = Recorder::new(|call: Call| async move {
            if call.delivery.attempt() == 1 {
                std::future::pending::<()>().await;
            }
            Ok(())
        });
        let (far, proxy) = db.behind_a_proxy().await;
        let relay = relay!(far, TASKS, recorder; lease(SAFE_LEASE)).spawn();
        let id = db.publish(&Task::named("lost")).await.id;
        recorder.started(1).await;
        proxy.refuse();
        eventually(
            LONG,
            || async { relay.counts().lease_lost },
            |lost| *lost == 1,
        )
        .await;
        proxy.admit();
        delivered(&db, id).await;
        relay.shutdown().await.expect("stops");
    })
    .await;
    assert_eq!(
        told.get("outbox_lease_lost_total topic=lab.task"),
        Some(&1.0),
        "{told:?}"
    );
    for operation in ["claim", "renew"] {
        let errors = told.get(&format!("outbox_store_errors_total operation={operation}"));
        assert!(errors.is_some_and(|errors| *errors >= 1.0), "{told:?}");
    }
}

async fn a_replaced_listener_is_counted(db: Db) {
    let told = recorded(move || async move {
        let db = db.reopened().await;
        let (host, port) = db.server();
        let proxy = Proxy::to(host, port).await;
        // The listener first connects when the proxy admits it. Failures before that do not count as replaced connections.
        proxy.refuse();
        let relay = relay!(db, TASKS, Recorder::succeeding(); poll_interval(secs(600)), listener(db.through(&proxy)))
            .spawn();
        let health = || async { relay.health() };
        let degraded = |health: &Health| matches!(health, Health::Degraded(_));
        eventually(LONG, health, degraded).await;
        proxy.admit();
        eventually(LONG, health, |health| *health == Health::Live).await;
        for name in ["first", "second"] {
            let id = db.publish(&Task::named(name)).await.id;
            delivered(&db, id).await;
            // The listener cannot reconnect until its loss is detected, and is not disconnected again until the reconnect is counted.
            proxy.refuse();
            eventually(LONG, health, degraded).await;
            proxy.admit();
            eventually(LONG, health, |health| *health == Health::Live).await;
        }
        let id = db.publish(&Task::named("third")).await.id;
        within(LONG, delivered(&db, id)).await;
        relay.shutdown().await.expect("stops");
    })
    .await;
    assert_eq!(
        told.get("outbox_listener_reconnects_total"),
        Some(&2.0),
        "{told:?}"
    );
}
