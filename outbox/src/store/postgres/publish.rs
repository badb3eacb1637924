//! The INSERT that joins the caller's transaction.

use std::{collections::HashSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::PgConnection;
use uuid::Uuid;

use super::{
    super::{
        Due, Envelope, On, Prepared, Published,
        interface::publish::{Existing, Writer, write},
        row::Columns as _,
        sql::{block, fill, fill_state},
    },
    Query,
    signals::{Notifying, Signals},
    values::{Json, column},
};
use crate::{
    Error,
    error::{Context as _, Kind},
};

/// The INSERT statements for one row and for many. All but the first four are for rows that cannot conflict with an existing row.
#[derive(Debug)]
pub(super) struct Statements {
    one: Notifying,
    many: Notifying,
    one_with_period: Notifying,
    many_with_periods: Notifying,
    one_fresh: Notifying,
    many_fresh: Notifying,
    one_now: Notifying,
    one_in_lane: Notifying,
    many_alike: Notifying,
    existing: Arc<str>,
    verify_transaction: Arc<str>,
}

/// The example INSERT for programs in other languages. The manual's page `plain_sql` describes the optional columns.
const PLAIN: &str = r#"INSERT INTO "public"."outbox" ("topic", "payload")
VALUES ('orders.placed', '{"order": 42}');
"#;

const PLAIN_CAPTURED: &str = r#"INSERT INTO "public"."outbox" ("topic", "payload", "state", "settled_at")
VALUES ('orders.placed', '{"order": 42}', 'delivered', clock_timestamp());
"#;

impl Statements {
    pub(super) fn new(render: impl Fn(&str) -> Arc<str>, signals: Signals, captured: bool) -> Self {
        let insert = |sql: &str| render(&fill_state(sql, captured, "clock_timestamp()"));
        let one = |condition| {
            let sql = fill(block!("sql/publish.sql", one), "unless_held", condition);
            Notifying::one_row(insert(&sql), signals)
        };
        let many = |condition| {
            let sql = fill(block!("sql/publish.sql", many), "unless_held", condition);
            Notifying::returning_ids(insert(&sql), signals)
        };
        Self {
            one: one("true"),
            many: many("true"),
            one_with_period: one("{{is_not_held($2, $10, $17)}}"),
            many_with_periods: many(
                "{{is_not_held(message.topic, message.dedup_key, message.window_ms)}}",
            ),
            one_fresh: Notifying::one_row(insert(block!("sql/publish.sql", one_fresh)), signals),
            many_fresh: Notifying::all_rows(insert(block!("sql/publish.sql", many_fresh)), signals),
            one_now: Notifying::in_version(
                insert(block!("sql/publish.sql", one_now)),
                signals,
                false,
            ),
            one_in_lane: Notifying::in_version(
                insert(block!("sql/publish.sql", one_in_lane)),
                signals,
                false,
            ),
            many_alike: Notifying::in_version(
                insert(block!("sql/publish.sql", many_alike)),
                signals,
                true,
            ),
            existing: render(block!("sql/publish.sql", existing)),
            verify_transaction: render(block!("sql/publish.sql", verify_transaction)),
        }
    }
}

pub(super) fn plain_sql(outbox: &Prepared) -> String {
    let table = &outbox.settings().table;
    let insert = if outbox.settings().captured {
        PLAIN_CAPTURED
    } else {
        PLAIN
    };
    let insert = table.render(insert, super::DEFAULT_SCHEMA);
    if outbox.settings().wake {
        format!("{insert}{}", Signals::of(table).plain_sql())
    } else {
        insert
    }
}

pub(crate) async fn insert(
    outbox: &Prepared,
    connection: &mut PgConnection,
    envelopes: &[Envelope],
) -> Result<Vec<Published>, Error> {
    if outbox.settings().strict.unwrap_or(false) {
        let verify = super::query(outbox, &outbox.postgres().publish.verify_transaction);
        if let Err(error) = verify.execute(&mut *connection).await {
            let code = error.as_database_error().and_then(|error| error.code());
            return match code.as_deref() {
                // no_active_sql_transaction
                Some("25P01") => Err(Error::new(Kind::NotInTransaction)),
                _ => Err(error).context("asking for the open transaction"),
            };
        }
    }
    write(&mut Inserts { outbox, connection }, envelopes).await
}

struct Inserts<'a> {
    outbox: &'a Prepared,
    connection: &'a mut PgConnection,
}

impl Inserts<'_> {
    /// Returns the query that inserts `rows` with this statement. `bind` binds the rows' values.
    fn query(
        &self,
        statement: impl Fn(&Statements) -> &Notifying,
        rows: &[&Envelope],
        bind: impl FnOnce(Query) -> Query,
    ) -> Query {
        let statement = statement(&self.outbox.postgres().publish);
        let query = bind(super::query(self.outbox, statement.of(self.outbox)));
        statement.announce(self.outbox, query, rows)
    }

    /// Returns a cheaper statement for fresh rows, if all are due immediately and differ only in id, key, payload and lane.
    fn alike(&self, rows: &[&Envelope]) -> Option<Query> {
        let first = rows.first()?;
        let is_alike = |row: &&Envelope| {
            (row.topic, row.variant, &row.headers, row.expires)
                == (first.topic, first.variant, &first.headers, first.expires)
                && (row.lane == 0) == (first.lane == 0)
                && row.due == Due::In(Duration::ZERO)
                && !row.replaces
        };
        if !rows.iter().all(is_alike) {
            return None;
        }
        let shared = |query: Query| {
            query
                .bind(first.topic)
                .bind(first.variant.version)
                .bind(first.variant.sealed)
                .bind(first.variant.share)
        };
        let headers = first.headers.as_deref().map(Json);
        if let [row] = rows {
            let bind = |query: Query| {
                shared(query.bind(row.id))
                    .bind(row.key.as_deref())
                    .bind(Json(&row.payload))
                    .bind(headers)
            };
            return row.expires.is_none().then(|| match row.lane {
                0 => self.query(|sql| &sql.one_now, rows, bind),
                lane => self.query(|sql| &sql.one_in_lane, rows, |query| bind(query).bind(lane)),
            });
        }
        let (after_ms, on_expiry, _) = first.options();
        let bind = |query: Query| {
            shared(query.bind(column(rows, |row| row.id)))
                .bind(sparse(rows, |row| row.key.as_deref()))
                .bind(column(rows, |row| Json(&row.payload)))
                .bind(headers)
                .bind(sparse(rows, |row| (row.lane != 0).then_some(row.lane)))
                .bind(after_ms)
                .bind(on_expiry)
        };
        Some(self.query(|sql| &sql.many_alike, rows, bind))
    }
}

#[async_trait]
impl Writer for Inserts<'_> {
    fn transaction(&mut self) -> (&Prepared, On<'_>) {
        (self.outbox, On::Postgres(self.connection))
    }

    async fn insert(&mut self, chunk: &[&Envelope]) -> Result<HashSet<Uuid>, Error> {
        let has_period = chunk.iter().any(|row| row.has_period());
        let mut query = match chunk {
            [row] => self.query(
                |sql| {
                    if has_period {
                        &sql.one_with_period
                    } else {
                        &sql.one
                    }
                },
                chunk,
                |query| {
                    bind_one(query, row)
                        .bind(row.has_own_id)
                        .bind(row.dedup_window_ms)
                },
            ),
            rows => self.query(
                |sql| {
                    if has_period {
                        &sql.many_with_periods
                    } else {
                        &sql.many
                    }
                },
                rows,
                |query| {
                    bind_many(query, rows)
                        .bind(column(rows, |row| row.has_own_id))
                        .bind(sparse(rows, |row| row.dedup_window_ms))
                },
            ),
        };
        if has_period {
            // These statements read the table, so they must not keep a plan from when it was empty; see `planned_now`.
            query = query.persistent(false);
        }
        let rows = query.fetch_all(&mut *self.connection).await;
        let ids = rows.and_then(|rows| rows.iter().map(|row| row.id(0)).collect());
        ids.context("publishing")
    }

    async fn insert_fresh(&mut self, chunk: &[&Envelope]) -> Result<usize, Error> {
        let query = self.alike(chunk).unwrap_or_else(|| match chunk {
            [row] => self.query(|sql| &sql.one_fresh, chunk, |query| bind_one(query, row)),
            rows => self.query(|sql| &sql.many_fresh, rows, |query| bind_many(query, rows)),
        });
        let done = query.execute(&mut *self.connection).await;
        let rows = done.context("publishing")?.rows_affected();
        Ok(usize::try_from(rows).unwrap_or(usize::MAX))
    }

    async fn existing(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        let query = super::planned_now(self.outbox, &self.outbox.postgres().publish.existing)
            .bind(column(chunk, |row| row.id))
            .bind(column(chunk, |row| row.topic))
            .bind(sparse(chunk, |row| row.dedup_key.as_deref()))
            .bind(own_ids(chunk))
            .bind(column(chunk, |row| row.has_period()));
        let rows = query.fetch_all(&mut *self.connection).await;
        let existing = rows.and_then(|rows| Existing::read(&rows));
        existing.context("looking for duplicates")
    }
}

/// Binds the parameters of `one` and `one_fresh`.
fn bind_one(query: Query, row: &Envelope) -> Query {
    let (after_ms, on_expiry, replacements) = row.options();
    let (delay, at) = row.due.micros();
    query
        .bind(row.id)
        .bind(row.topic)
        .bind(row.variant.version)
        .bind(row.variant.sealed)
        .bind(row.variant.share)
        .bind(row.lane)
        .bind(row.key.as_deref())
        .bind(Json(&row.payload))
        .bind(row.headers.as_deref().map(Json))
        .bind(row.dedup_key.as_deref())
        .bind(after_ms)
        .bind(on_expiry)
        .bind(replacements)
        .bind(delay)
        .bind(at)
}

/// Binds the arrays of `many` and `many_fresh`.
fn bind_many(query: Query, rows: &[&Envelope]) -> Query {
    query
        .bind(column(rows, |row| row.id))
        .bind(column(rows, |row| row.topic))
        .bind(column(rows, |row| row.variant.version))
        .bind(column(rows, |row| row.variant.sealed))
        .bind(column(rows, |row| row.variant.share))
        .bind(column(rows, |row| row.lane))
        .bind(sparse(rows, |row| row.key.as_deref()))
        .bind(column(rows, |row| Json(&row.payload)))
        .bind(sparse(rows, |row| row.headers.as_deref().map(Json)))
        .bind(sparse(rows, |row| row.dedup_key.as_deref()))
        .bind(sparse(rows, |row| row.options().0))
        .bind(sparse(rows, |row| row.options().1))
        .bind(sparse(rows, |row| row.options().2))
        .bind(sparse(rows, |row| row.due.micros().0))
        .bind(sparse(rows, |row| row.due.micros().1))
}

/// The ids that the publisher chose.
fn own_ids(rows: &[&Envelope]) -> Vec<Uuid> {
    let own = rows.iter().filter(|row| row.has_own_id);
    own.map(|row| row.id).collect()
}

/// Like [`column()`], but leaves out trailing NULLs, because `unnest` pads a shorter array with them.
fn sparse<'a, T>(
    rows: &[&'a Envelope],
    value: impl Fn(&'a Envelope) -> Option<T>,
) -> Vec<Option<T>> {
    let last = rows.iter().rposition(|row| value(row).is_some());
    let rows = &rows[..last.map_or(0, |last| last + 1)];
    rows.iter().map(|row| value(row)).collect()
}
