//! Indexes that are made and dropped while publishers write: by statements that each take two transactions of their own.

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

/// The migration to version 3. Its comment has the statements for tables that are in use.
const SCRIPT: &str = outbox_migrations::POSTGRES.migrations[2].sql;

/// What stands before those that come first, and those that come once no older build runs.
const BEFORE: &str = "--> ";
const AFTER: &str = "--< ";

/// How long a statement waits for transactions that began before it.
const PATIENCE: Duration = Duration::from_secs(10);

/// The same for one that can as well be run another day.
const LITTLE_PATIENCE: Duration = Duration::from_secs(1);

/// How often the migrator looks whether a statement waits, or whether it is this migrator's turn.
const LOOK: Duration = Duration::from_millis(100);

const MAKING: &str = "making the outbox's indexes";

/// Makes the indexes that the script would make while publishers wait, unless another migrator has made them. In a small
/// table the script does it within milliseconds, and need not wait for every transaction of the database as this does.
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

/// Drops the indexes that only older builds use, once none of them runs: for an hour, one of them may come back. Relays say
/// what they know. Publishers don't: the index by which they find duplicates stays for a week.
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

/// The statements of the script's comment that are marked so.
fn statements(store: &Postgres, mark: &str) -> Vec<String> {
    SCRIPT
        .lines()
        .filter_map(|line| line.strip_prefix(mark))
        .map(|statement| rendered(store, statement.trim_end_matches(';')))
        .collect()
}

/// Waits until no other migrator makes indexes. Two of them on one table would wait for each other: each for the
/// other's snapshot. So no migrator waits inside of a statement, and the transaction that holds the lock does nothing else.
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

/// Two connections of their own: one works, the other looks whether it gets on.
struct Work {
    worker: PgConnection,
    foreman: PgConnection,
    /// The comment by which the worker's statements are known, through a pooler as well.
    mark: String,
    patience: Duration,
}

impl Work {
    async fn begin(store: &Postgres, patience: Duration) -> Result<Self, Error> {
        let options = store.servers.choose().await.context(MAKING)?.options();
        let mut worker = options.connect().await.context(MAKING)?;
        if !store.outbox.settings().transaction_pooling {
            // A role's limits are made for other statements.
            let unlimited = "SET statement_timeout = 0; SET lock_timeout = 0";
            worker.execute(unlimited).await.context(MAKING)?;
        }
        let mut foreman = options.connect().await.context(MAKING)?;
        let mark = rendered(store, r#"/* outbox::migrate of "public"."outbox" */ "#);
        // That of a migrator that died goes on without it.
        of_marked(&mut foreman, CANCELLED, &mark).await?;
        Ok(Self {
            worker,
            foreman,
            mark,
            patience,
        })
    }

    /// Runs a statement for as long as it takes, unless others keep it waiting.
    async fn run(&mut self, statement: &str) -> Result<(), Error> {
        // By this the caller tells that it is worth another try.
        const KEPT_WAITING: &str = "DO $$ BEGIN RAISE lock_not_available \
            USING MESSAGE = 'a transaction that began before is still open'; END $$";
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
        // Whatever they answer, they are gone.
        let _ = self.worker.close().await;
        let _ = self.foreman.close().await;
    }
}

/// Whether the worker's statement waits for another transaction.
const WAITING: &str = "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event_type = 'Lock'";

/// Whether there was one to be cancelled.
const CANCELLED: &str =
    "SELECT count(pg_cancel_backend(pid)) > 0 FROM pg_stat_activity WHERE state = 'active'";

/// Asks this of the sessions whose statement begins with the mark.
async fn of_marked(foreman: &mut PgConnection, sql: &str, mark: &str) -> Result<bool, Error> {
    let marked = format!(
        "{sql} AND datname = current_database() AND pid <> pg_backend_pid() AND starts_with(query, '{mark}')"
    );
    truth(foreman, marked).await
}

/// Asks by the simple protocol: it leaves no snapshot behind, for which the making of an index would wait, and a pooler
/// gives all of it to one session.
async fn truth(connection: &mut PgConnection, sql: String) -> Result<bool, Error> {
    let row = sqlx::raw_sql(AssertSqlSafe(sql)).fetch_one(connection);
    row.await.and_then(|row| row.try_get(0)).context(MAKING)
}
