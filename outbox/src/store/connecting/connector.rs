//! Opens connections to one server, with its current credentials.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use sqlx::{ConnectOptions as _, Connection, Pool, pool::PoolOptions};

use super::credentials::{Credentials, Login, Provider};
use crate::store::{is_connection, is_down};

/// The lifetime of a connection in the library's own pools.
const LIFETIME: Duration = Duration::from_mins(10);

/// A pooled connection that has been idle for this long is checked before it is used.
const IDLE: Duration = Duration::from_secs(1);

pub(in crate::store) type Options<DB> = <<DB as sqlx::Database>::Connection as Connection>::Options;

/// A database that runs on a server.
pub(in crate::store) trait Networked: sqlx::Database {
    /// The URL parameter that verifies the server's certificate and name.
    const VERIFIED_TLS: &'static str;

    /// The URL parameter that turns TLS off.
    const DISABLED_TLS: &'static str;

    /// If the options prefer TLS on a TCP connection, returns a copy that requires it.
    fn require_preferred_tls(options: &Options<Self>) -> Option<Options<Self>>;

    fn login(options: &Options<Self>) -> Login;

    fn has_verified_tls(options: &Options<Self>) -> bool;

    fn apply(options: Options<Self>, credentials: &Credentials) -> Options<Self>;

    fn is_writable(connection: &mut Self::Connection) -> BoxFuture<'_, Result<bool, sqlx::Error>>;
}

/// A pool, whose connect options also serve for dedicated connections.
pub(in crate::store) struct Connector<DB: Networked> {
    pool: Pool<DB>,
    /// The provider, and the options that its credentials complete. Only the library's own pools have one.
    provider: Option<(Provider, Arc<Options<DB>>)>,
}

impl<DB: Networked> Connector<DB> {
    /// Uses the application's pool as it is.
    pub(in crate::store) fn borrowing(pool: Pool<DB>) -> Self {
        Self {
            pool,
            provider: None,
        }
    }

    /// Creates a pool that does not stay on a server which has become read-only, or with a user who has been replaced.
    pub(in crate::store) fn new(
        pool: PoolOptions<DB>,
        options: Options<DB>,
        provider: Option<Provider>,
    ) -> Self {
        let users = provider.clone();
        let pool = pool
            .max_lifetime(LIFETIME)
            .before_acquire(move |connection, about| {
                let is_current = !users
                    .as_ref()
                    .is_some_and(|users| users.has_new_user(about.age));
                Box::pin(async move {
                    Ok(is_current
                        && (about.idle_for < IDLE
                            || DB::is_writable(connection).await.unwrap_or(false)))
                })
            });
        Self {
            provider: provider.map(|provider| (provider, Arc::new(options.clone()))),
            pool: pool.connect_lazy_with(options),
        }
    }

    /// Creates another pool for the same address. Without a `provider`, it keeps the current one.
    pub(in crate::store) fn with_pool(
        &self,
        pool: PoolOptions<DB>,
        provider: Option<Provider>,
    ) -> Self {
        let limits = self.pool.options();
        let size = pool.get_max_connections().min(limits.get_max_connections());
        let pool = pool
            .max_connections(size)
            .acquire_timeout(limits.get_acquire_timeout());
        Self::new(
            pool,
            Arc::unwrap_or_clone(self.connect_options()),
            provider.or_else(|| self.provider()),
        )
    }

    pub(in crate::store) fn provider(&self) -> Option<Provider> {
        Some(self.provider.as_ref()?.0.clone())
    }

    #[cfg(feature = "mysql")]
    pub(in crate::store) fn is_closed(&self) -> bool {
        self.pool.is_closed()
    }

    /// The address, with the credentials that were used last.
    #[cfg(feature = "mysql")]
    pub(in crate::store) fn last_options(&self) -> Arc<Options<DB>> {
        self.pool.connect_options()
    }

    /// The address, without current credentials.
    pub(in crate::store) fn connect_options(&self) -> Arc<Options<DB>> {
        match &self.provider {
            Some((_, options)) => Arc::clone(options),
            None => self.pool.connect_options(),
        }
    }

    /// The options for a new connection. The pool uses them from now on too.
    pub(in crate::store) async fn current_options(&self) -> Result<Options<DB>, sqlx::Error> {
        let options = Arc::unwrap_or_clone(self.connect_options());
        let Some((provider, _)) = &self.provider else {
            return Ok(options);
        };
        let credentials = provider.ask(DB::login(&options)).await?;
        if credentials.is_cleartext && !DB::has_verified_tls(&options) {
            let text = format!(
                "a cleartext password needs verified TLS; add `{}` to the database's URL",
                DB::VERIFIED_TLS
            );
            return Err(sqlx::Error::Configuration(text.into()));
        }
        let options = DB::apply(options, &credentials);
        self.pool.set_connect_options(options.clone());
        Ok(options)
    }

    /// Opens a connection outside the pool.
    // This future and others that open connections or transactions are boxed. The compiler would otherwise prove for each caller again
    // that sqlx's deeply nested futures are `Send`.
    pub(in crate::store) fn connect(&self) -> BoxFuture<'_, Result<DB::Connection, sqlx::Error>> {
        Box::pin(async move { self.current_options().await?.connect().await })
    }

    /// Calls `acquire` to take a connection from the pool.
    ///
    /// sqlx has no hook that runs before a login. So the pool gets current credentials when it is about to grow, and when it has
    /// tried to replace a connection and was refused.
    pub(in crate::store) async fn pooled<T>(
        &self,
        acquire: impl Fn(&Pool<DB>) -> BoxFuture<'_, Result<T, sqlx::Error>> + Send,
    ) -> Result<T, sqlx::Error> {
        let pool = &self.pool;
        let will_grow = pool.num_idle() == 0 && pool.size() < pool.options().get_max_connections();
        if self.provider.is_none() || !will_grow {
            let acquiring = acquire(pool);
            match acquiring.await {
                Err(error)
                    if self.provider.is_some() && is_connection(&error) && !is_down(&error) =>
                {
                    self.provider().iter().for_each(Provider::forget)
                }
                result => return result,
            }
        }
        self.current_options().await?;
        let acquiring = acquire(pool);
        acquiring.await
    }
}

impl<DB: Networked> Clone for Connector<DB> {
    fn clone(&self) -> Self {
        Self {
            pool: self.pool.clone(),
            provider: self.provider.clone(),
        }
    }
}

/// Leaves out the options, which contain the password.
impl<DB: Networked> fmt::Debug for Connector<DB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.pool.fmt(f)
    }
}
