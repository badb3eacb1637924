//! Applies the numbered SQL scripts from `migrations/sqlite`.
//!
//! New tables are created in one transaction. Existing tables are upgraded in steps, because every publisher waits while a step has
//! the file's write lock. Each step reads the history again, so any migrator can continue the work of another.

use std::time::{Duration, Instant};

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _, SqliteConnection};

use super::{
    super::{
        Table,
        lent::Lent,
        migrate::{
            DECODE, LATEST, MigrationScript, Migrations, SWITCH, Version, compatible,
            complete_format, decoded_too_early, is_due,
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

/// The number of rows that one transaction of the decoding reads.
const CHUNK: i64 = 2_000;

/// A publisher that waits for the write lock tries again at intervals of up to 100 ms, so a longer pause lets it in.
const PAUSE: Duration = Duration::from_millis(110);

/// The migration pauses once its steps have held the write lock for this long.
const BETWEEN_PAUSES: Duration = Duration::from_millis(100);

async fn migrate_on(store: &Sqlite, connection: &mut SqliteConnection) -> Result<(), Error> {
    let known = history(store, connection).await.context(OPERATION)?;
    if complete_format(&known) >= LATEST {
        // There is nothing to apply, so do not wait for the write lock.
        return compatible(&known);
    }
    let mut steps = Steps {
        store,
        connection,
        paused_at: Instant::now(),
    };
    if (1..DECODE).contains(&complete_format(&known)) {
        steps.apply(SWITCH - 1).await?;
        for statement in statements(store, SWITCH) {
            if statement.contains(" INDEX IF NOT EXISTS ") {
                steps.prepare(SWITCH, statement).await?;
            }
        }
        steps.apply(SWITCH).await?;
        steps.decode().await?;
    }
    steps.apply(LATEST).await
}

/// Returns the SQL that brings tables with this history up to format `last`.
fn missing_scripts(table: &Table, known: &[Version], last: i32) -> Vec<String> {
    const UNDO_DECODE: &str = r#"DROP VIEW IF EXISTS "main"."outbox_status"; DELETE FROM "main"."outbox_history" WHERE "version" = 9;"#;
    // If migration 3 was skipped, it must not add checks for later columns, which the way back could not drop then.
    const COLUMNS_OF_FORMAT_2: &str = "WHERE cid <= ifnull((SELECT cid FROM pragma_table_info(sqlite_master.name, 'main') \
        WHERE name IN ('settled_at', 'seen_at', 'discarded_at')), cid) ORDER BY cid";
    if known.is_empty() {
        return vec![table.render(outbox_migrations::SQLITE_INSTALL, DEFAULT_SCHEMA)];
    }
    let missing = scripts(table, false).into_iter().filter_map(|script| {
        let version = script.version.cast_signed();
        (version <= last && is_due(known, version)).then(|| match version {
            3 => script.sql.replace("ORDER BY cid", COLUMNS_OF_FORMAT_2),
            SWITCH if decoded_too_early(known) => {
                table.render(UNDO_DECODE, DEFAULT_SCHEMA) + &script.sql
            }
            _ => script.sql,
        })
    });
    missing.collect()
}

/// Splits a migration at the ends of its statements. The parts keep their comments, and a trigger is not one part.
fn statements(store: &Sqlite, version: i32) -> Vec<String> {
    let migrations = MIGRATIONS.scripts.migrations.iter();
    let sql = migrations.filter(|migration| migration.version == version);
    let table = &store.outbox.settings().table;
    sql.flat_map(|migration| migration.sql.split(";\n"))
        .map(|statement| table.render(statement, DEFAULT_SCHEMA))
        .collect()
}

/// Runs the transactions of one migration.
struct Steps<'a> {
    store: &'a Sqlite,
    connection: &'a mut SqliteConnection,
    paused_at: Instant,
}

impl Steps<'_> {
    /// Applies the missing scripts up to format `last`.
    async fn apply(&mut self, last: i32) -> Result<(), Error> {
        let table = &self.store.outbox.settings().table;
        let mut is_new = false;
        let applied = self.step(|known| {
            is_new = known.is_empty();
            missing_scripts(table, known, last)
        });
        let known = match applied.await {
            Err(sqlx::Error::Database(error)) if is_new && error.message().contains("already") => {
                return Err(name_is_taken(error.message()));
            }
            applied => applied.context(OPERATION)?,
        };
        // The tables may be newer than this build.
        match complete_format(&known) >= LATEST {
            true => compatible(&known),
            false => Ok(()),
        }
    }

    /// Runs a statement of migration `version` ahead of it, unless another migrator has applied that migration.
    async fn prepare(&mut self, version: i32, statement: String) -> Result<(), Error> {
        let needed = |known: &[Version]| {
            Vec::from_iter((complete_format(known) == version - 1).then_some(statement))
        };
        self.step(needed).await.map(drop).context(OPERATION)
    }

    /// Runs the decoding script's UPDATE for one range of rows at a time. A decoded row no longer matches, so an interrupted run loses
    /// only one chunk. Rows that are published meanwhile are decoded by the trigger.
    async fn decode(&mut self) -> Result<(), Error> {
        const NEXT: &str = r#"SELECT max(number), (SELECT max(rowid) FROM "main"."outbox")
            FROM (SELECT rowid AS number FROM "main"."outbox" WHERE rowid > ?1 ORDER BY rowid LIMIT ?2)"#;
        let table = &self.store.outbox.settings().table;
        let update = statements(self.store, DECODE).swap_remove(0);
        let mut after = 0;
        let mut end = None;
        loop {
            let next = sqlx::query_as(AssertSqlSafe(table.render(NEXT, DEFAULT_SCHEMA)));
            let next = next
                .bind(after)
                .bind(CHUNK)
                .fetch_one(&mut *self.connection);
            let (last, newest): (Option<i64>, Option<i64>) = next.await.context(OPERATION)?;
            end = end.or(newest);
            let Some(last) = last.filter(|_| Some(after) < end) else {
                return Ok(());
            };
            let chunk = format!("{update} AND rowid > {after} AND rowid <= {last}");
            self.prepare(DECODE, chunk).await?;
            after = last;
        }
    }

    /// Runs the SQL that `sql` returns for the tables' history, in one transaction. Returns the history from before that SQL.
    async fn step(
        &mut self,
        sql: impl FnOnce(&[Version]) -> Vec<String>,
    ) -> Result<Vec<Version>, sqlx::Error> {
        if self.paused_at.elapsed() >= BETWEEN_PAUSES {
            tokio::time::sleep(PAUSE).await;
            self.paused_at = Instant::now();
        }
        // SQLite allows one writer, so this waits for publishers and other migrators for up to the pool's busy timeout.
        let mut tx = self.connection.begin_with("BEGIN IMMEDIATE").await?;
        let known = history(self.store, &mut tx).await?;
        for sql in sql(&known) {
            tx.execute(AssertSqlSafe(sql)).await?;
        }
        tx.commit().await.map(|()| known)
    }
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
        .map(|it| {
            let name = it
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
