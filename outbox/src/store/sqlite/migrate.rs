//! Applies the numbered SQL scripts from `migrations/sqlite`.
//!
//! An install or an upgrade is one transaction, which takes the file's write lock and then reads the history.

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _, SqliteConnection};

use super::{
    super::{
        Table,
        connecting::lent::Lent,
        interface::migrate::{
            Migrated, MigrationScript, Migrations, SWITCH, Version, decoded_too_early, is_due,
        },
        scripts::name_is_taken,
    },
    DEFAULT_SCHEMA, Sqlite,
};
use crate::{Error, error::Context as _};

const MIGRATIONS: Migrations = Migrations {
    render: |table, sql| table.render(sql, DEFAULT_SCHEMA),
    scripts: outbox_migrations::SQLITE,
    note: r#"INSERT INTO "main"."outbox_history" ("version", "min_reader") VALUES"#,
};

/// Returns the migration scripts. The script for table format 3 creates a temporary trigger that guards its history entry, so a
/// statement that drops the trigger is appended after that entry.
pub(super) fn scripts(table: &Table) -> Vec<MigrationScript> {
    const END: &str = "DROP TRIGGER temp.\"outbox_any_reader\";\n";
    let mut scripts = MIGRATIONS.rendered(table);
    for script in scripts.iter_mut().filter(|script| script.version == 3) {
        script.sql += &table.render(END, DEFAULT_SCHEMA);
    }
    scripts
}

pub(super) fn inbox_script(table: &Table) -> String {
    let script = MIGRATIONS.scripts.inbox;
    table.render(script, DEFAULT_SCHEMA)
}

pub(super) async fn migrate_inbox(store: &Sqlite) -> Result<(), Error> {
    const OPERATION: &str = "creating the inbox table";
    let table = &store.outbox.settings().table;
    // The script creates the index last. If that exists, there is no need to wait for the write lock.
    let index = sqlx::query("SELECT 1 FROM main.sqlite_schema WHERE name = ?1")
        .bind(format!("{}_inbox_at", table.name()));
    match index.fetch_optional(&store.pool).await.context(OPERATION)? {
        Some(_) => Ok(()),
        None => run(store, inbox_script(table)).await.context(OPERATION),
    }
}

/// Runs a script in one transaction, with the file's write lock.
async fn run(store: &Sqlite, script: String) -> Result<(), sqlx::Error> {
    let mut tx = store.pool.begin_with("BEGIN IMMEDIATE").await?;
    tx.execute(AssertSqlSafe(script)).await?;
    tx.commit().await
}

pub(super) async fn migrate(store: &Sqlite) -> Result<Migrated, Error> {
    // The connection must not return to the pool while it is editing table definitions.
    let mut connection = Lent::of(&store.pool).await.context(OPERATION)?;
    let migrated = migrate_on(store, &mut connection).await;
    if migrated.is_err() {
        // `RESET` also reloads the schema, in which the connection would keep the temporary trigger that was rolled back.
        let _ = connection.execute("PRAGMA writable_schema = RESET").await;
    }
    connection.back();
    migrated
}

const OPERATION: &str = "migrating the outbox's tables";

async fn migrate_on(store: &Sqlite, connection: &mut SqliteConnection) -> Result<Migrated, Error> {
    // SQLite allows one writer, so this waits for publishers and other migrators for up to the pool's busy timeout.
    let mut tx = connection
        .begin_with("BEGIN IMMEDIATE")
        .await
        .context(OPERATION)?;
    let known = history(store, &mut tx).await.context(OPERATION)?;
    let migrated = Migrated::of(&known)?;
    for sql in missing_scripts(&store.outbox.settings().table, &known) {
        match tx.execute(AssertSqlSafe(sql)).await {
            Err(sqlx::Error::Database(error))
                if known.is_empty() && error.message().contains("already") =>
            {
                return Err(name_is_taken(error.message()));
            }
            applied => applied.context(OPERATION)?,
        };
    }
    tx.commit().await.context(OPERATION)?;
    Ok(migrated)
}

/// Returns the SQL that brings tables with this history up to date.
fn missing_scripts(table: &Table, known: &[Version]) -> Vec<String> {
    const UNDO_DECODE: &str = r#"DROP VIEW IF EXISTS "main"."outbox_status"; DELETE FROM "main"."outbox_history" WHERE "version" = 9;"#;
    // If migration 3 was skipped, it must not add checks for later columns, so that all tables of one format are equal.
    const COLUMNS_OF_FORMAT_2: &str = "WHERE cid <= ifnull((SELECT cid FROM pragma_table_info(sqlite_master.name, 'main') \
        WHERE name IN ('settled_at', 'seen_at', 'discarded_at')), cid) ORDER BY cid";
    if known.is_empty() {
        return vec![table.render(outbox_migrations::SQLITE_INSTALL, DEFAULT_SCHEMA)];
    }
    let missing = scripts(table).into_iter().filter_map(|script| {
        is_due(known, script.version).then(|| match script.version {
            3 => script.sql.replace("ORDER BY cid", COLUMNS_OF_FORMAT_2),
            SWITCH if decoded_too_early(known) => {
                table.render(UNDO_DECODE, DEFAULT_SCHEMA) + &script.sql
            }
            _ => script.sql,
        })
    });
    missing.collect()
}

pub(super) async fn versions(store: &Sqlite) -> Result<Vec<Version>, Error> {
    const OPERATION: &str = "checking the outbox's tables";
    let mut tx = store.pool.begin().await.context(OPERATION)?;
    history(store, &mut tx).await.context(OPERATION)
}

pub(super) async fn tables(store: &Sqlite) -> Result<Vec<(String, bool)>, Error> {
    let existing = sqlx::query_scalar("SELECT name FROM main.sqlite_schema").fetch_all(&store.pool);
    let existing: Vec<String> = existing.await.context("checking the outbox's tables")?;
    let tables = crate::store::Privilege::on_each_table()
        .into_iter()
        .map(|privilege| {
            let name = privilege
                .table
                .replacen("outbox", store.outbox.settings().table.name(), 1);
            let is_missing = !existing
                .iter()
                .any(|other| other.eq_ignore_ascii_case(&name));
            (name, is_missing)
        });
    Ok(tables.collect())
}

async fn history(store: &Sqlite, tx: &mut SqliteConnection) -> Result<Vec<Version>, sqlx::Error> {
    let table = &store.outbox.settings().table;
    let name = table.render(r#""outbox_history""#, DEFAULT_SCHEMA);
    let there = sqlx::query(
        "SELECT EXISTS (SELECT 1 FROM main.sqlite_schema WHERE type = 'table' AND name = ?1)",
    )
    .bind(name.trim_matches('"').to_owned())
    .fetch_one(&mut *tx)
    .await?;
    if !there.try_get::<bool, _>(0)? {
        return Ok(Vec::new());
    }
    let sql = table.render(
        r#"SELECT version, min_reader FROM "main"."outbox_history" ORDER BY version"#,
        DEFAULT_SCHEMA,
    );
    let rows = sqlx::query(AssertSqlSafe(sql)).fetch_all(&mut *tx).await?;
    rows.iter()
        .map(|row| {
            Ok(Version {
                version: row.try_get(0)?,
                min_reader: row.try_get(1)?,
            })
        })
        .collect()
}
