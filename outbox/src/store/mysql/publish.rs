//! The INSERT that joins the caller's transaction.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use serde_json::json;
use sqlx::{MySqlConnection, Row as _, mysql::MySqlRow};
use uuid::Uuid;

use super::{
    super::{
        Dialect, Due, Envelope, On, Prepared, Published,
        by_text::{taken_keys, transaction},
        interface::publish::{CHUNK_BYTES, Existing, Writer, write},
        is_unknown_savepoint,
        row::Columns as _,
        sql::{block, fill, fill_state},
    },
    Query,
    values::{hex, ids_json},
};
use crate::{
    Error,
    error::{Context as _, Kind},
};

#[derive(Debug)]
pub(super) struct Statements {
    one: Arc<str>,
    many: Arc<str>,
    one_fresh: Arc<str>,
    one_in_transaction: Arc<str>,
    /// Set once `one_in_transaction` has inserted nothing inside a transaction, so that it is not tried again.
    cannot_tell: AtomicBool,
    many_fresh: Arc<str>,
    /// `None` if the outbox is captured, because such rows are not `pending`.
    many_plain: Option<Arc<str>>,
    written: Arc<str>,
    untoken: Arc<str>,
    seen: Arc<str>,
    by_id: Arc<str>,
    by_message_id: Arc<str>,
    by_key: Arc<str>,
}

/// The check of [`transaction`], in one round trip.
const VERIFY_TRANSACTION: &str =
    "SAVEPOINT outbox_in_transaction; RELEASE SAVEPOINT outbox_in_transaction";

/// The example INSERT for programs in other languages. The manual's page `plain_sql` describes the optional columns.
const PLAIN: &str = "INSERT INTO `outbox` (`topic`, `payload`)
VALUES ('orders.placed', '{\"order\": 42}');
";

const PLAIN_CAPTURED: &str = "INSERT INTO `outbox` (`topic`, `payload`, `state`, `settled_at`)
VALUES ('orders.placed', '{\"order\": 42}', 'delivered', UTC_TIMESTAMP(6));
";

impl Statements {
    pub(super) fn new(render: impl Fn(&str) -> Arc<str>, captured: bool) -> Self {
        let one = |sql: &str| render(&fill_state(sql, captured, NOW));
        let many = |sql: &str| render(&fill_state(sql, captured, NTH));
        Self {
            one: one(block!("sql/publish.sql", one)),
            many: many(block!("sql/publish.sql", many)),
            one_fresh: one(block!("sql/publish.sql", one_fresh)),
            one_in_transaction: one(block!("sql/publish.sql", one_in_transaction)),
            cannot_tell: AtomicBool::new(false),
            many_fresh: many(block!("sql/publish.sql", many_fresh)),
            many_plain: (!captured).then(|| render(block!("sql/publish.sql", many_plain))),
            written: render(block!("sql/publish.sql", written)),
            untoken: render(block!("sql/publish.sql", untoken)),
            seen: render(block!("sql/publish.sql", seen)),
            by_id: render(block!("sql/publish.sql", by_id)),
            by_message_id: render(block!("sql/publish.sql", by_message_id)),
            by_key: render(block!("sql/publish.sql", by_key)),
        }
    }
}

/// The write time of a single row, and of the nth row in a multi-row INSERT.
const NOW: &str = "UTC_TIMESTAMP(6)";
const NTH: &str = "(UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND)";

pub(super) fn plain_sql(outbox: &Prepared) -> String {
    let settings = outbox.settings();
    let insert = if settings.captured {
        PLAIN_CAPTURED
    } else {
        PLAIN
    };
    super::rendered(&settings.table, insert)
}

pub(crate) async fn insert(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    envelopes: &[Envelope],
) -> Result<Vec<Published>, Error> {
    let mut inserts = Inserts {
        outbox,
        connection,
        has_to_verify: transaction::is_verified(outbox, Dialect::Mysql),
        seen: HashMap::new(),
        freed: HashSet::new(),
    };
    let published = write(&mut inserts, envelopes).await?;
    inserts.verify_transaction().await?;
    Ok(published)
}

struct Inserts<'a> {
    outbox: &'a Prepared,
    connection: &'a mut MySqlConnection,
    /// The server has not yet confirmed that a transaction is open.
    has_to_verify: bool,
    /// The ids that the publisher chose for the current INSERT and that are already taken.
    seen: HashMap<Uuid, Seen>,
    /// Ids that are taken in the transaction's snapshot, but not any more.
    freed: HashSet<Uuid>,
}

/// A message that was found by its id, in the transaction's snapshot.
struct Seen {
    existing: Existing,
    is_fanned_out: bool,
}

/// Statements below this size are sent without checking the server's `max_allowed_packet`.
const SMALL: usize = 64 * 1024;

/// An allowance for the size of a statement, apart from the contents of its rows.
const OVERHEAD: usize = 4 * 1024;

/// The fewest rows for `many_plain`. Its text depends on their number, so it is prepared each time, which takes a round trip.
const FEWEST_PLAIN_ROWS: usize = 50;

const PUBLISHING: &str = "publishing";

impl Inserts<'_> {
    async fn verify_transaction(&mut self) -> Result<(), Error> {
        if !std::mem::take(&mut self.has_to_verify) {
            return Ok(());
        }
        match sqlx::raw_sql(VERIFY_TRANSACTION)
            .execute(&mut *self.connection)
            .await
        {
            Err(error) if is_unknown_savepoint(&error) => Err(Error::new(Kind::NotInTransaction)),
            answer => answer.map(drop).context("asking for the open transaction"),
        }
    }

    /// Whether this row's INSERT can check for an open transaction itself, which saves a round trip.
    fn may_verify_itself(&self, row: &Envelope) -> bool {
        let cannot_tell = &self.outbox.mysql().publish.cannot_tell;
        row.fresh
            && row.due == Due::In(Duration::ZERO)
            && row.bytes() < SMALL
            && !cannot_tell.load(Ordering::Relaxed)
    }

    /// Inserts a row with the built-in transaction check. Returns false, with nothing inserted, if a transaction is open but the
    /// server does not support that check.
    async fn write_in_transaction(&mut self, row: &Envelope) -> Result<bool, Error> {
        let statements = &self.outbox.mysql().publish;
        let query = Self::of_row(&statements.one_in_transaction, row).bind(row.expires.is_some());
        let done = query.execute(&mut *self.connection).await;
        if done.context(PUBLISHING)?.rows_affected() > 0 {
            self.has_to_verify = false;
            return Ok(true);
        }
        self.verify_transaction().await?;
        statements.cannot_tell.store(true, Ordering::Relaxed);
        Ok(false)
    }

    /// Returns the server's maximum packet size in bytes. The server closes the connection on a larger packet, instead of only
    /// rejecting it.
    async fn packet(&mut self) -> Result<usize, Error> {
        let row = sqlx::query("SELECT CAST(@@max_allowed_packet AS SIGNED)")
            .fetch_one(&mut *self.connection)
            .await;
        let bytes: i64 = row
            .and_then(|row| row.try_get(0))
            .context("asking for max_allowed_packet")?;
        Ok(usize::try_from(bytes).unwrap_or(usize::MAX))
    }

    /// Checks the size of a single row. A larger chunk was cut to fit.
    async fn fits(&mut self, chunk: &[&Envelope]) -> Result<(), Error> {
        let [row] = chunk else { return Ok(()) };
        let bytes = row.bytes();
        if bytes < SMALL {
            return Ok(());
        }
        let limit = self.packet().await?;
        if bytes + OVERHEAD > limit {
            return Err(Error::new(Kind::TooLargeForServer {
                topic: row.topic,
                bytes,
                limit,
            }));
        }
        Ok(())
    }

    /// Binds the parameters with which every row of an INSERT begins, unless they are in JSON.
    fn bind_plain(insert: Query, row: &Envelope) -> Query {
        insert
            .bind(row.id)
            .bind(row.topic)
            .bind(row.lane)
            .bind(row.variant.version)
            .bind(row.variant.sealed)
            .bind(row.variant.share)
            .bind(row.key.as_deref())
            .bind(row.payload.as_str())
            .bind(row.headers.as_deref())
    }

    /// Binds the parameters with which every INSERT of a single row begins.
    fn of_row(sql: &Arc<str>, row: &Envelope) -> Query {
        let (expires_after, on_expiry, late_replacements) = row.options();
        Self::bind_plain(super::query(sql), row)
            .bind(expires_after)
            .bind(on_expiry)
            .bind(late_replacements)
    }

    /// Returns the cheaper statement for these fresh rows, if it applies.
    fn plain(&self, rows: &[&Envelope]) -> Option<Query> {
        let sql = self.outbox.mysql().publish.many_plain.as_ref()?;
        if rows.len() < FEWEST_PLAIN_ROWS || !rows.iter().all(|row| row.has_defaults()) {
            return None;
        }
        let values = vec!["(?,?,?,?,?,?,?,?,?)"; rows.len()].join(",");
        // Otherwise each length would take a place in the application's cache of statements.
        let insert = super::query(&fill(sql, "rows", &values).into()).persistent(false);
        Some(rows.iter().copied().fold(insert, Self::bind_plain))
    }

    fn bound(chunk: &[&Envelope], one: &Arc<str>, many: &Arc<str>, token: Option<Uuid>) -> Query {
        match chunk {
            [row] => {
                let (delay, at) = row.due.micros();
                Self::of_row(one, row)
                    .bind(delay)
                    .bind(at)
                    .bind(row.dedup_key.clone().map(String::into_bytes))
                    .bind(token)
                    .bind(row.dedup_window_ms)
            }
            rows => {
                let rows = rows.iter().map(|row| {
                    let (delay, at) = row.due.micros();
                    let (expires_after, on_expiry, late_replacements) = row.options();
                    json!([
                        hex(row.id),
                        row.topic,
                        row.variant.version,
                        row.key,
                        row.payload,
                        row.headers,
                        delay,
                        at,
                        row.dedup_key,
                        row.lane,
                        u8::from(row.variant.sealed),
                        row.variant.share,
                        expires_after,
                        on_expiry,
                        late_replacements,
                        row.dedup_window_ms
                    ])
                });
                super::query(many)
                    .bind(token)
                    .bind(serde_json::Value::from_iter(rows).to_string())
            }
        }
    }

    async fn found(&mut self, query: Query) -> Result<Vec<Existing>, sqlx::Error> {
        Existing::read(&query.fetch_all(&mut *self.connection).await?)
    }

    /// Fills `seen`. The primary key alone cannot detect these duplicates, because a subscriber's copy has an id of its own.
    async fn look_for_own_ids(&mut self, chunk: &[&Envelope]) -> Result<(), sqlx::Error> {
        self.seen.clear();
        let own = chunk.iter().filter(|row| row.has_own_id);
        let mut own: Vec<_> = own.map(|row| row.id).collect();
        own.retain(|id| !self.freed.contains(id));
        if own.is_empty() {
            return Ok(());
        }
        let ids = ids_json(own);
        let query = super::query(&self.outbox.mysql().publish.seen)
            .bind(ids.as_str())
            .bind(ids.as_str());
        let rows = query.fetch_all(&mut *self.connection).await?;
        for (existing, row) in Existing::read(&rows)?.into_iter().zip(&rows) {
            // Among several copies, report one that is still waiting, if there is one.
            let known = self.seen.get(&existing.id);
            if known.is_none_or(|known| existing.state < known.existing.state) {
                let seen = Seen {
                    existing,
                    is_fanned_out: row.flag(4)?,
                };
                self.seen.insert(seen.existing.id, seen);
            }
        }
        Ok(())
    }

    /// Returns the ids of the chunk's rows that were inserted. They are identified by their temporary token, which is then removed.
    /// `returned` is the answer to the INSERT, which is empty on MySQL.
    async fn written(
        &mut self,
        token: Uuid,
        chunk: &[&Envelope],
        returned: &[MySqlRow],
    ) -> Result<HashSet<Uuid>, sqlx::Error> {
        let statements = &self.outbox.mysql().publish;
        let mut written = HashSet::new();
        for row in returned {
            if row.maybe_id(1)? == Some(token) {
                written.insert(row.id(0)?);
            }
        }
        if returned.is_empty() {
            let rows = super::query(&statements.written)
                .bind(ids_json(chunk.iter().map(|row| row.id)))
                .bind(token)
                .fetch_all(&mut *self.connection)
                .await?;
            written = rows.iter().map(|row| row.id(0)).collect::<Result<_, _>>()?;
        }
        if !written.is_empty() {
            super::query(&statements.untoken)
                .bind(ids_json(written.iter().copied()))
                .bind(token)
                .execute(&mut *self.connection)
                .await?;
        }
        Ok(written)
    }
}

#[async_trait]
impl Writer for Inserts<'_> {
    fn transaction(&mut self) -> (&Prepared, On<'_>) {
        (self.outbox, On::Mysql(self.connection))
    }

    async fn chunk_bytes(&mut self, all: usize) -> Result<usize, Error> {
        if all < SMALL {
            return Ok(CHUNK_BYTES);
        }
        // Leave room for escaping: as JSON inside JSON, a quote takes two bytes and a control character takes six.
        Ok((self.packet().await? / 8).clamp(1, CHUNK_BYTES))
    }

    async fn taken_keys(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        let mut on = On::Mysql(self.connection);
        taken_keys(self.outbox, &mut on, chunk, &mut self.has_to_verify).await
    }

    async fn insert(&mut self, chunk: &[&Envelope]) -> Result<HashSet<Uuid>, Error> {
        self.verify_transaction().await?;
        self.look_for_own_ids(chunk).await.context(PUBLISHING)?;
        let mut chunk = chunk.to_vec();
        chunk.retain(|row| !self.seen.contains_key(&row.id));
        if chunk.is_empty() {
            return Ok(HashSet::new());
        }
        let statements = &self.outbox.mysql().publish;
        let token = Uuid::new_v4();
        self.fits(&chunk).await?;
        let insert = Self::bound(&chunk, &statements.one, &statements.many, Some(token));
        let returned = insert.fetch_all(&mut *self.connection).await;
        let returned = returned.context(PUBLISHING)?;
        let written = self.written(token, &chunk, &returned).await;
        written.context(PUBLISHING)
    }

    async fn insert_fresh(&mut self, chunk: &[&Envelope]) -> Result<usize, Error> {
        if let [row] = chunk
            && self.has_to_verify
            && self.may_verify_itself(row)
            && self.write_in_transaction(row).await?
        {
            return Ok(1);
        }
        self.verify_transaction().await?;
        let statements = &self.outbox.mysql().publish;
        self.fits(chunk).await?;
        let insert = self.plain(chunk).unwrap_or_else(|| {
            Self::bound(chunk, &statements.one_fresh, &statements.many_fresh, None)
        });
        let done = insert.execute(&mut *self.connection).await;
        let written = done.context(PUBLISHING)?.rows_affected();
        Ok(usize::try_from(written).unwrap_or(usize::MAX))
    }

    /// Looks up dedup keys first, and ids only for the remaining rows. At REPEATABLE READ, searching for a missing row locks the gap
    /// where it would be, which blocks other publishers. If a row's dedup key is taken, its id most likely does not exist.
    async fn existing(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        const OPERATION: &str = "looking for duplicates";
        let statements = &self.outbox.mysql().publish;
        let seen = std::mem::take(&mut self.seen);
        let keyed = chunk
            .iter()
            .filter(|row| !seen.contains_key(&row.id))
            .filter_map(|row| Some(json!([row.topic, row.dedup_key.as_deref()?])));
        let keyed: Vec<_> = keyed.collect();
        let mut existing = Vec::new();
        if !keyed.is_empty() {
            let keyed = serde_json::Value::from(keyed).to_string();
            let query = super::query(&statements.by_key).bind(keyed);
            existing = self.found(query).await.context(OPERATION)?;
        }
        let taken = |row: &Envelope| {
            existing
                .iter()
                .any(|known| known.topic == row.topic && known.dedup_key == row.dedup_key)
        };
        let others = chunk
            .iter()
            .filter(|row| match seen.get(&row.id) {
                Some(seen) => !seen.is_fanned_out,
                None => row.dedup_key.is_none() || !taken(row),
            })
            .map(|row| row.id);
        let others: Vec<_> = others.collect();
        if !others.is_empty() {
            let query = super::query(&statements.by_id).bind(ids_json(others));
            existing.extend(self.found(query).await.context(OPERATION)?);
        }
        let found: HashSet<Uuid> = existing.iter().map(|row| row.id).collect();
        let mut deleted = Vec::new();
        for (id, seen) in seen {
            match (found.contains(&id), seen.is_fanned_out) {
                (true, _) => {}
                (false, true) => existing.push(seen.existing),
                (false, false) => deleted.push(id),
            }
        }
        if !deleted.is_empty() {
            // These messages were fanned out, delivered or cancelled after the snapshot. The next round inserts those without copies.
            let query =
                super::query(&statements.by_message_id).bind(ids_json(deleted.iter().copied()));
            let copies = self.found(query).await.context(OPERATION)?;
            deleted.retain(|id| copies.iter().all(|copy| copy.id != *id));
            self.freed.extend(deleted);
            existing.extend(copies);
        }
        Ok(existing)
    }
}
