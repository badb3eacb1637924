//! A first install creates the current tables directly.

use outbox::operator::TableChange;
use outbox_tests::{
    Db, Server, each, on_every_database,
    tables::{Owned, assert_same_tables, scripts},
};

use super::upgrades::{run, run_by_client, script, upgrade, versions};

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        an_install_gives_the_same_tables_as_the_migrations,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        the_install_script_refuses_older_tables,
    ],
    mariadb: [
        an_install_needs_no_super_with_a_binary_log,
        an_interrupted_install_is_completed,
        released_tables_are_restored_by_another_account_without_the_definer,
    ],
}

async fn an_install_gives_the_same_tables_as_the_migrations(db: Db) {
    let sql = script(&db, TableChange::Install);
    for word in ["DROP", "RENAME", "ADD COLUMN", "PRAGMA", "COMMIT"] {
        assert!(!sql.contains(word), "{word}");
    }
    let (installed, migrated) = (Owned::like(&db).await, Owned::like(&db).await);
    run_by_client(&installed.db, &sql).expect("installs");
    run(&migrated.db, &scripts(&db, "outbox")).await;
    assert_same_tables(&installed.admin, &migrated.admin).await;
    assert_same_tables(&db, &migrated.admin).await;
    installed.remove().await;
    migrated.remove().await;
}

async fn the_install_script_refuses_older_tables(db: Db) {
    let old = Owned::of_format(&db, 2).await;
    let refusal = run_by_client(&old.db, &script(&db, TableChange::Install)).expect_err("refuses");
    assert!(refusal.contains("already exists"), "{refusal}");
    assert_eq!(versions(&old.db).await, [1, 2]);
    old.remove().await;
}

async fn an_install_needs_no_super_with_a_binary_log(_: Db) {
    let server = Server::mariadb(&["log-bin=binlog", "server-id=1"]);
    let db = Db::on(&server).await;
    let new = Owned::like(&db).await;
    upgrade(&new.db).await;
    assert_same_tables(&new.admin, &db).await;

    // On such a server, an install by the release with format 12 stopped at format 8, without a trigger.
    let stopped = Owned::like(&db).await;
    run(&stopped.admin, &scripts(&db, "outbox")[..8]).await;
    stopped
        .admin
        .execute("DROP TRIGGER outbox_decode_set; DELETE FROM outbox_settings")
        .await;
    upgrade(&stopped.db).await;
    assert_same_tables(&stopped.admin, &db).await;

    let by_hand = Owned::like(&db).await;
    run_by_client(&by_hand.db, &script(&db, TableChange::Install)).expect("installs");
}

/// MySQL commits each DDL statement by itself. The other databases install in one transaction.
async fn an_interrupted_install_is_completed(db: Db) {
    let install = script(&db, TableChange::Install);
    let first_migration = scripts(&db, "outbox").swap_remove(0).sql;
    for (sql, by_script) in [
        (&install, false),
        (&install, true),
        (&first_migration, false),
    ] {
        let ends = sql
            .match_indices("\nINSERT ")
            .chain(sql.match_indices("\nCREATE "));
        for (end, _) in ends.step_by(outbox_tests::scaled(9, 1)) {
            let owned = Owned::like(&db).await;
            run_by_client(&owned.db, &sql[..end]).expect("the first part runs");
            each!(owned.db, pool => outbox::check(pool).await).expect_err("is incomplete");
            if by_script {
                run_by_client(&owned.db, sql).expect("runs again")
            } else {
                upgrade(&owned.db).await
            }
            assert_same_tables(&owned.admin, &db).await;
            owned.remove().await;
        }
    }
}

async fn released_tables_are_restored_by_another_account_without_the_definer(db: Db) {
    const PAGE: &str = include_str!("../../../../outbox/docs/operate/migrations.md");
    const DUMP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/released/fbb09a8/mariadb.sql");
    let (_, command) = PAGE.split_once("sed -E '").expect("the advice");
    let (edit, _) = command.split_once('\'').expect("its end");
    for (edit, is_restored) in [("", false), (edit, true)] {
        let mut owned = Owned::like(&db).await;
        owned.grant_on_mysql("LOCK TABLES").await;
        let sed = std::process::Command::new("sed")
            .args(["-E", edit, DUMP])
            .output();
        let dump = String::from_utf8(sed.expect("runs").stdout).expect("UTF-8");
        match run_by_client(&owned.db, &dump) {
            Ok(()) => assert!(is_restored),
            Err(error) => assert!(!is_restored && error.contains("ERROR 1227"), "{error}"),
        }
        owned.remove().await;
    }
}
