//! Logins, and the status of the server.

use futures_util::future::BoxFuture;
use sqlx::{
    Executor as _, MySqlConnection, Row as _,
    mysql::{MySqlConnectOptions, MySqlSslMode},
};

use crate::store::{
    Credentials, DbTime, Login, ServerStatus, connecting::connector::Networked, sql::block,
};

impl Networked for sqlx::MySql {
    const VERIFIED_TLS: &'static str = "ssl-mode=verify_identity";
    const DISABLED_TLS: &'static str = "ssl-mode=disabled";

    fn require_preferred_tls(options: &MySqlConnectOptions) -> Option<MySqlConnectOptions> {
        (matches!(options.get_ssl_mode(), MySqlSslMode::Preferred)
            && options.get_socket().is_none())
        .then(|| options.clone().ssl_mode(MySqlSslMode::Required))
    }

    fn login(options: &MySqlConnectOptions) -> Login {
        Login {
            host: options.get_host().to_owned(),
            port: options.get_port(),
            user: options.get_username().to_owned(),
            database: options.get_database().map(str::to_owned),
        }
    }

    fn has_verified_tls(options: &MySqlConnectOptions) -> bool {
        matches!(options.get_ssl_mode(), MySqlSslMode::VerifyIdentity)
    }

    fn apply(mut options: MySqlConnectOptions, credentials: &Credentials) -> MySqlConnectOptions {
        if let Some(user) = &credentials.user {
            options = options.username(user);
        }
        if let Some(password) = &credentials.password {
            options = options.password(password);
        }
        if credentials.is_cleartext {
            options.enable_cleartext_plugin(true)
        } else {
            options
        }
    }

    fn is_writable(connection: &mut MySqlConnection) -> BoxFuture<'_, Result<bool, sqlx::Error>> {
        Box::pin(async { Ok(status(connection).await?.check_writable(false).is_ok()) })
    }
}

pub(super) async fn status(connection: &mut MySqlConnection) -> Result<ServerStatus, sqlx::Error> {
    let row = connection
        .fetch_one(block!("sql/servers.sql", status))
        .await?;
    let mut status = ServerStatus::writable(DbTime::from_micros(row.try_get(0)?));
    status.is_replica = row.try_get::<i64, _>("is_replica")? != 0;
    for setting in ["transaction_read_only", "read_only"] {
        if row.try_get::<i64, _>(setting)? != 0 {
            status.read_only_by = Some(setting);
        }
    }
    Ok(status)
}
