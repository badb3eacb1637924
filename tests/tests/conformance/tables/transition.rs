//! The decoding of the rows of formats 2 and 6, and tables that still have the triggers with which version 0.1 accepted such rows.

use outbox::operator::{Migrated, TableChange};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASKS, Task},
    relay,
    tables::{assert_same_tables, scripts, texts},
    wait::secs,
};

use super::{
    format_6::is_decoded,
    released::load,
    shop,
    upgrades::{run, run_by_client, script, upgrade, versions},
};
use crate::support::{drained, names};

on_every_database! {
    all: [
        encoded_rows_are_decoded_by_the_upgrade_and_not_afterwards,
        values_that_no_release_wrote_are_not_decoded,
        an_upgrade_is_refused_while_an_older_relay_runs,
    ],
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        the_scripts_are_refused_while_an_older_relay_runs,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        the_transition_does_not_end_before_migration_9,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_in_a_transition_work_beside_its_triggers,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_in_a_transition_work_after_its_end,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_are_decoded_as_the_last_release_decoded_them,
    ],
    mariadb: [only_an_upgrade_needs_the_trigger_privilege, a_table_in_another_schema_is_upgraded],
}

/// The tables of `d47032a`, as the `outbox migrate` of 0.1.5 has left them.
const IN_TRANSITION: &str = "d47032a-in-transition";

/// A topic, a version, and the members of the headers.
type Row = (&'static str, i32, &'static str);

async fn format_6(db: &Db) -> Db {
    let old = db.empty().await;
    run(&old, &scripts(&old, "outbox")[..6]).await;
    old
}

pub(super) async fn has_transition(db: &Db) -> bool {
    let rows = "SELECT count(*) FROM outbox_settings WHERE name = 'transition'";
    db.scalar(rows).await == 1
}

async fn insert(db: &Db, key: usize, (topic, version, headers): Row) {
    let headers = match headers {
        "" => "NULL".to_owned(),
        headers => format!("'{{{headers}}}'"),
    };
    db.execute(&format!(
        r#"INSERT INTO outbox ("key", topic, version, payload, headers) VALUES ('{key}', '{topic}', {version}, '{{}}', {headers})"#
    ))
    .await;
}

/// Stores the rows in format 6, upgrades the tables, and checks that each row meets its condition.
async fn upgraded_with(db: &Db, rows: &[(Row, &str)]) -> Db {
    let db = format_6(db).await;
    for (key, (row, _)) in rows.iter().enumerate() {
        insert(&db, key, *row).await;
    }
    upgrade(&db).await;
    for (key, (row, condition)) in rows.iter().enumerate() {
        let found = db
            .count(&format!(r#""key" = '{key}' AND {condition}"#))
            .await;
        assert_eq!(found, 1, "{row:?}");
    }
    db
}

async fn encoded_rows_are_decoded_by_the_upgrade_and_not_afterwards(db: Db) {
    let rows = [
        (("a/07", 1, ""), "topic = 'a' AND lane = 8"),
        (
            ("a@b/15kffffffffffffffff", 1, ""),
            "topic = 'a' AND subscriber = 'b' AND lane = 16 AND blocked_key = -1",
        ),
        (
            ("a@", 1, ""),
            "topic = 'a' AND subscriber = '(unnamed)' AND message_id = id",
        ),
        (
            ("a", 2_141_050_002, ""),
            "version = 2 AND sealed AND share = 5",
        ),
        (
            ("a", 1, r#""outbox-expires":"3600+0.5 delete""#),
            "expires_from IS NOT NULL AND expires_after_ms = 500 AND on_expiry = 'delete' AND headers IS NULL",
        ),
        (
            ("a", 1, r#""outbox-expires":"never""#),
            "on_expiry = 'deliver' AND headers IS NULL",
        ),
        (
            ("a", 1, r#""outbox-replaces":"3","shop":"a""#),
            "late_replacements = 3 AND headers IS NOT NULL",
        ),
        (
            ("a", 2_141_050_002, r#""outbox-replaces":"1""#),
            "late_replacements = 1 AND sealed AND share = 5",
        ),
    ];
    let old = upgraded_with(&db, &rows).await;
    assert!(!has_transition(&old).await);
    assert_same_tables(&old, &db).await;
    insert(&old, 0, ("a/07", 1, "")).await;
    old.execute("UPDATE outbox SET topic = topic, headers = headers")
        .await;
    assert_eq!(old.count("topic = 'a/07' AND lane = 0").await, 1);
    old.remove().await;
}

async fn values_that_no_release_wrote_are_not_decoded(db: Db) {
    let keeps_headers = "headers IS NOT NULL AND on_expiry IS NULL AND message_id IS NULL";
    let topics = ["py.OrderPlaced", "py.Order@b", "a/16", "a/07k12", "a@b@c"];
    let conditions =
        topics.map(|topic| format!("topic = '{topic}' AND subscriber = '' AND lane = 0"));
    let mut rows = vec![
        (("a", 20_261_225, ""), "version = 20261225"),
        (("a", 1, r#""outbox-expires":"10m""#), keeps_headers),
        (
            (
                "a",
                1,
                r#""outbox-message-id":"01a2b12f-1117-712b-971b-cca699527abf""#,
            ),
            keeps_headers,
        ),
    ];
    rows.extend(
        topics
            .iter()
            .zip(&conditions)
            .map(|(topic, unchanged)| ((*topic, 1, ""), &**unchanged)),
    );
    upgraded_with(&db, &rows).await.remove().await;
}

async fn start_older_relay(db: &Db) {
    let (relay, seen_at) = (db.uuid(uuid::Uuid::new_v4()), db.ahead(secs(600)));
    db.execute(&format!(
        "INSERT INTO outbox_relays (id, routes, seen_at) VALUES ({relay}, '[]', {seen_at})"
    ))
    .await;
}

async fn stop_older_relay(db: &Db) {
    db.execute(&format!(
        "UPDATE outbox_relays SET seen_at = {}",
        db.ago(secs(60))
    ))
    .await;
}

async fn an_upgrade_is_refused_while_an_older_relay_runs(db: Db) {
    for format in [2, 6, 8] {
        let db = db.empty().await;
        run(&db, &scripts(&db, "outbox")[..format]).await;
        start_older_relay(&db).await;
        let error = each!(db, pool => db.outbox().migrate(pool).await).expect_err("a relay runs");
        assert!(error.is_schema_mismatch(), "{error}");
        assert!(error.to_string().contains("stop all programs"), "{error}");
        assert_eq!(versions(&db).await.len(), format);
        stop_older_relay(&db).await;
        upgrade(&db).await;
        assert!(!has_transition(&db).await);
        db.remove().await;
    }
}

async fn the_scripts_are_refused_while_an_older_relay_runs(db: Db) {
    let db = db.empty().await;
    run(&db, &scripts(&db, "outbox")[..7]).await;
    for change in [
        TableChange::Upgrade { to: 8 },
        TableChange::Upgrade { to: 9 },
        TableChange::EndTransition,
    ] {
        let (sql, before) = (script(&db, change), versions(&db).await);
        start_older_relay(&db).await;
        let refusal = run_by_client(&db, &sql).expect_err("a relay runs");
        assert!(refusal.contains("stop all older programs"), "{refusal}");
        assert_eq!(versions(&db).await, before);
        stop_older_relay(&db).await;
        run_by_client(&db, &sql).expect("the script runs");
    }
    db.remove().await;
}

async fn the_transition_does_not_end_before_migration_9(db: Db) {
    let db = db.empty().await;
    run(&db, &scripts(&db, "outbox")[..8]).await;
    let end = script(&db, TableChange::EndTransition);
    let refusal = run_by_client(&db, &end).expect_err("the rows are not decoded");
    assert!(refusal.contains("before migration 9"), "{refusal}");
    assert!(has_transition(&db).await);
    db.remove().await;
}

async fn released_tables_in_a_transition_work_beside_its_triggers(db: Db) {
    let db = load(&db, IN_TRANSITION).await;
    let migrated = each!(db, pool => db.outbox().migrate(pool).await);
    assert_eq!(migrated.expect("opens"), Migrated::Upgraded { from: 13 });
    assert!(has_transition(&db).await);
    is_decoded(&db).await;
    shop::delivers_everything(&db).await;

    // A publisher of format 6 still works, and so does a cancel beside the triggers.
    insert(&db, 0, ("a/07", 1, "")).await;
    assert_eq!(db.count("topic = 'a' AND lane = 8").await, 1);
    let (outbox, recorder) = (shop::production(&db), Recorder::succeeding());
    db.publish(&Task::named("kept")).await;
    let cancelled = db.publish(&Task::named("cancelled")).await.id;
    let mut tx = db.begin().await;
    let _ = outbox.cancel(cancelled, &mut tx).await.expect("cancels");
    tx.commit().await;
    drained(&relay!(db, TASKS, recorder; outbox(&outbox))).await;
    assert_eq!(names(&recorder), ["kept"]);
    db.remove().await;
}

async fn released_tables_in_a_transition_work_after_its_end(db: Db) {
    let old = load(&db, IN_TRANSITION).await;
    upgrade(&old).await;
    // The second run stands for a user who is unsure whether the script has run.
    for _ in 0..2 {
        run_by_client(&old, &script(&db, TableChange::EndTransition)).expect("ends");
    }
    assert!(!has_transition(&old).await);
    insert(&old, 0, ("a/07", 1, "")).await;
    assert_eq!(
        old.execute("DELETE FROM outbox WHERE topic = 'a/07'").await,
        1
    );
    is_decoded(&old).await;
    shop::delivers_everything(&old).await;
    old.remove().await;
}

async fn released_tables_are_decoded_as_the_last_release_decoded_them(db: Db) {
    // Apart from `seq` and the fencing token, which each upgrade draws anew.
    const COLUMNS: &str = r#"id topic subscriber lane blocked_key version sealed share message_id "key" dedup_key payload headers state
        attempts unsettled available_at leased_until retry_at expires_from expires_after_ms on_expiry late_replacements"#;
    let columns = Vec::from_iter(COLUMNS.split_whitespace()).join(", ");
    let row = match db {
        Db::Postgres(_) => format!("CAST(({columns}) AS text)"),
        Db::Mysql(_) => format!(
            "HEX(CONCAT_WS('|', {}))",
            each_column(COLUMNS, |column| format!(
                "IFNULL(CAST({column} AS BINARY), '-')"
            ))
            .replace('"', "`")
        ),
        Db::Sqlite(_) => format!(
            "json_array({})",
            each_column(COLUMNS, |column| format!("quote({column})"))
        ),
    };
    let rows = format!("SELECT {row} FROM outbox ORDER BY id");
    let (upgraded, expected) = (load(&db, "d47032a").await, load(&db, IN_TRANSITION).await);
    upgrade(&upgraded).await;
    let found = texts(&upgraded, &rows, 0).await;
    assert_eq!(found.len(), 49);
    assert_eq!(found, texts(&expected, &rows, 0).await);
    upgraded.remove().await;
    expected.remove().await;
}

fn each_column(columns: &str, wrap: impl Fn(&str) -> String) -> String {
    Vec::from_iter(columns.split_whitespace().map(wrap)).join(", ")
}

async fn only_an_upgrade_needs_the_trigger_privilege(db: Db) {
    let user = format!("u{}", &uuid::Uuid::new_v4().simple().to_string()[..12]);
    let account = format!("{user}@'127.0.0.1'");
    db.execute(&format!("CREATE USER {account}")).await;
    let migrate = async |db: &Db, privileges: &str| {
        db.execute(&format!("GRANT {privileges} ON * TO {account}"))
            .await;
        let url = db.url().replace("root@", &format!("{user}@"));
        let pool = sqlx::MySqlPool::connect(&url).await.expect("connects");
        db.outbox().migrate(&pool).await
    };
    let others = "SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, REFERENCES, CREATE VIEW";

    let new = db.empty().await;
    migrate(&new, others).await.expect("creates the tables");
    new.remove().await;

    let old = format_6(&db).await;
    let error = migrate(&old, others).await.expect_err("lacks TRIGGER");
    let text = error.to_string();
    assert!(error.is_config(), "{text}");
    assert!(
        text.contains("GRANT") && text.contains("TRIGGER ON"),
        "{text}"
    );
    // Older relays still work.
    old.scalar("SELECT count(*) FROM outbox FORCE INDEX (phase), outbox_paused")
        .await;
    migrate(&old, "TRIGGER").await.expect("upgrades");
    old.remove().await;
    db.execute(&format!("DROP USER {account}")).await;
}

/// The scripts look up the table's name in the catalog, where it is not in backticks.
async fn a_table_in_another_schema_is_upgraded(db: Db) {
    let schema = format!("My-{}", uuid::Uuid::new_v4().simple());
    let (name, table) = (format!("{schema}.order"), format!("`{schema}`.`order`"));
    run(&db, &scripts(&db, &name)[..6]).await;
    db.execute(&format!(
        "INSERT INTO {table} (topic, payload) VALUES ('a/07', '{{}}')"
    ))
    .await;
    let outbox = db.outbox_builder().table(name).build().expect("a name");
    each!(db, pool => outbox.migrate(pool).await).expect("upgrades");
    let decoded = format!("SELECT count(*) FROM {table} WHERE topic = 'a' AND lane = 8");
    assert_eq!(db.scalar(&decoded).await, 1);
    db.execute(&format!("DROP DATABASE `{schema}`")).await;
}
