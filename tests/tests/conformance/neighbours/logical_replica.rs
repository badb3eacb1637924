//! A switch to another Postgres server by logical replication, in the manual's steps.

use std::process::Stdio;

use outbox_tests::{
    Db, Recorder, Server, each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    roles::TestRole,
    server::postgres_tool,
    wait::LONG,
};

use crate::support::{all_delivered, names, troubled};

on_every_database! {
    // The test has its own servers.
    direct: [a_relay_waits_on_a_logical_replica_until_the_switch],
}

async fn a_relay_waits_on_a_logical_replica_until_the_switch(db: Db) {
    let server = Server::started_with(&["wal_level=logical"]);
    let old = Db::on(&server).await;
    let new = db.empty().await;
    let mut dump = postgres_tool("pg_dump");
    let dump = dump.args(["--schema-only", &old.url()]);
    let dump = dump.stdout(Stdio::piped()).spawn();
    let mut dump = dump.expect("pg_dump runs");
    let created = postgres_tool("psql")
        .args(["--quiet", "--set=ON_ERROR_STOP=1", &new.url()])
        .stdin(dump.stdout.take().expect("it is piped"))
        .output();
    assert!(dump.wait().expect("pg_dump ends").success());
    assert!(created.expect("psql runs").status.success());
    old.execute("CREATE PUBLICATION everything FOR ALL TABLES")
        .await;
    new.execute(&format!(
        "CREATE SUBSCRIPTION \"to 18\" CONNECTION '{}' PUBLICATION everything WITH (slot_name = 'switch')",
        old.url()
    ))
    .await;
    let copying = "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate <> 'r'";
    eventually(2 * LONG, || new.scalar(copying), |tables| *tables == 0).await;

    let recorder = Recorder::succeeding();
    let relay = relay!(new, TASKS, recorder).spawn();
    troubled(&relay, "subscription \"to 18\"").await;
    troubled(&relay, "ignore_read_only").await;
    old.publish(&Task::named("replicated")).await;
    eventually(LONG, || new.count("1 = 1"), |rows| *rows == 1).await;
    let written = "SELECT (SELECT count(*) FROM outbox_traffic) + (SELECT count(*) FROM outbox_relays) \
                   + (SELECT count(*) FROM outbox_topics)";
    assert_eq!(new.scalar(written).await, 0);
    assert!(!relay.is_ready() && recorder.calls().is_empty());

    let is_read_only = async |db: &Db| {
        let findings = each!(db, pool => db.outbox().doctor(pool, &[]).await);
        let findings = findings.expect("examines");
        findings.iter().any(|finding| finding.check == "read_only")
    };
    let role = TestRole::new(&new).await;
    assert!(is_read_only(&role.db).await);
    new.execute("REVOKE SELECT ON pg_subscription_rel FROM PUBLIC")
        .await;
    assert!(!is_read_only(&role.db).await);

    new.execute("DROP SUBSCRIPTION \"to 18\"").await;
    all_delivered(&new).await;
    assert_eq!(names(&recorder), ["replicated"]);
    relay.shutdown().await.expect("stops");
    new.remove().await;
}
