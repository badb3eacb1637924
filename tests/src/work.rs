//! Counts what a server does, which unlike a time does not depend on the machine's load.

use crate::Db;

/// The statements that a server has run, and the pages that they have read from its cache or its disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct Work {
    /// Includes those that begin and end transactions.
    pub statements: i64,
    /// A page counts each time that it is read.
    pub pages: i64,
}

impl Db {
    /// Runs a future, and counts the server's work in the meantime. Postgres counts for this database. MariaDB counts for the whole
    /// server, which must have no other clients. SQLite counts nothing.
    pub async fn work_of<T>(&self, action: impl Future<Output = T>) -> (Work, T) {
        if let Self::Postgres(_) = self {
            self.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
                .await;
        }
        let before = self.work().await;
        let result = action.await;
        let after = self.work().await;
        let work = Work {
            statements: after.statements - before.statements,
            pages: after.pages - before.pages,
        };
        (work, result)
    }

    /// Adds up the status counters of a MySQL or MariaDB server whose names match this `LIKE` pattern. They count the work of all
    /// clients, so the test needs a server of its own.
    pub async fn status(&self, names: &str) -> i64 {
        self.scalar(&format!(
            "SELECT CAST(SUM(variable_value) AS SIGNED) \
             FROM /*!80001 performance_schema.global_status */ /*M! information_schema.global_status */ \
             WHERE variable_name LIKE '{names}'"
        ))
        .await
    }

    async fn work(&self) -> Work {
        let counts = match self {
            Self::Postgres(_) => {
                "SELECT unnest(ARRAY[coalesce(sum(shared_blks_hit + shared_blks_read), 0), coalesce(sum(calls), 0)])::bigint \
                 FROM pg_stat_statements JOIN pg_database AS d ON d.oid = dbid \
                 WHERE d.datname = current_database() AND query NOT LIKE '%pg_stat_statements%'"
            }
            Self::Mysql(_) => {
                "SELECT CAST(variable_value AS SIGNED) \
                 FROM /*!80001 performance_schema.global_status */ /*M! information_schema.global_status */ \
                 WHERE variable_name IN ('Innodb_buffer_pool_read_requests', 'Questions') ORDER BY variable_name"
            }
            Self::Sqlite(_) => return Work::default(),
        };
        let counts = self.scalars(counts).await;
        Work {
            pages: counts[0],
            statements: counts[1],
        }
    }

    /// Inserts `rows` messages in this state, which were published and settled an hour ago. They are spread over the topics
    /// `PREFIX-0`, `PREFIX-1` and so on.
    pub async fn fill_topics(&self, prefix: &str, topics: usize, state: &str, rows: usize) {
        let topic = match self {
            Self::Mysql(_) => format!("CONCAT('{prefix}-', number % {topics})"),
            _ => format!("'{prefix}-' || (number % {topics})"),
        };
        let then = self.ago(crate::wait::secs(3_600));
        let settled_at = if state == "pending" { "NULL" } else { &then };
        self.execute(&format!(
            "INSERT INTO outbox (topic, payload, state, created_at, available_at, settled_at) \
             SELECT {topic}, {}, '{state}', {then}, {then}, {settled_at} FROM {}",
            self.payload_of("number"),
            self.numbers(rows)
        ))
        .await;
    }
}
