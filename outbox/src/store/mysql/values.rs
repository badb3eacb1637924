//! Reads and binds MySQL values. Times are stored as DATETIME(6) in UTC, and read as microseconds since 1970.

use std::string::FromUtf8Error;

use serde_json::{Value, json};
use sqlx::{Row as _, mysql::MySqlRow};
use uuid::Uuid;

use super::{
    super::{
        DbTime, micros,
        portable::statement::{Sql, Value as Parameter},
        row::Columns,
    },
    Query,
};
use crate::row::route::{Queue, Route};

impl Columns for MySqlRow {
    fn id(&self, column: usize) -> Result<Uuid, sqlx::Error> {
        self.try_get(column)
    }

    fn maybe_id(&self, column: usize) -> Result<Option<Uuid>, sqlx::Error> {
        self.try_get(column)
    }

    fn maybe_text(&self, column: usize) -> Result<Option<String>, sqlx::Error> {
        self.try_get(column)
    }

    /// The dedup key column is binary, so unlike the text columns it may hold invalid UTF-8.
    fn whole_text(
        &self,
        column: usize,
    ) -> Result<Result<Option<String>, FromUtf8Error>, sqlx::Error> {
        let bytes: Option<Vec<u8>> = self.try_get_unchecked(column)?;
        Ok(bytes.map(String::from_utf8).transpose())
    }

    fn int(&self, column: usize) -> Result<i32, sqlx::Error> {
        self.try_get(column)
    }

    fn small(&self, column: usize) -> Result<i16, sqlx::Error> {
        self.try_get(column)
    }

    fn flag(&self, column: usize) -> Result<bool, sqlx::Error> {
        Ok(self.try_get::<Option<bool>, _>(column)?.unwrap_or(false))
    }

    fn maybe_big(&self, column: usize) -> Result<Option<i64>, sqlx::Error> {
        self.try_get(column)
    }

    fn maybe_time(&self, column: usize) -> Result<Option<DbTime>, sqlx::Error> {
        Ok(self.maybe_big(column)?.map(DbTime::from_micros))
    }
}

/// Binds the parameters that select a range of an index.
pub(super) trait BindRange {
    /// Binds the seven columns of a route.
    fn bind_route(self, route: &Route<impl AsRef<str>>) -> Self;
}

impl BindRange for Query {
    fn bind_route(self, route: &Route<impl AsRef<str>>) -> Self {
        let Queue { topic, subscriber } = route.queue.borrowed();
        self.bind(topic)
            .bind(subscriber)
            .bind(route.lane_column())
            .bind(route.blocked_key_column())
            .bind(route.variant.version)
            .bind(route.variant.sealed)
            .bind(route.variant.share)
    }
}

/// Formats an id or token for the JSON that the statements bind.
pub(super) fn hex(id: Uuid) -> String {
    id.simple().to_string()
}

/// Formats ids as a list of SQL literals.
pub(super) fn literals(ids: impl IntoIterator<Item = Uuid>) -> String {
    let literals = ids.into_iter().map(|id| format!("x'{}'", id.simple()));
    Vec::from_iter(literals).join(",")
}

/// Formats ids as the JSON array that a statement's JSON_TABLE reads.
pub(super) fn ids_json(ids: impl IntoIterator<Item = Uuid>) -> String {
    Value::from_iter(ids.into_iter().map(|id| json!(hex(id)))).to_string()
}

/// Replaces each numbered parameter by a plain `?`, and binds the values in the order in which the text uses them.
pub(in crate::store) fn bind(Sql { text, values }: Sql) -> Query {
    let mut parts = text.split('?');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    let mut used = Vec::new();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_digit());
        let number: usize = part[..part.len() - rest.len()]
            .parse()
            .expect("every parameter has a number");
        used.push(values[number - 1].clone());
        plain.push('?');
        plain.push_str(rest);
    }
    used.into_iter()
        .fold(super::query(&plain.into()), |query, value| match value {
            Parameter::Text(text) => query.bind(text),
            Parameter::DedupKey(key) => query.bind(key.into_bytes()),
            Parameter::Id(id) => query.bind(id),
            Parameter::Ids(ids) => query.bind(ids_json(ids)),
            Parameter::Int(number) => query.bind(number),
            Parameter::Big(number) => query.bind(number),
            Parameter::Bool(flag) => query.bind(flag),
            Parameter::Count(rows) => query.bind(rows.unwrap_or(u64::MAX)),
            Parameter::Time(time) | Parameter::Since(time) => query.bind(time.map(DbTime::micros)),
            Parameter::Duration(duration) => query.bind(micros(duration)),
            Parameter::Bools(flags) => query.bind(json!(flags).to_string()),
            Parameter::Texts(texts) => query.bind(json!(texts).to_string()),
        })
}
