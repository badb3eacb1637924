//! Waits for the oldest row of a route, which other transactions keep locked. See `relay/scheduler/locked_rows.rs`.

use uuid::Uuid;

use super::{
    Executor,
    statement::{File, sql_file},
};
use crate::{
    row::route::Route,
    store::{Awaited, row::Columns as _},
};

const SQL: &File = sql_file!("listed");

impl Executor<'_> {
    /// Locks the route's oldest row, and returns its id if the row is still the oldest after the wait. The transaction must hold no other
    /// lock, so that it cannot deadlock.
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        expect(dead_code, reason = "SQLite has no row locks")
    )]
    pub(in crate::store) async fn lock_oldest(
        mut self,
        route: Route,
        awaited: Awaited,
    ) -> Result<Option<Uuid>, sqlx::Error> {
        let name = match awaited {
            Awaited::Due | Awaited::Published => "oldest_due",
            Awaited::Follower => "oldest_follower",
        };
        let oldest = SQL.statement(name).bind_route(&route);
        let oldest = oldest.bind(awaited == Awaited::Published);
        let Some(row) = self.rows(oldest.clone()).await?.pop() else {
            return Ok(None);
        };
        let id = row.id(0)?;
        self.rows(SQL.statement("wait").bind(id)).await?;
        // The other transactions may have changed the row's version or its due time.
        let after = self.rows(oldest).await?.pop();
        let after = after.map(|row| row.id(0)).transpose()?;
        Ok(after.filter(|after| *after == id))
    }
}
