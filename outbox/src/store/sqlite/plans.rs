//! Tests that SQLite's query plans depend neither on the table statistics nor on the values of parameters.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use sqlx::{AssertSqlSafe, Connection as _, Row as _, SqliteConnection, SqlitePool};

use super::{DEFAULT_SCHEMA, claim, listed, publish, settle, subscribers};
use crate::store::{
    Table,
    sql::{blocks, expand_for_sqlite, find},
};

/// Returns the query plan of each statement.
async fn plans(file: &str, statements: &[Arc<str>]) -> BTreeMap<Arc<str>, Vec<String>> {
    // The statistics are read when a connection opens.
    let mut connection = SqliteConnection::connect(file).await.expect("connects");
    let mut plans = BTreeMap::new();
    for sql in statements {
        let explain = AssertSqlSafe(format!("EXPLAIN QUERY PLAN {sql}"));
        let steps = sqlx::query(explain).fetch_all(&mut connection).await;
        let steps = steps.unwrap_or_else(|error| panic!("{error}: {sql}"));
        let steps = steps.iter().map(|row| row.get("detail")).collect();
        plans.insert(Arc::clone(sql), steps);
    }
    plans
}

/// Creates all tables in this folder. Returns the URL and a pool.
async fn migrated(folder: &tempfile::TempDir) -> (String, SqlitePool) {
    let file = format!("sqlite://{}?mode=rwc", folder.path().join("db").display());
    let pool = SqlitePool::connect(&file).await.expect("connects");
    crate::Outbox::default()
        .migrate(&pool)
        .await
        .expect("migrates");
    let inbox = crate::Outbox::default().migrate_inbox(&pool).await;
    inbox.expect("creates the inbox");
    (file, pool)
}

fn statements() -> Vec<Arc<str>> {
    let statements = RefCell::new(Vec::new());
    let render = |sql: &str| -> Arc<str> {
        let sql = expand_for_sqlite(sql);
        let sql = Table::default().render(&sql, DEFAULT_SCHEMA).into();
        statements.borrow_mut().push(Arc::clone(&sql));
        sql
    };
    publish::Statements::new(render, false);
    claim::Statements::new(render);
    listed::Statements::new(render);
    settle::Statements::new(render);
    subscribers::Statements::new(render);
    for file in [
        include_str!("sql/blocked.sql"),
        include_str!("sql/cancel.sql"),
        include_str!("sql/lanes.sql"),
        include_str!("sql/purge.sql"),
        include_str!("sql/register.sql"),
        include_str!("sql/retry.sql"),
        include_str!("sql/sources.sql"),
    ] {
        for (_, sql) in blocks(file) {
            render(sql);
        }
    }
    let (parts, dead_letters): (Vec<_>, Vec<_>) =
        blocks(include_str!("sql/dead_letters.sql")).partition(|(name, _)| name.starts_with("by_"));
    for (_, sql) in dead_letters {
        for (_, part) in &parts {
            render(&sql.replace("<<letters>>", part));
        }
    }
    for name in ["stats", "failing"] {
        let walk = find(include_str!("sql/routes.sql"), "walk");
        render(&format!(
            "{walk}\n{}",
            find(include_str!("sql/stats.sql"), name)
        ));
    }
    let statements = statements.take();
    assert!(statements.len() > 30);
    statements
}

#[cfg(feature = "rusqlite-0_43")]
#[tokio::test]
async fn no_statement_is_compiled_again_when_it_runs() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    migrated(&folder).await;
    let connection = rusqlite_0_43::Connection::open(folder.path().join("db")).expect("opens");
    let others = [
        include_str!("sql/groups.sql"),
        include_str!("sql/outages.sql"),
        include_str!("sql/overview.sql"),
        include_str!("sql/pauses.sql"),
        include_str!("sql/received_ids.sql"),
        include_str!("sql/schedules.sql"),
        include_str!("sql/topics.sql"),
        include_str!("sql/traffic.sql"),
    ];
    let others = others.into_iter().flat_map(blocks);
    for sql in others
        .map(|(_, sql)| expand_for_sqlite(sql).into())
        .chain(statements())
    {
        let mut statement = connection
            .prepare(&sql)
            .unwrap_or_else(|error| panic!("{error}: {sql}"));
        for parameter in 1..=statement.parameter_count() {
            statement
                .raw_bind_parameter(parameter, "[]")
                .expect("binds");
        }
        // The values make no sense, but a statement is compiled before it can fail.
        let _ = statement.raw_query().next();
        assert_eq!(
            statement.get_status(rusqlite_0_43::StatementStatus::RePrepare),
            0,
            "{sql}"
        );
    }
}

#[tokio::test]
async fn no_plan_depends_on_statistics() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (file, pool) = migrated(&folder).await;
    let statements = statements();
    let without = plans(&file, &statements).await;
    for (sql, steps) in &without {
        let scans = steps.iter().any(|step| step.ends_with("SCAN main.outbox"));
        assert!(!scans, "{sql}: {steps:#?}");
    }
    let indexes = "SELECT l.name, (SELECT count(*) FROM pragma_index_info(l.name)) AS columns \
                   FROM pragma_index_list('outbox') AS l";
    let indexes = sqlx::query(indexes)
        .fetch_all(&pool)
        .await
        .expect("indexes");
    sqlx::raw_sql("ANALYZE")
        .execute(&pool)
        .await
        .expect("creates sqlite_stat1");
    // First pretend that every index has one row. Then give each index in turn many rows, and the others one.
    for many in 0..=indexes.len() {
        sqlx::raw_sql("DELETE FROM sqlite_stat1")
            .execute(&pool)
            .await
            .expect("clears the statistics");
        for (n, index) in indexes.iter().enumerate() {
            let rows = if n + 1 == many { "1000000" } else { "1" };
            let columns = usize::try_from(index.get::<i64, _>(1)).expect("a small column count");
            sqlx::query("INSERT INTO sqlite_stat1 (tbl, idx, stat) VALUES ('outbox', ?, ?)")
                .bind(index.get::<String, _>(0))
                .bind(format!("{rows}{}", format!(" {rows}").repeat(columns)))
                .execute(&pool)
                .await
                .expect("stores the fake statistics");
        }
        let with = plans(&file, &statements).await;
        for (sql, steps) in &without {
            assert_eq!(&with[sql], steps, "{many}: {sql}");
        }
    }
}
