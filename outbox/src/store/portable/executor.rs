//! Runs [`Statement`]s on a connection of any of the databases.

#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
use sqlx::Transaction;
#[cfg(feature = "sqlite")]
use tokio::sync::MutexGuard;

use super::statement::{Sql, Statement};
#[cfg(feature = "mysql")]
use crate::store::connecting::lent::Lent;
use crate::store::{Dialect, On, Prepared, retry::GIVE_WAY, row::Row};

/// What an operation needs from its connection. A database may provide more, such as a transaction for a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// The statements only read.
    Read,
    /// The statements write, and may each commit separately.
    Write,
    /// The statements commit together.
    Transaction,
}

/// A connection, and whatever has to be ended when the operation is over.
pub(in crate::store) enum Connection<'c> {
    /// The caller owns the connection and any transaction on it.
    Borrowed(On<'c>),
    #[cfg(feature = "mysql")]
    Mysql(Transaction<'c, sqlx::MySql>),
    /// A connection of the application's pool. sqlx's `Transaction` cannot own it, so plain statements begin and end a transaction.
    #[cfg(feature = "mysql")]
    MysqlPool {
        lent: Lent<sqlx::MySql>,
        in_transaction: bool,
    },
    #[cfg(feature = "postgres")]
    Postgres(Transaction<'c, sqlx::Postgres>),
    #[cfg(feature = "sqlite")]
    Sqlite {
        tx: Transaction<'c, sqlx::Sqlite>,
        /// A relay's connections take turns to write.
        write_lock: Option<MutexGuard<'c, ()>>,
    },
    #[cfg(feature = "sqlite")]
    SqlitePool(sqlx::pool::PoolConnection<sqlx::Sqlite>),
}

/// Runs the statements of one operation. The operation must call [`end`](Self::end), also after an error: a transaction that is
/// only dropped keeps its locks until its connection is used again.
pub(crate) struct Executor<'c> {
    pub(super) outbox: Prepared,
    pub(super) dialect: Dialect,
    connection: Connection<'c>,
    gives_way: bool,
}

impl<'c> Executor<'c> {
    pub(in crate::store) fn new(outbox: &Prepared, mut connection: Connection<'c>) -> Self {
        Self {
            outbox: outbox.clone(),
            dialect: connection.on().dialect(),
            connection,
            gives_way: false,
        }
    }

    /// Sets whether the statements that change rows [give way](crate::store::retry) to other transactions.
    pub(in crate::store) fn giving_way(self, gives_way: bool) -> Self {
        let gives_way = gives_way && self.dialect == Dialect::Mysql;
        Self { gives_way, ..self }
    }

    /// Runs statements on the caller's connection. This executor does not have to be ended.
    pub(in crate::store) fn borrowing(outbox: &Prepared, on: On<'c>) -> Self {
        Self::new(outbox, Connection::Borrowed(on))
    }

    /// Lends the connection to a part of this operation, which then does not end the transaction.
    pub(super) fn part(&mut self) -> Executor<'_> {
        Executor::borrowing(&self.outbox, self.connection.on())
    }

    #[cfg(any(feature = "schedule", feature = "testing"))]
    pub(super) fn on(&mut self) -> On<'_> {
        self.connection.on()
    }

    pub(super) async fn rows(&mut self, statement: Statement) -> Result<Vec<Row>, sqlx::Error> {
        let sql = statement.render(&self.outbox, self.dialect);
        Ok(self.run(sql).await?.0)
    }

    /// Returns the number of rows that the statement changed.
    pub(super) async fn change(&mut self, statement: Statement) -> Result<u64, sqlx::Error> {
        let mut sql = statement.render(&self.outbox, self.dialect);
        if self.gives_way {
            sql.text.insert_str(0, GIVE_WAY);
        }
        Ok(self.run(sql).await?.1)
    }

    /// Runs a single statement, and ends the operation.
    pub(super) async fn only(mut self, statement: Statement) -> Result<Vec<Row>, sqlx::Error> {
        let rows = self.rows(statement).await;
        self.end(rows).await
    }

    /// Returns the rows, and the number of changed rows.
    pub(super) async fn run(&mut self, sql: Sql) -> Result<(Vec<Row>, u64), sqlx::Error> {
        #[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
        macro_rules! run {
            ($connection:expr, $query:expr) => {{
                use futures_util::TryStreamExt as _;
                let mut answers = sqlx::Executor::fetch_many($connection, $query);
                let mut rows = Vec::new();
                let mut changed = 0;
                while let Some(answer) = answers.try_next().await? {
                    match answer {
                        sqlx::Either::Left(done) => changed += done.rows_affected(),
                        sqlx::Either::Right(row) => rows.push(Row::new(row)),
                    }
                }
                Ok((rows, changed))
            }};
        }
        match self.connection.on() {
            #[cfg(feature = "mysql")]
            On::Mysql(connection) => run!(connection, crate::store::mysql::bind(sql)),
            #[cfg(feature = "postgres")]
            On::Postgres(connection) => {
                run!(connection, crate::store::postgres::bind(&self.outbox, sql))
            }
            #[cfg(feature = "sqlite")]
            On::Sqlite(connection) => run!(connection, crate::store::sqlite::bind(sql)),
            On::Driver(_) => Err(sqlx::Error::Configuration(
                format!("`{}` requires a sqlx 0.9 connection", sql.text).into(),
            )),
        }
    }

    /// Commits if the operation succeeded, and rolls back otherwise.
    pub(in crate::store) async fn end<T>(
        self,
        result: Result<T, sqlx::Error>,
    ) -> Result<T, sqlx::Error> {
        let ended = self.finish(result.is_ok()).await;
        // The operation's own error is more informative than an error of the rollback.
        let done = result?;
        ended.map(|()| done)
    }

    pub(super) async fn finish(self, commit: bool) -> Result<(), sqlx::Error> {
        #[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
        macro_rules! finish {
            ($tx:expr) => {
                if commit {
                    $tx.commit().await
                } else {
                    $tx.rollback().await
                }
            };
        }
        let _ = commit;
        match self.connection {
            Connection::Borrowed(_) => Ok(()),
            #[cfg(feature = "mysql")]
            Connection::Mysql(tx) => finish!(tx),
            #[cfg(feature = "mysql")]
            Connection::MysqlPool {
                mut lent,
                in_transaction,
            } => {
                if in_transaction {
                    let end = if commit { "COMMIT" } else { "ROLLBACK" };
                    sqlx::Executor::execute(&mut *lent, end).await?;
                }
                lent.back();
                Ok(())
            }
            #[cfg(feature = "postgres")]
            Connection::Postgres(tx) => finish!(tx),
            #[cfg(feature = "sqlite")]
            Connection::Sqlite {
                tx,
                write_lock: _held,
            } => finish!(tx),
            #[cfg(feature = "sqlite")]
            Connection::SqlitePool(_) => Ok(()),
        }
    }
}

impl Connection<'_> {
    fn on(&mut self) -> On<'_> {
        match self {
            Self::Borrowed(on) => on.reborrow(),
            #[cfg(feature = "mysql")]
            Self::Mysql(tx) => On::Mysql(tx),
            #[cfg(feature = "mysql")]
            Self::MysqlPool { lent, .. } => On::Mysql(lent),
            #[cfg(feature = "postgres")]
            Self::Postgres(tx) => On::Postgres(tx),
            #[cfg(feature = "sqlite")]
            Self::Sqlite { tx, .. } => On::Sqlite(tx),
            #[cfg(feature = "sqlite")]
            Self::SqlitePool(connection) => On::Sqlite(connection),
        }
    }
}
