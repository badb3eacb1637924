//! Ends the backoff of failing rows in chunks.

use uuid::Uuid;

use super::{
    Access, Admin,
    statement::{File, sql_file},
};
use crate::{
    row::route::Queue,
    store::{DbTime, Entry, Written, row::Columns as _},
};

const SQL: &File = sql_file!("retry");

impl Admin {
    /// Lists the first row of each blocked key in a topic and its subscribers, or in one subscriber, unless that row is a dead letter.
    pub(crate) async fn pending_blockers(
        &self,
        within: Queue<&str>,
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        let queues = Vec::from_iter(self.key_queues(within).await?);
        let mut db = self.executor(Access::Read).await?;
        let firsts = Box::pin(db.first_in_queues(&queues, 1)).await;
        let firsts = db.end(firsts).await?.into_values();
        Ok(firsts
            .filter(|first| !first.is_dead)
            .map(|first| first.id)
            .collect())
    }

    /// Returns those of these rows that wait for a retry, and have not been tried since `began`.
    pub(crate) async fn in_backoff(
        &self,
        ids: &[Uuid],
        began: DbTime,
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        let rows = self
            .read(SQL.statement("select").bind(ids).bind(began))
            .await?;
        rows.iter().map(|row| row.id(0)).collect()
    }

    /// Makes those of these rows due that are still [in backoff](Self::in_backoff) and are not locked, and journals that. Returns their
    /// number.
    pub(crate) async fn retry_chunk(
        &self,
        ids: &[Uuid],
        began: DbTime,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let retried = async {
            let locked = tx.lock_free(ids).await?;
            let end_backoff = SQL.statement("end_backoff").bind(&*locked).bind(began);
            let retried = tx.change(end_backoff.waking()).await?;
            tx.note_change(Some(entry), retried).await
        }
        .await;
        let retried = tx.end(retried).await;
        self.outbox.tell_relays(Written::default());
        retried
    }
}
