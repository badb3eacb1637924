//! Cancels waiting rows in chunks.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{
    Access, Admin, Executor,
    statement::{File, Statement, sql_file},
};
use crate::store::{DbTime, Dialect, Entry, Written, row::Columns as _};

const SQL: &File = sql_file!("cancel");

/// Selects the waiting rows that a bulk cancel deletes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cancelling {
    /// Rows that are published after this time are spared.
    pub(crate) began: DbTime,
    pub(crate) includes_delayed: bool,
}

impl Cancelling {
    fn statement(self, name: &'static str, ids: &[Uuid]) -> Statement {
        SQL.statement(name)
            .bind(ids)
            .bind(self.began)
            .bind(self.includes_delayed)
    }
}

impl Admin {
    /// Returns those of these rows that would be cancelled, and whether each blocks its key.
    pub(crate) async fn cancellable(
        &self,
        ids: &[Uuid],
        cancelling: Cancelling,
    ) -> Result<BTreeMap<Uuid, bool>, sqlx::Error> {
        let rows = self.read(cancelling.statement("select", ids)).await?;
        rows.iter()
            .map(|row| Ok((row.id(0)?, row.flag(1)?)))
            .collect()
    }

    /// Deletes those of these rows that are still selected and are not locked, and journals that. Returns their number.
    pub(crate) async fn cancel_chunk(
        &self,
        ids: &[Uuid],
        cancelling: Cancelling,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let cancelled = async {
            // Relays also lock the lane before the row.
            if tx.dialect == Dialect::Postgres {
                tx.take_from_lanes(ids).await?;
            }
            let locked = tx.lock_free(ids).await?;
            let delete = cancelling.statement("delete", &locked);
            let cancelled = tx.change(delete.waking()).await?;
            tx.note_change(Some(entry), cancelled).await
        }
        .await;
        let cancelled = tx.end(cancelled).await;
        self.outbox.tell_relays(Written::default());
        cancelled
    }
}

impl Executor<'_> {
    /// Locks those of these rows that no other transaction has locked, and returns them.
    pub(super) async fn lock_free(&mut self, ids: &[Uuid]) -> Result<Vec<Uuid>, sqlx::Error> {
        if self.dialect == Dialect::Sqlite {
            return Ok(ids.to_vec());
        }
        let rows = self.rows(SQL.statement("lock").bind(ids)).await?;
        rows.iter().map(|row| row.id(0)).collect()
    }
}
