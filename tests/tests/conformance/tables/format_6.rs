//! The tables that the release with format 6 wrote, which use every feature that has an encoding.

use outbox_tests::{Db, each, on_every_database, tables::scripts};

use super::{
    released::load,
    shop,
    transition::has_transition,
    upgrades::{run_by_client, upgrade},
};

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_are_upgraded_by_the_library,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_are_upgraded_by_the_printed_scripts,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_are_upgraded_after_each_partial_upgrade,
    ],
    mariadb: [released_tables_are_upgraded_after_any_statement_was_the_last],
}

/// Checks that no fact is still encoded, and that the control rows have moved.
pub(super) async fn is_decoded(db: &Db) {
    for (rows, expected) in [
        ("outbox WHERE topic LIKE '%@%' OR topic LIKE '%/%'", 0),
        ("outbox WHERE version <> 1", 0),
        ("outbox WHERE subscriber <> '' AND message_id IS NULL", 0),
        (
            "outbox WHERE blocked_key = -7396461169294001478 AND lane = 12 AND state = 'dead'",
            2,
        ),
        ("outbox WHERE sealed", 5),
        ("outbox WHERE share > 0", 2),
        ("outbox WHERE expires_after_ms IN (1000, 630720000000)", 2),
        ("outbox WHERE late_replacements = 0", 1),
        ("outbox WHERE headers IS NOT NULL", 2),
        ("outbox_pauses", 1),
        (
            "outbox_pauses WHERE topic = 'users.joined' AND subscriber = 'search'",
            1,
        ),
        (
            "outbox_settings WHERE name = 'environment' AND value = 'prod'",
            1,
        ),
        ("outbox_subscribers", 4),
        (
            "outbox_schedules WHERE topic = 'reports.yearly' AND last_tick IS NOT NULL",
            1,
        ),
        (
            "outbox_journal WHERE topic = 'users.joined' AND subscriber = 'search'",
            1,
        ),
        ("outbox_inbox", 2),
    ] {
        let found = db.scalar(&format!("SELECT count(*) FROM {rows}")).await;
        assert_eq!(found, expected, "{rows}");
    }
}

async fn delivers_everything(db: Db) {
    assert!(!has_transition(&db).await);
    is_decoded(&db).await;
    shop::delivers_everything(&db).await;
    // One message is due in 2046.
    assert_eq!(db.count("state <> 'delivered'").await, 1);
    db.remove().await;
}

async fn released_tables_are_upgraded_by_the_library(db: Db) {
    let db = load(&db, "d47032a").await;
    upgrade(&db).await;
    delivers_everything(db).await;
}

async fn released_tables_are_upgraded_by_the_printed_scripts(db: Db) {
    let db = load(&db, "d47032a").await;
    for script in &scripts(&db, "outbox")[6..] {
        run_by_client(&db, &script.sql).expect("the script runs");
    }
    each!(db, pool => db.outbox().check(pool).await).expect("nothing is missing");
    delivers_everything(db).await;
}

async fn released_tables_are_upgraded_after_each_partial_upgrade(db: Db) {
    for last in [7, 8] {
        let db = load(&db, "d47032a").await;
        for script in &scripts(&db, "outbox")[6..last] {
            run_by_client(&db, &script.sql).expect("the script runs");
        }
        let checked = each!(db, pool => db.outbox().check(pool).await);
        assert!(checked.expect_err("incomplete").is_schema_mismatch());
        upgrade(&db).await;
        delivers_everything(db).await;
    }
}

/// MySQL commits each DDL statement by itself, so a script can end after any of them.
async fn released_tables_are_upgraded_after_any_statement_was_the_last(db: Db) {
    let all = scripts(&db, "outbox");
    let sql: String = all[6..].iter().map(|script| &*script.sql).collect();
    let ends = sql.match_indices(";\n").map(|(at, _)| at + 2);
    let commits = ends.filter(|end| {
        let done = &sql[..*end];
        let statement = done[..end - 2].rsplit(";\n").next().unwrap_or_default();
        let words = ["EXECUTE", "ALTER", "CREATE T", "DROP", "COMMIT"];
        let mut lines = statement.lines();
        lines.any(|line| words.iter().any(|word| line.starts_with(word)))
    });
    for end in commits {
        let db = load(&db, "d47032a").await;
        run_by_client(&db, &format!("{}COMMIT;", &sql[..end])).expect("the first part runs");
        upgrade(&db).await;
        is_decoded(&db).await;
        let triggers =
            "SELECT count(*) FROM information_schema.triggers WHERE trigger_schema = DATABASE()";
        assert_eq!(db.scalar(triggers).await, 0);
        assert!(!has_transition(&db).await);
        db.remove().await;
    }
}
