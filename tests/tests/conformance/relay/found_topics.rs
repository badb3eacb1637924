//! Relays whose topics are known only at run time.

use outbox::{Relay, sink::Forwards};
use outbox_tests::{Db, broker::Broker, each, eventually, on_every_database, wait::LONG};

use crate::support::all_delivered;

on_every_database![
    each_topic_goes_to_its_own_sink_in_all_its_versions,
    a_relay_with_more_topics_replaces_one_that_runs,
    an_invalid_forwarding_configuration_is_rejected,
];

async fn each_topic_goes_to_its_own_sink_in_all_its_versions(db: Db) {
    db.insert_tasks("legacy.invoice", 12).await;
    db.insert_tasks("legacy.order", 3).await;
    db.execute("UPDATE outbox SET version = 7 WHERE topic = 'legacy.order'")
        .await;
    let (invoices, orders) = (Broker::willing(5), Broker::willing(1));
    let forwards = || {
        Forwards::new()
            .topic("legacy.invoice", [1], invoices.clone())?
            .topic("legacy.order", [1, 7], orders.clone())
    };
    let forwards = forwards().expect("topics");
    let counts = each!(db, pool => {
        let relay = Relay::forwarding("lab", pool, forwards).outbox(&db.outbox());
        relay.build().await.expect("a relay").drain().await
    });
    assert_eq!(counts.expect("drains").delivered, 15);
    assert_eq!(invoices.sent().len(), 12);
    let calls = invoices.calls();
    assert!(calls.iter().all(|call| call.len() <= 5), "{calls:?}");
    let versions: Vec<_> = orders.sent().iter().map(|sent| sent.version).collect();
    assert_eq!(versions, [7, 7, 7]);
}

async fn a_relay_with_more_topics_replaces_one_that_runs(db: Db) {
    let broker = Broker::willing(5);
    let relay = async |topics: &[&str]| {
        let mut forwards = Forwards::new();
        for topic in topics {
            let added = forwards.topic(topic, [1], broker.clone());
            forwards = added.expect("a topic");
        }
        let relay = each!(db, pool => {
            let relay = Relay::forwarding("billing", pool, forwards).outbox(&db.outbox());
            relay.build().await
        });
        relay.expect("a relay").spawn()
    };
    let first = relay(&["legacy.invoice"]).await;
    let live = async || {
        let stats = each!(db, pool => db.outbox().stats(pool).await);
        let mut relays = stats.expect("statistics").relays;
        relays.retain(|relay| relay.is_named("billing") && !relay.is_named("shop"));
        relays
    };
    eventually(LONG, &live, |live| live.len() == 1).await;
    let second = relay(&["legacy.invoice", "legacy.order"]).await;
    eventually(LONG, &live, |live| live.len() == 2).await;
    first.shutdown().await.expect("stops");
    db.insert_tasks("legacy.order", 3).await;
    db.insert_tasks("legacy.invoice", 3).await;
    all_delivered(&db).await;
    second.shutdown().await.expect("stops");
    assert_eq!(broker.sent().len(), 6);
}

async fn an_invalid_forwarding_configuration_is_rejected(db: Db) {
    let broker = Broker::willing(1);
    let refused = Forwards::new().topic("Legacy invoice", [1], broker.clone());
    let error = refused.expect_err("is no topic").to_string();
    assert!(error.contains("\"Legacy invoice\""), "{error}");
    let twice = Forwards::new()
        .topic("legacy.invoice", [1], broker.clone())
        .and_then(|forwards| forwards.topic("legacy.invoice", [2], broker.clone()));
    let error = twice.expect_err("has a sink").to_string();
    assert!(error.contains("`legacy.invoice`"), "{error}");
    let none = Forwards::<Broker>::new();
    let empty = each!(db, pool => Relay::forwarding("lab", pool, none).build().await);
    let error = empty.expect_err("has nothing to do").to_string();
    assert!(error.contains("no topic"), "{error}");
}
