//! Support for transactions of rusqlite, a blocking driver.

use rusqlite_0_43::{Connection, Error as Refused, Savepoint, Transaction};

use crate::{
    Error,
    publish::{EnlistBlocking, EnlistedBlocking},
    store::{Dialect, DriverError},
};

impl EnlistBlocking for Transaction<'_> {
    fn enlist_blocking(&mut self) -> Result<EnlistedBlocking<'_>, Error> {
        enlisted(self)
    }
}

impl EnlistBlocking for Savepoint<'_> {
    fn enlist_blocking(&mut self) -> Result<EnlistedBlocking<'_>, Error> {
        enlisted(self)
    }
}

impl EnlistBlocking for Connection {
    fn enlist_blocking(&mut self) -> Result<EnlistedBlocking<'_>, Error> {
        enlisted(self)
    }
}

fn enlisted(connection: &Connection) -> Result<EnlistedBlocking<'_>, Error> {
    if connection.is_autocommit() {
        return Err(Error::not_in_transaction());
    }
    let run = move |sql: &str, parameter: Option<&str>| {
        let Some(parameter) = parameter else {
            return connection.execute_batch(sql).map(|()| Vec::new());
        };
        let mut statement = connection.prepare(sql)?;
        let rows = statement.query_map([parameter], |row| row.get(0))?;
        rows.collect()
    };
    Ok(EnlistedBlocking::by(
        Dialect::Sqlite,
        move |sql, parameter| run(sql, parameter).map_err(refused),
    ))
}

fn refused(error: Refused) -> DriverError {
    let code = match &error {
        Refused::SqliteFailure(error, _) => Some(error.extended_code.to_string()),
        _ => None,
    };
    DriverError::new(code, error)
}
