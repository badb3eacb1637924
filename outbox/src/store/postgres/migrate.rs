//! Applies the numbered SQL scripts from `migrations/postgres`, in one transaction and under one lock.

use std::time::{Duration, Instant};

use sqlx::{AssertSqlSafe, Executor as _, PgConnection, Row as _};

use super::{
    super::{
        Table,
        migrate::{LATEST, MigrationScript, Migrations, Version, compatible},
    },
    DEFAULT_SCHEMA, Postgres, indexes,
};
use crate::{Error, error::Context as _};

const MIGRATIONS: Migrations = Migrations {
    render: |table, sql| table.render(sql, DEFAULT_SCHEMA),
    scripts: outbox_migrations::POSTGRES,
    note: r#"INSERT INTO "public"."outbox_history" ("version", "min_reader") VALUES"#,
};

/// Starts the migration's transaction. `lock_timeout` limits the wait for another migrator.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; \
    SET LOCAL lock_timeout = '2s'; SET LOCAL statement_timeout = '10min'; \
    SET LOCAL idle_in_transaction_session_timeout = '1min'";

/// While the migration waits for a table lock, later statements queue behind it, including those of publishers. So the migration
/// waits only briefly, and then retries.
const SHORT_WAITS: &str = "SET LOCAL lock_timeout = '300ms'";

/// How long to keep retrying a migration that other sessions block.
const PATIENCE: Duration = Duration::from_secs(10);

/// The pause between retries, which lets other sessions proceed.
const PAUSE: Duration = Duration::from_millis(500);

/// One lock per outbox. It is transaction-scoped, so that it works through a pooler and cannot be leaked.
const LOCK: &str = "SELECT pg_advisory_xact_lock(hashtext('outbox migration'), hashtext($1))";

const KEPT_WAITING: &str = "migrating the outbox's tables, which another migrator or an open \
    transaction has blocked for 10 s (find it in pg_stat_activity)";

pub(super) async fn migrate(store: &Postgres) -> Result<(), Error> {
    let newest = versions(store).await?.iter().map(|step| step.version).max();
    match newest {
        Some(newest) if newest < LATEST => match indexes::make(store).await {
            Err(error) if error.is_retryable() => return Err(error.while_doing(KEPT_WAITING)),
            made => made?,
        },
        _ => {}
    }
    let began = Instant::now();
    loop {
        match attempt(store).await {
            Err(error) if error.is_retryable() && began.elapsed() < PATIENCE => {
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) if error.is_retryable() => {
                return Err(error.while_doing(KEPT_WAITING));
            }
            Err(error) => return Err(error),
            Ok(()) => break,
        }
    }
    // If the role lacks the privilege or the drop is blocked, the next migration tries again.
    let _ = indexes::drop_old(store).await;
    Ok(())
}

async fn attempt(store: &Postgres) -> Result<(), Error> {
    const OPERATION: &str = "migrating the outbox's tables";
    let table = &store.outbox.settings().table;
    let mut tx = store.servers.begin(BEGIN).await.context(OPERATION)?;
    sqlx::query(LOCK)
        .persistent(false)
        .bind(table.render(r#""public"."outbox""#, DEFAULT_SCHEMA))
        .execute(&mut *tx)
        .await
        .context(OPERATION)?;
    let known = history(store, &mut tx).await.context(OPERATION)?;
    if known.iter().any(|step| step.version >= LATEST) {
        // The tables are up to date or newer than this build, so there is nothing to apply.
        return compatible(&known);
    }
    tx.execute(SHORT_WAITS).await.context(OPERATION)?;
    if let Some(schema) = table.schema() {
        let there: bool =
            sqlx::query("SELECT EXISTS (SELECT FROM pg_catalog.pg_namespace WHERE nspname = $1)")
                .persistent(false)
                .bind(schema)
                .fetch_one(&mut *tx)
                .await
                .and_then(|row| row.try_get(0))
                .context(OPERATION)?;
        if !there {
            tx.execute(AssertSqlSafe(create_schema(schema)))
                .await
                .context(OPERATION)?;
        }
    }
    let newest = known.iter().map(|step| step.version).max().unwrap_or(0);
    for script in MIGRATIONS.rendered(table) {
        if script.version > newest.unsigned_abs() {
            tx.execute(AssertSqlSafe(script.sql))
                .await
                .context(OPERATION)?;
        }
    }
    tx.commit().await.context(OPERATION)
}

pub(super) fn inbox_script(table: &Table) -> String {
    let script = MIGRATIONS.scripts.inbox;
    table.render(script, DEFAULT_SCHEMA)
}

/// Takes the migration lock, because creating the same table concurrently would fail.
pub(super) async fn migrate_inbox(store: &Postgres) -> Result<(), Error> {
    const OPERATION: &str = "creating the inbox table";
    let table = &store.outbox.settings().table;
    let mut tx = store.servers.begin(BEGIN).await.context(OPERATION)?;
    let lock = sqlx::query(LOCK)
        .persistent(false)
        .bind(table.render(r#""public"."outbox""#, DEFAULT_SCHEMA));
    lock.execute(&mut *tx).await.context(OPERATION)?;
    let made = tx.execute(AssertSqlSafe(inbox_script(table))).await;
    made.context(OPERATION)?;
    tx.commit().await.context(OPERATION)
}

fn create_schema(schema: &str) -> String {
    format!("CREATE SCHEMA IF NOT EXISTS \"{schema}\";\n")
}

/// Returns the scripts for running by hand. If a schema is configured, the first script creates it.
pub(super) fn scripts(table: &Table) -> Vec<MigrationScript> {
    let mut scripts = MIGRATIONS.rendered(table);
    if let (Some(schema), Some(first)) = (table.schema(), scripts.first_mut()) {
        first.sql.insert_str(0, &create_schema(schema));
    }
    scripts
}

pub(super) async fn versions(store: &Postgres) -> Result<Vec<Version>, Error> {
    const OPERATION: &str = "checking the outbox's tables";
    let mut tx = super::begin(&store.servers).await.context(OPERATION)?;
    history(store, &mut tx).await.context(OPERATION)
}

async fn history(store: &Postgres, tx: &mut PgConnection) -> Result<Vec<Version>, sqlx::Error> {
    let table = &store.outbox.settings().table;
    let name = table.render(r#""public"."outbox_history""#, DEFAULT_SCHEMA);
    // Selecting from a table refreshes the session's catalog cache, so that it sees tables created by other sessions.
    let there = sqlx::query("SELECT to_regclass($1) IS NOT NULL FROM pg_catalog.pg_class LIMIT 1")
        .persistent(false)
        .bind(name)
        .fetch_one(&mut *tx)
        .await?;
    if !there.try_get::<bool, _>(0)? {
        return Ok(Vec::new());
    }
    let sql = table.render(
        r#"SELECT version, min_reader FROM "public"."outbox_history" ORDER BY version"#,
        DEFAULT_SCHEMA,
    );
    let rows = sqlx::query(AssertSqlSafe(sql))
        .persistent(false)
        .fetch_all(&mut *tx)
        .await?;
    rows.iter()
        .map(|row| {
            Ok(Version {
                version: row.try_get(0)?,
                min_reader: row.try_get(1)?,
            })
        })
        .collect()
}
