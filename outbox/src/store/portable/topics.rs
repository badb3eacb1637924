//! What relays have recorded about topics: which are ordered and in which group, and which have had an unnamed handler.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{
    Access, Admin, Executor,
    services::ServiceEntry,
    statement::{File, sql_file},
};
use crate::store::{Entry, row::Columns as _};

pub(super) const SQL: &File = sql_file!("topics");

/// A topic that a relay serves.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ServedTopic<'a> {
    pub(crate) topic: &'a str,
    pub(crate) is_ordered: bool,
    pub(crate) has_unnamed_handler: bool,
    pub(crate) group: Option<&'a str>,
}

/// The row of a topic, or of a pattern.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Recorded {
    pub(crate) is_ordered: bool,
    pub(crate) has_unnamed_handler: bool,
    pub(crate) group: Option<String>,
    /// Whether a source has received the topic.
    pub(crate) is_received: bool,
    pub(crate) services: Vec<ServiceEntry>,
}

impl Admin {
    pub(crate) async fn topics(&self) -> Result<BTreeMap<String, Recorded>, sqlx::Error> {
        self.executor(Access::Read).await?.topics().await
    }

    /// Lists the topics that a relay has recorded as ordered, sorted by name.
    pub(crate) async fn ordered_topics(&self) -> Result<Vec<String>, sqlx::Error> {
        let mut topics = self.topics().await?;
        topics.retain(|_, row| row.is_ordered);
        Ok(topics.into_keys().collect())
    }

    /// Records that a topic is no longer ordered.
    pub(crate) async fn forget_order(&self, topic: &str) -> Result<(), sqlx::Error> {
        let db = self.executor(Access::Write).await?;
        let forget = SQL.statement("forget_order").bind(topic);
        db.only(forget).await.map(drop)
    }

    /// Takes a topic out of its order group. Returns false if it was in none.
    pub(crate) async fn leave_group(
        &self,
        topic: &str,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let left = async {
            let left = tx.change(SQL.statement("leave_group").bind(topic)).await?;
            tx.note_change(Some(entry), left).await
        }
        .await;
        Ok(tx.end(left).await? > 0)
    }
}

impl Executor<'_> {
    /// Records these topics. Never clears a flag or changes a group. They must be sorted, so that relays that start together lock the
    /// rows in the same order and cannot deadlock.
    pub(super) async fn record_topics(self, topics: &[ServedTopic<'_>]) -> Result<(), sqlx::Error> {
        let rows = topics.iter().map(|served| {
            json!([
                served.topic,
                u8::from(served.is_ordered),
                u8::from(served.has_unnamed_handler),
                served.group.unwrap_or_default()
            ])
        });
        let rows = Json::from_iter(rows).to_string();
        self.only(SQL.statement("record").bind(&*rows))
            .await
            .map(drop)
    }

    /// Reads the rows of all topics.
    pub(in crate::store) async fn topics(self) -> Result<BTreeMap<String, Recorded>, sqlx::Error> {
        let rows = self.only(SQL.statement("list")).await?;
        let topics = rows.iter().map(|row| {
            let topic = row.text(0)?;
            let services = row.maybe_text(5)?.unwrap_or_default();
            let recorded = Recorded {
                is_ordered: row.flag(1)?,
                has_unnamed_handler: row.flag(2)?,
                group: row.maybe_text(3)?,
                is_received: row.flag(4)?,
                services: ServiceEntry::read_all(&topic, &services),
            };
            Ok((topic, recorded))
        });
        topics.collect()
    }

    /// Locks the rows of these sorted topics until the transaction ends, and creates those that are missing.
    pub(super) async fn lock_topics(&mut self, topics: &[&str]) -> Result<(), sqlx::Error> {
        let unchanged: Vec<_> = topics
            .iter()
            .map(|&topic| ServedTopic {
                topic,
                is_ordered: false,
                has_unnamed_handler: false,
                group: None,
            })
            .collect();
        self.part().record_topics(&unchanged).await
    }
}
