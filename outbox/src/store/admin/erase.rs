//! Erases personal data from messages, from the records of discarded messages, and from the journal.

use std::time::Duration;

use uuid::Uuid;

use super::{
    Access, Admin,
    dead_letters::of_topic,
    one,
    statement::{File, Statement, sql_file},
};
use crate::store::{Dialect, Entry, retry::retry, row::Columns as _};

const SQL: &File = sql_file!("erase");

/// Replaces an erased payload. The column must hold valid JSON.
const PAYLOAD: &str = "null";

/// Every change writes a journal entry, and returns the number of changed rows.
impl Admin {
    /// Erases the contents, key and errors of each of these rows that is dead or delivered and has the key, and marks the row as
    /// erased.
    pub(crate) async fn erase(
        &self,
        ids: &[Uuid],
        key: &str,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let rows = SQL.statement("rows").bind(ids).bind(key).bind(PAYLOAD);
        self.erase_with(rows, entry).await
    }

    /// Discards each of these rows that is waiting and has the key. Their records keep no contents, key or errors.
    pub(crate) async fn erase_waiting(
        &self,
        ids: &[Uuid],
        key: &str,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        // Relays claim and fan out these rows at the same time, which can end in a deadlock.
        retry!(
            Duration::ZERO,
            "sweep",
            self.try_erase_waiting(ids, key, entry)
        )
    }

    async fn try_erase_waiting(
        &self,
        ids: &[Uuid],
        key: &str,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let statement = |name| SQL.statement(name).bind(ids).bind(key).bind(entry.action);
        let mut tx = self.executor(Access::Transaction).await?;
        let discarded = async {
            if tx.dialect == Dialect::Postgres {
                // A row of a lane is `pending` even while it is in flight. Only the lane's own row can tell.
                let any_in_lane = SQL.statement("any_in_lane").bind(ids);
                if !tx.rows(any_in_lane).await?.is_empty() {
                    tx.change(SQL.statement("from_lanes").bind(ids)).await?;
                }
            } else {
                tx.change(statement("note_waiting")).await?;
            }
            let discarded = tx.change(statement("waiting")).await?;
            tx.note_change(Some(entry), discarded).await
        }
        .await;
        tx.end(discarded).await
    }

    /// Erases the key and the errors from the records of discarded messages.
    pub(crate) async fn erase_notes(
        &self,
        topic: &str,
        key: &str,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        self.erase_with(by_key("notes", topic, key), entry).await
    }

    /// Erases the key, the filter and replaced payloads from the journal.
    pub(crate) async fn erase_journal(
        &self,
        topic: &str,
        key: &str,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        self.erase_with(by_key("journal", topic, key), entry).await
    }

    /// Counts the records of discarded messages, and the journal entries, that would be erased.
    pub(crate) async fn count_to_erase(
        &self,
        topic: &str,
        key: &str,
    ) -> Result<(u64, u64), sqlx::Error> {
        let row = one(self.read(by_key("count", topic, key)).await?)?;
        Ok((row.rows(0)?, row.rows(1)?))
    }

    async fn erase_with(&self, statement: Statement, entry: &Entry) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let erased = async {
            let erased = tx.change(statement).await?;
            tx.note_change(Some(entry), erased).await
        }
        .await;
        tx.end(erased).await
    }
}

fn by_key(name: &'static str, topic: &str, key: &str) -> Statement {
    of_topic(SQL.statement(name), Some(topic))
        .bind(key)
        .bind(in_json(key))
}

/// The key as it appears in the JSON of a filter. `None` for an empty key, which would match every filter.
fn in_json(key: &str) -> Option<String> {
    let json = serde_json::Value::from(key).to_string();
    let inner = json.strip_prefix('"')?.strip_suffix('"')?;
    (!key.is_empty()).then(|| inner.to_owned())
}
