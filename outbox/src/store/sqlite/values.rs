//! Reads and binds SQLite values. Ids are stored as text, and times as milliseconds.

use std::{string::FromUtf8Error, sync::Arc, time::Duration};

use serde_json::json;
use sqlx::{Row as _, sqlite::SqliteRow};
use uuid::Uuid;

use super::{
    super::{
        DbTime, micros,
        portable::statement::{Sql, Value},
        row::{Columns, limit},
    },
    Query,
};
use crate::row::route::{Queue, Route};

impl Columns for SqliteRow {
    fn id(&self, column: usize) -> Result<Uuid, sqlx::Error> {
        self.maybe_id(column)?.ok_or(sqlx::Error::RowNotFound)
    }

    fn maybe_id(&self, column: usize) -> Result<Option<Uuid>, sqlx::Error> {
        let text: Option<&str> = self.try_get(column)?;
        let id = text.map(Uuid::parse_str).transpose();
        id.map_err(|error| sqlx::Error::Decode(Box::new(error)))
    }

    fn maybe_text(&self, column: usize) -> Result<Option<String>, sqlx::Error> {
        let bytes: Option<Vec<u8>> = self.try_get_unchecked(column)?;
        Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// SQLite does not validate text, so a column may hold invalid UTF-8.
    fn whole_text(
        &self,
        column: usize,
    ) -> Result<Result<Option<String>, FromUtf8Error>, sqlx::Error> {
        let bytes: Option<Vec<u8>> = self.try_get_unchecked(column)?;
        Ok(bytes.map(String::from_utf8).transpose())
    }

    fn int(&self, column: usize) -> Result<i32, sqlx::Error> {
        let value: i64 = self.try_get(column)?;
        Ok(i32::try_from(value).unwrap_or(if value < 0 { 0 } else { i32::MAX }))
    }

    fn small(&self, column: usize) -> Result<i16, sqlx::Error> {
        self.try_get(column)
    }

    fn flag(&self, column: usize) -> Result<bool, sqlx::Error> {
        Ok(self.maybe_big(column)?.is_some_and(|value| value != 0))
    }

    fn maybe_big(&self, column: usize) -> Result<Option<i64>, sqlx::Error> {
        self.try_get(column)
    }

    fn maybe_time(&self, column: usize) -> Result<Option<DbTime>, sqlx::Error> {
        Ok(self.maybe_big(column)?.map(DbTime::from_millis))
    }

    fn maybe_age(&self, column: usize) -> Result<Option<Duration>, sqlx::Error> {
        let millis = self.maybe_big(column)?;
        Ok(millis.map(|millis| Duration::from_millis(millis.max(0).unsigned_abs())))
    }
}

/// Converts to milliseconds, rounding up so that a delay never ends early.
pub(super) fn millis(duration: Duration) -> i64 {
    DbTime::from_micros(micros(duration)).ceil_millis()
}

/// Starts a query whose first two parameters are `topic` and `subscriber`.
pub(super) fn of_queue(sql: &Arc<str>, queue: Queue<&str>) -> Query {
    super::query(sql).bind(queue.topic).bind(queue.subscriber)
}

/// Starts a query on a route outside the lanes. Its first five parameters are `topic`, `subscriber`, `version`, `sealed` and `share`.
pub(super) fn of_route(sql: &Arc<str>, route: &Route) -> Query {
    of_queue(sql, route.queue)
        .bind(route.variant.version)
        .bind(route.variant.sealed)
        .bind(route.variant.share)
}

pub(in crate::store) fn bind(Sql { text, values }: Sql) -> Query {
    values
        .into_iter()
        .fold(super::query(&text.into()), |query, value| match value {
            Value::Text(text) => query.bind(text),
            Value::DedupKey(key) => query.bind(key),
            Value::Id(id) => query.bind(id.map(|id| id.to_string())),
            Value::Ids(ids) => query.bind(json!(ids).to_string()),
            Value::Int(number) => query.bind(number),
            Value::Big(number) => query.bind(number),
            Value::Bool(flag) => query.bind(flag),
            Value::Count(rows) => query.bind(rows.map(limit)),
            Value::Time(time) => query.bind(time.map(DbTime::floor_millis)),
            Value::Since(time) => query.bind(time.map(DbTime::ceil_millis)),
            Value::Duration(duration) => query.bind(millis(duration)),
            Value::Bools(flags) => query.bind(json!(flags).to_string()),
            Value::Texts(texts) => query.bind(json!(texts).to_string()),
        })
}
