//! A fresh database for each trial, and connections to any of the three kinds.

use std::env;

use sqlx::{
    AssertSqlSafe, Connection as _, MySqlConnection, MySqlPool, MySqlTransaction, PgConnection,
    PgPool, PgTransaction, SqliteConnection, SqlitePool, SqliteTransaction,
};
use tempfile::TempDir;

use crate::Result;

const NAME: &str = "outbox_compare";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Postgres,
    /// Also MySQL.
    Mariadb,
    Sqlite,
}

pub(crate) struct Database {
    pub(crate) kind: Kind,
    pub(crate) url: String,
    /// Holds SQLite's file.
    _folder: TempDir,
}

/// A value whose type depends on the kind of database.
pub(crate) enum Any<P, M, S> {
    Postgres(P),
    Mariadb(M),
    Sqlite(S),
}

pub(crate) type Pool = Any<PgPool, MySqlPool, SqlitePool>;
pub(crate) type Session = Any<PgConnection, MySqlConnection, SqliteConnection>;
pub(crate) type Tx<'s> = Any<PgTransaction<'s>, MySqlTransaction<'s>, SqliteTransaction<'s>>;

/// Runs the same code for each variant of an [`Any`].
macro_rules! each {
    ($any:expr, $inner:pat => $body:expr) => {
        match $any {
            $crate::database::Any::Postgres($inner) => $body,
            $crate::database::Any::Mariadb($inner) => $body,
            $crate::database::Any::Sqlite($inner) => $body,
        }
    };
}
pub(crate) use each;

impl Kind {
    pub(crate) const ALL: [Self; 3] = [Self::Postgres, Self::Mariadb, Self::Sqlite];

    pub(crate) fn named(name: &str) -> Result<Self> {
        let kind = Self::ALL.into_iter().find(|kind| kind.name() == name);
        Ok(kind.ok_or_else(|| {
            format!("there is no database `{name}`; use postgres, mariadb or sqlite")
        })?)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Mariadb => "mariadb",
            Self::Sqlite => "sqlite",
        }
    }

    pub(crate) fn of(url: &str) -> Self {
        match url.split_once(':') {
            Some(("mysql", _)) => Self::Mariadb,
            Some(("sqlite", _)) => Self::Sqlite,
            _ => Self::Postgres,
        }
    }

    /// The URL of the server, as the scripts export it. SQLite has none.
    fn server(self) -> Result<Option<String>> {
        let variable = match self {
            Self::Postgres => "OUTBOX_TEST_POSTGRES",
            Self::Mariadb => "OUTBOX_TEST_MARIADB",
            Self::Sqlite => return Ok(None),
        };
        let url = env::var(variable).map_err(|_| {
            format!("{variable} is not set; run this program through benches/compare")
        })?;
        Ok(Some(url))
    }
}

impl Database {
    pub(crate) async fn create(kind: Kind) -> Result<Self> {
        let folder = TempDir::with_prefix(NAME)?;
        let url = if let Some(server) = kind.server()? {
            let mut admin = drop_database(&server).await?;
            admin.execute(&format!("CREATE DATABASE {NAME}")).await?;
            // The scheme, an empty part, and the user and address.
            let parts = Vec::from_iter(server.split('/').take(3));
            format!("{}/{NAME}", parts.join("/"))
        } else {
            let url = format!("sqlite://{}/outbox.db?mode=rwc", folder.path().display());
            Session::connect(&url)
                .await?
                .execute("PRAGMA journal_mode = WAL")
                .await?;
            url
        };
        Ok(Self {
            kind,
            url,
            _folder: folder,
        })
    }

    pub(crate) async fn remove(self) -> Result {
        if let Some(server) = self.kind.server()? {
            drop_database(&server).await?;
        }
        Ok(())
    }
}

async fn drop_database(server: &str) -> Result<Session> {
    let mut admin = Session::connect(server).await?;
    let force = admin.pick(" WITH (FORCE)", "", "");
    admin
        .execute(&format!("DROP DATABASE IF EXISTS {NAME}{force}"))
        .await?;
    Ok(admin)
}

impl<P, M, S> Any<P, M, S> {
    pub(crate) fn pick<T>(&self, postgres: T, mariadb: T, sqlite: T) -> T {
        match self {
            Self::Postgres(_) => postgres,
            Self::Mariadb(_) => mariadb,
            Self::Sqlite(_) => sqlite,
        }
    }
}

impl Pool {
    pub(crate) async fn connect(url: &str) -> Result<Self> {
        Ok(match Kind::of(url) {
            Kind::Postgres => Self::Postgres(PgPool::connect(url).await?),
            Kind::Mariadb => Self::Mariadb(MySqlPool::connect(url).await?),
            Kind::Sqlite => Self::Sqlite(SqlitePool::connect(url).await?),
        })
    }
}

impl Session {
    pub(crate) async fn connect(url: &str) -> Result<Self> {
        Ok(match Kind::of(url) {
            Kind::Postgres => Self::Postgres(PgConnection::connect(url).await?),
            Kind::Mariadb => Self::Mariadb(MySqlConnection::connect(url).await?),
            Kind::Sqlite => Self::Sqlite(SqliteConnection::connect(url).await?),
        })
    }

    /// Runs statements without preparing them, and returns the number of changed rows.
    pub(crate) async fn execute(&mut self, sql: &str) -> Result<u64> {
        let statements = sqlx::raw_sql(AssertSqlSafe(sql));
        Ok(each!(self, session => statements.execute(session).await?.rows_affected()))
    }

    /// Begins a transaction that will write.
    pub(crate) async fn begin(&mut self) -> Result<Tx<'_>> {
        Ok(match self {
            Self::Postgres(session) => Tx::Postgres(session.begin().await?),
            Self::Mariadb(session) => Tx::Mariadb(session.begin().await?),
            Self::Sqlite(session) => Tx::Sqlite(session.begin_with("BEGIN IMMEDIATE").await?),
        })
    }
}

impl Tx<'_> {
    pub(crate) async fn commit(self) -> Result {
        Ok(each!(self, tx => tx.commit().await)?)
    }
}
