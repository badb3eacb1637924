//! Surveys: finds a database's outboxes, and which of them have work. Each of these takes one statement.

use super::{
    Access,
    routes::queues_json,
    statement::{File, Sql, sql_file},
};
use crate::{
    row::route::{Queue, Route},
    store::{
        Session, Table,
        row::{Columns as _, routes_json},
        sql::fill,
    },
};

const SQL: &File = sql_file!("survey");

/// The session's own outbox does not have to exist.
impl dyn Session + '_ {
    /// Lists the schemas that have a table of this name.
    pub(crate) async fn schemas_with(&mut self, table: &str) -> Result<Vec<String>, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        let rows = db.only(SQL.statement("schemas").bind(table)).await?;
        rows.iter().map(|row| row.text(0)).collect()
    }

    /// Returns the positions of the tables in which a relay may find something to claim, ignoring pauses. `tables` must not be empty.
    pub(crate) async fn with_work(
        &mut self,
        tables: &[&Table],
        wanted: &Wanted,
    ) -> Result<Vec<usize>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let mut parts = Vec::new();
        for (position, table) in tables.iter().enumerate() {
            let part = SQL.text("has_work", table, db.dialect);
            parts.push(fill(&part, "number", &position.to_string()));
        }
        let union = Sql {
            text: parts.join("\nUNION ALL\n"),
            values: vec![
                wanted.routes.as_str().into(),
                wanted.ordered.as_str().into(),
            ],
        };
        let answer = db.run(union).await;
        let (rows, _) = db.end(answer).await?;
        let position = |text: String| {
            text.parse()
                .map_err(|error| sqlx::Error::Decode(Box::new(error)))
        };
        rows.iter().map(|row| position(row.text(0)?)).collect()
    }
}

/// The routes and ordered queues that a relay serves, encoded as statement parameters.
#[derive(Debug)]
pub(crate) struct Wanted {
    routes: String,
    ordered: String,
}

impl Wanted {
    pub(crate) fn new(routes: &[Route], ordered: &[Queue]) -> Self {
        Self {
            routes: routes_json(routes),
            ordered: queues_json(ordered),
        }
    }
}
