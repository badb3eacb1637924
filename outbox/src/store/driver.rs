//! The interface to drivers other than sqlx 0.9. Each statement takes one text parameter, and returns one text value per row.

use std::{error::Error as StdError, fmt, future::Future, pin::Pin};

/// The SQL dialect of the database behind a [`Driver`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Dialect {
    /// MySQL and MariaDB.
    Mysql,
    /// Postgres.
    Postgres,
    /// SQLite.
    Sqlite,
}

/// The future that [`Driver::run`] returns. It resolves to one text value per row.
#[doc(alias = "DriverFuture")]
pub type Answering<'a> =
    Pin<Box<dyn Future<Output = Result<Vec<String>, DriverError>> + Send + 'a>>;

/// A connection with an open transaction. Implement this trait to use the outbox with a driver that has no built-in support.
///
/// `Via` has the same purpose as in [`Enlist`](crate::publish::Enlist).
pub trait Driver<Via = ()>: Send {
    /// Runs one statement in the open transaction.
    ///
    /// If `parameter` is given, bind it to the statement's only placeholder. The result has a single text column, named `answer`:
    /// return its value for each row. On MySQL and MariaDB, a statement that changes data may have no result. Do not decide that by its
    /// first word: on MariaDB, an INSERT can return rows.
    ///
    /// If `parameter` is `None`, send the statement as plain text, because some statements can't be prepared. Such a statement returns
    /// no rows.
    fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a>;
}

/// An error reported by a [`Driver`].
#[derive(Debug, thiserror::Error)]
#[error("{source}")]
pub struct DriverError {
    code: Option<String>,
    source: Box<dyn StdError + Send + Sync>,
}

impl DriverError {
    /// Wraps a driver's error.
    ///
    /// Pass the database's error code as `code` if there is one: the SQLSTATE, MySQL's error number or SQLite's result code. The
    /// outbox uses the code to classify the error, for example as retryable.
    pub fn new(
        code: Option<impl Into<String>>,
        source: impl Into<Box<dyn StdError + Send + Sync>>,
    ) -> Self {
        Self {
            code: code.map(Into::into),
            source: source.into(),
        }
    }

    pub(crate) fn code(&self) -> Option<&str> {
        self.code.as_deref()
    }
}

/// Another driver's connection, with its dialect.
pub(crate) struct Foreign<'t> {
    pub(crate) dialect: Dialect,
    pub(crate) driver: Open<'t>,
}

/// Holds references instead of boxes, so that an enlisted transaction has no destructor. The caller can then commit the transaction
/// while this value is still in scope.
pub(crate) enum Open<'t> {
    Any(&'t mut dyn Driver),
    #[cfg(feature = "sqlx-0_8")]
    Sqlx08(&'t mut dyn Driver<Sqlx08Connection>),
    #[cfg(all(feature = "diesel-async-0_10", feature = "diesel-2-mariadb"))]
    DieselMariadb(&'t mut dyn Driver<diesel_2::mariadb::Mariadb>),
    #[cfg(feature = "diesel-async-0_10")]
    DieselMysql(&'t mut dyn Driver<diesel_2::mysql::Mysql>),
    #[cfg(feature = "diesel-async-0_10")]
    DieselPostgres(&'t mut dyn Driver<diesel_2::pg::Pg>),
}

/// The adapter for the connections of sqlx 0.8, in the parameter of `Enlist`.
#[cfg(feature = "sqlx-0_8")]
#[derive(Debug)]
pub struct Sqlx08Connection(());

impl Foreign<'_> {
    pub(crate) fn reborrow(&mut self) -> Foreign<'_> {
        Foreign {
            dialect: self.dialect,
            driver: match &mut self.driver {
                Open::Any(driver) => Open::Any(&mut **driver),
                #[cfg(feature = "sqlx-0_8")]
                Open::Sqlx08(driver) => Open::Sqlx08(&mut **driver),
                #[cfg(all(feature = "diesel-async-0_10", feature = "diesel-2-mariadb"))]
                Open::DieselMariadb(driver) => Open::DieselMariadb(&mut **driver),
                #[cfg(feature = "diesel-async-0_10")]
                Open::DieselMysql(driver) => Open::DieselMysql(&mut **driver),
                #[cfg(feature = "diesel-async-0_10")]
                Open::DieselPostgres(driver) => Open::DieselPostgres(&mut **driver),
            },
        }
    }

    pub(super) fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a> {
        match &mut self.driver {
            Open::Any(driver) => driver.run(sql, parameter),
            #[cfg(feature = "sqlx-0_8")]
            Open::Sqlx08(driver) => driver.run(sql, parameter),
            #[cfg(all(feature = "diesel-async-0_10", feature = "diesel-2-mariadb"))]
            Open::DieselMariadb(driver) => driver.run(sql, parameter),
            #[cfg(feature = "diesel-async-0_10")]
            Open::DieselMysql(driver) => driver.run(sql, parameter),
            #[cfg(feature = "diesel-async-0_10")]
            Open::DieselPostgres(driver) => driver.run(sql, parameter),
        }
    }
}

impl fmt::Debug for Foreign<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.dialect.fmt(f)
    }
}
