//! A starting relay records its topics, its subscribers and its environment.

use outbox::{
    Relay,
    sink::{Forward, Forwards},
};
use outbox_tests::{
    Db,
    broker::Broker,
    each, on_every_database,
    readers::{AUDIT, Readers},
    relay,
};

on_every_database! {
    servers: [thousands_of_subscribers_are_registered_with_few_statements],
    mariadb: [a_start_survives_conflicts_with_other_nodes],
}

async fn thousands_of_subscribers_are_registered_with_few_statements(db: Db) {
    for start in ["first", "second"] {
        let (proxied, proxy) = db.behind_a_proxy().await;
        let mut forwards = Forwards::new();
        for n in 0..1_500 {
            let unnamed = || Forward::topic(&format!("lab.t{n}"), [1]);
            for forward in [unnamed(), unnamed().subscriber("audit")] {
                forwards = forwards
                    .forward(forward, Broker::willing(1))
                    .expect("a new queue");
            }
        }
        let builder = each!(proxied, pool => Relay::forwarding(pool, forwards));
        let _relay = builder.outbox(&db.outbox()).build().await.expect("starts");
        assert!(proxy.requests() < 200, "{start}: {}", proxy.requests());
        let subscribers = db.scalar("SELECT count(*) FROM outbox_subscribers").await;
        assert_eq!(subscribers, 3_000);
    }
}

/// Galera reports a conflict as a deadlock. The triggers report it for the first six writes of a connection to each table.
async fn a_start_survives_conflicts_with_other_nodes(db: Db) {
    for table in ["topics", "subscribers", "settings"] {
        db.execute(&format!(
            "CREATE TRIGGER conflict_{table} BEFORE INSERT ON outbox_{table} FOR EACH ROW \
             IF (@{table} := IFNULL(@{table}, 0) + 1) <= 6 THEN SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213; END IF"
        ))
        .await;
    }
    let outbox = db
        .outbox_builder()
        .environment("staging")
        .build()
        .expect("is valid");
    let relay = relay!(db, AUDIT, Readers::content(); outbox(&outbox));
    relay.drain().await.expect("drains");
    let stats = each!(db, pool => outbox.stats(pool).await).expect("reads");
    assert_eq!(stats.environment.as_deref(), Some("staging"));
}
