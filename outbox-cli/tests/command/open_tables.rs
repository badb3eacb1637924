//! `outbox migrate` on a database that a data API exposes.

use outbox_tests::{Db, on_every_database};

use crate::grants::run;

on_every_database! {
    // The pooler connects with a single role.
    direct: [
        a_first_install_is_closed_and_printed_grants_do_not_fail_a_migration,
        a_migration_fails_while_existing_tables_are_open,
    ],
}

/// Roles belong to the whole server.
const ROLE: &str = "DO $$ BEGIN CREATE ROLE authenticated; EXCEPTION WHEN duplicate_object OR unique_violation THEN END $$";

async fn a_first_install_is_closed_and_printed_grants_do_not_fail_a_migration(db: Db) {
    let db = db.empty().await;
    db.execute(ROLE).await;
    db.execute("ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO authenticated")
        .await;
    run(&db, "migrate").await.has("created");
    run(&db, "migrate --inbox").await.ok();
    let open =
        "SELECT count(*) FROM information_schema.table_privileges WHERE grantee = 'authenticated'";
    assert_eq!(db.scalar(open).await, 0);

    let mut scripts = Vec::new();
    for kinds in [
        "publisher",
        "publisher consumer",
        "application",
        "relay journal-purger",
        "privacy auditor",
    ] {
        scripts.push(
            run(&db, &format!("grants {kinds} --to authenticated"))
                .await
                .ok()
                .to_owned(),
        );
    }
    // The grants for a publisher of version 0.1.5.
    scripts.push("GRANT SELECT ON outbox_history TO authenticated; GRANT SELECT, INSERT ON outbox TO authenticated".to_owned());
    for script in scripts {
        db.execute(&script).await;
        run(&db, "migrate").await.has("up to date");
        run(&db, "migrate --inbox").await.ok();
        run(&db, "doctor").await.has("warning [open_tables]");
        assert_ne!(db.scalar(open).await, 0, "{script}");
        db.execute("REVOKE ALL ON ALL TABLES IN SCHEMA public FROM authenticated")
            .await;
    }
    db.remove().await;
}

async fn a_migration_fails_while_existing_tables_are_open(db: Db) {
    db.execute(ROLE).await;
    run(&db, "migrate --inbox").await.ok();
    let publisher = run(&db, "grants publisher --to authenticated").await;
    for (grant, line) in [
        (
            "GRANT ALL ON ALL TABLES IN SCHEMA public TO authenticated",
            "migrate",
        ),
        (
            "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO authenticated",
            "migrate",
        ),
        (
            "GRANT SELECT ON ALL TABLES IN SCHEMA public TO authenticated",
            "migrate",
        ),
        (
            &format!("{} GRANT DELETE ON outbox TO authenticated", publisher.ok()),
            "migrate",
        ),
        ("GRANT SELECT ON outbox_inbox TO PUBLIC", "migrate --inbox"),
    ] {
        db.execute(grant).await;
        let ran = run(&db, line).await;
        assert_eq!(ran.code, 1, "{grant}: {}", ran.shown());
        assert!(
            ran.err.contains("`outbox grants publisher --to ROLE`"),
            "{}",
            ran.shown()
        );
        let fix = ran.err.find("REVOKE").expect("the statements");
        db.execute(&ran.err[fix..]).await;
        run(&db, line).await.ok();
    }
}
