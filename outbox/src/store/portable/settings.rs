//! Settings that are stored with the tables, and so apply to every relay.

use super::{
    Access, Admin, Executor,
    statement::{File, sql_file},
};
use crate::store::{Entry, row::Columns as _};

pub(super) const SQL: &File = sql_file!("settings");

/// The environment that the tables belong to. Relays of another environment do not deliver from them.
const ENVIRONMENT: &str = "environment";

/// Present in tables that were upgraded from a format that did not record which topics have an unnamed handler.
pub(super) const UNNAMED_HANDLERS: &str = "unnamed handlers";

impl Admin {
    pub(crate) async fn adopt(&self, name: &str, entry: &Entry) -> Result<bool, sqlx::Error> {
        let tx = self.executor(Access::Transaction).await?;
        tx.adopt(name, false, entry).await
    }
}

impl Executor<'_> {
    /// Returns the environment that the tables belong to, if one is set.
    pub(in crate::store) async fn environment(mut self) -> Result<Option<String>, sqlx::Error> {
        let environment = self.setting(ENVIRONMENT).await;
        self.end(environment).await
    }

    /// Assigns the tables to an environment, and journals that. Returns false if they already belong to it or, with
    /// `only_if_unset`, to any environment.
    pub(in crate::store) async fn adopt(
        mut self,
        name: &str,
        only_if_unset: bool,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        let adopted = async {
            if self.setting(ENVIRONMENT).await?.as_deref() == Some(name) {
                return Ok(false);
            }
            let write = if only_if_unset { "add" } else { "set" };
            let write = SQL.statement(write).bind(ENVIRONMENT).bind(name);
            let has_changed = self.insert_new(write).await?;
            if has_changed {
                self.note(entry).await?;
                self.notify().await?;
            }
            Ok(has_changed)
        }
        .await;
        self.end(adopted).await
    }

    pub(super) async fn setting(&mut self, name: &str) -> Result<Option<String>, sqlx::Error> {
        let rows = self.rows(SQL.statement("get").bind(name)).await?;
        rows.first().map(|row| row.text(0)).transpose()
    }
}
