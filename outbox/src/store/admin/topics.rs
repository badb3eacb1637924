//! What relays have recorded about topics: which are ordered, and which have had an unnamed handler.

use std::collections::BTreeMap;

use super::{
    Access, Admin, Executor,
    settings::UNNAMED_HANDLERS,
    statement::{File, sql_file},
};
use crate::store::row::Columns as _;

const SQL: &File = sql_file!("topics");

/// A topic that a relay serves.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ServedTopic<'a> {
    pub(crate) topic: &'a str,
    pub(crate) is_ordered: bool,
    pub(crate) has_unnamed_handler: bool,
}

/// The columns `ordered` and `has_unnamed_handler`.
type Flags = (bool, bool);

impl Admin {
    /// Sets the flags of these topics. Never clears a flag, and writes nothing if all are already set.
    pub(crate) async fn record_topics(
        &self,
        topics: &[ServedTopic<'_>],
    ) -> Result<(), sqlx::Error> {
        let recorded = self.topics().await?;
        let mut missing = Vec::from_iter(topics.iter().copied());
        missing.retain(|served| {
            let (is_ordered, has_unnamed) = recorded.get(served.topic).copied().unwrap_or_default();
            (served.is_ordered && !is_ordered) || (served.has_unnamed_handler && !has_unnamed)
        });
        if missing.is_empty() {
            return Ok(());
        }
        // Sorted, so that relays that start together lock the rows in the same order and cannot deadlock.
        missing.sort_by_key(|served| served.topic);
        let mut db = self.executor(Access::Write).await?;
        let done = async {
            for served in &missing {
                let flags = (served.is_ordered, served.has_unnamed_handler);
                db.record_topic(served.topic, flags).await?;
            }
            Ok(())
        }
        .await;
        db.end(done).await
    }

    /// Lists the topics that a relay has recorded as ordered, sorted by name.
    pub(crate) async fn ordered_topics(&self) -> Result<Vec<String>, sqlx::Error> {
        let mut topics = self.topics().await?;
        topics.retain(|_, (is_ordered, _)| *is_ordered);
        Ok(topics.into_keys().collect())
    }

    /// Records that a topic is no longer ordered.
    pub(crate) async fn forget_order(&self, topic: &str) -> Result<(), sqlx::Error> {
        let db = self.executor(Access::Write).await?;
        let forget = SQL.statement("forget_order").bind(topic);
        db.only(forget).await.map(drop)
    }

    async fn topics(&self) -> Result<BTreeMap<String, Flags>, sqlx::Error> {
        let rows = self.read(SQL.statement("list")).await?;
        rows.iter()
            .map(|row| Ok((row.text(0)?, (row.flag(1)?, row.flag(2)?))))
            .collect()
    }
}

impl Executor<'_> {
    /// Locks the topic's row until the transaction ends, and creates the row if it is missing.
    pub(super) async fn lock_topic(&mut self, topic: &str) -> Result<(), sqlx::Error> {
        self.record_topic(topic, (false, false)).await
    }

    /// Whether an unnamed handler has served the topic, or may have done so before relays recorded that.
    pub(super) async fn had_unnamed_handler(&mut self, topic: &str) -> Result<bool, sqlx::Error> {
        let unnamed = SQL.statement("unnamed").bind(topic);
        let is_recorded = !self.rows(unnamed).await?.is_empty();
        Ok(is_recorded || self.setting(UNNAMED_HANDLERS).await?.is_some())
    }

    async fn record_topic(&mut self, topic: &str, flags: Flags) -> Result<(), sqlx::Error> {
        let record = SQL.statement("record").bind(topic);
        self.change(record.bind(flags.0).bind(flags.1))
            .await
            .map(drop)
    }
}
