//! Builds indexes without blocking publishers. The `CONCURRENTLY` statements that do this manage their own transactions, so they
//! cannot be part of the migration's transaction.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _, PgConnection, Row as _,
    Transaction,
};

use super::{super::migrate::SWITCH, DEFAULT_SCHEMA, Postgres, migrate::MIGRATIONS};
use crate::{Error, error::Context as _};

/// Marks the statements in a script's comments that prepare a large table for the script.
const BEFORE: &str = "--> ";

/// How long a statement may wait for transactions that started before it.
const PATIENCE: Duration = Duration::from_secs(10);

/// How often the migrator checks whether its statement is blocked, or retries the lock on index changes.
const LOOK: Duration = Duration::from_millis(100);

const MAKING: &str = "building the outbox's indexes";

/// Builds the indexes of a migration concurrently, unless another migrator has applied it. The script would block publishers while it
/// builds them. Small tables are left to the script, which takes only milliseconds there and, unlike a concurrent build, does not
/// have to wait for every open transaction in the database.
pub(super) async fn build(store: &Postgres, version: i32) -> Result<(), Error> {
    const IS_LARGE: &str = r#"SELECT pg_relation_size('"public"."outbox"') > 1024 * 1024"#;
    const APPLIED: &str = r#"SELECT version FROM "public"."outbox_history""#;
    let turn = turn(store).await?;
    let mut work = Work::begin(store).await?;
    let is_due = format!("SELECT {version} NOT IN ({})", rendered(store, APPLIED));
    if truth(&mut work.foreman, is_due).await? {
        let statements = statements(store, &mut work.foreman, version).await?;
        for statement in &statements {
            let Some(name) = index_name(statement) else {
                continue;
            };
            let index = rendered(store, &format!(r#""public".{name}"#));
            let is_interrupted = format!(
                "SELECT EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass('{index}') AND NOT indisvalid)"
            );
            if truth(&mut work.foreman, is_interrupted).await? {
                let drop = format!("DROP INDEX CONCURRENTLY IF EXISTS {index}");
                work.run(&drop).await?;
            }
        }
        if truth(&mut work.foreman, rendered(store, IS_LARGE)).await? {
            for statement in statements {
                work.run(&rendered(store, statement)).await?;
            }
        }
    }
    work.end().await;
    turn.rollback().await.context(MAKING)
}

fn rendered(store: &Postgres, sql: &str) -> String {
    store.outbox.settings().table.render(sql, DEFAULT_SCHEMA)
}

/// Returns the statements that prepare the table for a migration, written for the default names.
async fn statements(
    store: &Postgres,
    connection: &mut PgConnection,
    version: i32,
) -> Result<Vec<&'static str>, Error> {
    // Only then do publishers of format 2 need an index of their own during the transition.
    const HAS_OTHER_COLLATION: &str = r#"
SELECT collname <> 'C' FROM pg_attribute JOIN pg_collation ON pg_collation.oid = attcollation
WHERE attrelid = '"public"."outbox"'::regclass AND attname = 'dedup_key'"#;
    let mut migrations = MIGRATIONS.scripts.migrations.into_iter();
    let migration = migrations.find(|migration| migration.version == version);
    let mut scripts: Vec<_> = migration.iter().map(|migration| migration.sql).collect();
    if version == SWITCH && truth(connection, rendered(store, HAS_OTHER_COLLATION)).await? {
        scripts.push(MIGRATIONS.scripts.transition_start);
    }
    let lines = scripts.into_iter().flat_map(str::lines);
    let marked = lines.filter_map(|line| line.strip_prefix(BEFORE));
    Ok(marked.map(|line| line.trim_end_matches(';')).collect())
}

/// The quoted name of the index that a statement creates.
fn index_name(statement: &str) -> Option<&str> {
    let (_, rest) = statement.split_once("INDEX CONCURRENTLY IF NOT EXISTS ")?;
    rest.split(' ').next()
}

/// Waits for the lock that lets only one migrator at a time change indexes. Two concurrent builds on one table would each wait for
/// the other's snapshot. For the same reason, a migrator polls for the lock instead of blocking in a statement, and the transaction
/// that holds the lock does nothing else.
async fn turn(store: &Postgres) -> Result<Transaction<'_, sqlx::Postgres>, Error> {
    const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = 0; \
        SELECT set_config(name, '0', true) FROM pg_settings WHERE name = 'transaction_timeout'";
    const TRY: &str = r#"SELECT pg_try_advisory_xact_lock(hashtext('outbox indexes'), hashtext('"public"."outbox"'))"#;
    loop {
        let mut tx = store.servers.begin(BEGIN).await.context(MAKING)?;
        if truth(&mut tx, rendered(store, TRY)).await? {
            return Ok(tx);
        }
        tx.rollback().await.context(MAKING)?;
        tokio::time::sleep(LOOK).await;
    }
}

/// Two dedicated connections: `worker` runs the statements, and `foreman` checks whether they are blocked.
struct Work {
    worker: PgConnection,
    foreman: PgConnection,
    /// An SQL comment that identifies the worker's statements in `pg_stat_activity`, even through a pooler.
    mark: String,
}

impl Work {
    async fn begin(store: &Postgres) -> Result<Self, Error> {
        let options = store.servers.choose().await.context(MAKING)?.options();
        let mut worker = options.connect().await.context(MAKING)?;
        if !store.outbox.settings().transaction_pooling {
            // The role's timeouts are meant for ordinary statements, not for index builds. The last one exists since Postgres 17.
            let unlimited = "SET statement_timeout = 0; SET lock_timeout = 0; \
                SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'transaction_timeout'";
            worker.execute(unlimited).await.context(MAKING)?;
        }
        let mut foreman = options.connect().await.context(MAKING)?;
        let mark = rendered(store, r#"/* outbox::migrate of "public"."outbox" */ "#);
        // Cancel any statement left by a crashed migrator, because the server keeps running it.
        of_marked(&mut foreman, CANCELLED, &mark).await?;
        Ok(Self {
            worker,
            foreman,
            mark,
        })
    }

    /// Runs a statement with no time limit, but cancels it if other transactions block it for longer than [`PATIENCE`].
    async fn run(&mut self, statement: &str) -> Result<(), Error> {
        // This error code shows the caller that the failure is retryable.
        const KEPT_WAITING: &str = "DO $$ BEGIN RAISE lock_not_available \
            USING MESSAGE = 'the index change is blocked by an older transaction that is still open'; END $$";
        let statement = AssertSqlSafe(format!("{}{statement}", self.mark));
        let mut running = pin!(sqlx::raw_sql(statement).execute(&mut self.worker));
        let mut waits_since = None;
        loop {
            if let Ok(done) = tokio::time::timeout(LOOK, &mut running).await {
                return done.map(drop).context(MAKING);
            }
            let waits = of_marked(&mut self.foreman, WAITING, &self.mark).await?;
            waits_since = waits.then(|| waits_since.unwrap_or_else(Instant::now));
            if waits_since.is_none_or(|since| since.elapsed() < PATIENCE) {
                continue;
            }
            of_marked(&mut self.foreman, CANCELLED, &self.mark).await?;
            if running.await.is_err() {
                self.foreman.execute(KEPT_WAITING).await.context(MAKING)?;
            }
            return Ok(());
        }
    }

    async fn end(self) {
        // The connections are gone even if closing them fails.
        let _ = self.worker.close().await;
        let _ = self.foreman.close().await;
    }
}

/// Checks whether the worker's statement is waiting for another transaction.
const WAITING: &str = "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event_type = 'Lock'";

/// Cancels the worker's statement, and returns whether there was one.
const CANCELLED: &str =
    "SELECT count(pg_cancel_backend(pid)) > 0 FROM pg_stat_activity WHERE state = 'active'";

/// Runs `sql`, restricted to the sessions whose current statement starts with `mark`.
async fn of_marked(foreman: &mut PgConnection, sql: &str, mark: &str) -> Result<bool, Error> {
    let marked = format!(
        "{sql} AND datname = current_database() AND pid <> pg_backend_pid() AND starts_with(query, '{mark}')"
    );
    truth(foreman, marked).await
}

/// Runs a query that returns a boolean. It uses the simple query protocol, which leaves no snapshot open for an index build to wait
/// for, and which a pooler sends to a single session.
async fn truth(connection: &mut PgConnection, sql: String) -> Result<bool, Error> {
    let row = sqlx::raw_sql(AssertSqlSafe(sql)).fetch_one(connection);
    row.await.and_then(|row| row.try_get(0)).context(MAKING)
}
