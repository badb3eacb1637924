//! Purges, which delete old settled rows in chunks.

use std::time::Duration;

use serde_json::Value as Json;
use uuid::Uuid;

use super::{
    Access, Executor, one,
    statement::{File, Statement, sql_file},
};
use crate::{
    row::route::{Queue, Route},
    store::{
        DbTime, Dialect, Entry, Session,
        fault::{is_denied, is_duplicate},
        retry::retry,
        row::Columns as _,
    },
};

const SQL: &File = sql_file!("purge");

impl dyn Session + '_ {
    /// Takes or renews the maintenance lock of this name, for `hold` from now. Returns false while another relay holds it.
    pub(crate) async fn acquire_lock(
        &mut self,
        lock: &str,
        relay: Uuid,
        hold: Duration,
    ) -> Result<bool, sqlx::Error> {
        retry!(
            self.patience(),
            "purge",
            self.try_acquire_lock(lock, relay, hold)
        )
    }

    /// Releases the lock if this relay holds it. The hold ends in 1970, so that the lock stays free if the clock is set back.
    pub(crate) async fn release_lock(
        &mut self,
        lock: &str,
        relay: Uuid,
    ) -> Result<(), sqlx::Error> {
        retry!(self.patience(), "purge", async {
            let db = self.executor(Access::Write).await?;
            let release = SQL.statement("release_lock").bind(lock).bind(relay);
            db.only(release).await.map(drop)
        })
    }

    /// Lists those of the wanted routes that have rows in this state. `topic` is the only one that can have such routes, if that is known.
    pub(crate) async fn settled_routes(
        &mut self,
        settled: Settled,
        topic: Option<&str>,
        is_wanted: &(dyn Fn(&Route<String>) -> bool + Sync),
    ) -> Result<Vec<Route<String>>, sqlx::Error> {
        let (name, phase) = match settled {
            Settled::Delivered => ("delivered_routes", "delivered"),
            Settled::Dead => ("dead_routes", "dead"),
        };
        let mut db = self.executor(Access::Read).await?;
        let routes = async {
            if db.dialect != Dialect::Mysql {
                let rows = db.rows(SQL.statement(name)).await?;
                let routes = rows.iter().map(|row| row.route(0));
                return routes
                    .filter(|route| route.as_ref().map_or(true, is_wanted))
                    .collect();
            }
            let mut routes = Vec::new();
            let all = match topic {
                Some(topic) => db.routes_of_topic(topic).await?,
                None => db.routes(None).await?,
            };
            for route in all {
                if !is_wanted(&route) {
                    continue;
                }
                let any = SQL.statement("route").bind_route(&route).bind(phase);
                if !db.rows(any).await?.is_empty() {
                    routes.push(route);
                }
            }
            Ok(routes)
        }
        .await;
        db.end(routes).await
    }

    /// Lists the queues that have records of messages that were discarded at or before `until`.
    pub(crate) async fn discarded_queues(
        &mut self,
        until: DbTime,
    ) -> Result<Vec<Queue<String>>, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        let rows = db.only(SQL.statement("notes_queues").bind(until)).await?;
        let queues = rows.iter().map(|row| {
            Ok(Queue {
                topic: row.text(0)?,
                subscriber: row.text(1)?,
            })
        });
        queues.collect()
    }

    /// Returns whether there is an inbox that this session may purge.
    pub(crate) async fn has_inbox(&mut self) -> Result<bool, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let found = async {
            let table = &db.outbox.settings().table;
            let find = SQL
                .statement("has_inbox")
                .bind(table.schema())
                .bind(&*format!("{}_inbox", table.name()));
            let exists = !db.rows(find).await?.is_empty();
            if !exists || db.dialect != Dialect::Mysql {
                return Ok(exists);
            }
            match db.change(SQL.statement("may_purge_inbox")).await {
                Err(error) if is_denied(&error) => Ok(false),
                allowed => allowed.map(|_| true),
            }
        }
        .await;
        db.end(found).await
    }

    /// Counts the rows that a purge would delete, up to `limit`.
    pub(crate) async fn count_old(
        &mut self,
        target: &PurgeTarget,
        limit: Option<u64>,
    ) -> Result<u64, sqlx::Error> {
        let (count, ..) = target.kind.statements();
        let db = self.executor(Access::Read).await?;
        one(db.only(target.bind(count).bind(limit)).await?)?.rows(0)
    }

    /// Deletes at most `limit` rows, oldest first, and returns their number. An operator's purge has a journal entry.
    pub(crate) async fn purge(
        &mut self,
        target: &PurgeTarget,
        limit: u64,
        entry: Option<&Entry>,
    ) -> Result<u64, sqlx::Error> {
        retry!(
            self.patience(),
            "purge",
            self.try_purge(target, limit, entry)
        )
    }

    /// Deletes at most `limit` remembered messages whose dedup window has ended, and returns their number.
    ///
    /// The stub of a message from `replace` stays while it has undelivered copies, so that the next `replace` finds them. Its window is
    /// doubled instead, up to a day, and it counts too.
    pub(crate) async fn forget(&mut self, limit: u32) -> Result<u64, sqlx::Error> {
        // Usually there are none, and a read takes no lock.
        let db = self.executor(Access::Read).await?;
        let [mut needed, mut ended] = [const { Vec::new() }; 2];
        for row in db.only(SQL.statement("forget_next").bind(limit)).await? {
            let ids = if row.flag(1)? {
                &mut needed
            } else {
                &mut ended
            };
            ids.push(row.id(0)?);
        }
        let mut changed = 0;
        for (name, ids) in [("remember_longer", needed), ("forget", ended)] {
            if !ids.is_empty() {
                changed += retry!(self.patience(), "purge", gives_way => async {
                    let mut db = self.executor(Access::Write).await?.giving_way(gives_way);
                    let changed = db.change(SQL.statement(name).bind(&*ids)).await;
                    db.end(changed).await
                })?;
            }
        }
        Ok(changed)
    }

    async fn try_purge(
        &mut self,
        target: &PurgeTarget,
        limit: u64,
        entry: Option<&Entry>,
    ) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let purged = async {
            let purged = delete(&mut tx, target, limit).await?;
            tx.note_change(entry, purged).await
        }
        .await;
        tx.end(purged).await
    }

    async fn try_acquire_lock(
        &mut self,
        lock: &str,
        relay: Uuid,
        hold: Duration,
    ) -> Result<bool, sqlx::Error> {
        let statement = |name| SQL.statement(name).bind(lock).bind(relay).bind(hold);
        let mut db = self.executor(Access::Write).await?;
        let acquired = async {
            if db.dialect != Dialect::Mysql {
                return Ok(db.change(statement("acquire_lock")).await? == 1);
            }
            db.change(statement("keep_lock")).await?;
            if let Some(row) = db.rows(statement("lock_holder")).await?.pop() {
                return Ok(row.id(0)? == relay);
            }
            match db.change(statement("first_lock")).await {
                Err(error) if is_duplicate(&error) => Ok(false),
                taken => taken.map(|_| true),
            }
        }
        .await;
        db.end(acquired).await
    }
}

async fn delete(
    tx: &mut Executor<'_>,
    target: &PurgeTarget,
    limit: u64,
) -> Result<u64, sqlx::Error> {
    let (_, purge, next) = target.kind.statements();
    // A delivered row whose dedup window is still open only loses its contents. That also takes it out of the rows to purge.
    let remember = (purge == "delivered_purge").then_some("delivered_remember");
    let mut changed = 0;
    let Some(next) = next.filter(|_| tx.dialect == Dialect::Mysql) else {
        // Such rows are rare, so they are looked for only if the DELETE has left some of its rows.
        for name in [purge].into_iter().chain(remember) {
            if changed < limit {
                changed += tx.change(target.bind(name).bind(limit - changed)).await?;
            }
        }
        return Ok(changed);
    };
    let rows = tx.rows(target.bind(next).bind(limit)).await?;
    let ids = rows
        .iter()
        .map(|row| row.id(0))
        .collect::<Result<Vec<_>, _>>()?;
    if !ids.is_empty() {
        for name in remember.into_iter().chain([purge]) {
            let statement = SQL.statement(name).bind(&*ids).bind(target.until);
            changed += tx.change(statement).await?;
        }
    }
    Ok(changed)
}

/// The final states, which a row only leaves through a purge or an operator's action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Settled {
    Delivered,
    Dead,
}

/// The rows that a purge deletes: those of `kind` that were settled at or before `until`.
#[derive(Debug)]
pub(crate) struct PurgeTarget {
    pub(crate) kind: PurgeKind,
    pub(crate) until: DbTime,
}

impl PurgeTarget {
    fn bind(&self, name: &'static str) -> Statement {
        let statement = SQL.statement(name);
        match &self.kind {
            PurgeKind::Rows { route, .. } => statement.bind_route(route).bind(self.until),
            PurgeKind::Notes { queues } => {
                let name = |queue: &Queue| format!("{}@{}", queue.topic, queue.subscriber);
                let names = |queues: &[Queue]| Json::from_iter(queues.iter().map(name)).to_string();
                statement
                    .bind(self.until)
                    .bind(queues.as_deref().map(names))
            }
            PurgeKind::Received | PurgeKind::Journal => statement.bind(self.until),
        }
    }
}

#[derive(Debug)]
pub(crate) enum PurgeKind {
    Rows {
        settled: Settled,
        route: Route<String>,
    },
    /// The records of discarded messages of these queues, or of all.
    Notes { queues: Option<Vec<Queue>> },
    /// The inbox's records of handled messages.
    Received,
    /// Journal entries.
    Journal,
}

impl PurgeKind {
    /// The names of the statements that count and delete. A DELETE on MySQL cannot skip locked rows, so a third statement first
    /// selects and locks the rows of the tables that others update.
    fn statements(&self) -> (&'static str, &'static str, Option<&'static str>) {
        match self {
            Self::Rows { settled, .. } => match settled {
                Settled::Delivered => {
                    ("delivered_count", "delivered_purge", Some("delivered_next"))
                }
                Settled::Dead => ("dead_count", "dead_purge", Some("dead_next")),
            },
            Self::Notes { .. } => ("notes_count", "notes_purge", Some("notes_next")),
            Self::Received => ("received_count", "received_purge", None),
            Self::Journal => ("journal_count", "journal_purge", None),
        }
    }
}
