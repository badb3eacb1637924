//! A starting relay records its topics, its subscribers and its environment.

use outbox::{
    HandlerError, Relay,
    sink::{Forward, Forwards},
};
use outbox_tests::{
    Db, Recorder,
    broker::Broker,
    each, eventually, on_every_database,
    readers::{AUDIT, Readers},
    recorder::{MIXED, OrderedTask},
    relay,
    wait::{HARDLY_EVER, LONG},
};

on_every_database! {
    servers: [thousands_of_subscribers_are_registered_with_few_statements, a_start_after_a_crash_sends_few_statements,
        a_start_beside_long_queues_of_blocked_keys_sends_few_statements],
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
        let builder = each!(proxied, pool => Relay::forwarding("lab", pool, forwards));
        let _relay = builder.outbox(&db.outbox()).build().await.expect("starts");
        assert!(proxy.requests() < 200, "{start}: {}", proxy.requests());
        let subscribers = db.scalar("SELECT count(*) FROM outbox_subscribers").await;
        assert_eq!(subscribers, 3_000);
    }
}

/// Each topic has keys that dead letters block, and rows that were left claimed.
async fn a_start_after_a_crash_sends_few_statements(db: Db) {
    const TOPICS: usize = 300;
    let refusing = Recorder::new(|_| async { Err(HandlerError::dead_letter("refused")) });
    let tasks = (0..8).map(|number| OrderedTask {
        name: (number / 2).to_string(),
        number,
    });
    db.publish_all(&Vec::from_iter(tasks)).await;
    relay!(db, MIXED, refusing).drain().await.expect("drains");
    let (mut forwards, mut topics) = (Forwards::new(), Vec::new());
    for topic in (0..TOPICS).map(|n| format!("lab.t{n}")) {
        forwards = forwards
            .ordered(&topic, 1..=1, Broker::willing(1))
            .expect("a new topic");
        topics.push(format!("SELECT '{topic}' AS name"));
    }
    let (columns, topics) = (
        r#""key", payload, lane, blocked_key, state"#,
        topics.join(" UNION ALL "),
    );
    db.execute(&format!("INSERT INTO outbox (topic, {columns}) SELECT name, {columns} FROM outbox, ({topics}) AS topics")).await;
    db.execute(
        "UPDATE outbox SET state = 'processing', unsettled = 1, attempts = 1, fencing_token = id, leased_until = created_at \
         WHERE state = 'pending' AND topic BETWEEN 'lab.t0' AND 'lab.t999'",
    ).await;
    assert_eq!(
        db.count("unsettled > 0 AND blocked_key <> 0").await,
        4 * TOPICS as i64
    );
    let (proxied, proxy) = db.behind_a_proxy().await;
    let builder = each!(proxied, pool => Relay::forwarding("lab", pool, forwards));
    let relay = builder
        .outbox(&db.outbox())
        .poll_interval(HARDLY_EVER)
        .build()
        .await
        .expect("starts");
    let before = proxy.requests();
    let relay = relay.spawn();
    eventually(LONG, || db.count("unsettled > 0"), |rows| *rows == 0).await;
    db.execute(r#"INSERT INTO outbox (topic, "key", payload) VALUES ('lab.t199', 'free', '{}')"#)
        .await;
    eventually(LONG, async || relay.counts().delivered, |rows| *rows == 1).await;
    relay.shutdown().await.expect("stops");
    let requests = proxy.requests() - before;
    assert!(requests < 250, "{requests} requests");
}

/// On MySQL, the queues have more rows than one scan reads, and each is too long to be read whole.
async fn a_start_beside_long_queues_of_blocked_keys_sends_few_statements(db: Db) {
    const KEYS: usize = 40;
    let refusing = Recorder::new(|_| async { Err(HandlerError::dead_letter("refused")) });
    let tasks = |keys: usize, number| {
        Vec::from_iter((0..keys).map(|key| OrderedTask {
            name: key.to_string(),
            number,
        }))
    };
    db.publish_all(&tasks(KEYS, 0)).await;
    relay!(db, MIXED, refusing).drain().await.expect("drains");
    let start = async || {
        // Only the last key is not blocked.
        db.publish_all(&tasks(KEYS + 1, 1)[KEYS - 2..]).await;
        let ((proxied, proxy), recorder) = (db.behind_a_proxy().await, Recorder::succeeding());
        let relay = relay!(proxied, MIXED, recorder; poll_interval(HARDLY_EVER));
        let before = proxy.requests();
        let relay = relay.spawn();
        eventually(LONG, async || relay.counts().delivered, |rows| *rows > 0).await;
        let requests = proxy.requests() - before;
        eventually(LONG, || db.count("blocked_key = 0"), |rows| *rows == 0).await;
        assert_eq!(relay.shutdown().await.expect("stops").delivered, 1);
        requests
    };
    let short = start().await;
    let (columns, copies) = (
        r#"topic, "key", payload, lane, blocked_key"#,
        db.numbers(2_001),
    );
    db.execute(&format!(
        "INSERT INTO outbox ({columns}) SELECT {columns} FROM outbox, {copies} WHERE state = 'dead'"
    ))
    .await;
    db.execute(db.pick("ANALYZE outbox", "ANALYZE TABLE outbox", "ANALYZE"))
        .await;
    let long = start().await;
    assert!(
        long < short + KEYS * 3 / 2,
        "{short} requests with short queues, {long} with long ones"
    );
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
