//! Connections of drivers that outbox does not know by name: each statement takes one text, and returns one text a row.

use std::{error::Error as StdError, fmt, future::Future, pin::Pin};

/// Whose SQL a [`Driver`] speaks.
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

/// The rows of a [`Driver`]'s answer.
pub type Answering<'a> =
    Pin<Box<dyn Future<Output = Result<Vec<String>, DriverError>> + Send + 'a>>;

/// A connection of any driver, on which a transaction is open. `Via` is as for [`Enlist`](crate::Enlist).
pub trait Driver<Via = ()>: Send {
    /// Runs one statement in that transaction. With a parameter, that text is bound to the statement's only placeholder, and
    /// the answer is the one column of its rows: a text, by the name `answer`. (What changes rows on MySQL has no rows.) Without
    /// one, the statement is sent as plain text, since some can't be prepared, and answers nothing.
    fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a>;
}

/// What a driver says went wrong.
#[derive(Debug, thiserror::Error)]
#[error("{source}")]
pub struct DriverError {
    code: Option<String>,
    source: Box<dyn StdError + Send + Sync>,
}

impl DriverError {
    /// An error, with the code that the database sent, if it did: the SQLSTATE, MySQL's number or SQLite's. It tells whether
    /// to try again.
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

/// Such a connection, and its dialect.
pub(crate) struct Foreign<'t> {
    pub(crate) dialect: Dialect,
    pub(crate) driver: Open<'t>,
}

/// By reference, and in no box: what a transaction has enlisted has nothing to drop, so that the transaction can be committed
/// beside it.
pub(crate) enum Open<'t> {
    Any(&'t mut dyn Driver),
    #[cfg(all(feature = "diesel-async-0_10", feature = "diesel-2-mariadb"))]
    DieselMariadb(&'t mut dyn Driver<diesel_2::mariadb::Mariadb>),
    #[cfg(feature = "diesel-async-0_10")]
    DieselMysql(&'t mut dyn Driver<diesel_2::mysql::Mysql>),
    #[cfg(feature = "diesel-async-0_10")]
    DieselPostgres(&'t mut dyn Driver<diesel_2::pg::Pg>),
}

impl Foreign<'_> {
    pub(crate) fn reborrow(&mut self) -> Foreign<'_> {
        Foreign {
            dialect: self.dialect,
            driver: match &mut self.driver {
                Open::Any(driver) => Open::Any(&mut **driver),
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
