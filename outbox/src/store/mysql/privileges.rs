//! Checks the privileges of the connected account. The catalog does not show an account the privileges that it has through roles, so
//! each privilege is tested with a statement that requires it, but changes nothing.

use sqlx::{AssertSqlSafe, Executor as _, MySqlConnection, Row as _};

use super::{
    super::{
        Catalog as _, CurrentRole, MissingPrivileges, Privilege, Uses, mixes_collations, sql::block,
    },
    Mysql,
};
use crate::{Error, error::Context as _};

pub(super) async fn missing(store: &Mysql, uses: Uses) -> Result<Option<MissingPrivileges>, Error> {
    let needed = Privilege::checked_at_start(uses);
    let role = current(store, &needed).await;
    let role = role.context("checking the relay's privileges")?;
    let lacking = role.lacking.iter();
    let missing: Vec<_> = lacking
        .map(|privilege| {
            format!(
                "{} on {}",
                privilege.action,
                store.table_name(privilege.table)
            )
        })
        .collect();
    Ok((!missing.is_empty()).then(|| MissingPrivileges {
        missing,
        grants: store.grants(&needed, &role.grantee).join(" "),
        role: role.grantee,
    }))
}

pub(super) async fn current(
    store: &Mysql,
    asked: &[Privilege],
) -> Result<CurrentRole, sqlx::Error> {
    let mut connection = store.lend().await?;
    let mut found = CurrentRole {
        grantee: role(&mut connection).await?,
        ..CurrentRole::default()
    };
    for &privilege in asked {
        if privilege.action == "DROP" {
            // A grant on the whole database also matches a table that is missing.
            let read = probe(
                store,
                &mut connection,
                Privilege {
                    action: "SELECT",
                    ..privilege
                },
            )
            .await;
            let is_missing = read.is_err_and(|error| super::super::is_missing_table(&error));
            let is_held = !is_missing && may_drop(store, &mut connection, privilege.table).await?;
            found.held.extend(is_held.then_some(privilege));
            continue;
        }
        match probe(store, &mut connection, privilege).await {
            Ok(()) => found.held.push(privilege),
            // ER_TABLEACCESS_DENIED_ERROR, ER_COLUMNACCESS_DENIED_ERROR
            Err(error) if matches!(super::code(&error), Some(1142 | 1143)) => {
                found.lacking.push(privilege);
            }
            // The server checks the privilege before it complains about a missing value, or about the tables behind a view and
            // their collations.
            Err(error)
                if matches!(super::code(&error), Some(1048 | 1364 | 1356))
                    || mixes_collations(&error) =>
            {
                found.held.push(privilege);
            }
            // A missing table or column (ER_BAD_FIELD_ERROR) is reported by the table format check instead.
            Err(error) if super::super::is_missing_table(&error) => {}
            Err(error) if privilege.column.is_some() && super::code(&error) == Some(1054) => {}
            Err(error) => return Err(error),
        }
    }
    connection.back();
    Ok(found)
}

/// No harmless statement requires DROP, so this reads the catalog, and misses a grant to a role.
async fn may_drop(
    store: &Mysql,
    connection: &mut MySqlConnection,
    table: &str,
) -> Result<bool, sqlx::Error> {
    let outbox = &store.outbox.settings().table;
    let grant = sqlx::query(block!("sql/catalog.sql", may_drop))
        .bind(outbox.schema())
        .bind(table.replacen("outbox", outbox.name(), 1))
        .bind(outbox.schema());
    Ok(grant.fetch_optional(connection).await?.is_some())
}

async fn probe(
    store: &Mysql,
    connection: &mut MySqlConnection,
    privilege: Privilege,
) -> Result<(), sqlx::Error> {
    let table = store.table_name(privilege.table);
    let column = privilege.column.unwrap_or(column(privilege.table));
    let write = match privilege.action {
        "INSERT" => format!("INSERT INTO {table} (`{column}`) VALUES (NULL)"),
        "UPDATE" => format!("UPDATE {table} SET `{column}` = NULL WHERE FALSE LIMIT 1"),
        "DELETE" => format!("DELETE FROM {table} WHERE FALSE LIMIT 1"),
        _ => {
            let columns = privilege
                .column
                .map_or("*".to_owned(), |name| format!("`{name}`"));
            return run(connection, format!("SELECT {columns} FROM {table} LIMIT 0")).await;
        }
    };
    match run(connection, format!("EXPLAIN {write}")).await {
        // A read-only server refuses to explain a write, but prepares it. That is not the first choice, because a proxy would pin
        // the connection. A table's name cannot contain a quote.
        Err(error) if matches!(super::code(&error), Some(1290 | 1792 | 1836 | 3989)) => {
            let sql =
                format!("PREPARE outbox_probe FROM '{write}'; DEALLOCATE PREPARE outbox_probe");
            run(connection, sql).await
        }
        explained => explained,
    }
}

async fn run(connection: &mut MySqlConnection, sql: String) -> Result<(), sqlx::Error> {
    connection.execute(AssertSqlSafe(sql)).await.map(drop)
}

/// A column that a probe can name. If relays update the table, it is one that they change, and that a publisher does not.
fn column(table: &str) -> &'static str {
    match table {
        "outbox" => "state",
        "outbox_history" => "version",
        "outbox_inbox" => "handled_at",
        "outbox_lanes" | "outbox_locks" => "holder",
        "outbox_received" => "source",
        "outbox_relays" => "routes",
        "outbox_schedules" => "enabled_at",
        "outbox_settings" => "name",
        "outbox_sources" => "records",
        "outbox_subscribers" => "subscriber",
        "outbox_topics" => "ordered",
        _ => "topic",
    }
}

/// Returns the current account, in the form that GRANT expects.
pub(super) async fn role(connection: &mut MySqlConnection) -> Result<String, sqlx::Error> {
    let row = sqlx::query("SELECT CURRENT_USER()")
        .fetch_one(connection)
        .await?;
    let account: String = row.try_get(0)?;
    Ok(match account.rsplit_once('@') {
        Some((user, host)) => format!("{}@{}", quoted(user), quoted(host)),
        None => quoted(&account),
    })
}

/// Quotes a user or a host. The meaning of a backslash in single quotes depends on the SQL mode, so such names get backticks.
pub(super) fn quoted(name: &str) -> String {
    if name.contains(['\'', '\\']) {
        format!("`{}`", name.replace('`', "``"))
    } else {
        format!("'{name}'")
    }
}
