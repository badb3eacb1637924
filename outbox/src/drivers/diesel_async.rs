//! Support for transactions of diesel-async.

use std::{
    fmt, mem,
    num::NonZeroU32,
    ops::{Deref, DerefMut},
};

use diesel_2::{mysql::Mysql, pg::Pg, result::Error as Refused, sql_types::Text};
use diesel_async_0_10::{AsyncConnection, RunQueryDsl as _, TransactionManager as _};

use super::diesel::{Answer, refused};
use crate::{
    Error,
    publish::{Enlist, Enlisted},
    store::{Answering, Dialect, Driver, Foreign, On, Open},
};

/// Protects a connection of diesel-async against a cancelled transaction.
///
/// If the future of `transaction` is dropped, diesel-async leaves the transaction open. The next one on that connection is only a
/// savepoint in it, and reports a commit that never happens. Pools discard such a connection. If you keep a connection yourself, begin
/// its transactions through this guard, as in `DieselGuard::new(&mut conn).transaction(..)`. After a cancellation, every publish and
/// transaction then fails, and you must replace the connection.
pub struct DieselGuard<'c, C: AsyncConnection> {
    connection: &'c mut C,
    depth: Option<NonZeroU32>,
}

impl<'c, C: AsyncConnection> DieselGuard<'c, C> {
    /// Guards the transactions that begin from now on.
    pub fn new(connection: &'c mut C) -> Self {
        Self {
            depth: depth(connection),
            connection,
        }
    }
}

impl<C: AsyncConnection> Deref for DieselGuard<'_, C> {
    type Target = C;

    fn deref(&self) -> &C {
        self.connection
    }
}

impl<C: AsyncConnection> DerefMut for DieselGuard<'_, C> {
    fn deref_mut(&mut self) -> &mut C {
        self.connection
    }
}

impl<C: AsyncConnection> Drop for DieselGuard<'_, C> {
    fn drop(&mut self) {
        if depth(self.connection) > self.depth || was_interrupted(self.connection) {
            C::TransactionManager::transaction_manager_status_mut(self.connection).set_in_error();
        }
    }
}

impl<C: AsyncConnection> fmt::Debug for DieselGuard<'_, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DieselGuard").finish_non_exhaustive()
    }
}

fn depth<C: AsyncConnection>(connection: &mut C) -> Option<NonZeroU32> {
    C::TransactionManager::transaction_manager_status_mut(connection)
        .transaction_depth()
        .ok()?
}

/// Whether a BEGIN, COMMIT or ROLLBACK was cancelled, so that the depth may be wrong. diesel-async also calls a connection broken if it
/// has an open transaction, so the depth is hidden for the question.
fn was_interrupted<C: AsyncConnection>(connection: &mut C) -> bool {
    let status = mem::take(C::TransactionManager::transaction_manager_status_mut(
        connection,
    ));
    let is_broken = C::TransactionManager::is_broken_transaction_manager(connection);
    *C::TransactionManager::transaction_manager_status_mut(connection) = status;
    is_broken
}

macro_rules! diesel_async {
    ($backend:ty, $dialect:ident, $open:ident) => {
        /// Implemented for every connection to this database, including pooled ones, because diesel has no separate transaction type.
        impl<C: AsyncConnection<Backend = $backend>> Enlist<$backend> for C {
            fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
                match depth(self) {
                    Some(_) if !was_interrupted(self) => Ok(Enlisted(On::Driver(Foreign {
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
