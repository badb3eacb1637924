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
//! * `?1`, `?2`: the statements that [`admin`](super::admin) runs number their parameters, and [`bind`] turns those into plain `?`.
//! * `LONGTEXT /*M! CHARACTER SET utf8mb4 */`: by itself, MariaDB takes the character set of the database, which may
//!   know no character of four bytes.

mod amend;
mod claim;
mod lanes;
mod listed;
mod migrate;
mod publish;
mod rights;
mod session;
mod settle;
mod subscribers;
#[cfg(feature = "testing")]
mod testing;
mod values;
mod version;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::{
    AssertSqlSafe, Executor as _, MySqlPool, Transaction,
    mysql::{MySqlArguments, MySqlDatabaseError},
};
use tokio::sync::watch;

use self::session::Connected;
#[cfg(feature = "testing")]
pub(super) use self::testing::take_one;
pub(super) use self::{amend::amend, publish::insert, values::bind};
use super::{
    Access, Admin, Limits, ListenerAddress, ListenerFactory, MigrationScript, MissingRights,
    Prepared, Session, Settings, Store, Table, Uses, Version, admin::Connection, lent::Lent,
    pool::Database,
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
    admin: Admin,
    outbox: Prepared,
    pool: MySqlPool,
}

impl Mysql {
    pub(super) fn new(outbox: &Prepared, pool: MySqlPool) -> Self {
        Self {
            admin: Admin::new(outbox, Database::Mysql(pool.clone())),
            outbox: outbox.clone(),
            pool,
        }
    }

    /// One of the pool's connections, for a call of several statements.
    async fn lend(&self) -> Result<Lent<sqlx::MySql>, sqlx::Error> {
        Lent::of(&self.pool).await
    }
}

/// Lends a connection of the application's pool for an operator's call.
pub(super) async fn from_pool(
    pool: &MySqlPool,
    access: Access,
) -> Result<Connection<'static>, sqlx::Error> {
    // At REPEATABLE READ, the statements would lock the gaps between rows, into which publishers insert.
    const ISOLATION: &str = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE";
    let mut lent = Lent::of(pool).await?;
    let in_transaction = access == Access::Transaction;
    if in_transaction {
        lent.execute(ISOLATION).await?;
        lent.execute("BEGIN").await?;
    }
    Ok(Connection::MysqlPool {
        lent,
        in_transaction,
    })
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
    fn admin(&self) -> &Admin {
        &self.admin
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
}
