//! Credentials that the application supplies for each new connection.

use std::{error::Error as StdError, fmt, io, panic::AssertUnwindSafe, sync::Arc};

use futures_util::{FutureExt as _, future::BoxFuture};

/// The credentials for one new connection. See [`with_credentials`](crate::with_credentials).
///
/// The default keeps the user name and the password of the database's address.
#[derive(Clone, Default)]
#[must_use]
pub struct Credentials {
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) is_cleartext: bool,
}

impl Credentials {
    /// Logs in with this password or token.
    pub fn password(password: impl Into<String>) -> Self {
        Self {
            password: Some(password.into()),
            ..Self::default()
        }
    }

    /// Logs in as this user. Default: the user of the database's address.
    pub fn user(mut self, name: impl Into<String>) -> Self {
        self.user = Some(name.into());
        self
    }

    /// Declares that the server asks for the password in cleartext, as it does for a cloud provider's tokens.
    ///
    /// The connection is then refused unless its address has `sslmode=verify-full` (Postgres) or `ssl-mode=verify_identity` (MySQL and
    /// MariaDB). On MySQL and MariaDB, this also enables the plugin `mysql_clear_password`.
    pub fn cleartext(mut self) -> Self {
        self.is_cleartext = true;
        self
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .field("has_password", &self.password.is_some())
            .field("is_cleartext", &self.is_cleartext)
            .finish()
    }
}

/// The server for which [`Credentials`] are needed. A provider's token is often valid for one host only.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Login {
    /// The host name or IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The user of the database's address.
    pub user: String,
    /// The database, if the address names one.
    pub database: Option<String>,
}

pub(super) type BoxError = Box<dyn StdError + Send + Sync>;

type Function = dyn Fn(Login) -> BoxFuture<'static, Result<Credentials, BoxError>> + Send + Sync;

/// The application's function.
#[derive(Clone)]
pub(super) struct Provider(Arc<Function>);

impl Provider {
    pub(super) fn new(function: Box<Function>) -> Self {
        Self(function.into())
    }

    /// A failure counts as an I/O error, so that a relay retries as it does for an unreachable server.
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        allow(dead_code, reason = "SQLite has no logins")
    )]
    pub(super) async fn ask(&self, login: Login) -> Result<Credentials, sqlx::Error> {
        let answer = AssertUnwindSafe(async { (self.0)(login).await })
            .catch_unwind()
            .await;
        let answer = answer.unwrap_or_else(|_| Err("the function panicked".into()));
        answer.map_err(|error| {
            io::Error::other(format!("cannot get the credentials: {error}")).into()
        })
    }
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Provider")
    }
}
