//! Support for transactions of sqlx 0.8, whose types differ from those of the sqlx version that the library uses.

use sqlx_0_8::{
    ColumnIndex, Connection, Database, Decode, Encode, Error as Refused, Executor, IntoArguments,
    Row as _, Transaction, Type, database::HasStatementCache,
};

use crate::{
    Error,
    publish::{Enlist, Enlisted},
    store::{Answering, Dialect, Driver, DriverError, Foreign, On, Open, Sqlx08Connection},
};

impl<DB: Database> Enlist for Transaction<'_, DB>
where
    Self: Driver,
{
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
        Ok(Enlisted::by(dialect::<DB>()?, self))
    }
}

/// Implemented for the connection that a repository borrows from a transaction. Outside of a transaction, publishing is an error.
#[diagnostic::do_not_recommend]
impl<C: Connection + Driver<Sqlx08Connection>> Enlist<Sqlx08Connection> for C {
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
        if !self.is_in_transaction() {
            return Err(Error::not_in_transaction());
        }
        Ok(Enlisted(On::Driver(Foreign {
            dialect: dialect::<C::Database>()?,
            driver: Open::Sqlx08(self),
        })))
    }
}

impl<DB: Database> Driver for Transaction<'_, DB>
where
    DB::Connection: Driver<Sqlx08Connection>,
{
    fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a> {
        <DB::Connection as Driver<Sqlx08Connection>>::run(self, sql, parameter)
    }
}

impl<C, DB> Driver<Sqlx08Connection> for C
where
    C: Connection<Database = DB>,
    DB: Database + HasStatementCache,
    for<'c> &'c mut C: Executor<'c, Database = DB>,
    for<'q> DB::Arguments<'q>: IntoArguments<'q, DB>,
    for<'q> &'q str: Encode<'q, DB> + Type<DB>,
    for<'r> String: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a> {
        Box::pin(async move {
            let Some(parameter) = parameter else {
                let ran = self.execute(sql).await;
                return ran.map(|_| Vec::new()).map_err(refused);
            };
            let query = sqlx_0_8::query(sql).bind(parameter).persistent(false);
            let rows = self.fetch_all(query).await.map_err(refused)?;
            let answer = rows.iter().map(|row| row.try_get(0).map_err(refused));
            answer.collect()
        })
    }
}

fn dialect<DB: Database>() -> Result<Dialect, Error> {
    match DB::NAME {
        "MySQL" => Ok(Dialect::Mysql),
        "PostgreSQL" => Ok(Dialect::Postgres),
        "SQLite" => Ok(Dialect::Sqlite),
        other => Err(Error::config(format!("outbox does not work on {other}"))),
    }
}

fn refused(error: Refused) -> DriverError {
    let code = error.as_database_error().and_then(|error| error.code());
    DriverError::new(code.map(|code| code.into_owned()), error)
}
