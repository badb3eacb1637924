//! Applies the numbered SQL scripts from `migrations/postgres`.
//!
//! New tables are created in one transaction. Existing tables are upgraded in steps, so that publishers only ever wait for a short
//! transaction. Each step takes the migration lock and reads the history again, so any migrator can continue the work of another.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use sqlx::{AssertSqlSafe, Executor as _, PgConnection, Row as _, Transaction};
use uuid::Uuid;

use super::{
    super::{
        Table,
        migrate::{
            DECODE, LATEST, MigrationScript, Migrations, SWITCH, Version, compatible,
            complete_format, decoded_too_early, is_applied, is_due,
        },
        scripts::name_is_taken,
        sql::block,
    },
    DEFAULT_SCHEMA, Postgres, Signals, indexes,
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

/// Undoes a decoding that ran before the switch. In the scripts for a new database, it also dropped a column.
const UNDO_DECODE: &str = r#"DROP VIEW "public"."outbox_status";
    ALTER TABLE "public"."outbox" ADD COLUMN IF NOT EXISTS "token" uuid;
    DELETE FROM "public"."outbox_history" WHERE "version" = 9"#;

/// The number of rows that one transaction of the decoding reads.
const CHUNK: i64 = 2_000;

/// Starts the migration's transaction. `lock_timeout` limits the wait for another migrator.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; \
    SET LOCAL lock_timeout = '2s'; SET LOCAL statement_timeout = '10min'; \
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

pub(super) async fn migrate(store: &Postgres) -> Result<(), Error> {
    let known = versions(store).await?;
    let found = complete_format(&known);
    if (1..BYTES).contains(&found) && !is_applied(&known, SWITCH) {
        indexes::build(store, BYTES).await.map_err(kept_waiting)?;
    }
    if (1..SWITCH).contains(&found) {
        patiently(|| apply(store, SWITCH - 1)).await?;
        indexes::build(store, SWITCH).await.map_err(kept_waiting)?;
        patiently(|| apply(store, SWITCH)).await?;
    }
    if (1..DECODE).contains(&found) {
        // An interrupted migration starts over, but only reads the rows that it has decoded.
        let mut next = Some(Uuid::nil());
        while let Some(after) = next {
            next = patiently(|| decode(store, after)).await?;
        }
    }
    patiently(|| apply(store, LATEST)).await
}

pub(super) async fn end_transition(store: &Postgres) -> Result<(), Error> {
    patiently(|| try_to_end_transition(store)).await
}

/// Repeats a step while other sessions block it.
async fn patiently<T, F: Future<Output = Result<T, Error>>>(
    step: impl Fn() -> F,
) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        match step().await {
            Err(error) if error.is_retryable() && began.elapsed() < PATIENCE => {}
            done => return done.map_err(kept_waiting),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn kept_waiting(error: Error) -> Error {
    match error.is_retryable() {
        true => error.while_doing(KEPT_WAITING),
        false => error,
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

/// Applies the missing scripts up to format `last`, in one transaction.
async fn apply(store: &Postgres, last: i32) -> Result<(), Error> {
    let table = &store.outbox.settings().table;
    let mut tx = lock(store).await.context(MIGRATING)?;
    let known = history(store, &mut tx).await.context(MIGRATING)?;
    let found = complete_format(&known);
    if found >= last {
        tx.rollback().await.context(MIGRATING)?;
        return match found >= LATEST {
            true => compatible(&known),
            false => Ok(()),
        };
    }
    if known.is_empty() {
        install(table, &mut tx).await?;
        return tx.commit().await.context(MIGRATING);
    }
    if (1..SWITCH).contains(&found) {
        let stop = AssertSqlSafe(render(table, STOP_AUTOVACUUM));
        tx.execute(stop).await.context(MIGRATING)?;
    }
    tx.execute(SHORT_WAITS).await.context(MIGRATING)?;
    for script in MIGRATIONS.rendered(table, false) {
        let version = script.version.cast_signed();
        if version > last || !is_due(&known, version) {
            continue;
        }
        let mut steps = match version {
            BYTES if is_applied(&known, SWITCH) => vec![render(table, BYTES_AFTER_THE_SWITCH)],
            SWITCH if decoded_too_early(&known) => vec![render(table, UNDO_DECODE), script.sql],
            _ => vec![script.sql],
        };
        steps.extend(protection(table, script.version..=script.version));
        for sql in steps {
            tx.execute(AssertSqlSafe(sql)).await.context(MIGRATING)?;
        }
    }
    tx.commit().await.context(MIGRATING)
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

/// Decodes one chunk of rows. Returns the id after which the next chunk begins, unless this one was the last.
async fn decode(store: &Postgres, after: Uuid) -> Result<Option<Uuid>, Error> {
    const DECODING: &str = "decoding the outbox's rows";
    // The commit of the last migration also makes the chunks durable.
    const SETTINGS: &str = "SET LOCAL synchronous_commit = off; SET LOCAL jit = off; \
        SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off";
    let mut tx = lock(store).await.context(DECODING)?;
    let mut last = None;
    if complete_format(&history(store, &mut tx).await.context(DECODING)?) < DECODE {
        tx.execute(SETTINGS).await.context(DECODING)?;
        let table = &store.outbox.settings().table;
        let sql = render(table, block!("sql/migrate.sql", decode));
        let chunk = sqlx::query_scalar::<_, Uuid>(AssertSqlSafe(sql))
            .persistent(false)
            .bind(after)
            .bind(CHUNK);
        last = chunk.fetch_all(&mut *tx).await.context(DECODING)?.pop();
    }
    tx.commit().await.context(DECODING)?;
    Ok(last)
}

async fn try_to_end_transition(store: &Postgres) -> Result<(), Error> {
    const ENDING: &str = "ending the transition";
    let table = &store.outbox.settings().table;
    let mut tx = lock(store).await.context(ENDING)?;
    let end = MIGRATIONS.transition_end(table);
    for sql in [render(table, STOP_AUTOVACUUM), SHORT_WAITS.to_owned(), end] {
        tx.execute(AssertSqlSafe(sql)).await.context(ENDING)?;
    }
    tx.commit().await.context(ENDING)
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

fn create_schema(schema: &str) -> String {
    format!("CREATE SCHEMA IF NOT EXISTS \"{schema}\";\n")
}

/// Returns the scripts for running by hand. If a schema is configured, the first script creates it.
pub(super) fn scripts(table: &Table, is_new: bool) -> Vec<MigrationScript> {
    let mut scripts = MIGRATIONS.rendered(table, is_new);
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
