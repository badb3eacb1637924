//! Finds rows by key or correlation id in all topics. Neither has an index, so this scans the primary key, from the highest id down.
//!
//! A row keeps its id whatever happens to it, so an id is enough to continue a scan. The statements only preselect rows by the text of
//! their headers, because Postgres refuses to extract a field from JSON that contains `\u0000` anywhere.

use uuid::Uuid;

use super::{
    Admin,
    letters::read_headers,
    one,
    statement::{File, sql_file},
};
use crate::{
    cause::CORRELATION_ID,
    row::route::Queue,
    store::{
        DbTime,
        row::{Columns as _, Row},
    },
};

const SQL: &File = sql_file!("matching");

/// Upper limits on the rows that one statement passes over, and on the rows that it returns.
const WINDOW_ROWS: u64 = 5_000;
const CANDIDATES: u32 = 500;

/// Larger headers are read one row at a time, which limits those of all candidates to 4 MiB.
const HEADER_BYTES: u32 = 8 << 10;

/// Selects the rows that have the key or the correlation id.
#[derive(Debug, Clone)]
pub(crate) struct Criteria {
    pub(crate) key: Option<String>,
    pub(crate) correlation_id: Option<String>,
    pub(crate) queue: Option<Queue<String>>,
}

/// The result of one step of a scan.
pub(crate) struct Matches {
    /// The matching rows, each with its `created_at` and `seq`, which give the order in which they were published.
    pub(crate) found: Vec<(DbTime, Option<i64>, Uuid)>,
    /// The number of rows that were scanned.
    pub(crate) rows: u64,
    /// The last row that was scanned, or `None` at the end of the table.
    pub(crate) last: Option<Uuid>,
}

impl Admin {
    /// Scans the next rows below the id `after`, and stops early at `limit` matches.
    pub(crate) async fn matching(
        &self,
        criteria: &Criteria,
        after: Option<Uuid>,
        limit: usize,
    ) -> Result<Matches, sqlx::Error> {
        let mut found = Vec::new();
        let Some(high) = after.map_or(Some(u128::MAX), |id| id.as_u128().checked_sub(1)) else {
            return Ok(Matches {
                found,
                rows: 0,
                last: None,
            });
        };
        let high = Uuid::from_u128(high);
        let start = SQL
            .statement("window_start")
            .bind(high)
            .bind(WINDOW_ROWS - 1);
        let start = self
            .read(start)
            .await?
            .pop()
            .map(|row| row.id(0))
            .transpose()?;
        let down_to =
            |name, low: Option<Uuid>| SQL.statement(name).bind(low.unwrap_or_default()).bind(high);
        let correlation_id = criteria.correlation_id.as_deref();
        let candidates = down_to("candidates", start)
            // Postgres rejects a parameter that contains NUL.
            .bind(criteria.key.as_deref().filter(|key| !key.contains('\0')))
            .bind(correlation_id.map(|id| serde_json::Value::from(id).to_string()))
            .bind(correlation_id.and_then(|id| id.parse::<Uuid>().ok()))
            .bind(CANDIDATES)
            .bind(HEADER_BYTES);
        let mut last = start;
        for (number, row) in (1..).zip(self.read(candidates).await?) {
            if criteria.matches(&row, self).await? {
                found.push((row.time(7)?, row.maybe_big(8)?, row.id(0)?));
            }
            if found.len() == limit || number == CANDIDATES {
                last = Some(row.id(0)?);
                break;
            }
        }
        let rows = if start.is_some() && last == start {
            WINDOW_ROWS
        } else {
            one(self.read(down_to("count", last)).await?)?.rows(0)?
        };
        Ok(Matches { found, rows, last })
    }
}

impl Criteria {
    async fn matches(&self, candidate: &Row, admin: &Admin) -> Result<bool, sqlx::Error> {
        if let Some(queue) = &self.queue
            && !queue.includes(&candidate.queue(1)?)
        {
            return Ok(false);
        }
        if self.key.is_some() && self.key == candidate.maybe_text(3)? {
            return Ok(true);
        }
        let mut headers = match candidate.maybe_text(4)? {
            None if candidate.flag(6)? => admin.headers(candidate.id(0)?).await?,
            json => read_headers(json.as_deref()).0,
        };
        // The first message of a chain has no header. Its published id is the chain's correlation id.
        let published = candidate.maybe_id(5)?.unwrap_or(candidate.id(0)?);
        let id = headers
            .remove(CORRELATION_ID)
            .unwrap_or_else(|| published.to_string());
        Ok(self.correlation_id == Some(id))
    }
}
