//! The statements and connections of eight relays with 32 topics, which run as a role with the documented grants.

use std::time::Instant;

use outbox::{operator::Role, relay::RelayHandle};
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database, relay,
    roles::TestRole,
    wait::{LONG, millis, secs},
};

use super::service::{DELIVERIES, LANES, ROUTER, TOPICS, publish_to_each};
use crate::support::all_delivered;

on_every_database! {
    all: [lanes_are_divided_evenly_after_relays_join_and_leave],
    direct: [a_fleet_costs_few_statements_and_connections],
}

const RELAYS: usize = 8;

async fn start(db: &Db, recorder: &Recorder) -> RelayHandle {
    match db {
        Db::Postgres(_) => relay!(db, ROUTER, recorder; poll_interval(secs(1)), listener(db.url())),
        _ => relay!(db, ROUTER, recorder; poll_interval(secs(1))),
    }
    .spawn()
}

/// Waits until all lanes are held, and no relay has more than `share` lanes of a topic.
async fn balanced(db: &Db, share: i64) {
    let now = db.now();
    let fair = format!(
        "SELECT count(*) FROM outbox_lanes WHERE held_until > {now} GROUP BY topic, holder HAVING count(*) <= {share}"
    );
    eventually(
        LONG,
        || db.scalars(&fair),
        |lanes| lanes.iter().sum::<i64>() == LANES,
    )
    .await;
}

async fn a_fleet_costs_few_statements_and_connections(db: Db) {
    let (role, recorder) = (
        TestRole::granted(&db, &[Role::Relay]).await,
        Recorder::succeeding(),
    );
    let mut relays = Vec::new();
    for _ in 0..RELAYS {
        relays.push(start(&role.db, &recorder).await);
    }
    balanced(&db, 2).await;
    let mut delivered = 0;
    let mut trickle = async |key: &str| {
        publish_to_each(&db, key, async |deliveries| {
            delivered += deliveries;
            recorder.started(delivered).await;
            tokio::time::sleep(millis(10)).await;
        })
        .await;
    };
    trickle("first").await;
    all_delivered(&db).await;

    db.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
        .await;
    let statements = format!(
        "SELECT sum(calls)::bigint FROM pg_stat_statements WHERE userid = '{}'::regrole AND toplevel",
        role.name
    );
    let (began, before) = (Instant::now(), db.scalar(&statements).await);
    tokio::time::sleep(secs(10)).await;
    let idle = (db.scalar(&statements).await - before) as f64 / began.elapsed().as_secs_f64();
    // One statement for each ordered topic would exceed this. The exact bound needs the simulation's clock.
    assert!(idle / RELAYS as f64 <= 8.0, "{idle} statements a second");

    let (began, before) = (Instant::now(), db.scalar(&statements).await);
    for key in ["a", "b", "c", "d"] {
        trickle(key).await;
    }
    let busy =
        (db.scalar(&statements).await - before) as f64 - idle * began.elapsed().as_secs_f64();
    assert!(busy / (4 * TOPICS) as f64 <= 4.0, "{busy} statements");
    assert_eq!(recorder.calls().len(), 5 * DELIVERIES);

    // Three for each relay, and one for the notify leader.
    each!(role.db, pool => pool.close().await);
    let connections = format!(
        "SELECT count(*) FROM pg_stat_activity WHERE usename = '{}'",
        role.name
    );
    eventually(
        LONG,
        || db.scalar(&connections),
        |open| *open == 3 * RELAYS as i64 + 1,
    )
    .await;
    stop(relays).await;
}

async fn lanes_are_divided_evenly_after_relays_join_and_leave(db: Db) {
    let (recorder, mut relays) = (Recorder::succeeding(), Vec::new());
    for _ in 0..4 {
        relays.push(start(&db, &recorder).await);
    }
    balanced(&db, 4).await;
    stop(relays.split_off(3)).await;
    publish_to_each(&db, "key", async |_| {}).await;
    balanced(&db, 6).await;
    all_delivered(&db).await;
    assert_eq!(recorder.calls().len(), DELIVERIES);
    stop(relays).await;
}

pub(super) async fn stop(relays: Vec<RelayHandle>) {
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}
