//! Shared connections and shared statements: a slow or failing one holds up as little as possible.

use outbox::{Message as _, operator::Role};
use outbox_tests::{
    Db, Gate, Recorder,
    accounts::{ACCOUNTS, AccountChanged, Judge, Passing},
    each, eventually, on_every_database,
    recorder::{ALL, MIXED, OTHER_TASK, OrderedTask, OtherTask, TASKS, Task},
    relay,
    roles::TestRole,
    try_relay,
    wait::{HARDLY_EVER, LONG, secs},
};

use super::service::{ROUTER, subscribed_0};
use crate::{
    relay::{scheduling::gated, trickles::calls, wakes::armed},
    support::{all_delivered, delivered, row},
};

on_every_database! {
    servers: [a_locked_lane_costs_other_topics_none_of_theirs],
    direct: [
        too_few_connections_are_refused,
        leases_are_renewed_while_the_only_other_connection_is_busy,
        a_slow_statement_adds_a_connection_for_a_while,
        a_backlog_is_delivered_if_the_server_refuses_further_connections,
        quiet_routes_share_a_claim_unless_one_is_paused,
        a_refused_route_does_not_stop_those_that_share_its_claim,
    ],
}

const TOGETHER: &str = "WITH due AS%";

fn errand() -> OtherTask {
    OtherTask {
        name: "errand".to_owned(),
        number: 0,
    }
}

/// Makes the claim of the task `stuck` run until the table `stall` is empty, and waits until it has begun.
async fn stall_a_claim(db: &Db) {
    db.execute(
        "CREATE TABLE stall AS SELECT 1; GRANT SELECT ON stall TO PUBLIC; \
         CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS $$ \
         BEGIN WHILE EXISTS (SELECT FROM stall) LOOP PERFORM pg_sleep(0.05); END LOOP; RETURN NEW; END $$; \
         CREATE TRIGGER stall BEFORE UPDATE ON outbox FOR EACH ROW WHEN (NEW.key = 'stuck') EXECUTE FUNCTION stall()",
    ).await;
    db.publish(&Task::named("stuck")).await;
    let sleeping = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'";
    eventually(LONG, || db.scalar(sleeping), |claims| *claims == 1).await;
}

async fn connections(db: &Db, role: &TestRole) -> i64 {
    db.scalar(&format!(
        "SELECT count(*) FROM pg_stat_activity WHERE usename = '{}'",
        role.name
    ))
    .await
}

async fn too_few_connections_are_refused(db: Db) {
    for built in [
        try_relay!(db, TASKS, Recorder::succeeding(); max_connections(1)),
        try_relay!(db, TASKS, Recorder::succeeding(); max_connections(3), listener(db.url())),
    ] {
        let error = built.expect_err("too few");
        assert!(
            error.is_config()
                && error
                    .to_string()
                    .ends_with("use at least 2, or 4 with a listener"),
            "{error}"
        );
    }
}

async fn leases_are_renewed_while_the_only_other_connection_is_busy(db: Db) {
    let (role, gate) = (TestRole::granted(&db, &[Role::Relay]).await, Gate::closed());
    let recorder = gated(&gate);
    let relay = relay!(role.db, TASKS, recorder; max_connections(2), lease(secs(4)), store_timeout(HARDLY_EVER)).spawn();
    each!(role.db, pool => pool.close().await);
    let slow = db.publish(&Task::named("slow")).await.id;
    recorder.started(1).await;
    stall_a_claim(&db).await;
    let lease = "SELECT extract(epoch FROM leased_until)::bigint FROM outbox WHERE key = 'slow'";
    let before = db.scalar(lease).await;
    eventually(LONG, || db.scalar(lease), |until| *until > before).await;
    assert_eq!(connections(&db, &role).await, 2);
    db.execute("DELETE FROM stall").await;
    gate.open();
    all_delivered(&db).await;
    assert_eq!(recorder.starts(slow), 1);
    relay.shutdown().await.expect("stops");
}

async fn a_slow_statement_adds_a_connection_for_a_while(db: Db) {
    let role = TestRole::granted(&db, &[Role::Relay]).await;
    let relay = relay!(role.db, MIXED, Recorder::succeeding(); store_timeout(HARDLY_EVER), poll_interval(secs(1))).spawn();
    each!(role.db, pool => pool.close().await);
    stall_a_claim(&db).await;
    let ordered = OrderedTask {
        name: "ordered".to_owned(),
        number: 1,
    };
    delivered(&db, db.publish(&ordered).await.id).await;
    db.execute("DELETE FROM stall").await;
    all_delivered(&db).await;
    eventually(LONG, || connections(&db, &role), |open| *open == 2).await;
    relay.shutdown().await.expect("stops");
}

async fn a_backlog_is_delivered_if_the_server_refuses_further_connections(db: Db) {
    let role = TestRole::granted(&db, &[Role::Relay]).await;
    let relay = relay!(role.db, MIXED, Recorder::succeeding()).spawn();
    each!(role.db, pool => pool.close().await);
    delivered(&db, db.publish(&Task::named("first")).await.id).await;
    eventually(LONG, || async { relay.is_ready() }, |is_ready| *is_ready).await;
    db.execute(&format!("ALTER ROLE {} CONNECTION LIMIT 2", role.name))
        .await;
    db.publish_all(&Task::numbered(3_000)).await;
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.claimed, counts.delivered), (3_001, 3_001));
}

async fn quiet_routes_share_a_claim_unless_one_is_paused(db: Db) {
    let relay =
        relay!(db, ROUTER, Recorder::succeeding(); poll_interval(HARDLY_EVER), listener(db.url()))
            .spawn();
    armed(&db).await;
    let message = subscribed_0::Message {
        key: "key".to_owned(),
    };
    for _ in 0..3 {
        db.publish(&message).await;
        all_delivered(&db).await;
    }
    assert!(
        calls(&db, TOGETHER).await > 0,
        "the subscribers' copies are claimed together"
    );
    // Plain SQL sends no notification, so the claim itself has to notice the pause.
    db.execute("INSERT INTO outbox_pauses (topic, subscriber) VALUES ('shared.0', 'mail')")
        .await;
    db.publish(&message).await;
    eventually(LONG, || db.count("subscriber <> 'mail'"), |rows| *rows == 0).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(db.count("subscriber = 'mail' AND attempts = 0").await, 1);
}

async fn a_refused_route_does_not_stop_those_that_share_its_claim(db: Db) {
    db.execute(&format!(
        "ALTER TABLE outbox ADD CHECK (topic <> '{OTHER_TASK}' OR state = 'pending')"
    ))
    .await;
    let (refused, task) = (
        db.publish(&errand()).await.id,
        db.publish(&Task::named("task")).await.id,
    );
    let relay = relay!(db, ALL, Recorder::succeeding()).spawn();
    delivered(&db, task).await;
    assert_eq!(row(&db, refused).await.attempts, 0);
    relay.shutdown().await.expect("stops");
}

async fn a_locked_lane_costs_other_topics_none_of_theirs(db: Db) {
    let relay = relay!(db, ACCOUNTS, Judge::content(); lease(secs(10))).spawn();
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM outbox_lanes"),
        |lanes| *lanes == 32,
    )
    .await;
    let mut tx = db.begin().await;
    let (locked, now) = (AccountChanged::TOPIC, db.now());
    tx.execute(&format!("SELECT 1 FROM outbox_lanes WHERE topic = '{locked}' AND subscriber = '' AND lane = 1 FOR UPDATE")).await;
    // Lanes that expire are acquired again at once, so only a renewal before that time shows that they were kept.
    let renewed = format!(
        "SELECT count(*) FROM outbox_lanes AS stuck, outbox_lanes AS kept \
         WHERE stuck.topic = '{locked}' AND stuck.lane = 1 AND stuck.held_until > {now} \
         AND kept.topic <> stuck.topic AND kept.held_until > stuck.held_until + INTERVAL '3' SECOND"
    );
    eventually(LONG, || db.scalar(&renewed), |lanes| *lanes == 16).await;
    let expired = format!("SELECT count(*) FROM outbox_lanes WHERE held_until < {now}");
    assert_eq!(
        eventually(LONG, || db.scalar(&expired), |lanes| *lanes > 0).await,
        16
    );
    let passing = Passing {
        account: "a".to_owned(),
        number: 1,
    };
    delivered(&db, db.publish(&passing).await.id).await;
    tx.commit().await;
    eventually(LONG, || db.scalar(&expired), |lanes| *lanes == 0).await;
    relay.shutdown().await.expect("stops");
}
