//! Support for transactions of tokio-postgres, and for deadpool-postgres's wrapper around them.

use tokio_postgres_0_7::{Error as Refused, Transaction, types::Type};

use crate::{
    Error,
    publish::{Enlist, Enlisted},
    store::{Answering, Dialect, Driver, DriverError},
};

impl Enlist for Transaction<'_> {
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
        Ok(Enlisted::by(Dialect::Postgres, self))
    }
}

#[cfg(feature = "deadpool-postgres-0_15")]
impl Enlist for deadpool_postgres_0_15::Transaction<'_> {
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
        (**self).enlist()
    }
}

impl Driver for Transaction<'_> {
    fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a> {
        Box::pin(async move {
            let Some(parameter) = parameter else {
                self.batch_execute(sql).await.map_err(refused)?;
                return Ok(Vec::new());
            };
            let rows = self.query_typed(sql, &[(&parameter, Type::TEXT)]).await;
            let rows = rows.map_err(refused)?;
            let answer = rows.iter().map(|row| row.try_get(0).map_err(refused));
            answer.collect()
        })
    }
}

fn refused(error: Refused) -> DriverError {
    DriverError::new(error.code().map(|code| code.code().to_owned()), error)
}
