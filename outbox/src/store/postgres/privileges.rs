//! Checks the privileges of the connected role.

use sqlx::Row as _;

use super::{
    super::{
        Catalog as _, CurrentRole, Dialect, MissingPrivileges, Privilege, Purpose, Role, Uses,
        sql::block,
    },
    Postgres,
    catalog::quoted,
    engine,
};
use crate::{Error, error::Context as _};

/// The connected role.
pub(super) struct SessionRole {
    pub(super) name: String,
    /// Whether the role lacks USAGE on the outbox's schema.
    pub(super) lacks_schema: bool,
}

impl SessionRole {
    pub(super) async fn of(store: &Postgres) -> Result<Self, sqlx::Error> {
        let query = sqlx::query(block!("sql/catalog.sql", role));
        let mut rows = store
            .read(query.bind(store.schema_name().to_owned()))
            .await?;
        let row = rows.pop().ok_or(sqlx::Error::RowNotFound)?;
        Ok(Self {
            name: row.try_get(0)?,
            lacks_schema: row.try_get(1)?,
        })
    }

    pub(super) async fn privileges(
        &self,
        store: &Postgres,
        asked: &[Privilege],
    ) -> Result<CurrentRole, sqlx::Error> {
        let query = sqlx::query(block!("sql/catalog.sql", privileges));
        let query = query.bind(store.schema_name().to_owned());
        let rows = store.read(store.bind_privileges(query, asked)).await?;
        let mut role = CurrentRole {
            grantee: quoted(&self.name),
            lacks_schema: self.lacks_schema,
            ..CurrentRole::default()
        };
        for (&privilege, row) in asked.iter().zip(&rows) {
            match row.try_get::<Option<bool>, _>(0)? {
                Some(true) => role.held.push(privilege),
                Some(false) => role.lacking.push(privilege),
                None => {}
            }
        }
        Ok(role)
    }
}

pub(super) fn schema_grant(store: &Postgres, grantee: &str) -> String {
    format!(
        "GRANT USAGE ON SCHEMA \"{}\" TO {grantee};",
        store.schema_name()
    )
}

pub(super) async fn missing(
    store: &Postgres,
    uses: Uses,
) -> Result<Option<MissingPrivileges>, Error> {
    const OPERATION: &str = "checking the relay's privileges";
    // A relay also asks after an error that it cannot explain, and another engine is one possible cause.
    engine::check(store, OPERATION).await?;
    let needed = Privilege::checked_at_start(uses);
    let login = SessionRole::of(store).await.context(OPERATION)?;
    let role = login.privileges(store, &needed).await.context(OPERATION)?;
    let mut grants = store.grants(&needed, &role.grantee);
    let missing = if role.lacks_schema {
        grants.insert(0, schema_grant(store, &role.grantee));
        vec![format!("USAGE on schema \"{}\"", store.schema_name())]
    } else {
        let lacking = role.lacking.iter();
        lacking
            .map(|privilege| {
                format!(
                    "{} on {}",
                    privilege.action,
                    store.table_name(privilege.table)
                )
            })
            .collect::<Vec<_>>()
    };
    Ok((!missing.is_empty()).then(|| MissingPrivileges {
        role: login.name,
        missing,
        grants: grants.join(" "),
    }))
}

/// If an inbox exists and the role cannot purge it, returns an error with the required GRANT statements.
pub(super) async fn check_inbox(store: &Postgres) -> Result<(), Error> {
    const OPERATION: &str = "checking privileges on the inbox table";
    let mut purposes = Purpose::of(&[Role::Relay], Dialect::Postgres);
    purposes.retain(|purpose| purpose.needs_inbox());
    let needed: Vec<_> = purposes.into_iter().flat_map(Purpose::privileges).collect();
    let login = SessionRole::of(store).await.context(OPERATION)?;
    let role = login.privileges(store, &needed).await.context(OPERATION)?;
    if role.held.is_empty() && role.lacking.is_empty() {
        return Ok(());
    }
    let mut grants = store.grants(&role.lacking, &role.grantee);
    // A purge also needs the privileges for the maintenance lock.
    let for_the_lock = missing(store, Uses::PURGES).await?;
    grants.extend(for_the_lock.map(|lacking| lacking.grants));
    if grants.is_empty() {
        Ok(())
    } else {
        Err(Error::config(format!(
            "the relay's role `{}` lacks the privileges to purge the inbox, so the inbox will keep growing; \
             have the owner of the tables run: {}",
            login.name,
            grants.join(" ")
        )))
    }
}
