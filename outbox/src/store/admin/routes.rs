//! Lists the routes that have rows on MySQL, with one index descent for each route.
//!
//! A GROUP BY would read the whole index if the server's statistics date from when the table was empty. The statements for Postgres
//! and SQLite do the same walk in a recursive query.

use super::{Executor, statement::File};
use crate::store::{MessageVersion, row::Columns as _};

const SQL: &File = &File {
    mysql: include_str!("../mysql/sql/routes.sql"),
    postgres: "",
    sqlite: "",
};

impl Executor<'_> {
    /// Returns the routes whose topic is at least `first` and less than `end`.
    pub(in crate::store) async fn routes(
        &mut self,
        first: &str,
        end: Option<&str>,
    ) -> Result<Vec<(String, MessageVersion)>, sqlx::Error> {
        let mut routes = Vec::new();
        // Versions start at 1.
        let (mut topic, mut version) = (first.to_owned(), 0);
        loop {
            let next = SQL.statement("next").bind(&*topic).bind(version);
            let Some(row) = self.rows(next).await?.pop() else {
                return Ok(routes);
            };
            (topic, version) = (row.text(0)?, row.int(1)?);
            if end.is_some_and(|end| *topic >= *end) {
                return Ok(routes);
            }
            routes.push((topic.clone(), row.version(1)?));
        }
    }
}
