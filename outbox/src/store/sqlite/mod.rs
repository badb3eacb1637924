//! Bundled SQLite: one file, with one writer at a time.
//!
//! The statements in `sql/` select an index with `INDEXED BY`, which may be the primary key's. The planner's own choice depends on
//! statistics, and those are likely to have been collected while the outbox was empty, as it usually is.

mod claim;
mod file;
mod in_order;
mod lanes;
mod listed;
mod migrate;
mod packed;
#[cfg(test)]
mod plans;
mod publish;
mod scripts;
mod settle;
mod subscribers;
#[cfg(feature = "testing")]
mod testing;
mod values;
mod write_lock;

use std::{path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, SqliteConnection, SqlitePool, Transaction,
    sqlite::{SqliteArguments, SqliteConnectOptions},
};
use tokio::sync::broadcast;

pub use self::file::with_temporary_storage;
#[cfg(feature = "testing")]
pub(super) use self::testing::take_one;
use self::write_lock::WriteLock;
pub(super) use self::{publish::insert, values::bind};
use super::{
    Access, Admin, Claims as _, Executor, Limits, ListenerAddress, ListenerFactory, Migrated,
    MissingPrivileges, On, Prepared, ServerId, ServerStatus, Session, Settings, Store, Uses,
    Version, pool::Database, portable::Connection, sql::expand_for_sqlite,
};
use crate::{Error, error::Context as _};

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

/// The schema name used in the SQL files.
const DEFAULT_SCHEMA: &str = "main";

impl Statements {
    pub(super) fn new(settings: &Settings) -> Self {
        let render = |sql: &str| -> Arc<str> {
            settings
                .table
                .render(&expand_for_sqlite(sql), DEFAULT_SCHEMA)
                .into()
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

/// An outbox in a SQLite file.
#[derive(Debug)]
pub(super) struct Sqlite {
    admin: Admin,
    outbox: Prepared,
    pool: SqlitePool,
    write_lock: Arc<WriteLock>,
    last_opened: file::LastOpened,
}

/// How often a relay that waits for another process checks whether the file has changed. The check is cheap.
const WATCH_INTERVAL: Duration = Duration::from_millis(20);

impl Sqlite {
    pub(super) fn new(outbox: &Prepared, pool: SqlitePool) -> Result<Self, Error> {
        match outbox.settings().table.schema() {
            None | Some(DEFAULT_SCHEMA) => {}
            Some(schema) => {
                return Err(Error::config(format!(
                    "on SQLite the outbox cannot be in the attached database `{schema}`, because the relay's \
                     connections do not attach it; use a table name without a schema"
                )));
            }
        }
        Ok(Self {
            admin: Admin::new(outbox, Database::Sqlite(pool.clone())),
            outbox: outbox.clone(),
            pool,
            write_lock: Arc::default(),
            last_opened: file::LastOpened::default(),
        })
    }
}

/// Takes a connection from the application's pool for an operator's call.
pub(super) async fn from_pool(
    pool: &SqlitePool,
    access: Access,
) -> Result<Connection<'static>, sqlx::Error> {
    // `BEGIN IMMEDIATE` would fail on a read-only connection, where an optional journal entry must be skipped instead.
    if access != Access::Transaction {
        return pool.acquire().await.map(Connection::SqlitePool);
    }
    let tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    Ok(Connection::Sqlite {
        tx,
        write_lock: None,
    })
}

type Query = sqlx::query::Query<'static, sqlx::Sqlite, SqliteArguments>;

fn query(sql: &Arc<str>) -> Query {
    sqlx::query(AssertSqlSafe(Arc::clone(sql)))
}

#[async_trait]
impl Store for Sqlite {
    fn admin(&self) -> &Admin {
        &self.admin
    }

    fn place(&self) -> String {
        let options = self.pool.connect_options();
        let table = self
            .outbox
            .settings()
            .table
            .render(r#""outbox""#, DEFAULT_SCHEMA);
        format!("{} {table}", options.get_filename().display())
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

    async fn tables(&self) -> Result<Vec<(String, bool)>, Error> {
        migrate::tables(self).await
    }

    async fn versions(&self) -> Result<Vec<Version>, Error> {
        migrate::versions(self).await
    }

    /// SQLite has no table privileges.
    async fn missing_privileges(&self, _uses: Uses) -> Result<Option<MissingPrivileges>, Error> {
        Ok(None)
    }

    async fn open(&self, limits: Limits) -> Result<Box<dyn Session>, Error> {
        self.last_opened.check()?;
        let options = self.pool.connect_options();
        let options = file::with_private_cache(SqliteConnectOptions::clone(&options))
            .create_if_missing(false)
            // Buffer a whole claim, so that SQLite's thread does not have to wait for the relay's.
            .row_buffer_size(1_024)
            // Otherwise each large claim creates a temporary file for its statement journal.
            .pragma("temp_store", "MEMORY")
            // Leave the rest of the time for a fallback; see `settle::renew`.
            .busy_timeout(limits.statement / 2);
        let mut connection = options.connect().await.context("connecting the relay")?;
        let path = file::path(&mut connection).await?;
        let opened_file = file::identity(&path);
        self.last_opened
            .record(&mut connection, &path, opened_file)
            .await;
        file::warn_about_journal(&mut connection, &path).await;
        Ok(Box::new(Connected {
            path,
            opened_file,
            outbox: self.outbox.clone(),
            connection,
            patience: limits.statement / 3,
            write_lock: Arc::clone(&self.write_lock),
            data_version: 0,
        }))
    }

    /// There is no server, and a task would not detect the commits that other tasks make on its connection.
    fn has_scarce_connections(&self) -> bool {
        false
    }

    fn published(&self) -> Option<broadcast::Receiver<super::Written>> {
        self.outbox.published()
    }

    fn watch_interval(&self) -> Option<Duration> {
        self.outbox.settings().wake.then_some(WATCH_INTERVAL)
    }

    fn listeners(&self, _: &ListenerAddress) -> Result<Arc<dyn ListenerFactory>, Error> {
        Err(Error::config(
            "`.listener(..)` is for Postgres only; remove it, because the relay detects commits without a listener on SQLite",
        ))
    }
}

/// A relay's dedicated connection.
struct Connected {
    outbox: Prepared,
    connection: SqliteConnection,
    path: PathBuf,
    /// The file that was at the path when the connection was opened.
    opened_file: ServerId,
    /// How long a renewal waits for the write lock that this relay's connections share.
    patience: Duration,
    write_lock: Arc<WriteLock>,
    /// The file's `data_version` when it was last read.
    data_version: i64,
}

impl Connected {
    /// Begins a write transaction. It takes the file's write lock immediately, so that it cannot lose the lock to another writer
    /// halfway through.
    async fn begin(&mut self) -> Result<Transaction<'_, sqlx::Sqlite>, sqlx::Error> {
        self.connection.begin_with("BEGIN IMMEDIATE").await
    }
}

#[async_trait]
impl Session for Connected {
    async fn ping(&mut self) -> Result<(), sqlx::Error> {
        self.connection.ping().await
    }

    async fn close(self: Box<Self>) {
        // The connection is being discarded, so an error does not matter.
        let _ = self.connection.close().await;
    }

    async fn executor(&mut self, access: Access) -> Result<Executor<'_>, sqlx::Error> {
        if access == Access::Read {
            return Ok(Executor::borrowing(
                &self.outbox,
                On::Sqlite(&mut self.connection),
            ));
        }
        let write_lock = Some(self.write_lock.acquire().await);
        let tx = self.connection.begin_with("BEGIN IMMEDIATE").await?;
        Ok(Executor::new(
            &self.outbox,
            Connection::Sqlite { tx, write_lock },
        ))
    }

    fn server(&self) -> ServerId {
        self.opened_file
    }

    async fn server_status(&mut self) -> Result<ServerStatus, sqlx::Error> {
        Ok(ServerStatus {
            id: file::identity(&self.path),
            ..ServerStatus::writable(self.now().await?)
        })
    }

    async fn changed(&mut self) -> Result<bool, sqlx::Error> {
        let version = claim::data_version(&mut self.connection).await?;
        Ok(std::mem::replace(&mut self.data_version, version) != version)
    }
}
