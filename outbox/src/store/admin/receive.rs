//! Stores a batch of received messages and their ids in one transaction.
//!
//! The transaction first locks the source's row. That fences a reader that has lost its lease. It also makes concurrent readers take
//! turns, so that each sees the ids that the others have stored, and the rows' due times follow the order of the commits.

use std::collections::HashSet;

use serde::Serialize;
use uuid::Uuid;

use super::{
    Access, Executor,
    sources::{SQL, SourceRow},
    statement::Value,
};
use crate::store::{Session, retry::retry, row::Columns as _};

/// An INSERT takes no further row once it has this many bytes, which keeps it within MySQL's packet size.
const CHUNK_BYTES: usize = 1024 * 1024;

/// The columns of a received message. The statement `insert` reads them as JSON.
#[derive(Debug, Serialize)]
pub(crate) struct ReceivedRow {
    pub(crate) id: Uuid,
    pub(crate) topic: &'static str,
    pub(crate) version: i32,
    /// 0 or 1, which all databases convert to their booleans.
    pub(crate) sealed: u8,
    pub(crate) share: i16,
    pub(crate) lane: i16,
    pub(crate) payload: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) headers: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_after_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) on_expiry: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source_id: Option<String>,
    #[serde(skip)]
    pub(crate) is_unrouted: bool,
    /// Whether the id was already recorded for this same record, when it was stored as unrouted.
    #[serde(skip)]
    pub(crate) is_remembered: bool,
}

impl ReceivedRow {
    fn id_to_remember(&self) -> Option<&str> {
        self.source_id.as_deref().filter(|_| !self.is_remembered)
    }
}

/// The changes of one transaction.
#[derive(Debug)]
pub(crate) struct ReceivedBatch<'a> {
    pub(crate) source: &'a str,
    /// The reader's fencing token, if the source is exclusive.
    pub(crate) holder: Option<Uuid>,
    pub(crate) position: Option<&'a str>,
    /// How many records were read from the broker, including ignored ones.
    pub(crate) records: u64,
    pub(crate) rows: Vec<&'a ReceivedRow>,
    /// The rows of unrouted records that this batch replaces.
    pub(crate) replaces: Vec<Uuid>,
    /// How many unrouted records the relay has examined. If there are more, the batch could overtake one of them.
    pub(crate) unrouted: Option<u64>,
    /// Identifies the settings that decide which records are unrouted.
    pub(crate) routing: i64,
}

/// The result of storing a batch.
#[derive(Debug)]
pub(crate) enum Stored {
    /// The batch is committed. `is_new` is false for each row that was a duplicate.
    Committed {
        source: SourceRow,
        is_new: Vec<bool>,
    },
    /// Another reader has taken the lease.
    Fenced,
    /// Another relay has added or replaced unrouted records.
    Outdated,
}

impl dyn Session + '_ {
    pub(crate) async fn store_received(
        &mut self,
        batch: &ReceivedBatch<'_>,
    ) -> Result<Stored, sqlx::Error> {
        retry!(self.patience(), "receive", self.try_store_received(batch))
    }

    async fn try_store_received(
        &mut self,
        batch: &ReceivedBatch<'_>,
    ) -> Result<Stored, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        match store(&mut tx, batch).await {
            Ok(refused @ (Stored::Fenced | Stored::Outdated)) => {
                tx.finish(false).await.map(|()| refused)
            }
            stored => tx.end(stored).await,
        }
    }
}

async fn store(tx: &mut Executor<'_>, batch: &ReceivedBatch<'_>) -> Result<Stored, sqlx::Error> {
    let mut source = SourceRow::read(tx.rows(SQL.statement("lock").bind(batch.source)).await?)?;
    if batch.holder.is_some() && batch.holder != source.holder {
        return Ok(Stored::Fenced);
    }
    if batch
        .unrouted
        .is_some_and(|examined| source.may_have_routable(examined, batch.routing))
    {
        return Ok(Stored::Outdated);
    }
    if !batch.replaces.is_empty() {
        let deleted = tx
            .change(SQL.statement("delete").bind(&*batch.replaces))
            .await?;
        if deleted != batch.replaces.len() as u64 {
            return Ok(Stored::Outdated);
        }
    }
    let is_new = remember(tx, batch).await?;
    let new = batch.rows.iter().zip(&is_new);
    let new: Vec<_> = new
        .filter_map(|(row, is_new)| is_new.then_some(*row))
        .collect();
    insert(tx, batch.source, &new).await?;

    let unrouted = new.iter().filter(|row| row.is_unrouted).count() as u64;
    if unrouted > 0 && source.routing != Some(batch.routing) {
        tx.change(
            SQL.statement("routing")
                .bind(batch.source)
                .bind(batch.routing),
        )
        .await?;
    }
    let advance = SQL
        .statement("advance")
        .bind(batch.source)
        .bind(batch.position);
    tx.change(advance.bind(batch.records).bind(unrouted))
        .await?;
    source.records += batch.records;
    source.unrouted += unrouted;
    Ok(Stored::Committed { source, is_new })
}

/// Records the new ids, and returns for each row whether it is new.
async fn remember(
    tx: &mut Executor<'_>,
    batch: &ReceivedBatch<'_>,
) -> Result<Vec<bool>, sqlx::Error> {
    let statement = |name, ids: &[&str]| {
        let ids = ids.iter().map(|id| (*id).to_owned()).collect();
        SQL.statement(name)
            .bind(batch.source)
            .bind(Value::Texts(ids))
    };
    let ids: Vec<_> = batch
        .rows
        .iter()
        .filter_map(|row| row.id_to_remember())
        .collect();
    let mut known: HashSet<&str> = HashSet::with_capacity(ids.len());
    for row in tx.rows(statement("known", &ids)).await? {
        known.extend(ids.get(row.rows(0)? as usize));
    }
    let (mut is_new, mut new_ids) = (Vec::new(), Vec::new());
    for row in &batch.rows {
        let id = row.id_to_remember();
        let is_first = id.is_none_or(|id| known.insert(id));
        is_new.push(is_first);
        new_ids.extend(id.filter(|_| is_first));
    }
    if !new_ids.is_empty() {
        tx.change(statement("remember", &new_ids)).await?;
    }
    Ok(is_new)
}

async fn insert(
    tx: &mut Executor<'_>,
    source: &str,
    mut rows: &[&ReceivedRow],
) -> Result<(), sqlx::Error> {
    while !rows.is_empty() {
        let mut bytes = 0;
        let last = rows.iter().position(|row| {
            bytes += row.payload.len() + row.headers.as_ref().map_or(0, String::len);
            bytes >= CHUNK_BYTES
        });
        let (chunk, rest) = rows.split_at(last.map_or(rows.len(), |last| last + 1));
        let json =
            serde_json::to_string(chunk).map_err(|error| sqlx::Error::Encode(error.into()))?;
        let inserted = tx
            .change(
                SQL.statement("insert")
                    .bind(source)
                    .bind(Some(json))
                    .waking(),
            )
            .await?;
        // A trigger can skip a row without an error, and the record must not be acknowledged then.
        if inserted != chunk.len() as u64 {
            return Err(sqlx::Error::Protocol(
                "the table skipped a received message; check its triggers".to_owned(),
            ));
        }
        rows = rest;
    }
    Ok(())
}
