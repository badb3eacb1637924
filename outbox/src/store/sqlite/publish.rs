//! The INSERT that joins the caller's transaction.

use std::{collections::HashSet, sync::Arc};

use async_trait::async_trait;
use serde_json::json;
use sqlx::SqliteConnection;
use uuid::Uuid;

use super::{
    super::{
        Dialect, Envelope, On, Prepared, Published,
        interface::publish::{Existing, Writer, write},
        row::Columns as _,
        sql::{block, expand, fill, fill_state},
        verify_on_sqlite,
    },
    Query,
};
use crate::{Error, error::Context as _};

#[derive(Debug)]
pub(super) struct Statements {
    /// The INSERT statements for one row and for many.
    returning: [Arc<str>; 2],
    /// The same statements without RETURNING, which makes SQLite create a temporary table.
    counting: [Arc<str>; 2],
    /// The same statements for chosen ids and for dedup keys with a period, which subscribers' copies may have.
    unless_copied: [Arc<str>; 2],
    /// `None` if the outbox is captured, because such rows are not `pending`.
    many_plain: Option<Arc<str>>,
    existing: Arc<str>,
}

/// The number of rows in `many_plain`. More gain nothing, and leave longer remainders to `many`.
const PLAIN_ROWS: usize = 64;

/// The example INSERT for programs in other languages. The manual's page `plain_sql` describes the optional columns.
const PLAIN: &str = r#"INSERT INTO "main"."outbox" ("topic", "payload")
VALUES ('orders.placed', '{"order": 42}');
"#;

const PLAIN_CAPTURED: &str = r#"INSERT INTO "main"."outbox" ("topic", "payload", "state", "settled_at")
VALUES ('orders.placed', '{"order": 42}', 'delivered', {{now}});
"#;

/// The condition of `one_unless_copied`, for the statement `many`.
const UNLESS_COPIED: &str = r#"NOT EXISTS (
    SELECT 1 FROM "main"."outbox" AS copy INDEXED BY "outbox_copies" WHERE copy.message_id = value->>0)
    AND {{is_not_held(value->>1, value->>8, value->>15)}}"#;

impl Statements {
    pub(super) fn new(render: impl Fn(&str) -> Arc<str>, captured: bool) -> Self {
        let writing = |sql: &str| render(&fill_state(sql, captured, "{{now}}"));
        let returning = |sql: &str| writing(&fill(sql, "returning", "RETURNING id"));
        let counting = |sql: &str| writing(&fill(sql, "returning", ""));
        let one = block!("sql/publish.sql", one);
        let many = |condition: &str| fill(block!("sql/publish.sql", many), "condition", condition);
        let plain_rows = ["(?, ?, ?, ?, ?, ?, ?, ?, ?)"; PLAIN_ROWS].join(", ");
        let many_plain = fill(block!("sql/publish.sql", many_plain), "rows", &plain_rows);
        Self {
            many_plain: (!captured).then(|| render(&many_plain)),
            returning: [returning(one), returning(&many("true"))],
            counting: [counting(one), counting(&many("true"))],
            unless_copied: [
                writing(block!("sql/publish.sql", one_unless_copied)),
                returning(&many(UNLESS_COPIED)),
            ],
            existing: render(block!("sql/publish.sql", existing)),
        }
    }
}

pub(super) fn plain_sql(outbox: &Prepared) -> String {
    let settings = outbox.settings();
    let insert = if settings.captured {
        expand(PLAIN_CAPTURED, Dialect::Sqlite)
    } else {
        PLAIN.to_owned()
    };
    settings.table.render(&insert, super::DEFAULT_SCHEMA)
}

pub(crate) async fn insert(
    outbox: &Prepared,
    connection: &mut SqliteConnection,
    envelopes: &[Envelope],
) -> Result<Vec<Published>, Error> {
    verify_on_sqlite(outbox, &mut On::Sqlite(connection)).await?;
    write(&mut Inserts { outbox, connection }, envelopes).await
}

struct Inserts<'a> {
    outbox: &'a Prepared,
    connection: &'a mut SqliteConnection,
}

impl Inserts<'_> {
    async fn execute(&mut self, insert: Query) -> Result<usize, Error> {
        let done = insert.execute(&mut *self.connection).await;
        let rows = done.context("publishing")?.rows_affected();
        Ok(usize::try_from(rows).unwrap_or(usize::MAX))
    }

    fn bind_plain(insert: Query, row: &Envelope) -> Query {
        insert
            .bind(row.id.to_string())
            .bind(row.topic)
            .bind(row.variant.version)
            .bind(row.key.clone())
            .bind(row.payload.clone())
            .bind(row.headers.clone())
            .bind(row.lane)
            .bind(row.variant.sealed)
            .bind(row.variant.share)
    }

    fn bound([one, many]: &[Arc<str>; 2], chunk: &[&Envelope]) -> Query {
        match chunk {
            [row] => {
                let (delay, at) = row.due.millis();
                let (expires_after, on_expiry, late_replacements) = row.options();
                super::query(one)
                    .bind(row.id.to_string())
                    .bind(row.topic)
                    .bind(row.variant.version)
                    .bind(row.key.clone())
                    .bind(row.payload.clone())
                    .bind(row.headers.clone())
                    .bind(delay)
                    .bind(at)
                    .bind(row.dedup_key.clone())
                    .bind(row.lane)
                    .bind(row.variant.sealed)
                    .bind(row.variant.share)
                    .bind(expires_after)
                    .bind(on_expiry)
                    .bind(late_replacements)
                    .bind(row.dedup_window_ms)
            }
            rows => {
                let has_options = rows.iter().any(|row| {
                    let has_variant = row.variant.sealed || row.variant.share != 0;
                    has_variant
                        || row.expires.is_some()
                        || row.dedup_key.is_some()
                        || row.dedup_window_ms.is_some()
                });
                let rows = rows.iter().map(|row| {
                    let (delay, at) = row.due.millis();
                    let (expires_after, on_expiry, late_replacements) = row.options();
                    (
                        row.id,
                        row.topic,
                        row.variant.version,
                        &row.key,
                        &row.payload,
                        &row.headers,
                        delay,
                        at,
                        &row.dedup_key,
                        row.lane,
                        u8::from(row.variant.sealed),
                        row.variant.share,
                        expires_after,
                        on_expiry,
                        late_replacements,
                        row.dedup_window_ms,
                    )
                });
                // Strings and numbers always serialize.
                let rows = serde_json::to_string(&Vec::from_iter(rows)).unwrap_or_default();
                super::query(many).bind(rows).bind(has_options)
            }
        }
    }
}

#[async_trait]
impl Writer for Inserts<'_> {
    fn transaction(&mut self) -> (&Prepared, On<'_>) {
        (self.outbox, On::Sqlite(self.connection))
    }

    async fn insert(&mut self, chunk: &[&Envelope]) -> Result<HashSet<Uuid>, Error> {
        let statements = &self.outbox.sqlite().publish;
        let query = if chunk.iter().any(|row| row.has_own_id || row.has_period()) {
            Self::bound(&statements.unless_copied, chunk)
        } else {
            Self::bound(&statements.returning, chunk)
        };
        let rows = query.fetch_all(&mut *self.connection).await;
        let ids = rows.and_then(|rows| rows.iter().map(|row| row.id(0)).collect());
        ids.context("publishing")
    }

    async fn insert_fresh(&mut self, mut chunk: &[&Envelope]) -> Result<usize, Error> {
        let statements = &self.outbox.sqlite().publish;
        let mut written = 0;
        while let Some(sql) = &statements.many_plain
            && let Some((rows, rest)) = chunk.split_at_checked(PLAIN_ROWS)
            && rows.iter().all(|row| row.has_defaults())
        {
            let insert = rows
                .iter()
                .copied()
                .fold(super::query(sql), Self::bind_plain);
            written += self.execute(insert).await?;
            chunk = rest;
        }
        if !chunk.is_empty() {
            written += self
                .execute(Self::bound(&statements.counting, chunk))
                .await?;
        }
        Ok(written)
    }

    async fn existing(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        let ids = chunk.iter().map(|row| json!(row.id));
        let keyed = chunk.iter().filter_map(|row| {
            Some(json!([
                row.topic,
                row.dedup_key.as_deref()?,
                row.has_period()
            ]))
        });
        let query = super::query(&self.outbox.sqlite().publish.existing)
            .bind(serde_json::Value::from_iter(ids).to_string())
            .bind(serde_json::Value::from_iter(keyed).to_string());
        let rows = query.fetch_all(&mut *self.connection).await;
        let existing = rows.and_then(|rows| Existing::read(&rows));
        existing.context("looking for duplicates")
    }
}
