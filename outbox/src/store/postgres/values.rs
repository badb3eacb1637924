//! Reads and binds values in Postgres's wire format, so that a claim needs no conversions on the server and no date crate in the
//! relay.

use std::time::Duration;

use sqlx::{
    Decode, Encode, Postgres, Row as _, Type, ValueRef as _,
    encode::IsNull,
    error::BoxDynError,
    postgres::{
        PgArgumentBuffer, PgHasArrayType, PgRow, PgTypeInfo, PgValueRef,
        types::{Oid, PgInterval},
    },
};
use uuid::Uuid;

use super::{
    super::{
        Address, DbTime, Prepared, micros,
        portable::statement::{Sql, Value},
        row::{Columns, limit},
    },
    Query,
};

/// Microseconds from the Unix epoch, which `DbTime` uses, to the Postgres epoch in 2000.
const MICROS_TO_2000: i64 = 946_684_800_000_000;

/// The wire format of `jsonb` is this byte, followed by the text.
const JSONB_VERSION: char = '\u{1}';

impl Columns for PgRow {
    #[inline]
    fn id(&self, column: usize) -> Result<Uuid, sqlx::Error> {
        self.try_get_unchecked(column)
    }

    #[inline]
    fn maybe_id(&self, column: usize) -> Result<Option<Uuid>, sqlx::Error> {
        self.try_get_unchecked(column)
    }

    /// Also reads `json` columns, whose wire format is the original text, and columns that a DBA has changed to `jsonb`.
    #[inline]
    fn maybe_text(&self, column: usize) -> Result<Option<String>, sqlx::Error> {
        let value = self.try_get_raw(column)?;
        if value.is_null() {
            return Ok(None);
        }
        let text = value.as_str().map_err(|error| undecodable(column, error))?;
        let is_jsonb = |_: &&str| value.type_info().oid() == Some(JSONB);
        let jsonb = text.strip_prefix(JSONB_VERSION).filter(is_jsonb);
        Ok(Some(jsonb.unwrap_or(text).to_owned()))
    }

    #[inline]
    fn int(&self, column: usize) -> Result<i32, sqlx::Error> {
        self.try_get_unchecked(column)
    }

    /// Also reads an `integer` whose value fits.
    fn small(&self, column: usize) -> Result<i16, sqlx::Error> {
        self.try_get_unchecked(column)
    }

    /// Also reads an integer, which is true unless it is 0.
    #[inline]
    fn flag(&self, column: usize) -> Result<bool, sqlx::Error> {
        let value = self.try_get_raw(column)?;
        if value.is_null() {
            return Ok(false);
        }
        let flag = value
            .as_bytes()
            .map(|bytes| bytes.iter().any(|byte| *byte != 0));
        flag.map_err(|error| undecodable(column, error))
    }

    #[inline]
    fn maybe_big(&self, column: usize) -> Result<Option<i64>, sqlx::Error> {
        self.try_get(column)
    }

    /// Reads a `timestamptz` column.
    #[inline]
    fn maybe_time(&self, column: usize) -> Result<Option<DbTime>, sqlx::Error> {
        let value = self.try_get_raw(column)?;
        if value.is_null() {
            return Ok(None);
        }
        let time = value.as_bytes().and_then(|bytes| {
            let micros = i64::from_be_bytes(bytes.try_into()?);
            let micros = micros.saturating_add(MICROS_TO_2000);
            Ok(Some(DbTime::from_micros(micros)))
        });
        time.map_err(|error| undecodable(column, error))
    }
}

pub(in crate::store) fn bind(outbox: &Prepared, Sql { text, values }: Sql) -> Query {
    values.into_iter().fold(
        super::query(outbox, &text.into()),
        |query, value| match value {
            Value::Text(text) => query.bind(text),
            Value::DedupKey(key) => query.bind(key),
            Value::Id(id) => query.bind(id),
            Value::Ids(ids) => query.bind(ids),
            Value::Int(number) => query.bind(number),
            Value::Big(number) => query.bind(number),
            Value::Bool(flag) => query.bind(flag),
            Value::Count(rows) => query.bind(rows.map(limit)),
            Value::Time(time) | Value::Since(time) => query.bind(time.map(DbTime::micros)),
            Value::Duration(duration) => query.bind(micros(duration)),
            Value::Bools(flags) => query.bind(flags),
            Value::Texts(texts) => query.bind(texts),
        },
    )
}

/// Collects one value of each item, for an array parameter.
pub(super) fn column<'a, I, T>(items: &'a [I], value: impl Fn(&'a I) -> T) -> Vec<T> {
    // `collect` would emit a dozen functions for each caller.
    let mut column = Vec::with_capacity(items.len());
    for item in items {
        column.push(value(item));
    }
    column
}

/// The OIDs of built-in types and their array types, which are the same on every Postgres server.
const JSON: Oid = Oid(114);
const JSONS: Oid = Oid(199);
const JSONB: Oid = Oid(3802);
const TID: Oid = Oid(27);
const TIDS: Oid = Oid(1010);
const TIME: Oid = Oid(1184);
const TIMES: Oid = Oid(1185);

/// A string that is bound as `json`, so that the server does not have to convert it.
pub(super) struct Json<'a>(pub(super) &'a str);

impl Type<Postgres> for Json<'_> {
    fn type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(JSON)
    }
}

impl PgHasArrayType for Json<'_> {
    fn array_type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(JSONS)
    }
}

impl Encode<'_, Postgres> for Json<'_> {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        buffer.extend_from_slice(self.0.as_bytes());
        Ok(IsNull::No)
    }
}

/// Converts a duration to an `interval`. It has no days, whose length would depend on the session's time zone.
pub(super) fn interval(duration: Duration) -> PgInterval {
    PgInterval {
        microseconds: micros(duration),
        ..PgInterval::default()
    }
}

impl Type<Postgres> for DbTime {
    fn type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(TIME)
    }
}

impl PgHasArrayType for DbTime {
    fn array_type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(TIMES)
    }
}

/// Binds a `timestamptz`. No row has a time before 1970, so an earlier bound is sent as 1970.
impl Encode<'_, Postgres> for DbTime {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        buffer.extend_from_slice(&(self.micros().max(0) - MICROS_TO_2000).to_be_bytes());
        Ok(IsNull::No)
    }
}

impl Type<Postgres> for Address {
    fn type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(TID)
    }
}

impl PgHasArrayType for Address {
    fn array_type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(TIDS)
    }
}

impl Encode<'_, Postgres> for Address {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        buffer.extend_from_slice(&self.0);
        Ok(IsNull::No)
    }
}

impl Decode<'_, Postgres> for Address {
    fn decode(value: PgValueRef<'_>) -> Result<Self, BoxDynError> {
        Ok(Self(value.as_bytes()?.try_into()?))
    }
}

fn undecodable(column: usize, source: BoxDynError) -> sqlx::Error {
    sqlx::Error::ColumnDecode {
        index: column.to_string(),
        source,
    }
}
