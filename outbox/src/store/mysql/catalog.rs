//! Reads the server's accounts, privileges and limits.

use std::collections::HashMap;

use async_trait::async_trait;
use sqlx::{Executor as _, Row as _, mysql::MySqlRow};

use super::{
    super::{
        AlteredTable, Catalog, ConnectionLimit, CurrentRole, Dialect, Exposure, Privilege,
        Store as _, Version, sql::block,
    },
    Mysql, collations,
    privileges::{self, quoted},
    rendered,
    version::Server,
};
use crate::{Error, error::Context as _};

#[async_trait]
impl Catalog for Mysql {
    fn dialect(&self) -> Dialect {
        Dialect::Mysql
    }

    fn table_name(&self, table: &str) -> String {
        rendered(&self.outbox.settings().table, &format!("`{table}`"))
    }

    fn grantee(&self, name: &str) -> Result<String, &'static str> {
        let (user, host) = match name.rsplit_once('@') {
            Some((user, host)) => (unquoted(user), Some(unquoted(host))),
            None => (unquoted(name), None),
        };
        match host {
            _ if user.is_empty() || user.eq_ignore_ascii_case("public") => {
                Err("it stands for everyone")
            }
            Some(host) => Ok(format!("{}@{}", quoted(user), quoted(host))),
            None => Ok(quoted(user)),
        }
    }

    async fn check_engine(&self) -> Result<(), Error> {
        server(self).await.map(drop)
    }

    async fn read_only_fix(&self) -> Result<Option<String>, Error> {
        const OPERATION: &str = "reading the database's options";
        let mut connection = self.lend().await.context(OPERATION)?;
        let name: Option<String> =
            sqlx::query_scalar(block!("sql/catalog.sql", read_only_database))
                .bind(self.outbox.settings().table.schema())
                .fetch_optional(&mut *connection)
                .await
                .context(OPERATION)?;
        connection.back();
        Ok(name.map(|name| {
            format!(
                "ALTER DATABASE `{}` READ ONLY = 0;",
                name.replace('`', "``")
            )
        }))
    }

    async fn altered_tables(&self) -> Result<Vec<AlteredTable>, Error> {
        let altered = collations::altered(self).await;
        altered.context("reading the columns' collations")
    }

    async fn applied_migrations(&self) -> Result<Vec<Version>, Error> {
        self.versions().await
    }

    async fn current_role(&self, asked: &[Privilege]) -> Result<CurrentRole, Error> {
        let role = privileges::current(self, asked).await;
        let mut role = role.context("checking the role's privileges")?;
        // The server does not reveal whether a table exists to an account without privileges on it, and the inbox is optional.
        if !role.held.iter().any(Privilege::is_on_inbox) {
            role.lacking.retain(|privilege| !privilege.is_on_inbox());
        }
        Ok(role)
    }

    async fn exposures(&self) -> Result<Vec<Exposure>, Error> {
        exposures(self)
            .await
            .context("reading the grants on the tables")
    }

    async fn connection_limits(&self) -> Result<Vec<ConnectionLimit>, Error> {
        connection_limits(self)
            .await
            .context("reading the connection limits")
    }

    async fn unencrypted_clients(&self) -> Result<Vec<String>, Error> {
        const OPERATION: &str = "looking for unencrypted connections";
        let mut connection = self.lend().await.context(OPERATION)?;
        let clients = sqlx::query_scalar(block!("sql/catalog.sql", unencrypted_clients))
            .bind(self.outbox.settings().table.schema())
            // Without its closing quote, the name also matches the outbox's other tables.
            .bind(self.table_name("outbox").trim_end_matches('`'))
            .fetch_all(&mut *connection)
            .await;
        let clients = match clients {
            // A server can hide the performance schema, or be built without it.
            Err(sqlx::Error::Database(_)) => Vec::new(),
            clients => clients.context(OPERATION)?,
        };
        connection.back();
        Ok(clients)
    }
}

async fn server(store: &Mysql) -> Result<Server, Error> {
    let mut connection = store.lend().await.context("reading the server's version")?;
    let server = Server::of(&mut connection).await?;
    connection.back();
    Ok(server)
}

/// Removes the quotes with which the server shows a user or a host.
fn unquoted(name: &str) -> &str {
    let within = |quote: char| name.strip_prefix(quote)?.strip_suffix(quote);
    within('\'').or_else(|| within('`')).unwrap_or(name)
}

async fn exposures(store: &Mysql) -> Result<Vec<Exposure>, sqlx::Error> {
    let table = &store.outbox.settings().table;
    let mut connection = store.lend().await?;
    let rows: Vec<(String, Option<String>, Option<String>)> =
        sqlx::query_as(block!("sql/catalog.sql", exposures))
            .bind(table.schema())
            .bind(table.schema())
            .fetch_all(&mut *connection)
            .await?;
    connection.back();
    let ours = Privilege::all().into_iter();
    let ours: Vec<_> = ours
        .map(|privilege| privilege.table.replacen("outbox", table.name(), 1))
        .collect();
    let or_all = |name: Option<String>| match name {
        Some(name) => format!("`{}`", name.replace('`', "``")),
        None => "*".to_owned(),
    };
    let rows = rows
        .into_iter()
        .filter(|(_, _, name)| name.as_ref().is_none_or(|name| ours.contains(name)));
    let exposures = rows.map(|(account, database, name)| {
        let grantee = match account.strip_prefix("''@") {
            Some(host) => format!("''@{}", quoted(unquoted(host))),
            None => "PUBLIC".to_owned(),
        };
        let tables = format!("{}.{}", or_all(database), or_all(name));
        Exposure {
            revocation: format!("REVOKE ALL ON {tables} FROM {grantee};"),
            grantee,
            is_public: true,
            is_guarded: false,
            is_membership: false,
            is_printed: false,
            tables,
        }
    });
    Ok(exposures.collect())
}

async fn connection_limits(store: &Mysql) -> Result<Vec<ConnectionLimit>, sqlx::Error> {
    let mut connection = store.lend().await?;
    let row = connection
        .fetch_one(block!("sql/catalog.sql", connection_limits))
        .await?;
    let status = connection
        .fetch_one(block!("sql/catalog.sql", connected))
        .await?;
    let sessions = connection
        .fetch_all(block!("sql/catalog.sql", sessions))
        .await?;
    connection.back();
    let connected = status.try_get_unchecked::<&str, _>(1)?.parse::<i64>();
    let connected = connected.map_err(|error| sqlx::Error::Decode(error.into()))?;
    let mut limits = vec![
        ConnectionLimit {
            setting: "the server's max_connections".to_owned(),
            limit: row.try_get(0)?,
            used: connected - 1,
        },
        ConnectionLimit {
            setting: "the account's MAX_USER_CONNECTIONS".to_owned(),
            limit: row.try_get(1)?,
            used: other_sessions_of_user(&sessions, row.try_get_unchecked(2)?)?,
        },
    ];
    limits.retain(|limit| limit.limit > 0);
    Ok(limits)
}

/// Counts the other sessions that have the same user as the session `own_id`.
fn other_sessions_of_user(sessions: &[MySqlRow], own_id: u64) -> Result<i64, sqlx::Error> {
    let mut users = HashMap::<u64, Option<&[u8]>>::new();
    for session in sessions {
        users.insert(session.try_get_unchecked(0)?, session.try_get_unchecked(1)?);
    }
    let own_user = users.remove(&own_id);
    Ok(users
        .into_values()
        .map(|user| i64::from(Some(user) == own_user))
        .sum())
}
