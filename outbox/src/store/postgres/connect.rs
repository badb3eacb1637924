//! Logins, and the status of the server.

use futures_util::future::BoxFuture;
use sqlx::{
    AssertSqlSafe, Executor as _, PgConnection, Row as _,
    postgres::{PgConnectOptions, PgRow, PgSslMode},
};

use super::DEFAULT_SCHEMA;
use crate::store::{
    Credentials, DbTime, Login, ServerId, ServerStatus, Table,
    connecting::connector::Networked,
    fault::lacks_privilege,
    sql::{block, fill},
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
        Box::pin(async {
            Ok(status(connection, None)
                .await?
                .0
                .check_writable(false)
                .is_ok())
        })
    }
}

/// Also returns whether the session's transactions are read-only by default, for whatever reason. Looks for a subscription to `table`.
///
/// Needs no transaction behind a pooler, because the statements are not prepared.
pub(super) async fn status(
    connection: &mut PgConnection,
    table: Option<&Table>,
) -> Result<(ServerStatus, bool), sqlx::Error> {
    let with = |subscription: &str| {
        fill(
            block!("sql/servers.sql", status),
            "subscription",
            subscription,
        )
    };
    // A table's name cannot contain a quote.
    let complete = table.map(|table| {
        let schema = table.schema().unwrap_or(DEFAULT_SCHEMA);
        let subscription = fill(block!("sql/servers.sql", subscription), "schema", schema);
        with(&fill(&subscription, "table", table.name()))
    });
    // Each form reads fewer catalogs than the one before.
    for sql in complete.into_iter().chain([with("NULL::text")]) {
        match connection.fetch_one(AssertSqlSafe(sql)).await {
            Err(error) if lacks_privilege(&error) => {}
            row => return read_status(&row?),
        }
    }
    let sql = block!("sql/servers.sql", status_without_catalogs);
    read_status(&connection.fetch_one(sql).await?)
}

fn read_status(row: &PgRow) -> Result<(ServerStatus, bool), sqlx::Error> {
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
        subscription: row.try_get(6)?,
    };
    Ok((status, row.try_get(5)?))
}
