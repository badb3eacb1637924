//! The transition after an upgrade, during which the database decodes the rows that publishers of earlier formats write.

use super::{
    Access, Admin, one,
    register::ALIVE,
    statement::{File, sql_file},
};
use crate::store::{migrate::SWITCH, row::Columns as _};

const SQL: &File = sql_file!("transition");

/// The setting that is present while the transition lasts.
const TRANSITION: &str = "transition";

impl Admin {
    pub(crate) async fn is_in_transition(&self) -> Result<bool, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let setting = db.setting(TRANSITION).await;
        Ok(db.end(setting).await?.is_some())
    }

    /// Counts the live relays of formats before the switch. They can't claim any more, but they still send heartbeats.
    pub(crate) async fn older_relays(&self) -> Result<u64, sqlx::Error> {
        let count = SQL.statement("older_relays").bind(SWITCH).bind(ALIVE);
        one(self.read(count).await?)?.rows(0)
    }
}
