//! MySQL 8.0.21 and later, and MariaDB 10.6 and later.
//!
//! Neither has partial indexes, arrays, or a UTC clock that advances within a statement, and only MariaDB has RETURNING. So lists
//! are passed as JSON, a generated column replaces the partial indexes, and rows are locked and read before they are changed.
//!
//! The statements in `sql/` share these idioms:
//!
//! * `JSON_TABLE(..) AS listed STRAIGHT_JOIN .. FORCE INDEX (PRIMARY)` looks up each row by id regardless of the statistics, so that
//!   no other row is locked.
//! * `FOR UPDATE /*!80001 OF o */`: without `OF`, MySQL tries to lock the JSON list too, and fails. MariaDB does not support `OF`,
//!   and ignores this comment. Only MariaDB runs the contents of `/*M! .. */`.
//! * `CONVERT(CONVERT(? USING utf8mb4) USING ascii)`: the topic column is ASCII, so a parameter must be converted before it is
//!   compared. Non-ASCII characters become question marks. Without the inner CONVERT, MySQL rejects a parameter that contains them.
//! * `(topic, subscriber, ..) = (?, ?, ..)` is only for a SELECT. MariaDB's UPDATE of one table uses no index for such a condition.
//! * `?1`, `?2`: the statements that [`portable`](super::portable) runs number their parameters, and [`bind`] turns those into plain `?`.
//! * `LONGTEXT /*M! CHARACTER SET utf8mb4 */`: MariaDB defaults to the database's character set, which may not support four-byte
//!   characters.

mod catalog;
mod claim;
mod collations;
mod connect;
mod in_order;
mod key_routes;
mod lanes;
mod listed;
mod migrate;
mod privileges;
mod publish;
mod scripts;
mod session;
mod settle;
mod subscribers;
#[cfg(feature = "testing")]
mod testing;
mod values;
mod variants;
mod version;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::{
    AssertSqlSafe, Executor as _, Transaction,
    mysql::{MySqlArguments, MySqlDatabaseError},
};
use tokio::sync::broadcast;

use self::session::Connected;
#[cfg(feature = "testing")]
pub(super) use self::testing::take_one;
pub(super) use self::{publish::insert, values::bind};
use super::{
    Access, Admin, Dialect, Limits, ListenerAddress, ListenerFactory, Migrated, MissingPrivileges,
    Prepared, Session, Settings, Store, Table, Uses, Version,
    connecting::{connector::Connector, lent::Lent},
    pool::Database,
    portable::Connection,
    sql::expand,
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
    subscribers: subscribers::Statements,
    #[cfg(feature = "testing")]
    testing: testing::Statements,
}

impl Statements {
    pub(super) fn new(settings: &Settings) -> Self {
        let render = |sql: &str| -> Arc<str> {
            rendered(&settings.table, &expand(sql, Dialect::Mysql)).into()
        };
        Self {
            publish: publish::Statements::new(render, settings.captured),
            claim: claim::Statements::new(render),
            lanes: lanes::Statements::new(render),
            listed: listed::Statements::new(render),
            settle: settle::Statements::new(render),
            subscribers: subscribers::Statements::new(render),
            #[cfg(feature = "testing")]
            testing: testing::Statements::new(render),
        }
    }
}

/// Substitutes the configured names into SQL that is written for the default names. In backticks, a name that starts with `outbox`
/// is always a table: the prefix becomes the configured table name, qualified with its schema. The constraint is renamed too,
/// because constraint names must be unique within a database.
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
    pool: Connector<sqlx::MySql>,
}

impl Mysql {
    pub(super) fn new(outbox: &Prepared, pool: Connector<sqlx::MySql>) -> Self {
        Self {
            admin: Admin::new(outbox, Database::Mysql(pool.clone())),
            outbox: outbox.clone(),
            pool,
        }
    }

    /// Borrows a pooled connection for a call that runs several statements.
    async fn lend(&self) -> Result<Lent<sqlx::MySql>, sqlx::Error> {
        self.pool.pooled(|pool| Box::pin(Lent::of(pool))).await
    }
}

/// Lends a connection of the application's pool for an operator's call.
pub(super) async fn from_pool(
    pool: &Connector<sqlx::MySql>,
    access: Access,
) -> Result<Connection<'static>, sqlx::Error> {
    // At REPEATABLE READ, the statements would lock the gaps between rows, into which publishers insert.
    const ISOLATION: &str = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE";
    let mut lent = pool.pooled(|pool| Box::pin(Lent::of(pool))).await?;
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

/// Commits the transaction if `work` succeeded, and rolls it back otherwise. A transaction that is only dropped keeps its locks
/// until the connection is next used.
async fn ended<T>(
    tx: Transaction<'_, sqlx::MySql>,
    work: Result<T, sqlx::Error>,
) -> Result<T, sqlx::Error> {
    match work {
        Ok(done) => tx.commit().await.map(|()| done),
        Err(error) => {
            // Return the original error. If the rollback fails, the server rolls back when the connection closes.
            let _ = tx.rollback().await;
            Err(error)
        }
    }
}

type Query = sqlx::query::Query<'static, sqlx::MySql, MySqlArguments>;

fn query(sql: &Arc<str>) -> Query {
    sqlx::query(AssertSqlSafe(Arc::clone(sql)))
}

/// Returns the server's error number.
fn code(error: &sqlx::Error) -> Option<u16> {
    let error = error.as_database_error()?;
    let error = error.try_downcast_ref::<MySqlDatabaseError>()?;
    Some(error.number())
}

#[async_trait]
impl Store for Mysql {
    fn has_row_locks(&self) -> bool {
        true
    }

    fn admin(&self) -> &Admin {
        &self.admin
    }

    fn catalog(&self) -> Option<&dyn super::Catalog> {
        Some(self)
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

    async fn migrate(&self) -> Result<Migrated, Error> {
        migrate::migrate(self).await
    }

    fn script(&self, change: super::TableChange<'_>) -> Result<String, Error> {
        scripts::script(&self.outbox.settings().table, change)
    }

    async fn migrate_inbox(&self) -> Result<(), Error> {
        migrate::migrate_inbox(self).await
    }

    fn plain_sql(&self) -> String {
        publish::plain_sql(&self.outbox)
    }

    async fn versions(&self) -> Result<Vec<Version>, Error> {
        migrate::versions(self).await
    }

    async fn missing_privileges(&self, uses: Uses) -> Result<Option<MissingPrivileges>, Error> {
        privileges::missing(self, uses).await
    }

    async fn open(&self, limits: Limits) -> Result<Box<dyn Session>, Error> {
        let session = Connected::open(&self.outbox, &self.pool, limits).await?;
        super::connecting::plaintext::warn_once::<sqlx::MySql>(&self.pool.last_options()).await;
        Ok(Box::new(session))
    }

    fn watch_interval(&self) -> Option<Duration> {
        None
    }

    fn has_unprobed_claims(&self) -> bool {
        true
    }

    fn published(&self) -> Option<broadcast::Receiver<super::Written>> {
        self.outbox.published()
    }

    fn listeners(&self, _: &ListenerAddress) -> Result<Arc<dyn ListenerFactory>, Error> {
        Err(Error::config(
            "`.listener(..)` is for Postgres only; remove it, because the relay polls on MySQL and MariaDB",
        ))
    }
}
