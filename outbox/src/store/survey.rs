//! Surveys: which outboxes a database has, and which of many have work, each by one statement.

use async_trait::async_trait;
use serde_json::json;

use super::{
    Route, Table,
    row::{Columns, routes_json},
};

/// What a relay with many outboxes asks of a database. The session's own outbox need not exist.
#[async_trait]
pub(crate) trait Surveys {
    /// The schemas that have a table of this name.
    async fn schemas_with(&mut self, table: &str) -> Result<Vec<String>, sqlx::Error>;

    /// The positions of those tables in which a relay may find something to claim. It does not look at pauses. At least one table.
    async fn with_work(
        &mut self,
        tables: &[&Table],
        wanted: &Wanted,
    ) -> Result<Vec<usize>, sqlx::Error>;
}

/// The rows that are work for a relay, as the statements take them.
#[derive(Debug)]
pub(crate) struct Wanted {
    pub(super) routes: String,
    pub(super) ordered: String,
}

impl Wanted {
    pub(crate) fn new(routes: &[Route], ordered: &[&str]) -> Self {
        Self {
            routes: routes_json(routes),
            ordered: json!(ordered).to_string(),
        }
    }
}

/// One statement of the parts `has_work` of several tables.
pub(super) fn union(parts: impl Iterator<Item = String>) -> String {
    let parts = parts
        .enumerate()
        .map(|(number, part)| part.replacen("'number'", &format!("'{number}'"), 1));
    Vec::from_iter(parts).join("\nUNION ALL\n")
}

/// Reads its answer.
pub(super) fn positions(rows: &[impl Columns]) -> Result<Vec<usize>, sqlx::Error> {
    let position = |text: String| {
        text.parse::<usize>()
            .map_err(|error| sqlx::Error::Decode(error.into()))
    };
    rows.iter().map(|row| position(row.text(0)?)).collect()
}
