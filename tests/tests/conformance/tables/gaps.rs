//! A client that continues after a failed script leaves a gap in the history.

use outbox::operator::TableChange;
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::TASKS,
    scaled,
    tables::{Owned, assert_same_tables, bare_scripts},
    try_relay,
};

use super::upgrades::{run_by_client, script, upgrade, versions};

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        a_gap_is_reported_and_migrate_fills_it,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        an_upgrade_script_refuses_to_leave_a_gap,
    ],
}

async fn a_gap_is_reported_and_migrate_fills_it(db: Db) {
    let all = bare_scripts(&db);
    let skips = [8, 3, 4, 6, 7, 9, 10, 11, 12];
    for skipped in skips.into_iter().take(scaled(2, skips.len())) {
        let owned = Owned::of_format(&db, 2).await;
        let old = &owned.db;
        old.execute("INSERT INTO outbox (topic, payload) VALUES ('a/07', '{}')")
            .await;
        for script in all[2..].iter().filter(|script| script.version != skipped) {
            // Scripts that depend on the skipped one fail.
            let _ = run_by_client(old, &script.sql);
        }
        let error = each!(old, pool => outbox::check(pool).await).expect_err("there is a gap");
        assert!(error.is_schema_mismatch(), "{error}");
        assert!(
            error
                .to_string()
                .contains(&format!("migration {skipped} is not")),
            "{error}"
        );
        let error = try_relay!(old, TASKS, Recorder::succeeding()).expect_err("no relay starts");
        assert!(error.to_string().contains("has a gap"), "{error}");
        let next = script(old, TableChange::Upgrade { to: skipped });
        run_by_client(old, &next).expect_err("only `migrate` knows what to repeat");

        upgrade(old).await;
        assert_eq!(old.count("topic = 'a' AND lane = 8").await, 1, "{skipped}");
        let regular = Owned::of_format(&db, 2).await;
        regular
            .db
            .execute("INSERT INTO outbox (topic, payload) VALUES ('a', '{}')")
            .await;
        upgrade(&regular.db).await;
        run_by_client(old, &script(old, TableChange::EndTransition)).expect("ends");
        assert_same_tables(&owned.admin, &regular.admin).await;
        regular.remove().await;
        owned.remove().await;
    }
}

async fn an_upgrade_script_refuses_to_leave_a_gap(db: Db) {
    let old = Owned::of_format(&db, 2).await;
    let sql = script(&db, TableChange::Upgrade { to: 11 });
    let refusal = run_by_client(&old.db, &sql).expect_err("is too early");
    assert!(refusal.contains("needs tables of format 10"), "{refusal}");
    assert_eq!(versions(&old.db).await, [1, 2]);
    for to in [0, 1, u32::MAX] {
        let sql = each!(db, pool => db.outbox().script(pool, TableChange::Upgrade { to }));
        assert!(sql.expect_err("no such upgrade").is_config());
    }
    old.remove().await;
}
