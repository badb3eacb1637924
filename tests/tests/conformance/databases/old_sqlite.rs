//! SQLite before 3.37 cannot read a file that has a STRICT table. The outbox's tables are therefore not STRICT, and CHECK constraints
//! reject the values that STRICT would reject.

use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay,
    wait::{LONG, within},
};
use sqlx::{AssertSqlSafe, Row as _, SqlitePool};

use crate::support::insert;

on_every_database! {
    sqlite: [
        no_table_of_the_outbox_is_strict,
        check_constraints_accept_the_same_values_as_strict_tables,
        the_columns_of_format_9_reject_values_of_another_type,
        the_definitions_use_no_recent_syntax,
        a_file_is_migrated_while_other_connections_use_it,
        a_migration_leaves_the_applications_tables_unchanged,
        a_migration_that_fails_changes_nothing,
    ],
}

/// The application's pool.
fn pool(db: &Db) -> &SqlitePool {
    let Db::Sqlite(file) = db else {
        unreachable!("these tests are for SQLite")
    };
    &file.pool
}

/// The migration scripts for these table formats.
fn scripts(db: &Db, versions: std::ops::RangeInclusive<u32>, table: &str) -> String {
    let scripts = outbox_tests::tables::scripts(db, table).into_iter();
    let chosen = scripts.filter(|script| versions.contains(&script.version));
    chosen
        .map(|script| format!("BEGIN;\n{}COMMIT;\n", script.sql))
        .collect()
}

/// A file with tables of format 2, which are STRICT.
async fn strict(db: &Db) -> Db {
    let strict = db.empty().await;
    strict.execute(&scripts(db, 1..=2, "outbox")).await;
    strict
}

const STRICT: &str = "SELECT count(*) FROM pragma_table_list WHERE strict";

async fn is_whole(db: &Db) {
    let found: String = sqlx::query_scalar("PRAGMA integrity_check")
        .fetch_one(pool(db))
        .await
        .expect("looks");
    assert_eq!(found, "ok");
}

async fn no_table_of_the_outbox_is_strict(db: Db) {
    assert_eq!(db.scalar(STRICT).await, 0);
    let strict = strict(&db).await;
    assert_eq!(strict.scalar(STRICT).await, 6);
    each!(strict, pool => outbox::migrate(pool).await).expect("migrates");
    assert_eq!(strict.scalar(STRICT).await, 0);
    is_whole(&db).await;
    is_whole(&strict).await;
    strict.remove().await;
}

/// Returns the name of each column of a table, with a valid value for it.
async fn columns(db: &Db, table: &str) -> Vec<(String, &'static str)> {
    let sql = format!("SELECT name, type FROM pragma_table_info('{table}')");
    let rows = sqlx::query(AssertSqlSafe(sql)).fetch_all(pool(db)).await;
    let rows = rows.expect("columns");
    let columns = rows.iter().map(|row| {
        let name: String = row.get(0);
        let fits = match (table, &*name, row.get(1)) {
            ("outbox", "id", _) => "'00000000-0000-4000-8000-000000000001'",
            ("outbox", "state", _) => "'pending'",
            ("outbox", "headers", _) => "NULL",
            (_, _, "INTEGER") => "7",
            _ => "'[]'",
        };
        (name, fits)
    });
    columns.collect()
}

/// Returns how a value is stored, or `None` if it is rejected.
async fn stored(
    db: &Db,
    table: &str,
    columns: &[(String, &str)],
    value: (&str, &str),
) -> Option<String> {
    let (column, value) = value;
    let names: Vec<_> = columns
        .iter()
        .map(|(name, _)| format!("\"{name}\""))
        .collect();
    let values: Vec<_> = columns.iter().map(|(_, fits)| *fits).collect();
    let sql = format!(
        "SAVEPOINT try; INSERT INTO {table} ({}) VALUES ({}); UPDATE {table} SET \"{column}\" = {value}",
        names.join(", "),
        values.join(", ")
    );
    let mut tx = pool(db).begin().await.expect("begins");
    sqlx::raw_sql(AssertSqlSafe(format!("DELETE FROM {table}")))
        .execute(&mut *tx)
        .await
        .expect("deletes");
    let taken = sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut *tx).await;
    if taken.is_err() {
        return None;
    }
    let sql = format!("SELECT typeof(\"{column}\") || ' ' || quote(\"{column}\") FROM {table}");
    let stored = sqlx::query_scalar(AssertSqlSafe(sql))
        .fetch_one(&mut *tx)
        .await;
    Some(stored.expect("it is there"))
}

async fn check_constraints_accept_the_same_values_as_strict_tables(db: Db) {
    const VALUES: [&str; 19] = [
        "NULL",
        "5",
        "5.0",
        "5.5",
        "'5'",
        "'5.0'",
        "' 5'",
        "'5.5'",
        "'1e3'",
        "'x'",
        "''",
        "x'35'",
        "x'5b5d'",
        "-1",
        "1e300",
        "9223372036854775807",
        "'9223372036854775808'",
        "'[]'",
        "'{}'",
    ];
    let strict = strict(&db).await;
    // Format 6 is the last one that has all the tables of format 2.
    let format_6 = db.empty().await;
    format_6.execute(&scripts(&db, 1..=6, "outbox")).await;
    let tables = [
        "outbox",
        "outbox_history",
        "outbox_relays",
        "outbox_paused",
        "outbox_duties",
        "outbox_discarded",
    ];
    for table in tables {
        let columns = columns(&strict, table).await;
        let renamed = |name: &str| name.replace("token", "fencing_token");
        let latest = columns.iter().map(|(name, fits)| (renamed(name), *fits));
        let mut latest: Vec<_> = latest.collect();
        if table == "outbox_discarded" {
            latest.push(("subscriber".to_owned(), "''"));
        }
        for (column, _) in &columns {
            let mut refused = 0;
            for value in VALUES {
                let before = stored(&strict, table, &columns, (column, value)).await;
                let now = stored(&format_6, table, &columns, (column, value)).await;
                assert_eq!(now, before, "{value} in {table}.{column}");
                if !["outbox_paused", "outbox_duties"].contains(&table) {
                    let now = stored(&db, table, &latest, (&renamed(column), value)).await;
                    assert_eq!(now, before, "{value} in {table}.{column} of format 9");
                }
                refused += usize::from(now.is_none());
            }
            assert!(refused > 0, "{table}.{column} refuses something");
        }
    }
    format_6.remove().await;
    strict.remove().await;
}

async fn the_columns_of_format_9_reject_values_of_another_type(db: Db) {
    const ID: &str = "'00000000-0000-4000-8000-000000000001'";
    let row = [("topic".to_owned(), "'a'"), ("payload".to_owned(), "'1'")];
    let mut in_lane = row.to_vec();
    in_lane.push(("lane".to_owned(), "1"));
    for (column, valid) in [
        ("subscriber", "'a'"),
        ("lane", "16"),
        ("blocked_key", "-1"),
        ("sealed", "1"),
        ("share", "16"),
        ("seq", "1"),
        ("claimed_by", ID),
        ("retry_at", "1"),
        ("message_id", ID),
        ("copies", "1"),
        ("subscribers_as_of", "1"),
        ("expires_from", "1"),
        ("expires_after_ms", "1"),
        ("on_expiry", "'delete'"),
        ("late_replacements", "1"),
        ("erased_at", "1"),
    ] {
        let row: &[(String, &str)] = match column {
            "blocked_key" => &in_lane,
            _ => &row,
        };
        let accepted = stored(&db, "outbox", row, (column, valid)).await;
        assert!(accepted.is_some(), "{valid} in {column}");
        let all = ["x'35'", "5.5", "'x'"];
        // Any text, and any number as text, is a value of the right type for `subscriber`.
        let invalid = if column == "subscriber" {
            &all[..1]
        } else {
            &all[..]
        };
        for &value in invalid {
            let accepted = stored(&db, "outbox", row, (column, value)).await;
            assert_eq!(accepted, None, "{value} in {column}");
        }
    }
}

/// SQLite parses every definition when it opens a file, including the triggers of the transition, which an INSERT also runs.
async fn the_definitions_use_no_recent_syntax(db: Db) {
    let file = strict(&db).await;
    each!(file, pool => outbox::migrate(pool).await).expect("migrates");
    for recent in ["->", "iif(", "unixepoch(", "RETURNING", "MATERIALIZED"] {
        let sql = format!("SELECT count(*) FROM sqlite_schema WHERE instr(sql, '{recent}') > 0");
        assert_eq!(file.scalar(&sql).await, 0, "{recent}");
    }
    file.remove().await;
}

/// The statements with which builds of format 2 publish and claim.
const PUBLISH: &str = "INSERT INTO \"main\".\"outbox\" (id, topic, version, payload, state, settled_at) \
    VALUES (?1, ?2, 1, '{\"name\":\"released\",\"number\":1}', 'pending', NULL) ON CONFLICT DO NOTHING RETURNING id";
const CLAIM: &str = "UPDATE \"main\".\"outbox\" SET state = 'processing', attempts = attempts + 1, unsettled = 1, \
    token = ?1, leased_until = 1 WHERE id IN (SELECT id FROM \"main\".\"outbox\" WHERE topic = ?2 AND version = 1 \
    AND state = 'pending' AND unsettled = 0 ORDER BY available_at, id LIMIT 1) AND state = 'pending' AND unsettled = 0 \
    RETURNING id";

async fn a_file_is_migrated_while_other_connections_use_it(db: Db) {
    let db = strict(&db).await;
    db.insert_tasks(TASK, 2_000).await;
    insert(&db, "dead", &[("state", "'dead'")]).await;
    let mut released = pool(&db).acquire().await.expect("connects");
    let mut work = async |may_claim: bool| {
        let id = uuid::Uuid::now_v7().to_string();
        let published = sqlx::query(PUBLISH).bind(id).bind(TASK);
        let published = published.fetch_all(&mut *released).await;
        assert_eq!(published.expect("publishes").len(), 1);
        let claim = sqlx::query(CLAIM).bind("token").bind(TASK);
        let claim = claim.fetch_all(&mut *released).await;
        if may_claim {
            assert_eq!(claim.expect("claims").len(), 1)
        } else {
            let error = claim.expect_err("the migration stops older relays");
            assert!(error.to_string().contains("token"), "{error}");
        }
    };
    work(true).await;
    let pages = "SELECT page_count - freelist_count FROM pragma_page_count, pragma_freelist_count";
    let rows = "SELECT sum(rowid * length(payload)) FROM outbox";
    let root = "SELECT rootpage FROM sqlite_schema WHERE name = 'outbox'";
    let pages_before = db.scalar(pages).await;
    let before = (db.scalar(root).await, db.scalar(rows).await);
    let other = db.another_pool(1).await;
    each!(other, pool => outbox::migrate(pool).await).expect("migrates");
    // The table is not copied. Only the new tables, the transition's triggers and a wider index take more pages.
    assert_eq!((db.scalar(root).await, db.scalar(rows).await), before);
    let added = db.scalar(pages).await - pages_before;
    assert!(added <= 36, "{added} pages were added to {pages_before}");
    assert_eq!(db.scalar(STRICT).await, 0);
    work(false).await;
    is_whole(&db).await;
    let counts = within(LONG, relay!(db, TASKS, Recorder::succeeding()).drain()).await;
    assert_eq!(counts.expect("drains").delivered, 2_002);
    work(false).await;
    drop(released);
    db.remove().await;
}

async fn a_migration_leaves_the_applications_tables_unchanged(db: Db) {
    let file = db.empty().await;
    file.execute(
        "CREATE TABLE outboxes (id INTEGER PRIMARY KEY, note TEXT) STRICT; CREATE INDEX outbox_notes ON outboxes (note); \
         CREATE TABLE \"outbox_mine\" (text TEXT /* STRICT */) STRICT; CREATE VIEW strict AS SELECT 'STRICT'",
    )
    .await;
    let schema = "SELECT group_concat(sql, ';') FROM (SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL \
        AND name NOT LIKE 'naïve-%' AND tbl_name NOT LIKE 'naïve-%' ORDER BY name)";
    let read = async || {
        sqlx::query_scalar::<_, String>(schema)
            .fetch_one(pool(&file))
            .await
            .expect("reads")
    };
    let before = read().await;
    // Apply the scripts by hand, as any tool could, one format after the other and with a custom table name.
    for versions in std::iter::once(1..=2).chain((3..=14).map(|version| version..=version)) {
        file.execute(&scripts(&db, versions, "naïve-Outbox")).await;
    }
    assert_eq!(read().await, before);
    assert_eq!(file.scalar(STRICT).await, 2);
    is_whole(&file).await;
    let outbox = file
        .outbox_builder()
        .table("naïve-Outbox")
        .build()
        .expect("an outbox");
    each!(file, pool => outbox.check(pool).await).expect("is complete");
    each!(file, pool => outbox.migrate(pool).await).expect("has nothing to do");
    file.publish_to(&outbox, &Task::named("there")).await;
    let drained = within(
        LONG,
        relay!(file, TASKS, Recorder::succeeding(); outbox(&outbox)).drain(),
    )
    .await;
    assert_eq!(drained.expect("drains").delivered, 1);
    // The table's owner can still alter it.
    file.execute("ALTER TABLE \"naïve-Outbox\" ADD COLUMN tenant TEXT; ALTER TABLE \"naïve-Outbox\" RENAME TO other")
        .await;
    is_whole(&file).await;
    file.remove().await;
}

async fn a_migration_that_fails_changes_nothing(db: Db) {
    let file = strict(&db).await;
    // This table makes the migration fail at its last step.
    file.execute("CREATE TABLE outbox_any_reader (id INTEGER)")
        .await;
    // Some of these runs get a connection on which an earlier one has failed.
    for _ in 0..20 {
        let error =
            each!(file, pool => outbox::migrate(pool).await).expect_err("there is such a table");
        assert!(
            error.to_string().contains("table \"outbox_any_reader\""),
            "{error}"
        );
    }
    assert_eq!(file.scalar(STRICT).await, 6);
    let writable = "SELECT writable_schema FROM pragma_writable_schema";
    for _ in 0..8 {
        assert_eq!(file.scalar(writable).await, 0);
    }
    is_whole(&file).await;
    file.execute("DROP TABLE outbox_any_reader").await;
    each!(file, pool => outbox::migrate(pool).await).expect("migrates");
    assert_eq!(file.scalar(STRICT).await, 0);
    file.publish(&Task::named("there")).await;
    file.remove().await;
}
