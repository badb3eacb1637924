//! Erases personal data from messages, from the records of discarded messages, and from the journal.

use std::time::Duration;

use uuid::Uuid;

use super::{
    Access, Admin, Executor,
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
                tx.take_from_lanes(ids).await?;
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
        let filters = self.filters_naming(topic, key).await?;
        let mut tx = self.executor(Access::Transaction).await?;
        let erased = async {
            let mut erased = 0;
            for filter in filters
                .iter()
                .map(|(filter, _)| Some(&**filter))
                .chain([None])
            {
                erased += tx
                    .change(by_key("journal", topic, key).bind(filter))
                    .await?;
            }
            tx.note_change(Some(entry), erased).await
        }
        .await;
        tx.end(erased).await
    }

    /// Returns the filters that name the key, each with the number of journal entries of other keys that have it.
    async fn filters_naming(
        &self,
        topic: &str,
        key: &str,
    ) -> Result<Vec<(String, u64)>, sqlx::Error> {
        let rows = self
            .read(by_key("filters", topic, key).bind(in_json(key)))
            .await?;
        let filters = rows
            .iter()
            .map(|row| Ok::<_, sqlx::Error>((row.text(0)?, row.rows(1)?)));
        let mut filters = filters.collect::<Result<Vec<_>, _>>()?;
        filters.retain(|(filter, _)| names(filter, key));
        Ok(filters)
    }

    /// Counts the records of discarded messages, and the journal entries, that would be erased.
    pub(crate) async fn count_to_erase(
        &self,
        topic: &str,
        key: &str,
    ) -> Result<(u64, u64), sqlx::Error> {
        let row = one(self.read(by_key("count", topic, key)).await?)?;
        let filters = self.filters_naming(topic, key).await?;
        let by_filter: u64 = filters.iter().map(|(_, entries)| entries).sum();
        Ok((row.rows(0)?, row.rows(1)? + by_filter))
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

impl Executor<'_> {
    /// On Postgres, clears the tokens of those of these rows that wait in a lane. Such a row is `pending` even while it is in flight,
    /// which only the lane's own row can tell.
    pub(super) async fn take_from_lanes(&mut self, ids: &[Uuid]) -> Result<(), sqlx::Error> {
        if !self
            .rows(SQL.statement("any_in_lane").bind(ids))
            .await?
            .is_empty()
        {
            self.change(SQL.statement("from_lanes").bind(ids)).await?;
        }
        Ok(())
    }
}

fn by_key(name: &'static str, topic: &str, key: &str) -> Statement {
    of_topic(SQL.statement(name), Some(topic)).bind(key)
}

/// Whether a text in a filter has the key as a whole word. The key `7` is in `invoice-7`, but not in `invoice-172`.
fn names(filter: &str, key: &str) -> bool {
    let Ok(serde_json::Value::Object(fields)) = serde_json::from_str(filter) else {
        // The entry was not written by this library, so nothing is known about the rest of it.
        return true;
    };
    let continues = |one: Option<char>, next: Option<char>| {
        [one, next]
            .iter()
            .all(|side| side.is_some_and(|character| character.is_ascii_alphanumeric()))
    };
    let mut texts = fields.values().filter_map(serde_json::Value::as_str);
    texts.any(|text| {
        let mut starts = text.char_indices().map(|(at, _)| text.split_at(at));
        starts.any(|(before, rest)| {
            rest.strip_prefix(key).is_some_and(|after| {
                !continues(before.chars().next_back(), key.chars().next())
                    && !continues(key.chars().next_back(), after.chars().next())
            })
        })
    })
}

/// The key as it appears in the JSON of a filter. `None` for an empty key, which would match every filter.
fn in_json(key: &str) -> Option<String> {
    let json = serde_json::Value::from(key).to_string();
    let inner = json.strip_prefix('"')?.strip_suffix('"')?;
    (!key.is_empty()).then(|| inner.to_owned())
}
