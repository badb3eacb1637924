//! Creates and drops indexes without blocking publishers. The `CONCURRENTLY` statements that do this manage their own transactions,
//! so they cannot be part of the migration's transaction.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _, PgConnection, Row as _,
    Transaction,
};

use super::{DEFAULT_SCHEMA, Postgres};
use crate::{Error, error::Context as _};

/// The migration to table format 3. Its header comment contains the statements for tables that are in use.
const SCRIPT: &str = outbox_migrations::POSTGRES.migrations[2].sql;

/// Prefixes of the statements to run before the migration, and of those to run once no older build is left.
const BEFORE: &str = "--> ";
const AFTER: &str = "--< ";

/// How long a statement may wait for transactions that started before it.
const PATIENCE: Duration = Duration::from_secs(10);

/// The shorter limit for statements that can be left to a later migration.
const LITTLE_PATIENCE: Duration = Duration::from_secs(1);

/// How often the migrator checks whether its statement is blocked, or retries the lock on index changes.
const LOOK: Duration = Duration::from_millis(100);

const MAKING: &str = "building the outbox's indexes";

/// Builds the migration's indexes concurrently, unless another migrator already has. The script would block publishers while it
/// builds them. Small tables are left to the script, which takes only milliseconds there and, unlike a concurrent build, does not
/// have to wait for every open transaction in the database.
pub(super) async fn make(store: &Postgres) -> Result<(), Error> {
    const WANTED: &str = r#"
SELECT pg_relation_size('"public"."outbox"') > 1024 * 1024
    AND (SELECT count(*) FROM pg_index WHERE indisvalid AND indexrelid IN (
        to_regclass('"public"."outbox_dedup_c"'), to_regclass('"public"."outbox_claim_c"'), to_regclass('"public"."outbox_lease_c"'),
        to_regclass('"public"."outbox_dead_route_c"'), to_regclass('"public"."outbox_delivered_c"'))) < 5"#;
    const CUT_OFF: &str = r#"
SELECT format('DROP INDEX CONCURRENTLY IF EXISTS %s', indexrelid::regclass) FROM pg_index
WHERE indrelid = '"public"."outbox"'::regclass AND NOT indisvalid AND indexrelid IN (
    to_regclass('"public"."outbox_dedup_c"'), to_regclass('"public"."outbox_claim_c"'), to_regclass('"public"."outbox_lease_c"'),
    to_regclass('"public"."outbox_dead_route_c"'), to_regclass('"public"."outbox_delivered_c"'))"#;
    let turn = turn(store).await?;
    let mut work = Work::begin(store, PATIENCE).await?;
    let cut_off = sqlx::raw_sql(AssertSqlSafe(rendered(store, CUT_OFF)));
    for row in cut_off.fetch_all(&mut work.foreman).await.context(MAKING)? {
        work.run(row.try_get(0).context(MAKING)?).await?;
    }
    if truth(&mut work.foreman, rendered(store, WANTED)).await? {
        for statement in statements(store, BEFORE) {
            work.run(&statement).await?;
        }
    }
    work.end().await;
    turn.rollback().await.context(MAKING)
}

/// Drops the indexes that only older builds use, once no such build is running. They are kept for at least an hour after the
/// migration, in case an older relay comes back. Relays report the table format that they support, but publishers do not, so the
/// index that older publishers use to find duplicates is kept for a week.
pub(super) async fn drop_old(store: &Postgres) -> Result<(), Error> {
    const OLD: &str = r#"
SELECT to_regclass('OLD') IS NOT NULL
    AND EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass('SECOND') AND indisvalid)
    AND NOT EXISTS (SELECT FROM "public"."outbox_relays"
        WHERE seen_at > statement_timestamp() - interval '5 minutes' AND coalesce(knows, 0) < 3)
    AND EXISTS (SELECT FROM "public"."outbox_history" WHERE version = 3 AND applied_at < statement_timestamp()
        - CASE 'OLD' WHEN '"public"."outbox_dedup"' THEN interval '7 days' ELSE interval '1 hour' END)"#;
    let mut old = Vec::new();
    for statement in statements(store, AFTER) {
        let Some((_, index)) = statement.rsplit_once(' ') else {
            continue;
        };
        let second = format!("{}_c\"", index.trim_end_matches('"'));
        let unused = rendered(store, OLD)
            .replace("'OLD'", &format!("'{index}'"))
            .replace("'SECOND'", &format!("'{second}'"));
        let pool = store.servers.pool().await.context(MAKING)?;
        let mut connection = pool.acquire().await.context(MAKING)?;
        if truth(&mut connection, unused).await? {
            old.push(statement);
        }
    }
    if old.is_empty() {
        return Ok(());
    }
    let turn = turn(store).await?;
    let mut work = Work::begin(store, LITTLE_PATIENCE).await?;
    for statement in old {
        work.run(&statement).await?;
    }
    work.end().await;
    turn.rollback().await.context(MAKING)
}

fn rendered(store: &Postgres, sql: &str) -> String {
    store.outbox.settings().table.render(sql, DEFAULT_SCHEMA)
}

/// Returns the statements in the script's header comment that have the prefix `mark`.
fn statements(store: &Postgres, mark: &str) -> Vec<String> {
    SCRIPT
        .lines()
        .filter_map(|line| line.strip_prefix(mark))
        .map(|statement| rendered(store, statement.trim_end_matches(';')))
        .collect()
}

/// Waits for the lock that lets only one migrator at a time change indexes. Two concurrent builds on one table would each wait for
/// the other's snapshot. For the same reason, a migrator polls for the lock instead of blocking in a statement, and the transaction
/// that holds the lock does nothing else.
async fn turn(store: &Postgres) -> Result<Transaction<'_, sqlx::Postgres>, Error> {
    const BEGIN: &str =
        "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = 0";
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
    patience: Duration,
}

impl Work {
    async fn begin(store: &Postgres, patience: Duration) -> Result<Self, Error> {
        let options = store.servers.choose().await.context(MAKING)?.options();
        let mut worker = options.connect().await.context(MAKING)?;
        if !store.outbox.settings().transaction_pooling {
            // The role's timeouts are meant for ordinary statements, not for index builds.
            let unlimited = "SET statement_timeout = 0; SET lock_timeout = 0";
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
            patience,
        })
    }

    /// Runs a statement with no time limit, but cancels it if other transactions block it for longer than `patience`.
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
            if waits_since.is_none_or(|since| since.elapsed() < self.patience) {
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
