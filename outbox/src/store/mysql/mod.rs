//! MySQL 8.0.17 and MariaDB 10.6, and later.
//!
//! Neither has partial indexes, arrays, or a clock in UTC that moves within a statement; only MariaDB returns what a
//! statement has written. So lists are JSON, a generated column stands in for a partial index, and what is to be
//! changed is locked and read first.
//!
//! Idioms that the statements in `sql/` share:
//!
//! * `JSON_TABLE(..) AS listed STRAIGHT_JOIN .. FORCE INDEX (PRIMARY)` finds rows one by one by their ids, so that no
//!   other is locked, whatever the statistics say.
//! * `FOR UPDATE /*!80001 OF o */`: MySQL would lock the list as well, which it can't, and MariaDB does not know how to
//!   be told. `/*M! .. */` is for MariaDB alone.
//! * `CONVERT(CONVERT(? USING utf8mb4) USING ascii)`: topics are ASCII, and no other text can be compared with them; its
//!   characters become question marks. Without the inner CONVERT, MySQL refuses a parameter that has such characters.
//! * `LONGTEXT /*M! CHARACTER SET utf8mb4 */`: by itself, MariaDB takes the character set of the database, which may
//!   know no character of four bytes.

mod amend;
mod claim;
mod dead_letters;
mod erase;
mod journal;
mod lanes;
mod listed;
mod migrate;
mod publish;
mod purge;
mod register;
mod retry;
mod rights;
mod routes;
mod session;
mod settle;
mod stats;
mod story;
mod subscribers;
mod survey;
#[cfg(feature = "testing")]
mod testing;
mod values;
mod version;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::{
    AssertSqlSafe, Connection as _, Executor as _, MySqlConnection, MySqlPool, Transaction,
    mysql::{MySqlArguments, MySqlDatabaseError, MySqlRow},
};
use tokio::sync::watch;

use self::session::Connected;
#[cfg(feature = "testing")]
pub(super) use self::testing::waiting;
pub(super) use self::{amend::amend, journal::note, publish::insert};
use super::{
    Admin, Limits, ListenerAddress, ListenerFactory, MigrationScript, MissingRights, Prepared,
    Session, Settings, Store, Table, Uses, Version, lent::Lent,
};
use crate::Error;

/// The rendered SQL of one outbox.
#[derive(Debug)]
pub(super) struct Statements {
    publish: publish::Statements,
    claim: claim::Statements,
    lanes: lanes::Statements,
    listed: listed::Statements,
    settle: settle::Statements,
    amend: amend::Statements,
    dead_letters: dead_letters::Statements,
    erase: erase::Statements,
    journal: journal::Statements,
    purge: purge::Statements,
    register: register::Statements,
    routes: routes::Statements,
    stats: stats::Statements,
    story: story::Statements,
    subscribers: subscribers::Statements,
    #[cfg(feature = "testing")]
    testing: testing::Statements,
}

impl Statements {
    pub(super) fn new(settings: &Settings) -> Self {
        let render = |sql: &str| -> Arc<str> { rendered(&settings.table, sql).into() };
        Self {
            publish: publish::Statements::new(render, settings.captured),
            claim: claim::Statements::new(render),
            lanes: lanes::Statements::new(render),
            listed: listed::Statements::new(render),
            settle: settle::Statements::new(render),
            amend: amend::Statements::new(render),
            dead_letters: dead_letters::Statements::new(render),
            erase: erase::Statements::new(render),
            journal: journal::Statements::new(render),
            purge: purge::Statements::new(render),
            register: register::Statements::new(render),
            routes: routes::Statements::new(render),
            stats: stats::Statements::new(render),
            story: story::Statements::new(render),
            subscribers: subscribers::Statements::new(render),
            #[cfg(feature = "testing")]
            testing: testing::Statements::new(render),
        }
    }
}

/// Puts the names into SQL written for the default ones: the prefix `outbox` of a name in backticks, which all are
/// tables', becomes the table's name, with its schema before it. The name of a constraint is one of the whole database's.
fn rendered(table: &Table, sql: &str) -> String {
    let constraint = |name: &str| format!("`unsubscribe_{name}`");
    let sql = table.render_in_backticks(sql);
    sql.replace(&constraint("outbox"), &constraint(table.name()))
}

/// An outbox in MySQL or MariaDB.
#[derive(Debug)]
pub(super) struct Mysql {
    outbox: Prepared,
    pool: MySqlPool,
}

impl Mysql {
    pub(super) fn new(outbox: &Prepared, pool: MySqlPool) -> Self {
        Self {
            outbox: outbox.clone(),
            pool,
        }
    }

    fn statements(&self) -> &Statements {
        self.outbox.mysql()
    }

    /// One of the pool's connections, for a call of several statements. All others are made by the functions below.
    async fn lend(&self) -> Result<Lent<sqlx::MySql>, sqlx::Error> {
        Lent::of(&self.pool).await
    }

    async fn rows(&self, query: Query) -> Result<Vec<MySqlRow>, sqlx::Error> {
        let mut connection = self.lend().await?;
        let rows = query.fetch_all(&mut *connection).await;
        connection.back();
        rows
    }

    /// The only row that there may be.
    async fn row(&self, query: Query) -> Result<Option<MySqlRow>, sqlx::Error> {
        Ok(self.rows(query).await?.pop())
    }

    /// How many rows it has written or deleted. Of an UPDATE, that says nothing about rows that were as they should be:
    /// the pool's options decide whether those count.
    #[cfg(feature = "testing")]
    async fn run(&self, query: Query) -> Result<u64, sqlx::Error> {
        let mut connection = self.lend().await?;
        let done = query.execute(&mut *connection).await;
        connection.back();
        done.map(|done| done.rows_affected())
    }
}

/// A transaction on one of the pool's connections, for the operator's statements: in one at REPEATABLE READ, they
/// would lock the gaps between rows, in which others publish.
async fn begin(
    connection: &mut MySqlConnection,
) -> Result<Transaction<'_, sqlx::MySql>, sqlx::Error> {
    const NEXT: &str = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE";
    connection.execute(NEXT).await?;
    connection.begin().await
}

/// Ends a transaction as its work has ended. One that is dropped instead keeps its locks until the
/// connection is used again.
async fn ended<T>(
    tx: Transaction<'_, sqlx::MySql>,
    work: Result<T, sqlx::Error>,
) -> Result<T, sqlx::Error> {
    match work {
        Ok(done) => tx.commit().await.map(|()| done),
        Err(error) => {
            // What is wrong has been said; a connection that can't roll back does it by ending.
            let _ = tx.rollback().await;
            Err(error)
        }
    }
}

type Query = sqlx::query::Query<'static, sqlx::MySql, MySqlArguments>;

fn query(sql: &Arc<str>) -> Query {
    sqlx::query(AssertSqlSafe(Arc::clone(sql)))
}

/// The server's number of an error.
fn code(error: &sqlx::Error) -> Option<u16> {
    let error = error.as_database_error()?;
    let error = error.try_downcast_ref::<MySqlDatabaseError>()?;
    Some(error.number())
}

#[async_trait]
impl Store for Mysql {
    fn admin(&self) -> &dyn Admin {
        self
    }

    fn place(&self) -> String {
        let options = self.pool.connect_options();
        let database = options.get_database().unwrap_or_default();
        let table = rendered(&self.outbox.settings().table, "`outbox`");
        format!(
            "{}:{}/{database} {table}",
            options.get_host(),
            options.get_port()
        )
    }

    async fn migrate(&self) -> Result<(), Error> {
        migrate::migrate(self).await
    }

    fn migration_scripts(&self) -> Vec<MigrationScript> {
        migrate::scripts(&self.outbox.settings().table)
    }

    async fn migrate_inbox(&self) -> Result<(), Error> {
        migrate::migrate_inbox(self).await
    }

    fn inbox_script(&self) -> String {
        migrate::inbox_script(&self.outbox.settings().table)
    }

    fn plain_sql(&self) -> String {
        publish::plain_sql(&self.outbox)
    }

    async fn versions(&self) -> Result<Vec<Version>, Error> {
        migrate::versions(self).await
    }

    async fn missing_rights(&self, uses: Uses) -> Result<Option<MissingRights>, Error> {
        rights::missing(self, uses).await
    }

    async fn open(&self, limits: Limits) -> Result<Box<dyn Session>, Error> {
        let options = self.pool.connect_options();
        let session = Connected::open(&self.outbox, &options, limits).await?;
        Ok(Box::new(session))
    }

    /// Each of them costs statements of its own.
    fn lanes_at_once(&self) -> usize {
        1
    }

    fn watch_interval(&self) -> Option<Duration> {
        None
    }

    fn published(&self) -> Option<watch::Receiver<()>> {
        let wake = self.outbox.settings().wake;
        wake.then(|| self.outbox.published().subscribe())
    }

    fn listeners(&self, _: &ListenerAddress) -> Result<Arc<dyn ListenerFactory>, Error> {
        Err(Error::config(
            "`.listener(..)` is for Postgres; remove it: on MySQL and MariaDB the relay polls",
        ))
    }

    #[cfg(feature = "testing")]
    fn testing(&self) -> &dyn super::testing::Testing {
        self
    }
}
