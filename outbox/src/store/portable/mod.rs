//! The operations that are written once for all databases.
//!
//! Each operation builds [`Statement`]s and runs them on an [`Executor`]. The SQL stays with its database, in
//! `store/<database>/sql/<file>.sql`, where the statement of the same name takes the same numbered parameters.
//!
//! Operators' calls are methods of [`Admin`], and use the application's pool. A relay's upkeep (heartbeats, purges, surveys and
//! schedules) runs on one of the relay's own connections, so those operations are methods of `dyn Session`.

pub(super) mod blocked;
pub(super) mod cancel;
mod copy_keys;
pub(super) mod dead_letters;
mod erase;
mod executor;
mod fan_out;
pub(super) mod flow;
mod followers;
#[cfg(any(feature = "mysql", feature = "sqlite"))]
pub(super) mod group_merge;
pub(super) mod groups;
pub(super) mod installation;
pub(super) mod joining;
pub(super) mod journal;
mod lanes;
pub(super) mod letters;
mod locked_rows;
pub(super) mod matching;
pub(super) mod outages;
pub(super) mod overview;
pub(super) mod pauses;
pub(super) mod purge;
mod ranges;
pub(super) mod receive;
pub(super) mod received_ids;
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
pub(super) mod reclaim;
pub(super) mod reconvert;
pub(super) mod register;
pub(super) mod retentions;
mod retry;
pub(super) mod routes;
pub(super) mod scan;
#[cfg(feature = "schedule")]
pub(super) mod schedules;
pub(super) mod services;
mod settings;
pub(super) mod sources;
pub(super) mod statement;
pub(super) mod stats;
pub(super) mod story;
pub(super) mod subscriptions;
pub(super) mod survey;
#[cfg(feature = "testing")]
pub(crate) mod testing;
pub(super) mod topics;
pub(crate) mod traffic;
mod undeliverable;
pub(super) mod unrouted;
pub(super) mod waiting;

pub(super) use self::executor::Connection;
pub(crate) use self::executor::{Access, Executor};
use self::statement::Statement;
use super::{Prepared, pool::Database, row::Row};

/// Runs operators' calls on one outbox, through the application's pool.
#[derive(Debug)]
pub(crate) struct Admin {
    outbox: Prepared,
    database: Database,
}

impl Admin {
    pub(super) fn new(outbox: &Prepared, database: Database) -> Self {
        Self {
            outbox: outbox.clone(),
            database,
        }
    }

    /// Takes a connection from the pool.
    async fn executor(&self, access: Access) -> Result<Executor<'static>, sqlx::Error> {
        // Boxed, because deeply nested futures exceed the compiler's recursion limit in an application's release build.
        Box::pin(self.connect(access)).await
    }

    async fn connect(&self, access: Access) -> Result<Executor<'static>, sqlx::Error> {
        let _ = access;
        #[cfg_attr(
            not(any(feature = "mysql", feature = "postgres", feature = "sqlite")),
            expect(unused_variables, reason = "there is no pool without a database")
        )]
        let connection: Result<Connection<'static>, sqlx::Error> = match self.database {
            #[cfg(feature = "mysql")]
            Database::Mysql(ref pool) => super::mysql::from_pool(pool, access).await,
            #[cfg(feature = "postgres")]
            Database::Postgres(ref servers) => super::postgres::begin(servers)
                .await
                .map(Connection::Postgres),
            #[cfg(feature = "sqlite")]
            Database::Sqlite(ref pool) => super::sqlite::from_pool(pool, access).await,
        };
        #[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
        Ok(Executor::new(&self.outbox, connection?))
    }

    /// Runs one statement that only reads.
    async fn read(&self, statement: Statement) -> Result<Vec<Row>, sqlx::Error> {
        self.executor(Access::Read).await?.only(statement).await
    }
}

/// The row of a statement that always returns exactly one.
fn one(mut rows: Vec<Row>) -> Result<Row, sqlx::Error> {
    rows.pop().ok_or(sqlx::Error::RowNotFound)
}
