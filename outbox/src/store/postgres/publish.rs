//! The INSERT that joins the caller's transaction.

use std::{collections::HashSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::PgConnection;
use uuid::Uuid;

use super::{
    super::{
        Due, Envelope, Prepared, Published,
        publish::{Existing, Writer, in_lanes, wait_in_lanes, write},
        row::Columns as _,
        sql::block,
    },
    Query,
    signals::{Notifying, Signals},
    values::Json,
};
use crate::{
    Error,
    error::{Context as _, Kind},
    lane::is_in_order,
};

#[derive(Debug)]
pub(super) struct Statements {
    plain: Inserting,
    in_lanes: Inserting,
    one_now: Notifying,
    many_alike: Notifying,
    existing: Arc<str>,
    verify_transaction: Arc<str>,
}

/// The INSERT statements for one row and for many. The `fresh` variants are for rows that cannot conflict with an existing row.
#[derive(Debug)]
struct Inserting {
    one: Notifying,
    many: Notifying,
    one_fresh: Notifying,
    many_fresh: Notifying,
}

impl Inserting {
    fn new(write: impl Fn(&str) -> Arc<str>, signals: Signals) -> Self {
        let one = write(block!("sql/publish.sql", one));
        let many = write(block!("sql/publish.sql", many));
        let one_fresh = write(block!("sql/publish.sql", one_fresh));
        let many_fresh = write(block!("sql/publish.sql", many_fresh));
        Self {
            one: Notifying::one_row(one, signals),
            many: Notifying::returning_ids(many, signals),
            one_fresh: Notifying::one_row(one_fresh, signals),
            many_fresh: Notifying::all_rows(many_fresh, signals),
        }
    }
}

/// The example INSERT for programs in other languages. The manual's page `plain_sql` describes the optional columns.
const PLAIN: &str = r#"INSERT INTO "public"."outbox" ("topic", "payload")
VALUES ('orders.placed', '{"order": 42}');
"#;

const PLAIN_CAPTURED: &str = r#"INSERT INTO "public"."outbox" ("topic", "payload", "state", "settled_at")
VALUES ('orders.placed', '{"order": 42}', 'pending', NULL);
"#;

impl Statements {
    pub(super) fn new(render: impl Fn(&str) -> Arc<str>, signals: Signals, captured: bool) -> Self {
        let one_now = render(&written(block!("sql/publish.sql", one_now), captured));
        let many_alike = render(&written(block!("sql/publish.sql", many_alike), captured));
        Self {
            plain: Inserting::new(|sql| render(&written(sql, captured)), signals),
            in_lanes: Inserting::new(|sql| render(&in_lanes(sql)), signals),
            one_now: Notifying::in_version(one_now, signals, false),
            many_alike: Notifying::in_version(many_alike, signals, true),
            existing: render(block!("sql/publish.sql", existing)),
            verify_transaction: render(block!("sql/publish.sql", verify_transaction)),
        }
    }
}

/// Adapts an INSERT for change data capture, where rows are written as already delivered. Returns it unchanged unless `captured`.
fn written(sql: &str, captured: bool) -> String {
    match captured {
        true => sql.replace("'pending', NULL", "'delivered', clock_timestamp()"),
        false => sql.to_owned(),
    }
}

pub(super) fn plain_sql(outbox: &Prepared) -> String {
    let table = &outbox.settings().table;
    let insert = match outbox.settings().captured {
        true => written(PLAIN_CAPTURED, true),
        false => PLAIN.to_owned(),
    };
    let insert = table.render(&insert, super::DEFAULT_SCHEMA);
    match outbox.settings().wake {
        true => format!("{insert}{}", Signals::of(table).plain_sql()),
        false => insert,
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
    fn statements(&self, chunk: &[&Envelope]) -> &Inserting {
        let statements = &self.outbox.postgres().publish;
        match wait_in_lanes(self.outbox, chunk) {
            true => &statements.in_lanes,
            false => &statements.plain,
        }
    }

    /// Returns the cheaper statement for fresh rows, if all are due immediately and differ only in id, key and payload.
    fn alike(&self, rows: &[&Envelope]) -> Option<Query> {
        let first = rows.first()?;
        let is_alike = |row: &&Envelope| {
            (&row.place, row.version, &row.headers) == (&first.place, first.version, &first.headers)
                && row.due == Due::In(Duration::ZERO)
        };
        if is_in_order(&first.place) || !rows.iter().all(is_alike) {
            return None;
        }
        let statements = &self.outbox.postgres().publish;
        // `unnest` pads a shorter array with NULL, so trailing missing keys need not be sent.
        let last_key = rows.iter().rposition(|row| row.key.is_some());
        let with_keys = &rows[..last_key.map_or(0, |last| last + 1)];
        let query = match rows {
            [row] => super::query(self.outbox, statements.one_now.of(self.outbox))
                .bind(row.id)
                .bind(row.topic)
                .bind(row.version.column())
                .bind(row.key.as_deref())
                .bind(Json(&row.payload)),
            _ => super::query(self.outbox, statements.many_alike.of(self.outbox))
                .bind(column(rows, |row| row.id))
                .bind(first.topic)
                .bind(first.version.column())
                .bind(column(with_keys, |row| row.key.as_deref()))
                .bind(column(rows, |row| Json(&row.payload))),
        };
        Some(query.bind(first.headers.as_deref().map(Json)))
    }

    fn bound(&self, chunk: &[&Envelope], one: &Notifying, many: &Notifying) -> Query {
        match chunk {
            [row] => {
                let (delay, at) = row.due.micros();
                super::query(self.outbox, one.of(self.outbox))
                    .bind(row.id)
                    .bind(&*row.place)
                    .bind(row.version.column())
                    .bind(row.key.as_deref())
                    .bind(row.payload.as_str())
                    .bind(row.headers.as_deref())
                    .bind(delay)
                    .bind(at)
                    .bind(row.dedup_key.as_deref())
            }
            rows => {
                let (delays, times): (Vec<_>, Vec<_>) =
                    rows.iter().map(|row| row.due.micros()).unzip();
                super::query(self.outbox, many.of(self.outbox))
                    .bind(column(rows, |row| row.id))
                    .bind(column(rows, |row| &*row.place))
                    .bind(column(rows, |row| row.version.column()))
                    .bind(column(rows, |row| row.key.as_deref()))
                    .bind(column(rows, |row| row.payload.as_str()))
                    .bind(column(rows, |row| row.headers.as_deref()))
                    .bind(delays)
                    .bind(times)
                    .bind(column(rows, |row| row.dedup_key.as_deref()))
            }
        }
    }
}

#[async_trait]
impl Writer for Inserts<'_> {
    async fn insert(&mut self, chunk: &[&Envelope]) -> Result<HashSet<Uuid>, Error> {
        let statements = self.statements(chunk);
        let query = self.bound(chunk, &statements.one, &statements.many);
        let rows = query.fetch_all(&mut *self.connection).await;
        let ids = rows.and_then(|rows| rows.iter().map(|row| row.id(0)).collect());
        ids.context("publishing")
    }

    async fn insert_fresh(&mut self, chunk: &[&Envelope]) -> Result<usize, Error> {
        let statements = self.statements(chunk);
        let of_any = || self.bound(chunk, &statements.one_fresh, &statements.many_fresh);
        let query = self.alike(chunk).unwrap_or_else(of_any);
        let done = query.execute(&mut *self.connection).await;
        let rows = done.context("publishing")?.rows_affected();
        Ok(usize::try_from(rows).unwrap_or(usize::MAX))
    }

    async fn existing(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        let keyed = chunk
            .iter()
            .filter_map(|row| Some((row.topic, row.dedup_key.as_deref()?)));
        let (topics, keys): (Vec<_>, Vec<_>) = keyed.unzip();
        let query = super::planned_now(self.outbox, &self.outbox.postgres().publish.existing)
            .bind(column(chunk, |row| row.id))
            .bind(topics)
            .bind(keys);
        let rows = query.fetch_all(&mut *self.connection).await;
        let existing = rows.and_then(|rows| Existing::read(&rows));
        existing.context("looking for duplicates")
    }
}

fn column<'a, T>(rows: &[&'a Envelope], value: impl Fn(&'a Envelope) -> T) -> Vec<T> {
    rows.iter().map(|row| value(row)).collect()
}
