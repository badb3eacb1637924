//! Stores a batch of received messages and their ids in one transaction.
//!
//! The transaction first locks the source's row. That fences a reader that has lost its lease. It also makes concurrent readers take
//! turns, so that each sees the ids that the others have stored, and the rows' due times follow the order of the commits.

use serde::Serialize;
use uuid::Uuid;

use super::{
    Access, Executor, dead_letters,
    received_ids::{CONFLICT, Identity, Novelty},
    sources::{SQL, SourceRow},
};
use crate::{
    seal::Sealer,
    store::{Dialect, Session, fault::ExceedsPacket, retry::retry, row::Columns as _},
};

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
    /// When the expiry starts, if that is before the row is stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_from_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) on_expiry: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source_id: Option<String>,
    /// Another id under which the record may be remembered. Releases up to 0.1.2 used it for GitHub and Shopify.
    #[serde(skip)]
    pub(crate) event_id: Option<String>,
    #[serde(skip)]
    pub(crate) identity: Identity,
    #[serde(skip)]
    pub(crate) is_unrouted: bool,
    /// Why the payload has only the start of its record.
    #[serde(skip)]
    pub(crate) truncation: Option<String>,
    /// The id and the digest under which this same record was remembered, when it was stored as unrouted or unreadable.
    #[serde(skip)]
    pub(crate) earlier_id: Option<String>,
    #[serde(skip)]
    pub(crate) earlier_digest: Option<String>,
}

impl ReceivedRow {
    /// Describes what is lost by storing this row. The loss counts as a gap of its source.
    pub(crate) fn loss(&self) -> Option<String> {
        let why = self.truncation.as_ref()?;
        Some(format!(
            "the record of message {} was truncated: {why}",
            self.id
        ))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.payload.len() + self.headers.as_ref().map_or(0, String::len)
    }
}

/// The changes of one transaction.
pub(crate) struct ReceivedBatch<'a> {
    pub(crate) source: &'a str,
    pub(crate) seal: Option<&'a Sealer>,
    /// The reader's fencing token, if the source is exclusive.
    pub(crate) holder: Option<Uuid>,
    /// Derives the source's new position from its stored one, or returns `None` to keep that.
    pub(crate) position: &'a (dyn Fn(Option<&str>) -> Option<String> + Sync),
    /// How many records the source is known to have read before. With fewer, the database has lost commits, and the batch would leave
    /// a hole.
    pub(crate) expected: u64,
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
    /// The batch is committed. Repeats were dropped, and conflicts are dead letters.
    Committed {
        source: SourceRow,
        novelties: Vec<Novelty>,
    },
    /// Another reader has taken the lease, or the database has lost commits.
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

impl Executor<'_> {
    /// Fails if a statement with this much data would exceed MySQL's packet size. The server would close the connection, which looks
    /// like an outage, so the source would repeat the statement forever.
    pub(super) async fn check_packet(&mut self, bytes: usize) -> Result<(), sqlx::Error> {
        /// Covers the rest of the statement. Every usable server accepts this much.
        const MARGIN: usize = 64 * 1024;
        if self.dialect == Dialect::Mysql && bytes > MARGIN {
            let limit = super::one(self.rows(SQL.statement("packet")).await?)?.rows(0)?;
            if (bytes + MARGIN) as u64 > limit {
                return Err(sqlx::Error::Encode(ExceedsPacket.into()));
            }
        }
        Ok(())
    }
}

async fn store(tx: &mut Executor<'_>, batch: &ReceivedBatch<'_>) -> Result<Stored, sqlx::Error> {
    let mut source = SourceRow::read(tx.rows(SQL.statement("lock").bind(batch.source)).await?)?;
    if batch.holder.is_some() && batch.holder != source.holder {
        return Ok(Stored::Fenced);
    }
    if source.records < batch.expected {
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
    let novelties = tx
        .remember_ids(batch.source, &batch.rows, batch.seal)
        .await?;
    let mut new = Vec::new();
    let mut conflicts = Vec::new();
    for (&row, &novelty) in batch.rows.iter().zip(&novelties) {
        new.extend((novelty != Novelty::Repeat).then_some(row));
        conflicts.extend((novelty == Novelty::Conflict).then_some(row.id));
    }
    insert(tx, batch.source, &new, &conflicts).await?;
    for loss in new.iter().filter_map(|row| row.loss()) {
        tx.change(
            SQL.statement("gap")
                .bind(batch.source)
                .bind(1_u64)
                .bind(&*loss),
        )
        .await?;
    }
    if !conflicts.is_empty() {
        tx.change(
            dead_letters::SQL
                .statement("give_up")
                .bind(&*conflicts)
                .bind(CONFLICT),
        )
        .await?;
    }

    let unrouted = new.iter().filter(|row| row.is_unrouted).count() as u64;
    if unrouted > 0 && source.routing != Some(batch.routing) {
        tx.change(
            SQL.statement("routing")
                .bind(batch.source)
                .bind(batch.routing),
        )
        .await?;
    }
    let position = (batch.position)(source.position.as_deref());
    let advance = SQL
        .statement("advance")
        .bind(batch.source)
        .bind(position.as_deref());
    tx.change(advance.bind(batch.records).bind(unrouted))
        .await?;
    source.position = position.or(source.position);
    source.records += batch.records;
    source.unrouted += unrouted;
    Ok(Stored::Committed { source, novelties })
}

async fn insert(
    tx: &mut Executor<'_>,
    source: &str,
    mut rows: &[&ReceivedRow],
    conflicts: &[Uuid],
) -> Result<(), sqlx::Error> {
    while !rows.is_empty() {
        let mut bytes = 0;
        let last = rows.iter().position(|row| {
            bytes += row.bytes();
            bytes >= CHUNK_BYTES
        });
        let (chunk, rest) = rows.split_at(last.map_or(rows.len(), |last| last + 1));
        let json =
            serde_json::to_string(chunk).map_err(|error| sqlx::Error::Encode(error.into()))?;
        tx.check_packet(json.len()).await?;
        let inserted = tx
            .change(
                SQL.statement("insert")
                    .bind(source)
                    .bind(Some(json))
                    .bind(conflicts)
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
