//! Logins, and the status of the server.

use futures_util::future::BoxFuture;
use sqlx::{
    Executor as _, PgConnection, Row as _,
    postgres::{PgConnectOptions, PgSslMode},
};

use crate::store::{
    Credentials, DbTime, Login, ServerId, ServerStatus, connector::Networked,
    fault::lacks_privilege, sql::block,
};

impl Networked for sqlx::Postgres {
    const VERIFIED_TLS: &'static str = "sslmode=verify-full";
    const DISABLED_TLS: &'static str = "sslmode=disable";

    fn require_preferred_tls(options: &PgConnectOptions) -> Option<PgConnectOptions> {
        (matches!(options.get_ssl_mode(), PgSslMode::Prefer) && options.get_socket().is_none())
            .then(|| options.clone().ssl_mode(PgSslMode::Require))
    }

    fn login(options: &PgConnectOptions) -> Login {
        Login {
            host: options.get_host().to_owned(),
            port: options.get_port(),
            user: options.get_username().to_owned(),
            database: options.get_database().map(str::to_owned),
        }
    }

    fn has_verified_tls(options: &PgConnectOptions) -> bool {
        matches!(options.get_ssl_mode(), PgSslMode::VerifyFull)
    }

    fn apply(mut options: PgConnectOptions, credentials: &Credentials) -> PgConnectOptions {
        if let Some(user) = &credentials.user {
            options = options.username(user);
        }
        if let Some(password) = &credentials.password {
            options = options.password(password);
        }
        options
    }

    fn is_writable(connection: &mut PgConnection) -> BoxFuture<'_, Result<bool, sqlx::Error>> {
        Box::pin(async { Ok(status(connection).await?.0.check_writable(false).is_ok()) })
    }
}

/// Also returns whether the session's transactions are read-only by default, for whatever reason.
///
/// Needs no transaction behind a pooler, because the statements are not prepared.
pub(super) async fn status(
    connection: &mut PgConnection,
) -> Result<(ServerStatus, bool), sqlx::Error> {
    let row = match connection
        .fetch_one(block!("sql/servers.sql", status))
        .await
    {
        Err(error) if lacks_privilege(&error) => {
            connection
                .fetch_one(block!("sql/servers.sql", status_without_catalogs))
                .await?
        }
        row => row?,
    };
    let status = ServerStatus {
        id: ServerId {
            started_at: row.try_get(0)?,
            database: row.try_get(1)?,
        },
        now: DbTime::from_micros(row.try_get(2)?),
        is_replica: row.try_get(3)?,
        read_only_by: row
            .try_get::<bool, _>(4)?
            .then_some("default_transaction_read_only"),
    };
    Ok((status, row.try_get(5)?))
}
