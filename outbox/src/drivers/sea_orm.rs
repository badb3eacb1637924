//! Support for transactions of SeaORM.

macro_rules! sea_orm {
    ($feature:literal, $sea_orm:ident, $module:ident, $query_all:ident) => {
        #[cfg(feature = $feature)]
        mod $module {
            use $sea_orm::{
                ConnectionTrait as _, DatabaseTransaction, DbBackend, DbErr, RuntimeErr, Statement,
            };

            use crate::{
                Error,
                publish::{Enlist, Enlisted},
                store::{Answering, Dialect, Driver, DriverError},
            };

            impl Enlist for DatabaseTransaction {
                fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
                    Ok(Enlisted::by(dialect(self)?, self))
                }
            }

            /// For use inside `db.transaction(|tx| ...)`, which passes a shared reference: `order.publish(&mut &*tx)`.
            impl Enlist for &DatabaseTransaction {
                fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
                    Ok(Enlisted::by(dialect(self)?, self))
                }
            }

            fn dialect(tx: &DatabaseTransaction) -> Result<Dialect, Error> {
                Ok(match tx.get_database_backend() {
                    DbBackend::MySql => Dialect::Mysql,
                    DbBackend::Postgres => Dialect::Postgres,
                    DbBackend::Sqlite => Dialect::Sqlite,
                    #[allow(unreachable_patterns, reason = "some SeaORM versions may add backends")]
                    other => {
                        return Err(Error::config(format!("outbox does not work on {other:?}")))
                    }
                })
            }

            impl Driver for DatabaseTransaction {
                fn run<'a>(
                    &'a mut self,
                    sql: &'a str,
                    parameter: Option<&'a str>,
                ) -> Answering<'a> {
                    Box::pin(run(self, sql, parameter))
                }
            }

            impl Driver for &DatabaseTransaction {
                fn run<'a>(
                    &'a mut self,
                    sql: &'a str,
                    parameter: Option<&'a str>,
                ) -> Answering<'a> {
                    Box::pin(run(self, sql, parameter))
                }
            }

            async fn run(
                tx: &DatabaseTransaction,
                sql: &str,
                parameter: Option<&str>,
            ) -> Result<Vec<String>, DriverError> {
                let Some(parameter) = parameter else {
                    let ran = tx.execute_unprepared(sql).await;
                    return ran.map(|_| Vec::new()).map_err(refused);
                };
                let backend = tx.get_database_backend();
                let statement = Statement::from_sql_and_values(backend, sql, [parameter.into()]);
                let rows = tx.$query_all(statement).await.map_err(refused)?;
                let answer = rows
                    .iter()
                    .map(|row| row.try_get_by_index(0).map_err(refused));
                answer.collect()
            }

            fn refused(error: DbErr) -> DriverError {
                let code = match &error {
                    DbErr::Exec(RuntimeErr::SqlxError(error))
                    | DbErr::Query(RuntimeErr::SqlxError(error)) => error
                        .as_database_error()
                        .and_then(|error| error.code())
                        .map(|code| code.into_owned()),
                    _ => None,
                };
                DriverError::new(code, error)
            }
        }
    };
}

sea_orm!("sea-orm-1", sea_orm_1, v1, query_all);
sea_orm!("sea-orm-2", sea_orm_2, v2, query_all_raw);
