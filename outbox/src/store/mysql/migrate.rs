//! Applies the numbered SQL scripts from `migrations/mysql`, one migrator at a time.
//!
//! MySQL commits each DDL statement separately. So every statement is safe to repeat, and the history is written last: an
//! interrupted migration starts again from its beginning.

use outbox_migrations::{MYSQL, MYSQL_INSTALL, Scripts};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, MySqlConnection, Row as _};

use super::{
    super::{
        Table,
        interface::migrate::{
            Migrated, MigrationScript, Migrations, SWITCH, Version, complete_format,
            decoded_too_early, is_due,
        },
        scripts::name_is_taken,
    },
    Mysql, code,
    privileges::role,
    rendered,
    version::Server,
};
use crate::{
    Error,
    error::{Context as _, Kind},
};

const MIGRATIONS: Migrations = Migrations {
    render: rendered_script,
    scripts: MYSQL,
    note: "INSERT IGNORE INTO `outbox_history` (`version`, `min_reader`) VALUES",
};

const OPERATION: &str = "migrating the outbox's tables";

/// At REPEATABLE READ, decoding would lock the gaps between rows, into which publishers insert.
///
/// With `NO_ZERO_DATE`, which is a default, early versions of MySQL 8.0 refuse to alter a table that has an expression as the default of
/// a `DATETIME` column.
const SETTINGS: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED; \
    SET SESSION autocommit = 1, sql_mode = REPLACE(REPLACE(@@SESSION.sql_mode, 'TRADITIONAL', ''), 'NO_ZERO_DATE', '')";

/// How many seconds each attempt of a statement waits for a lock. Publishers queue behind a statement that waits for the table, so the
/// first attempts give up early. Together they wait as long as `LOCK` does.
const LOCK_WAITS: [u32; 4] = [1, 2, 3, 4];

/// One lock per outbox. It belongs to the migrator's dedicated session, and is released when that session ends.
const LOCK: &str =
    "SELECT GET_LOCK(CONCAT('outbox ', SHA2(CONCAT(IFNULL(?, DATABASE()), '.', ?), 224)), 10)";

/// Divides `transition_start.sql` into the part that tries the account's privileges, and the part that creates the trigger.
const SWITCH_RUNS_HERE: &str = "-- Migration 8 runs here.\n";

pub(super) async fn migrate(store: &Mysql) -> Result<Migrated, Error> {
    let table = &store.outbox.settings().table;
    let mut connection = locked(store).await?;
    let known = history(table, &mut connection).await.context(OPERATION)?;
    let migrated = Migrated::of(&known)?;
    if migrated == Migrated::UpToDate {
        return Ok(migrated);
    }
    let columns = columns(table, &mut connection).await.context(OPERATION)?;
    let has = |name: &str| columns.iter().any(|column| column == name);
    if !columns.is_empty() && !has("unsettled") {
        return Err(name_is_taken(&format!(
            "table `{}` already exists",
            table.name()
        )));
    }
    // Without a history, the column `token` shows that migration 1 was interrupted.
    if known.is_empty() && !has("token") {
        run(table, &mut connection, &install_script(table)).await?;
    } else {
        upgrade(table, &mut connection, &known).await?;
    }
    connection.close().await.context(OPERATION)?;
    Ok(migrated)
}

/// Applies the migrations that the history lacks.
async fn upgrade(
    table: &Table,
    connection: &mut MySqlConnection,
    known: &[Version],
) -> Result<(), Error> {
    // An install of version 0.1.0 can have stopped at the switch. Such tables have no trigger, and with a binary log, MariaDB demands
    // SUPER even to drop one that does not exist.
    let has_no_trigger =
        complete_format(known) == SWITCH && !has_transition(table, connection).await?;
    if decoded_too_early(known) {
        let undo = "DELETE FROM `outbox_history` WHERE `version` = 9";
        run(table, connection, &rendered(table, undo)).await?;
    }
    for MigrationScript { version, mut sql } in scripts(table) {
        if !is_due(known, version) {
            continue;
        }
        if has_no_trigger {
            sql = sql.replace("\nDROP TRIGGER ", "\n-- DROP TRIGGER ");
        }
        run(table, connection, &sql).await?;
    }
    Ok(())
}

/// Lists the columns of the table that has the message table's name.
async fn columns(
    table: &Table,
    connection: &mut MySqlConnection,
) -> Result<Vec<String>, sqlx::Error> {
    const COLUMNS: &str = "SELECT CAST(column_name AS CHAR) FROM information_schema.columns
        WHERE table_schema = DATABASE() AND table_name = 'outbox'";
    let query = sqlx::query_scalar(AssertSqlSafe(rendered_script(table, COLUMNS)));
    query.fetch_all(connection).await
}

/// Opens a dedicated session, and takes the migrator's lock.
async fn locked(store: &Mysql) -> Result<MySqlConnection, Error> {
    let table = &store.outbox.settings().table;
    if store.pool.is_closed() {
        return Err(sqlx::Error::PoolClosed).context(OPERATION);
    }
    let mut connection = store.pool.connect().await.context(OPERATION)?;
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
    Ok(connection)
}

async fn has_transition(table: &Table, connection: &mut MySqlConnection) -> Result<bool, Error> {
    let sql = "SELECT 1 FROM `outbox_settings` WHERE name = 'transition'";
    let query = sqlx::query(AssertSqlSafe(rendered(table, sql)));
    let row = query.fetch_optional(connection).await.context(OPERATION)?;
    Ok(row.is_some())
}

/// Runs a script, and starts it again if one of its statements does not get a lock in time.
async fn run(table: &Table, connection: &mut MySqlConnection, sql: &str) -> Result<(), Error> {
    for seconds in LOCK_WAITS {
        let attempt = format!(
            "ROLLBACK; SET SESSION lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds};\n{sql}"
        );
        let Err(error) = connection.execute(AssertSqlSafe(attempt)).await else {
            return Ok(());
        };
        match code(&error) {
            // ER_LOCK_WAIT_TIMEOUT, ER_LOCK_DEADLOCK
            Some(1205 | 1213) => {}
            // ER_TABLEACCESS_DENIED_ERROR, ER_BINLOG_CREATE_ROUTINE_NEED_SUPER
            Some(1142 | 1419) => return Err(denied(table, connection, &error).await?),
            _ => return Err(error).context(OPERATION),
        }
    }
    Err(Error::new(Kind::Busy(
        "migrating the outbox's tables, which an open transaction has blocked for 10 s",
    )))
}

/// Builds the error for a missing privilege, which says what to grant.
async fn denied(
    table: &Table,
    connection: &mut MySqlConnection,
    error: &sqlx::Error,
) -> Result<Error, Error> {
    let role = role(connection).await.context(OPERATION)?;
    if code(error) == Some(1419) {
        return Ok(Error::config(format!(
            "the upgrade of the outbox's tables needs a trigger, which {role} may not create or drop while the server writes a \
             binary log (error 1419); run `SET GLOBAL log_bin_trust_function_creators = ON` or `GRANT SUPER ON *.* TO {role}`, \
             and try again"
        )));
    }
    let row = sqlx::query("SELECT CAST(IFNULL(?, DATABASE()) AS CHAR)")
        .bind(table.schema().map(str::to_owned))
        .fetch_one(connection)
        .await;
    let schema: String = row.and_then(|row| row.try_get(0)).context(OPERATION)?;
    let refusal = error
        .as_database_error()
        .map_or("", |error| error.message());
    Ok(Error::config(format!(
        "{role} lacks a privilege to migrate the outbox's tables ({refusal}); run \
         GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, REFERENCES, CREATE VIEW, TRIGGER ON `{schema}`.* TO {role}; \
         and try again (only an upgrade needs TRIGGER)"
    )))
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
    let start = MYSQL.transition_start;
    let (trial, transition_start) = start.split_once(SWITCH_RUNS_HERE).unwrap_or(("", start));
    let migrations = Migrations {
        scripts: Scripts {
            transition_start,
            ..MYSQL
        },
        ..MIGRATIONS
    };
    let mut scripts = migrations.rendered(table);
    for script in &mut scripts {
        if script.version == SWITCH {
            script.sql.insert_str(0, &rendered_script(table, trial));
        }
    }
    if let Some(first) = scripts.first_mut() {
        first.sql.insert_str(0, &create_schema(table));
    }
    scripts
}

pub(super) fn install_script(table: &Table) -> String {
    create_schema(table) + &rendered_script(table, MYSQL_INSTALL)
}

fn create_schema(table: &Table) -> String {
    let create = |schema| format!("CREATE DATABASE IF NOT EXISTS `{schema}`;\n");
    table.schema().map(create).unwrap_or_default()
}

/// Like [`rendered`], but also substitutes the names with which a script searches `information_schema`.
pub(super) fn rendered_script(table: &Table, sql: &str) -> String {
    let schema = table.schema().map(|schema| format!("'{schema}'"));
    let configured = format!(
        "table_schema = {} AND table_name = '{}",
        schema.as_deref().unwrap_or("DATABASE()"),
        table.name()
    );
    let default = "table_schema = DATABASE() AND table_name = 'outbox";
    rendered(table, sql).replace(default, &configured)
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
