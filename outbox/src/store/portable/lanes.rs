//! The rare operations on lanes: skipping a blocked key's dead letters, marking an isolated run, and moving rows out of the lanes.
//!
//! MySQL cannot scan a range of routes efficiently, so there each statement runs once for each route. The futures are boxed, because
//! deeply nested futures exceed the compiler's recursion limit in an application's release build.

use uuid::Uuid;

use super::{
    Access, Admin, Executor,
    statement::{File, Statement, sql_file},
};
use crate::{
    row::{
        lane::LaneKey,
        route::{Queue, lane_column},
    },
    store::{Dialect, Entry, LeaseId, Session},
};

const SQL: &File = sql_file!("lanes");

impl Admin {
    /// Moves one dead letter from its key's queue to its lane. Returns false if the row is not such a dead letter.
    pub(crate) async fn pass_over_message(
        &self,
        id: Uuid,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let moved = Box::pin(async {
            let moved = tx
                .change(SQL.statement("pass_over_message").bind(id))
                .await?;
            tx.note_change(Some(entry), moved).await
        })
        .await;
        Ok(tx.end(moved).await? > 0)
    }
}

impl dyn Session + '_ {
    /// Moves the dead letters in a key's queue to its lane, where they block nothing. Returns the number of rows.
    pub(crate) async fn pass_over(
        &mut self,
        queue: Queue<&str>,
        key: LaneKey,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let moved = Box::pin(async {
            let mut moved = 0;
            for statement in of_key(&mut tx, SQL.statement("pass_over"), queue, key).await? {
                moved += tx.change(statement).await?;
            }
            tx.note_change(Some(entry), moved).await
        })
        .await;
        tx.end(moved).await
    }

    /// Takes rows out of their lanes and keys' queues, except for rows in flight. Returns the number of rows.
    pub(crate) async fn gather(
        &mut self,
        queue: Queue<&str>,
        limit: u32,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let moved = Box::pin(async {
            let mut moved = 0;
            for statement in of_lanes(&mut tx, SQL.statement("gather"), queue).await? {
                moved += tx.change(statement.bind(limit)).await?;
            }
            tx.note_change(Some(entry), moved).await
        })
        .await;
        tx.end(moved).await
    }
}

/// Binds `topic`, `subscriber`, `lane` and `blocked_key`. On MySQL, returns a statement for each route of the key's queue.
async fn of_key(
    db: &mut Executor<'_>,
    statement: Statement,
    queue: Queue<&str>,
    key: LaneKey,
) -> Result<Vec<Statement>, sqlx::Error> {
    let lane = Some(key.lane());
    let statement = statement
        .bind_queue(&queue)
        .bind(lane_column(lane))
        .bind(key.column());
    #[cfg(not(feature = "mysql"))]
    let _ = db;
    #[cfg(feature = "mysql")]
    if db.dialect == Dialect::Mysql {
        let variants = db.variants(queue, lane, Some(key)).await?;
        let statements = variants.into_iter().map(|variant| {
            statement
                .clone()
                .bind(variant.version)
                .bind(variant.sealed)
                .bind(variant.share)
        });
        return Ok(statements.collect());
    }
    Ok(vec![statement])
}

/// Binds `topic` and `subscriber`. On MySQL, returns a statement for each route in the queue's lanes.
async fn of_lanes(
    db: &mut Executor<'_>,
    statement: Statement,
    queue: Queue<&str>,
) -> Result<Vec<Statement>, sqlx::Error> {
    if db.dialect != Dialect::Mysql {
        return Ok(vec![statement.bind_queue(&queue)]);
    }
    let routes = db.routes(Some(queue)).await?;
    let in_lanes = routes.iter().filter(|route| route.lane.is_some());
    let statements = in_lanes.map(|route| statement.clone().bind_route(route));
    Ok(statements.collect())
}

impl Executor<'_> {
    pub(in crate::store) async fn mark_isolated(self, lease: LeaseId) -> Result<(), sqlx::Error> {
        let mark = SQL.statement("mark_isolated").bind(lease.message);
        self.only(mark.bind(lease.token)).await.map(drop)
    }
}
