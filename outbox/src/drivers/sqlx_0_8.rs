//! Support for transactions of sqlx 0.8, whose types differ from those of the sqlx version that the library uses.

use sqlx_0_8::{
    ColumnIndex, Database, Decode, Encode, Error as Refused, Executor, IntoArguments, Row as _,
    Transaction, Type, database::HasStatementCache,
};

use crate::{Answering, Dialect, Driver, DriverError, Enlist, Enlisted, Error};

impl<DB: Database> Enlist for Transaction<'_, DB>
where
    Self: Driver,
{
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
        let dialect = match DB::NAME {
            "MySQL" => Dialect::Mysql,
            "PostgreSQL" => Dialect::Postgres,
            "SQLite" => Dialect::Sqlite,
            other => return Err(Error::config(format!("outbox does not work on {other}"))),
        };
        Ok(Enlisted::by(dialect, self))
    }
}

impl<DB> Driver for Transaction<'_, DB>
where
    DB: Database + HasStatementCache,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'q> DB::Arguments<'q>: IntoArguments<'q, DB>,
    for<'q> &'q str: Encode<'q, DB> + Type<DB>,
    for<'r> String: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a> {
        Box::pin(async move {
            let Some(parameter) = parameter else {
                let ran = (&mut **self).execute(sql).await;
                return ran.map(|_| Vec::new()).map_err(refused);
            };
            let query = sqlx_0_8::query(sql).bind(parameter).persistent(false);
            let rows = (&mut **self).fetch_all(query).await.map_err(refused)?;
            let answer = rows.iter().map(|row| row.try_get(0).map_err(refused));
            answer.collect()
        })
    }
}

fn refused(error: Refused) -> DriverError {
    let code = error.as_database_error().and_then(|error| error.code());
    DriverError::new(code.map(|code| code.into_owned()), error)
}
