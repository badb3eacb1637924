//! Applies the numbered SQL scripts from `migrations/mysql`, one migrator at a time.
//!
//! MySQL commits each DDL statement separately. So every statement is safe to repeat, and the history is written last: an
//! interrupted migration starts again from its beginning.

use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _, MySqlConnection, Row as _,
};

use super::{
    super::{
        Table,
        migrate::{LATEST, MigrationScript, Migrations, Version, compatible},
    },
    Mysql, rendered,
    version::Server,
};
use crate::{
    Error,
    error::{Context as _, Kind},
};

const MIGRATIONS: Migrations = Migrations {
    render: rendered,
    scripts: outbox_migrations::MYSQL,
    note: "INSERT IGNORE INTO `outbox_history` (`version`, `min_reader`) VALUES",
};

const OPERATION: &str = "migrating the outbox's tables";

/// Limits the wait for a table lock. `LOCK` has the same limit for the wait for another migrator.
const SETTINGS: &str = "SET SESSION lock_wait_timeout = 10";

/// One lock per outbox. It belongs to the migrator's dedicated session, and is released when that session ends.
const LOCK: &str =
    "SELECT GET_LOCK(CONCAT('outbox ', SHA2(CONCAT(IFNULL(?, DATABASE()), '.', ?), 224)), 10)";

pub(super) async fn migrate(store: &Mysql) -> Result<(), Error> {
    let table = &store.outbox.settings().table;
    if store.pool.is_closed() {
        return Err(sqlx::Error::PoolClosed).context(OPERATION);
    }
    let options = store.pool.connect_options();
    let mut connection = options.connect().await.context(OPERATION)?;
    Server::of(&mut connection).await?;
    connection.execute(SETTINGS).await.context(OPERATION)?;
    let row = sqlx::query(LOCK)
        .bind(table.schema().map(str::to_owned))
        .bind(table.name().to_owned())
        .fetch_one(&mut connection)
        .await;
    let locked: Option<i64> = row.and_then(|row| row.try_get(0)).context(OPERATION)?;
    if locked != Some(1) {
        return Err(Error::new(Kind::Busy(
            "migrating the outbox's tables, which another migrator has blocked for 10 s",
        )));
    }
    let known = history(table, &mut connection).await.context(OPERATION)?;
    if known.iter().any(|step| step.version >= LATEST) {
        // The tables are up to date or newer than this build, so there is nothing to apply.
        return compatible(&known);
    }
    let newest = known.iter().map(|step| step.version).max().unwrap_or(0);
    for script in scripts(table) {
        if script.version > newest.unsigned_abs() {
            connection
                .execute(AssertSqlSafe(script.sql))
                .await
                .context(OPERATION)?;
        }
    }
    connection.close().await.context(OPERATION)
}

pub(super) fn inbox_script(table: &Table) -> String {
    rendered(table, MIGRATIONS.scripts.inbox)
}

pub(super) async fn migrate_inbox(store: &Mysql) -> Result<(), Error> {
    const OPERATION: &str = "creating the inbox table";
    let mut connection = store.lend().await.context(OPERATION)?;
    let script = inbox_script(&store.outbox.settings().table);
    let made = connection.execute(AssertSqlSafe(script)).await;
    connection.back();
    made.map(drop).context(OPERATION)
}

/// Returns the migration scripts. If a schema is configured, the first script creates it, as a database.
pub(super) fn scripts(table: &Table) -> Vec<MigrationScript> {
    let mut scripts = MIGRATIONS.rendered(table);
    if let (Some(schema), Some(first)) = (table.schema(), scripts.first_mut()) {
        first
            .sql
            .insert_str(0, &format!("CREATE DATABASE IF NOT EXISTS `{schema}`;\n"));
    }
    scripts
}

pub(super) async fn versions(store: &Mysql) -> Result<Vec<Version>, Error> {
    const OPERATION: &str = "checking the outbox's tables";
    let mut connection = store.lend().await.context(OPERATION)?;
    Server::of(&mut connection).await?;
    let history = history(&store.outbox.settings().table, &mut connection).await;
    connection.back();
    history.context(OPERATION)
}

async fn history(
    table: &Table,
    connection: &mut MySqlConnection,
) -> Result<Vec<Version>, sqlx::Error> {
    let there = sqlx::query(
        "SELECT EXISTS (SELECT 1 FROM information_schema.tables
         WHERE table_schema = IFNULL(?, DATABASE()) AND table_name = ?)",
    )
    .bind(table.schema().map(str::to_owned))
    .bind(format!("{}_history", table.name()))
    .fetch_one(&mut *connection)
    .await?;
    if !there.try_get::<bool, _>(0)? {
        return Ok(Vec::new());
    }
    let sql = "SELECT version, min_reader FROM `outbox_history` ORDER BY version";
    let rows = sqlx::query(AssertSqlSafe(rendered(table, sql)))
        .fetch_all(connection)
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
