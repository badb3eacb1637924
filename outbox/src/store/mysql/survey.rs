//! Which outboxes there are, and which have work.

use async_trait::async_trait;

use super::{
    super::{
        Surveys, Table, Wanted,
        row::Columns as _,
        sql::block,
        survey::{positions, union},
    },
    session::Connected,
};

#[async_trait]
impl Surveys for Connected {
    async fn schemas_with(&mut self, table: &str) -> Result<Vec<String>, sqlx::Error> {
        let sql = block!("sql/survey.sql", schemas);
        let query = super::query(&sql.into()).bind(table.to_owned());
        let rows = query.fetch_all(self.connection()).await?;
        rows.iter().map(|row| row.text(0)).collect()
    }

    async fn with_work(
        &mut self,
        tables: &[&Table],
        wanted: &Wanted,
    ) -> Result<Vec<usize>, sqlx::Error> {
        let part = block!("sql/survey.sql", has_work);
        let sql = union(tables.iter().map(|table| table.render_in_backticks(part)));
        let query = super::query(&sql.into());
        // Parameters have no numbers here, so each part has its own.
        let query = tables.iter().fold(query, |query, _| {
            query
                .bind(wanted.routes.clone())
                .bind(wanted.ordered.clone())
        });
        positions(&query.fetch_all(self.connection()).await?)
    }
}
