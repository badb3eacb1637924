//! The connection pools that an outbox accepts, and the store for each.

use std::sync::Arc;

use sqlx::pool::PoolOptions;

#[cfg(any(feature = "mysql", feature = "postgres"))]
use super::connecting::connector::Connector;
#[cfg(feature = "postgres")]
use super::postgres::Servers;
use super::{
    Credentials, DepthLimit, Dialect, Login, Prepared, Store,
    connecting::credentials::{BoxError, Provider},
};
use crate::Error;

/// A connection pool of a supported database: `sqlx::PgPool` (feature `postgres`), `sqlx::SqlitePool` (feature `sqlite`) or
/// `sqlx::MySqlPool` (feature `mysql`, which also covers MariaDB).
///
/// This trait is sealed: you cannot implement it outside this crate.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a database pool that `outbox` supports",
    label = "expected a `sqlx::PgPool`, a `sqlx::SqlitePool` or a `sqlx::MySqlPool` of sqlx 0.9",
    note = "with sqlx 0.8 or another driver, pass `&outbox::connect(url)?` instead of your pool"
)]
pub trait DatabasePool: Send + Sync {
    #[doc(hidden)]
    fn handle(&self) -> Handle;
}

/// A pool of any of the databases. Only this crate can create one, which seals [`DatabasePool`].
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct Handle(Database);

#[derive(Debug, Clone)]
pub(super) enum Database {
    #[cfg(feature = "mysql")]
    Mysql(Connector<sqlx::MySql>),
    #[cfg(feature = "postgres")]
    Postgres(Arc<Servers>),
    #[cfg(feature = "sqlite")]
    Sqlite(sqlx::SqlitePool),
}

/// A database whose feature is enabled, so that an outbox accepts its pools.
///
/// The impl of `DatabasePool` for sqlx's `Pool` is generic over this trait. As a result, the compile error mentions features only for
/// a pool of a database whose feature is disabled.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "the `outbox` feature for the database `{Self}` is not enabled",
    label = "a pool of `{Self}`",
    note = "add `postgres`, `sqlite` or `mysql` to the `features` of `outbox` in your Cargo.toml"
)]
pub trait PooledDatabase: sqlx::Database {
    /// Wraps the pool.
    fn handle(pool: sqlx::Pool<Self>) -> Handle;
}

impl<DB: PooledDatabase> DatabasePool for sqlx::Pool<DB> {
    fn handle(&self) -> Handle {
        DB::handle(self.clone())
    }
}

#[cfg(feature = "mysql")]
impl PooledDatabase for sqlx::MySql {
    fn handle(pool: sqlx::MySqlPool) -> Handle {
        Handle(Database::Mysql(Connector::borrowing(pool)))
    }
}

#[cfg(feature = "postgres")]
impl PooledDatabase for sqlx::Postgres {
    fn handle(pool: sqlx::PgPool) -> Handle {
        Handle(Database::Postgres(Servers::new(vec![
            Connector::borrowing(pool),
        ])))
    }
}

#[cfg(feature = "sqlite")]
impl PooledDatabase for sqlx::Sqlite {
    fn handle(pool: sqlx::SqlitePool) -> Handle {
        Handle(Database::Sqlite(pool))
    }
}

impl Database {
    pub(super) fn dialect(&self) -> Dialect {
        match *self {
            #[cfg(feature = "mysql")]
            Self::Mysql(_) => Dialect::Mysql,
            #[cfg(feature = "postgres")]
            Self::Postgres(_) => Dialect::Postgres,
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => Dialect::Sqlite,
        }
    }
}

impl Handle {
    /// The database's name and limit, if `depth` exceeds the limit.
    pub(crate) async fn depth_exceeded(&self, depth: usize) -> Result<Option<DepthLimit>, Error> {
        self.0.exceeded(depth).await
    }

    /// Proves that the caller cannot be reached in a build without a database.
    #[cfg(not(feature = "_relay"))]
    pub(crate) fn unreachable(&self) -> ! {
        match self.0 {}
    }

    pub(crate) fn provider(&self) -> Option<Provider> {
        match self.0 {
            #[cfg(feature = "mysql")]
            Database::Mysql(ref server) => server.provider(),
            #[cfg(feature = "postgres")]
            Database::Postgres(ref servers) => servers.provider(),
            #[cfg(feature = "sqlite")]
            Database::Sqlite(_) => None,
        }
    }

    /// The same database with a pool of its own.
    pub(crate) fn with_separate_pool(&self) -> Self {
        self.with_pool(None)
    }

    fn with_pool(&self, provider: Option<&Provider>) -> Self {
        let _ = provider;
        match self.0 {
            #[cfg(feature = "mysql")]
            Database::Mysql(ref server) => Self(Database::Mysql(
                server.with_pool(options(true), provider.cloned()),
            )),
            #[cfg(feature = "postgres")]
            Database::Postgres(ref servers) => Self(Database::Postgres(
                servers.with_pools(&options(true), provider),
            )),
            #[cfg(feature = "sqlite")]
            Database::Sqlite(_) => self.clone(),
        }
    }

    pub(crate) fn reach(self, outbox: &Prepared) -> Result<Arc<dyn Store>, Error> {
        let _ = outbox;
        match self.0 {
            #[cfg(feature = "mysql")]
            Database::Mysql(pool) => Ok(Arc::new(super::mysql::Mysql::new(outbox, pool))),
            #[cfg(feature = "postgres")]
            Database::Postgres(servers) => {
                Ok(Arc::new(super::postgres::Postgres::new(outbox, servers)))
            }
            #[cfg(feature = "sqlite")]
            Database::Sqlite(pool) => Ok(Arc::new(super::sqlite::Sqlite::new(outbox, pool)?)),
        }
    }
}

/// The size of the pool that `connect` creates. Statistics and manual purges take one connection each, and relays open their own.
const POOL: u32 = 4;

/// A database identified by its URL, for programs that have no sqlx pool. Returned by [`connect`] and [`with_credentials`].
#[derive(Debug, Clone)]
pub struct DatabaseUrl(Handle);

impl DatabaseUrl {
    pub(crate) fn of(handle: Handle) -> Self {
        Self(handle)
    }
}

#[diagnostic::do_not_recommend]
impl DatabasePool for DatabaseUrl {
    fn handle(&self) -> Handle {
        self.0.clone()
    }
}

/// Creates a handle to the database at this URL.
///
/// You can pass the handle instead of a pool to [`migrate`](crate::migrate), [`Relay::builder`](crate::Relay::builder) and the
/// operator methods, so a program that uses another driver does not need to depend on sqlx. Call this function inside a Tokio runtime.
/// The handle connects when it is first used.
///
/// A Postgres URL can list a primary and its replicas, as in `postgres://app@one:5432,two:5432/shop`. Calls go to the server that
/// accepts writes. See [Failover and clusters](crate::docs::failover).
///
/// ```no_run
/// # async fn example(router: &'static outbox::Router) -> Result<(), outbox::Error> {
/// let database = outbox::connect("postgres://app@127.0.0.1/shop")?;
/// outbox::migrate(&database).await?;
/// let relay = outbox::Relay::builder("shop", &database, router).build().await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// [`Error::is_config`] if the URL is invalid, if it has a [TLS option without effect](crate::docs::tls), or if the feature for its
/// database is not enabled.
pub fn connect(url: &str) -> Result<DatabaseUrl, Error> {
    pool_of(url, true)
}

/// Creates a handle to the same database that calls `credentials` for each new connection, including that of a relay's listener.
///
/// Use it for passwords that rotate, and for tokens that expire. The handle takes only the address from `database`, and has a small
/// pool of its own, so your application's pool needs its own way to refresh them. On SQLite, the function is never called. Call
/// `with_credentials` inside a Tokio runtime.
///
/// A relay retries if the function fails or exceeds the store timeout. It logs the error, so keep secrets out of the error's text. The
/// function can be called several times a second during an outage; cache an answer that is expensive. An answer that took more than
/// half a second is reused for 15 s, or until the server refuses it.
///
/// ```no_run
/// use outbox::relay::Credentials;
///
/// # async fn token_for(host: &str) -> std::io::Result<String> { Ok(String::new()) }
/// # async fn example(router: &'static outbox::Router) -> Result<(), outbox::Error> {
/// let url = "postgres://relay@db.example.com/shop?sslmode=verify-full";
/// let database = outbox::with_credentials(&outbox::connect(url)?, |login| async move {
///     Ok(Credentials::password(token_for(&login.host).await?).cleartext())
/// });
/// let relay = outbox::Relay::builder("shop", &database, router).listener(url).build().await?;
/// # Ok(())
/// # }
/// ```
#[cfg_attr(
    not(any(feature = "mysql", feature = "postgres", feature = "sqlite")),
    allow(
        unreachable_code,
        unused_variables,
        reason = "there is no pool without a database"
    )
)]
pub fn with_credentials<F>(
    database: &impl DatabasePool,
    credentials: impl Fn(Login) -> F + Send + Sync + 'static,
) -> DatabaseUrl
where
    F: Future<Output = Result<Credentials, BoxError>> + Send + 'static,
{
    let provider = Provider::new(Box::new(move |login| Box::pin(credentials(login))));
    DatabaseUrl(database.handle().with_pool(Some(&provider)))
}

/// Like [`connect`], but with a single connection that is closed after each use.
pub(crate) fn connect_briefly(url: &str) -> Result<DatabaseUrl, Error> {
    pool_of(url, false)
}

fn options<DB: sqlx::Database>(keeps_connections: bool) -> PoolOptions<DB> {
    if keeps_connections {
        PoolOptions::new().max_connections(POOL)
    } else {
        PoolOptions::new()
            .max_connections(1)
            .after_release(|_, _| Box::pin(async { Ok(false) }))
    }
}

fn pool_of(url: &str, keeps_connections: bool) -> Result<DatabaseUrl, Error> {
    #[cfg(not(any(feature = "mysql", feature = "postgres", feature = "sqlite")))]
    let _ = keeps_connections;
    let scheme = url.split_once(':').map_or("", |(scheme, _)| scheme);
    let database = match scheme {
        #[cfg(feature = "postgres")]
        "postgres" | "postgresql" => {
            Servers::of_url(url, options(keeps_connections)).map(Database::Postgres)
        }
        #[cfg(feature = "mysql")]
        "mysql" | "mariadb" => url.parse().map(|address| {
            Database::Mysql(Connector::new(options(keeps_connections), address, None))
        }),
        #[cfg(feature = "sqlite")]
        "sqlite" => url.parse().map(|file| {
            let file = super::sqlite::with_temporary_storage(file);
            Database::Sqlite(options(keeps_connections).connect_lazy_with(file))
        }),
        #[cfg(not(feature = "postgres"))]
        "postgres" | "postgresql" => return off(scheme, "postgres"),
        #[cfg(not(feature = "mysql"))]
        "mysql" | "mariadb" => return off(scheme, "mysql"),
        #[cfg(not(feature = "sqlite"))]
        "sqlite" => return off(scheme, "sqlite"),
        _ => Err(sqlx::Error::Configuration("".into())),
    };
    // The driver's error is dropped, because it may quote the password.
    let handle = database.map(Handle);
    let database = handle.map(DatabaseUrl).map_err(|_| {
        Error::config(
            "invalid database URL: expected `postgres://user:password@host/database`, `mysql://...` or `sqlite://file`; \
             in the user name and password, percent-encode (%XX) every character that is not a letter or digit",
        )
    })?;
    super::connecting::tls_options::check(url, "the database URL")?;
    Ok(database)
}

#[cfg(not(all(feature = "mysql", feature = "postgres", feature = "sqlite")))]
fn off(scheme: &str, feature: &str) -> Result<DatabaseUrl, Error> {
    Err(Error::config(format!(
        "this build does not support `{scheme}:` URLs; enable the `{feature}` feature of `outbox`"
    )))
}
