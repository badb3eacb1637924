//! Applies the numbered SQL scripts from `migrations/sqlite`, in one transaction.

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _, SqliteConnection};

use super::{
    super::{
        Table,
        lent::Lent,
        migrate::{LATEST, MigrationScript, Migrations, Version, compatible},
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
pub(super) fn scripts(table: &Table, is_new: bool) -> Vec<MigrationScript> {
    const END: &str = "DROP TRIGGER temp.\"outbox_any_reader\";\n";
    let mut scripts = MIGRATIONS.rendered(table, is_new);
    for script in scripts.iter_mut().filter(|script| script.version == 3) {
        script.sql += &table.render(END, DEFAULT_SCHEMA);
    }
    scripts
}

pub(super) fn transition_end_script(table: &Table) -> String {
    MIGRATIONS.transition_end(table)
}

pub(super) fn down_script(table: &Table) -> String {
    MIGRATIONS.down(table)
}

pub(super) fn inbox_script(table: &Table) -> String {
    let script = MIGRATIONS.scripts.inbox;
    table.render(script, DEFAULT_SCHEMA)
}

pub(super) async fn migrate_inbox(store: &Sqlite) -> Result<(), Error> {
    let script = inbox_script(&store.outbox.settings().table);
    run(store, script).await.context("creating the inbox table")
}

pub(super) async fn end_transition(store: &Sqlite) -> Result<(), Error> {
    let script = transition_end_script(&store.outbox.settings().table);
    run(store, script).await.context("ending the transition")
}

/// Runs a script in one transaction, with the file's write lock.
async fn run(store: &Sqlite, script: String) -> Result<(), sqlx::Error> {
    let mut tx = store.pool.begin_with("BEGIN IMMEDIATE").await?;
    tx.execute(AssertSqlSafe(script)).await?;
    tx.commit().await
}

pub(super) async fn migrate(store: &Sqlite) -> Result<(), Error> {
    // The connection must not return to the pool while it is editing table definitions.
    let mut connection = Lent::of(&store.pool).await.context(OPERATION)?;
    let migrated = migrate_on(store, &mut connection).await;
    if migrated.is_err() {
        let _ = connection.execute("PRAGMA writable_schema = OFF").await;
    }
    connection.back();
    migrated
}

const OPERATION: &str = "migrating the outbox's tables";

async fn migrate_on(store: &Sqlite, connection: &mut SqliteConnection) -> Result<(), Error> {
    let table = &store.outbox.settings().table;
    // SQLite allows one writer, so a second migrator waits here for up to the pool's busy timeout.
    let mut tx = connection
        .begin_with("BEGIN IMMEDIATE")
        .await
        .context(OPERATION)?;
    let known = history(store, &mut tx).await.context(OPERATION)?;
    if known.iter().any(|step| step.version >= LATEST) {
        // The tables are up to date or newer than this build, so there is nothing to apply.
        return compatible(&known);
    }
    let newest = known.iter().map(|step| step.version).max().unwrap_or(0);
    for script in scripts(table, newest == 0) {
        if script.version > newest.unsigned_abs() {
            tx.execute(AssertSqlSafe(script.sql))
                .await
                .context(OPERATION)?;
        }
    }
    tx.commit().await.context(OPERATION)
}

pub(super) async fn versions(store: &Sqlite) -> Result<Vec<Version>, Error> {
    const OPERATION: &str = "checking the outbox's tables";
    let mut tx = store.pool.begin().await.context(OPERATION)?;
    history(store, &mut tx).await.context(OPERATION)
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
