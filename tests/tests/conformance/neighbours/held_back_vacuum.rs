//! Standbys that keep Postgres from removing deleted rows, which makes claims slower.

use outbox_tests::{Db, Server, each, eventually, on_every_database, roles::TestRole, wait::LONG};

on_every_database! {
    // The test has its own servers.
    direct: [the_doctor_names_a_slot_and_a_standby_that_hold_vacuum_back],
}

async fn problems(db: &Db) -> Vec<String> {
    let findings = each!(db, pool => db.outbox().doctor(pool, &[]).await).expect("examines");
    let held_back = findings
        .into_iter()
        .filter(|finding| finding.check == "held_back_vacuum");
    held_back.map(|finding| finding.problem).collect()
}

async fn run_transactions(db: &Db, count: u32) {
    db.execute(&format!(
        "DO $$ BEGIN FOR n IN 1..{count} LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$"
    ))
    .await;
}

async fn the_doctor_names_a_slot_and_a_standby_that_hold_vacuum_back(_: Db) {
    let primary = Server::started();
    let db = Db::on(&primary).await;
    let role = TestRole::new(&db).await;
    db.execute("SELECT pg_create_physical_replication_slot('forgotten')")
        .await;
    let standby = |setting| {
        let feedback = [
            "hot_standby_feedback=on",
            "wal_receiver_status_interval=1",
            setting,
        ];
        Server::replica_with(primary.port(), &feedback)
    };
    let (removed, reports) = (
        standby("primary_slot_name=forgotten"),
        standby("cluster_name=reports"),
    );
    let reader = reports.copy_of(&db).await;
    let mut report = reader.begin().await;
    report
        .execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM outbox")
        .await;
    let holders = "SELECT (SELECT count(xmin) FROM pg_replication_slots) + (SELECT count(backend_xmin) FROM pg_stat_replication)";
    eventually(LONG, || db.scalar(holders), |holders| *holders == 2).await;
    drop(removed);
    assert_eq!(problems(&role.db).await, [""; 0]);

    run_transactions(&db, 10_000).await;
    let found = eventually(LONG, || problems(&role.db), |found| !found.is_empty()).await;
    assert!(
        matches!(&found[..], [problem] if problem.contains("slot \"forgotten\"")),
        "{found:?}"
    );

    db.execute("SELECT pg_drop_replication_slot('forgotten')")
        .await;
    run_transactions(&db, 90_000).await;
    let found = problems(&role.db).await;
    assert!(
        matches!(&found[..], [problem] if problem.contains("standby \"reports")),
        "{found:?}"
    );

    report.rollback().await;
    eventually(LONG, || problems(&role.db), Vec::is_empty).await;
}
