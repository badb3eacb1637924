//! The transactions that a message can join.

use futures_util::future::BoxFuture;
use sqlx::{Connection as _, Pool, Transaction};

use crate::{
    Error,
    store::{Dialect, Driver, Foreign, On, Open},
};

/// The adapter for sqlx's own transactions, and the default of [`Enlist`]'s parameter.
#[derive(Debug, Clone, Copy)]
pub struct Sqlx(());

/// An open transaction that a message can join.
///
/// It is implemented for sqlx's `Transaction`, and for sqlx's connections, where a check at run time confirms that a transaction is
/// open.
///
/// The `Via` parameter lets you implement this trait for a transaction type from another crate:
/// `impl Enlist<MyAdapter> for TheirTransaction`. The compiler infers `Via` at the call site.
#[diagnostic::on_unimplemented(
    message = "`{Self}` would commit the message on its own",
    label = "not an open transaction",
    note = "begin a transaction and publish on it: `let mut tx = pool.begin().await?;`",
    note = "run your own statements in it too (`.execute(&mut *tx)`), then call `tx.commit().await?`; nothing is stored \
            without the commit",
    note = "with diesel or rusqlite, call `publish_sync`, and wrap any other call: \
            `outbox::publish::blocking(conn, |tx| delivery.settle_in(tx))?`",
    note = "for a transaction of another async driver (SeaORM, diesel-async, tokio-postgres, sqlx 0.8), enable the \
            matching feature of `outbox`, such as `sea-orm-2`",
    note = "if this is a guard or a box around a transaction, dereference it: `&mut *guard`",
    note = "in a repository, take `&mut PgConnection` instead of `impl PgExecutor`, which could also be a pool",
    note = "if your own type wraps a transaction, write, with the items of `outbox::publish`:\n\
            impl Enlist for UnitOfWork {{\n    \
                fn enlist(&mut self) -> Result<Enlisted<'_>, outbox::Error> {{ self.tx.enlist() }}\n\
            }}"
)]
pub trait Enlist<Via = Sqlx>: Send {
    /// Returns the connection on which the transaction is open.
    ///
    /// ```
    /// use outbox::{Error, publish::{Enlist, Enlisted}};
    ///
    /// /// An application's own unit of work.
    /// struct Work<T> {
    ///     tx: T,
    /// }
    ///
    /// impl<T: Enlist> Enlist for Work<T> {
    ///     fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
    ///         self.tx.enlist()
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_not_in_transaction`] if the type does not guarantee an open transaction, and none is open.
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error>;
}

/// A connection with an open transaction, borrowed for one publish.
#[derive(Debug)]
pub struct Enlisted<'t>(pub(crate) On<'t>);

/// A database whose feature is enabled, so that a message can join its transactions.
///
/// The impl for sqlx's `Transaction` is generic over this trait, so the compile error mentions features only for a transaction of a
/// database that is not enabled.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "the `outbox` feature for the database `{Self}` is not enabled",
    label = "a transaction of `{Self}`",
    note = "add `postgres`, `sqlite` or `mysql` to the `features` of `outbox` in your Cargo.toml"
)]
pub trait EnlistedDatabase: sqlx::Database {
    /// Wraps the connection. The caller has checked that a transaction is open on it.
    fn enlisted(connection: &mut Self::Connection) -> Enlisted<'_>;

    /// Begins a write transaction. Safe to cancel.
    fn begin(
        pool: &Pool<Self>,
    ) -> impl Future<Output = Result<Transaction<'static, Self>, sqlx::Error>> + Send;

    /// Rolls back a transaction of `pool` whose last statement may have been cancelled. The rollback also happens if the future is
    /// dropped, even before its first poll.
    fn abandon(tx: Transaction<'static, Self>, _pool: Pool<Self>) -> BoxFuture<'static, ()> {
        // If the rollback fails, the transaction ends with its connection.
        Box::pin(async { drop(tx.rollback().await) })
    }
}

impl<DB: EnlistedDatabase> Enlist for Transaction<'_, DB> {
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
        Enlisted::of::<DB>(self)
    }
}

impl<'t> Enlisted<'t> {
    /// Wraps a connection of another driver. You must ensure that a transaction is open on it.
    pub fn by(dialect: Dialect, driver: &'t mut dyn Driver) -> Self {
        let driver = Open::Any(driver);
        Self(On::Driver(Foreign { dialect, driver }))
    }

    fn of<DB: EnlistedDatabase>(connection: &'t mut DB::Connection) -> Result<Self, Error> {
        let is_open = connection.is_in_transaction();
        is_open
            .then(|| DB::enlisted(connection))
            .ok_or_else(|| Error::new(crate::error::Kind::NotInTransaction))
    }
}

/// Lets you use an enlisted connection for more than one call.
#[diagnostic::do_not_recommend]
impl Enlist for Enlisted<'_> {
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
        Ok(Enlisted(self.0.reborrow()))
    }
}

macro_rules! enlist {
    ($feature:literal, $database:ty, $connection:ty, $on:ident, $new:ident, $name:literal, $begin:expr $(, $abandon:expr)?) => {
        #[cfg(feature = $feature)]
        impl EnlistedDatabase for $database {
            fn enlisted(connection: &mut Self::Connection) -> Enlisted<'_> {
                Enlisted(On::$on(connection))
            }

            async fn begin(pool: &Pool<Self>) -> Result<Transaction<'static, Self>, sqlx::Error> {
                $begin(pool).await
            }

            $(
                fn abandon(tx: Transaction<'static, Self>, pool: Pool<Self>) -> BoxFuture<'static, ()> {
                    let task = futures_util::future::OptionFuture::from($abandon(tx, pool));
                    Box::pin(async { drop(task.await) })
                }
            )?
        }

        #[cfg(feature = $feature)]
        impl<'t> Enlisted<'t> {
            #[doc = concat!("Wraps the ", $name, " connection on which the caller's transaction is open.")]
            ///
            /// # Errors
            ///
            /// [`Error::is_not_in_transaction`] if sqlx did not open a transaction on it.
            pub fn $new(connection: &'t mut $connection) -> Result<Self, Error> {
                Self::of::<$database>(connection)
            }
        }

        #[cfg(feature = $feature)]
        #[diagnostic::do_not_recommend]
        impl Enlist for $connection {
            fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
                Enlisted::$new(self)
            }
        }
    };
}

enlist!(
    "mysql",
    sqlx::MySql,
    sqlx::MySqlConnection,
    Mysql,
    mysql,
    "MySQL or MariaDB",
    super::begin::on_mysql,
    super::begin::abandon_on_mysql
);
enlist!(
    "postgres",
    sqlx::Postgres,
    sqlx::PgConnection,
    Postgres,
    postgres,
    "Postgres",
    Pool::begin
);
enlist!(
    "sqlite",
    sqlx::Sqlite,
    sqlx::SqliteConnection,
    Sqlite,
    sqlite,
    "SQLite",
    |pool| Pool::begin_with(pool, "BEGIN IMMEDIATE")
);
