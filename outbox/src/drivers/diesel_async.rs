//! Support for transactions of diesel-async.

use diesel_2::{mysql::Mysql, pg::Pg, result::Error as Refused, sql_types::Text};
use diesel_async_0_10::{AsyncConnection, RunQueryDsl as _, TransactionManager as _};

use super::diesel::{Answer, refused};
use crate::{
    Answering, Dialect, Driver, Enlist, Enlisted, Error,
    store::{Foreign, On, Open},
};

macro_rules! diesel_async {
    ($backend:ty, $dialect:ident, $open:ident) => {
        /// Implemented for every connection to this database, including pooled ones, because diesel has no separate transaction type.
        impl<C: AsyncConnection<Backend = $backend>> Enlist<$backend> for C {
            fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
                let status = C::TransactionManager::transaction_manager_status_mut(self);
                match status.transaction_depth() {
                    Ok(Some(_)) => Ok(Enlisted(On::Driver(Foreign {
                        dialect: Dialect::$dialect,
                        driver: Open::$open(self),
                    }))),
                    _ => Err(Error::not_in_transaction()),
                }
            }
        }

        impl<C: AsyncConnection<Backend = $backend>> Driver<$backend> for C {
            fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a> {
                Box::pin(async move {
                    let rows: Result<Vec<Answer>, Refused> = match parameter {
                        None => self.batch_execute(sql).await.map(|()| Vec::new()),
                        Some(parameter) => {
                            let query = diesel_2::sql_query(sql).bind::<Text, _>(parameter);
                            query.load(self).await
                        }
                    };
                    let rows = rows.map_err(refused)?.into_iter();
                    Ok(rows.map(|row| row.answer).collect())
                })
            }
        }
    };
}

#[cfg(feature = "diesel-2-mariadb")]
diesel_async!(diesel_2::mariadb::Mariadb, Mysql, DieselMariadb);
diesel_async!(Mysql, Mysql, DieselMysql);
diesel_async!(Pg, Postgres, DieselPostgres);
