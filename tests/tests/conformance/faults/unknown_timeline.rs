//! A URL with several hosts, on servers that refuse to report their timeline, as Aurora does.

use outbox::Relay;
use outbox_tests::{
    Db, Recorder, Server, eventually, on_every_database,
    recorder::{TASKS, Task},
    wait::LONG,
};

use crate::support::drained;

on_every_database! {
    // This test uses dedicated servers.
    direct: [the_primary_is_found_and_followed_without_a_timeline],
}

async fn the_primary_is_found_and_followed_without_a_timeline(_: Db) {
    let primary = Server::started();
    let old = Db::on(&primary).await;
    old.execute(
        "CREATE ROLE relay LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO relay; \
         REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn() FROM PUBLIC",
    )
    .await;
    let replica = Server::replica_of(primary.port());
    let new = replica.copy_of(&old).await;
    let hosts = format!("relay@127.0.0.1:{},", replica.port());
    let servers = outbox::connect(&old.url().replace("postgres@", &hosts)).expect("a URL");
    let stats = old.outbox().stats(&servers).await;
    stats.expect("finds the primary");
    let relay = Relay::builder("lab", &servers, &TASKS).state(Recorder::succeeding());
    let relay = relay.build().await.expect("builds");
    old.publish(&Task::named("before")).await;
    assert_eq!(drained(&relay).await.delivered, 1);

    old.publish(&Task::named("after")).await;
    let replicated = || new.count("payload::text LIKE '%after%'");
    eventually(LONG, replicated, |rows| *rows == 1).await;
    primary.stop();
    assert_eq!(new.scalar("SELECT pg_promote()::int::bigint").await, 1);
    assert_eq!(drained(&relay).await.delivered, 1);
}
