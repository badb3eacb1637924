//! The INSERT that joins the caller's transaction.

use std::{collections::HashSet, sync::Arc};

use async_trait::async_trait;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    super::{
        Announcement, Dialect, Envelope, Foreign, On, Prepared, Published,
        interface::publish::{CHUNK_BYTES, Existing, Writer, write},
    },
    dedup_keys, read, transaction, unreadable,
};
use crate::{Error, error::Kind, lifecycle::MessageState};

const PUBLISHING: &str = "publishing";

/// Reads the announcement, which is the last string in the INSERT's parameter. Parsing the JSON a second time would cost more.
pub(super) const ANNOUNCEMENT: &str = "split_part(right($1::text, 80), chr(34), -2)";

pub(crate) async fn insert(
    outbox: &Prepared,
    on: Foreign<'_>,
    envelopes: &[Envelope],
) -> Result<Vec<Published>, Error> {
    let mut inserts = Inserts {
        outbox,
        has_to_verify: transaction::is_verified(outbox, on.dialect),
        on,
    };
    let published = write(&mut inserts, envelopes).await?;
    inserts.verify_transaction().await?;
    Ok(published)
}

struct Inserts<'a, 't> {
    outbox: &'a Prepared,
    on: Foreign<'t>,
    /// The database has not yet confirmed that a transaction is open.
    has_to_verify: bool,
}

/// Statements below this size are sent without checking the server's `max_allowed_packet`.
pub(super) const SMALL: usize = 64 * 1024;

/// The allowance, in bytes, for the parts of a statement other than its rows.
pub(super) const OVERHEAD: usize = 4 * 1024;

impl Inserts<'_, '_> {
    async fn verify_transaction(&mut self) -> Result<(), Error> {
        if !std::mem::take(&mut self.has_to_verify) {
            return Ok(());
        }
        transaction::verify(self.outbox, &mut On::Driver(self.on.reborrow())).await
    }

    /// Reads MySQL's `max_allowed_packet`. The server answers a larger packet by closing the connection.
    async fn packet(&mut self) -> Result<usize, Error> {
        let packet = &self.outbox.by_text().packet;
        let bytes = self
            .on
            .ask("asking for max_allowed_packet", packet, Some(""));
        let bytes = bytes.await?;
        let bytes = bytes.first().and_then(|bytes| bytes.parse().ok());
        bytes.ok_or_else(unreadable)
    }

    /// Encodes the rows as the INSERT's parameter.
    fn rows(&self, chunk: &[&Envelope], token: Uuid) -> String {
        let rows = chunk.iter().map(|row| {
            let (delay, at) = self.on.due(row.due);
            let (expires_after, on_expiry, late_replacements) = row.options();
            json!([
                self.on.id(row.id),
                row.topic,
                row.variant.version,
                row.key,
                row.payload,
                row.headers,
                delay,
                at,
                row.dedup_key,
                self.on.id(token),
                row.lane,
                u8::from(row.variant.sealed),
                row.variant.share,
                expires_after,
                on_expiry,
                late_replacements,
                row.dedup_window_ms
            ])
        });
        let mut rows = Vec::from_iter(rows);
        if let (Dialect::Postgres, Some(Value::Array(last))) = (self.on.dialect, rows.last_mut()) {
            last.push(Announcement::payload(chunk).into());
        }
        Value::Array(rows).to_string()
    }

    /// Finds the existing rows that conflict with these envelopes.
    async fn found(&mut self, sql: &str, rows: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let asked = rows.iter().map(|row| {
            json!([
                self.on.id(row.id),
                row.topic,
                row.dedup_key,
                u8::from(row.has_period())
            ])
        });
        let asked = Value::from_iter(asked).to_string();
        let found = self.on.ask("looking for duplicates", sql, Some(&asked));
        found.await?.iter().map(|row| existing_of(row)).collect()
    }

    /// Finds the copies of those envelopes that have an id of their own.
    async fn copies(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        let own: Vec<_> = chunk.iter().copied().filter(|row| row.has_own_id).collect();
        let copies = self.outbox.by_text().existing_copies.of(self.on.dialect);
        self.found(copies, &own).await
    }

    /// Leaves out the envelopes of which subscribers have copies. On the other databases the INSERT does that itself, but on MySQL
    /// it would take gap locks.
    async fn without_copies<'e>(
        &mut self,
        chunk: &[&'e Envelope],
    ) -> Result<Vec<&'e Envelope>, Error> {
        let mut rows = chunk.to_vec();
        if self.on.dialect == Dialect::Mysql {
            let copied =
                HashSet::<_>::from_iter(self.copies(chunk).await?.iter().map(|copy| copy.id));
            rows.retain(|row| !copied.contains(&row.id));
        }
        Ok(rows)
    }

    async fn run(&mut self, sql: &Arc<str>, parameter: &str) -> Result<HashSet<Uuid>, Error> {
        let ids = self.on.ask(PUBLISHING, sql, Some(parameter)).await?;
        let ids = ids.iter().map(|id| id.parse().map_err(|_| unreadable()));
        ids.collect()
    }
}

#[async_trait]
impl Writer for Inserts<'_, '_> {
    fn transaction(&mut self) -> (&Prepared, On<'_>) {
        (self.outbox, On::Driver(self.on.reborrow()))
    }

    async fn chunk_bytes(&mut self, all: usize) -> Result<usize, Error> {
        if self.on.dialect != Dialect::Mysql || all < SMALL {
            return Ok(CHUNK_BYTES);
        }
        // In JSON that is nested in a JSON string, a quote takes two bytes and a control character takes six.
        Ok((self.packet().await? / 8).clamp(1, CHUNK_BYTES))
    }

    async fn taken_keys(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        if self.on.dialect != Dialect::Mysql {
            return Ok(Vec::new());
        }
        let mut on = On::Driver(self.on.reborrow());
        dedup_keys::taken_keys(self.outbox, &mut on, chunk, &mut self.has_to_verify).await
    }

    async fn insert(&mut self, chunk: &[&Envelope]) -> Result<HashSet<Uuid>, Error> {
        self.verify_transaction().await?;
        let statements = self.outbox.by_text();
        let token = Uuid::new_v4();
        let unknown = self.without_copies(chunk).await?;
        let chunk = &*unknown;
        if chunk.is_empty() {
            return Ok(HashSet::new());
        }
        let rows = self.rows(chunk, token);
        if let ([row], Dialect::Mysql) = (chunk, self.on.dialect)
            && rows.len() >= SMALL
        {
            let limit = self.packet().await?;
            if rows.len() + OVERHEAD > limit {
                return Err(Error::new(Kind::TooLargeForServer {
                    topic: row.topic,
                    bytes: rows.len(),
                    limit,
                }));
            }
        }
        let insert = statements.insert.of(self.on.dialect);
        if self.on.dialect != Dialect::Mysql {
            return self.run(insert, &rows).await;
        }
        // The new rows are recognized by a temporary token, which is then removed.
        let returned = self.on.ask(PUBLISHING, insert, Some(&rows)).await?;
        let carry = |ids: &mut dyn Iterator<Item = Uuid>| {
            let rows = ids.map(|id| json!([id.simple().to_string(), token.simple().to_string()]));
            Value::from_iter(rows).to_string()
        };
        let mut written = HashSet::new();
        for row in &returned {
            let (id, carried): (Uuid, Option<Uuid>) = read(row)?;
            written.extend((carried == Some(token)).then_some(id));
        }
        if returned.is_empty() {
            let asked = carry(&mut chunk.iter().map(|row| row.id));
            written = self.run(&statements.written, &asked).await?;
        }
        if !written.is_empty() {
            let listed = carry(&mut written.iter().copied());
            self.run(&statements.untoken, &listed).await?;
        }
        Ok(written)
    }

    async fn existing(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        let statements = self.outbox.by_text();
        let mut existing = self.copies(chunk).await?;
        let mut others = chunk.to_vec();
        let copied = HashSet::<_>::from_iter(existing.iter().map(|copy| copy.id));
        others.retain(|row| !copied.contains(&row.id));
        if self.on.dialect == Dialect::Mysql {
            let keyed = others.iter().copied();
            let keyed: Vec<_> = keyed.filter(|row| row.dedup_key.is_some()).collect();
            existing.append(&mut self.found(&statements.existing_by_key, &keyed).await?);
            others.retain(|row| {
                let is_taken =
                    |known: &Existing| known.topic == row.topic && known.dedup_key == row.dedup_key;
                row.dedup_key.is_none() || !existing.iter().any(is_taken)
            });
        }
        let by_id = statements.existing.of(self.on.dialect);
        existing.append(&mut self.found(by_id, &others).await?);
        Ok(existing)
    }
}

pub(super) fn existing_of(answer: &str) -> Result<Existing, Error> {
    let (id, topic, dedup_key, state): (Uuid, String, Option<String>, String) = read(answer)?;
    Ok(Existing {
        id,
        topic,
        dedup_key,
        state: MessageState::parse(&state).unwrap_or(MessageState::Pending),
        is_only_seen: false,
    })
}
