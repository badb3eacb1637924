//! Columns and bound values, the same for every database.

use std::{string::FromUtf8Error, time::Duration};

use uuid::Uuid;

use super::DbTime;
use crate::row::{
    lane::LaneKey,
    route::{Queue, Route, Variant, lane_of_column},
};

/// A row, read column by column in the types that all databases have in common.
pub(super) trait Columns {
    fn id(&self, column: usize) -> Result<Uuid, sqlx::Error>;

    fn maybe_id(&self, column: usize) -> Result<Option<Uuid>, sqlx::Error>;

    /// Reads text, and replaces invalid UTF-8 with U+FFFD.
    fn maybe_text(&self, column: usize) -> Result<Option<String>, sqlx::Error>;

    /// Reads text, and reports invalid UTF-8. SQLite and MySQL's binary columns do not validate their contents.
    fn whole_text(
        &self,
        column: usize,
    ) -> Result<Result<Option<String>, FromUtf8Error>, sqlx::Error> {
        self.maybe_text(column).map(Ok)
    }

    /// Reads a counter or a version: an `INTEGER`, which has 32 bits on databases that distinguish sizes.
    fn int(&self, column: usize) -> Result<i32, sqlx::Error>;

    /// Reads a `SMALLINT`, such as `lane` or `share`.
    fn small(&self, column: usize) -> Result<i16, sqlx::Error>;

    /// Reads a `BOOLEAN` or the result of a comparison, which is an integer on MySQL and SQLite. NULL counts as false.
    fn flag(&self, column: usize) -> Result<bool, sqlx::Error>;

    /// Reads a 64-bit integer, such as the result of arithmetic or of `count(*)`.
    fn maybe_big(&self, column: usize) -> Result<Option<i64>, sqlx::Error>;

    fn maybe_time(&self, column: usize) -> Result<Option<DbTime>, sqlx::Error>;

    fn text(&self, column: usize) -> Result<String, sqlx::Error> {
        Ok(self.maybe_text(column)?.unwrap_or_default())
    }

    fn time(&self, column: usize) -> Result<DbTime, sqlx::Error> {
        self.maybe_time(column)?
            .ok_or_else(|| sqlx::Error::ColumnDecode {
                index: column.to_string(),
                source: "a time is missing".into(),
            })
    }

    /// Reads a counter, such as `attempts`.
    fn count(&self, column: usize) -> Result<u32, sqlx::Error> {
        Ok(u32::try_from(self.int(column)?).unwrap_or(0))
    }

    /// Reads a number of rows.
    fn rows(&self, column: usize) -> Result<u64, sqlx::Error> {
        Ok(self.maybe_big(column)?.unwrap_or(0).unsigned_abs())
    }

    /// Reads a duration, which is given in this database's unit of time.
    fn maybe_age(&self, column: usize) -> Result<Option<Duration>, sqlx::Error> {
        let micros = self.maybe_big(column)?;
        Ok(micros.map(|micros| Duration::from_micros(micros.max(0).unsigned_abs())))
    }

    /// Reads `topic` and `subscriber`.
    fn queue(&self, first: usize) -> Result<Queue<String>, sqlx::Error> {
        Ok(Queue {
            topic: self.text(first)?,
            subscriber: self.text(first + 1)?,
        })
    }

    /// Reads `version`, `sealed` and `share`.
    fn variant(&self, first: usize) -> Result<Variant, sqlx::Error> {
        Ok(Variant {
            version: self.int(first)?,
            sealed: self.flag(first + 1)?,
            share: self.small(first + 2)?,
        })
    }

    /// Reads the seven columns of a route.
    fn route(&self, first: usize) -> Result<Route<String>, sqlx::Error> {
        Ok(Route {
            queue: self.queue(first)?,
            lane: lane_of_column(self.small(first + 2)?),
            blocked_key: self.maybe_big(first + 3)?.and_then(LaneKey::of_column),
            variant: self.variant(first + 4)?,
        })
    }
}

/// A row of any of the databases.
pub(super) struct Row(Box<dyn Columns + Send + Sync>);

impl Row {
    pub(super) fn new(row: impl Columns + Send + Sync + 'static) -> Self {
        Self(Box::new(row))
    }
}

macro_rules! delegate {
    ($($method:ident -> $value:ty,)+) => {$(
        fn $method(&self, column: usize) -> Result<$value, sqlx::Error> {
            self.0.$method(column)
        }
    )+};
}

/// Delegates every method that a database implements or overrides.
impl Columns for Row {
    delegate! {
        id -> Uuid,
        maybe_id -> Option<Uuid>,
        maybe_text -> Option<String>,
        whole_text -> Result<Option<String>, FromUtf8Error>,
        int -> i32,
        small -> i16,
        flag -> bool,
        maybe_big -> Option<i64>,
        maybe_time -> Option<DbTime>,
        maybe_age -> Option<Duration>,
    }
}

/// Converts a number of rows to the type that a statement takes.
#[cfg(any(feature = "postgres", feature = "sqlite"))]
pub(super) fn limit(rows: u64) -> i64 {
    i64::try_from(rows).unwrap_or(i64::MAX)
}

/// The largest value of the tables' counters.
#[cfg(any(feature = "mysql", feature = "postgres"))]
pub(super) const MAX_COUNT: i32 = 2_000_000_000;

/// Converts a count to the integer type of the columns, capped at `MAX_COUNT`.
#[cfg(any(feature = "mysql", feature = "postgres"))]
pub(super) fn stored(count: u32) -> i32 {
    i32::try_from(count).map_or(MAX_COUNT, |count| count.min(MAX_COUNT))
}

/// Encodes routes outside the lanes as a statement parameter: `[["topic", "subscriber", version, sealed, share], ...]`, where
/// `sealed` is 0 or 1.
pub(super) fn routes_json(routes: &[Route]) -> String {
    let columns = |&Route { queue, variant, .. }: &Route| {
        let version = variant.version;
        let sealed = u8::from(variant.sealed);
        (
            queue.topic,
            queue.subscriber,
            version,
            sealed,
            variant.share,
        )
    };
    // Strings and numbers always serialize.
    serde_json::to_string(&routes.iter().map(columns).collect::<Vec<_>>()).unwrap_or_default()
}
