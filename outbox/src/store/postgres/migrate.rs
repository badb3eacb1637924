//! Applies the numbered SQL scripts from `migrations/postgres`.
//!
//! An install or an upgrade is one transaction, which takes the migration lock and then reads the history.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use sqlx::{AssertSqlSafe, Executor as _, PgConnection, Row as _, Transaction};

use super::{
    super::{
        Table,
        interface::migrate::{
            Migrated, Migrations, SWITCH, Version, decoded_too_early, is_applied, is_due,
        },
        scripts::name_is_taken,
        sql::block,
    },
    DEFAULT_SCHEMA, Postgres, Signals,
    scripts::protection,
};
use crate::{Error, error::Context as _};

pub(super) const MIGRATIONS: Migrations = Migrations {
    render,
    scripts: outbox_migrations::POSTGRES,
    note: r#"INSERT INTO "public"."outbox_history" ("version", "min_reader") VALUES"#,
};

/// The migration that makes the indexes compare topics and dedup keys as bytes.
const BYTES: i32 = 3;

/// Replaces that migration if it was skipped and the switch was not. The switch has built the indexes that are needed.
const BYTES_AFTER_THE_SWITCH: &str = r#"ALTER TABLE "public"."outbox_relays" ADD COLUMN IF NOT EXISTS "knows" integer;
    INSERT INTO "public"."outbox_history" ("version", "min_reader") VALUES (3, 1)"#;

/// Undoes a decoding that ran before the switch. That script may also have dropped a column.
const UNDO_DECODE: &str = r#"DROP VIEW "public"."outbox_status";
    ALTER TABLE "public"."outbox" ADD COLUMN IF NOT EXISTS "token" uuid;
    DELETE FROM "public"."outbox_history" WHERE "version" = 9"#;

/// Starts the migration's transaction. `lock_timeout` limits the wait for another migrator. A statement has no time limit, because
/// its duration depends on the size of the tables.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; \
    SET LOCAL lock_timeout = '2s'; SET LOCAL statement_timeout = 0; \
    SET LOCAL idle_in_transaction_session_timeout = '1min'";

/// While the migration waits for a table lock, later statements queue behind it, including those of publishers. So the migration
/// waits only briefly, and then retries.
const SHORT_WAITS: &str = "SET LOCAL lock_timeout = '300ms'";

/// Postgres cancels an autovacuum only for a session that has waited for it for a second, which is longer than [`SHORT_WAITS`]. This
/// lock conflicts with autovacuum but not with publishers, so the migration can wait for it longer.
const STOP_AUTOVACUUM: &str = r#"LOCK TABLE "public"."outbox" IN SHARE UPDATE EXCLUSIVE MODE"#;

/// How long to keep retrying a migration that other sessions block.
const PATIENCE: Duration = Duration::from_secs(10);

/// The pause between retries, which lets other sessions proceed.
const PAUSE: Duration = Duration::from_millis(500);

/// One lock per outbox. It is transaction-scoped, so that it works through a pooler and cannot be leaked.
const LOCK: &str = "SELECT pg_advisory_xact_lock(hashtext('outbox migration'), hashtext($1))";

const MIGRATING: &str = "migrating the outbox's tables";

const KEPT_WAITING: &str = "migrating the outbox's tables, which another migrator or an open \
    transaction has blocked for 10 s (find it in pg_stat_activity)";

/// Substitutes the table's names, and its lock and channel for notifications.
pub(super) fn render(table: &Table, sql: &str) -> String {
    let default = Signals::of(&Table::default()).notify();
    let sql = table.render(sql, DEFAULT_SCHEMA);
    sql.replace(&default, &Signals::of(table).notify())
}

/// Tries again while other sessions block the migration.
pub(super) async fn migrate(store: &Postgres) -> Result<Migrated, Error> {
    let began = Instant::now();
    loop {
        match apply(store).await {
            Err(error) if error.is_retryable() && began.elapsed() < PATIENCE => {}
            Err(error) if error.is_retryable() => return Err(error.while_doing(KEPT_WAITING)),
            done => return done,
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Begins a transaction that holds the migration lock.
async fn lock(store: &Postgres) -> Result<Transaction<'static, sqlx::Postgres>, sqlx::Error> {
    let table = &store.outbox.settings().table;
    let mut tx = store.servers.begin(BEGIN).await?;
    let lock = sqlx::query(LOCK)
        .persistent(false)
        .bind(table.render(r#""public"."outbox""#, DEFAULT_SCHEMA));
    lock.execute(&mut *tx).await?;
    Ok(tx)
}

async fn apply(store: &Postgres) -> Result<Migrated, Error> {
    let table = &store.outbox.settings().table;
    let mut tx = lock(store).await.context(MIGRATING)?;
    let known = history(store, &mut tx).await.context(MIGRATING)?;
    let migrated = Migrated::of(&known)?;
    match migrated {
        Migrated::Created => install(table, &mut tx).await?,
        Migrated::Upgraded { .. } => upgrade(table, &mut tx, &known).await.context(MIGRATING)?,
        Migrated::UpToDate => {}
    }
    tx.commit().await.context(MIGRATING)?;
    Ok(migrated)
}

/// Applies the migrations that the history lacks.
async fn upgrade(
    table: &Table,
    tx: &mut PgConnection,
    known: &[Version],
) -> Result<(), sqlx::Error> {
    tx.execute(AssertSqlSafe(render(table, STOP_AUTOVACUUM)))
        .await?;
    tx.execute(SHORT_WAITS).await?;
    let scripts = MIGRATIONS.rendered(table).into_iter();
    for script in scripts.filter(|script| is_due(known, script.version)) {
        let mut steps = match script.version {
            BYTES if is_applied(known, SWITCH) => vec![render(table, BYTES_AFTER_THE_SWITCH)],
            SWITCH if decoded_too_early(known) => vec![render(table, UNDO_DECODE), script.sql],
            _ => vec![script.sql],
        };
        steps.extend(protection(table, script.version.unsigned_abs()));
        for sql in steps {
            tx.execute(AssertSqlSafe(sql)).await?;
        }
    }
    Ok(())
}

async fn install(table: &Table, tx: &mut PgConnection) -> Result<(), Error> {
    const DUPLICATE_TABLE: &str = "42P07";
    let sql = render(table, outbox_migrations::POSTGRES_INSTALL);
    match tx.execute(AssertSqlSafe(sql)).await {
        Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(DUPLICATE_TABLE) => {
            Err(name_is_taken(error.message()))
        }
        installed => installed.map(drop).context(MIGRATING),
    }
}

/// Fails if there are subscribers, and a publication has the table's inserts without a row filter on `subscriber`.
pub(super) async fn check_capture(store: &Postgres) -> Result<(), Error> {
    const OPERATION: &str = "checking the publications of the outbox's table";
    let table = &store.outbox.settings().table;
    let schema = table.schema().unwrap_or(DEFAULT_SCHEMA);
    let sql: Arc<str> = block!("sql/migrate.sql", unfiltered_publications).into();
    let unfiltered = |column: &'static str| {
        let query = super::query(&store.outbox, &sql)
            .bind(schema.to_owned())
            .bind(table.name().to_owned())
            .bind(column);
        async move {
            let rows = store.run(query).await.context(OPERATION)?;
            let names: Result<Vec<String>, sqlx::Error> =
                rows.iter().map(|row| row.try_get(0)).collect();
            Ok::<_, Error>(names.context(OPERATION)?.join("`, `"))
        }
    };
    let names = unfiltered("source").await?;
    if !names.is_empty() {
        let topics = store.admin.topics().await.context(OPERATION)?;
        if topics.values().any(|topic| topic.is_received) {
            return Err(Error::config(format!(
                "the publication `{names}` also has the messages that were received from sources; if you use it for change data \
                 capture, give it `publish = 'insert'` and the row filter `WHERE (subscriber = '' AND source IS NULL)`, or make its \
                 reader skip rows that have a source"
            )));
        }
    }
    let names = unfiltered("subscriber").await?;
    if names.is_empty()
        || store
            .admin
            .subscribers()
            .await
            .context(OPERATION)?
            .is_empty()
    {
        return Ok(());
    }
    Err(Error::config(format!(
        "the publication `{names}` also has the subscribers' copies of each message, under the message's topic; if you use it for \
         change data capture, give it `publish = 'insert'` and the row filter `WHERE (subscriber = '')`, or make \
         its reader skip rows that have a subscriber"
    )))
}

/// A comment for the statements of plain SQL, which mentions the function that replaces them.
pub(super) fn publish_function(table: &Table) -> String {
    const COMMENT: &str = r#"-- Or call this function, which validates the message, inserts it, wakes the relays, and returns the id:
-- SELECT "public"."outbox_publish"('orders.placed', '{"order": 42}', key => '42')
"#;
    render(table, COMMENT)
}

pub(super) fn inbox_script(table: &Table) -> String {
    let script = MIGRATIONS.scripts.inbox;
    table.render(script, DEFAULT_SCHEMA)
}

/// Takes the migration lock, because creating the same table concurrently would fail.
pub(super) async fn migrate_inbox(store: &Postgres) -> Result<(), Error> {
    const OPERATION: &str = "creating the inbox table";
    let table = &store.outbox.settings().table;
    let mut tx = lock(store).await.context(OPERATION)?;
    let made = tx.execute(AssertSqlSafe(inbox_script(table))).await;
    made.context(OPERATION)?;
    tx.commit().await.context(OPERATION)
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
