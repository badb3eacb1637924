//! Reads the server's roles, privileges and limits.

use async_trait::async_trait;
use sqlx::{AssertSqlSafe, Row as _, postgres::PgRow};

use super::{
    super::{
        Catalog, ConnectionLimit, CurrentRole, Dialect, Exposure, Privilege, Purpose, Restriction,
        VacuumHolder, Version, sql::block,
    },
    DEFAULT_SCHEMA, Postgres, Query, engine, partitions, privileges, row_security,
};
use crate::{Error, error::Context as _};

/// The roles as which data APIs, such as those of Supabase, Neon and PostgREST, run the requests of anyone on the internet.
/// `install.sql` and `inbox.sql` list them too.
const PUBLIC_ROLES: [&str; 4] = ["anon", "anonymous", "authenticated", "web_anon"];

/// The tables of format 6. A role can have a reason to use one of them without using the message table.
const ORIGINAL_TABLES: [&str; 7] = [
    "outbox",
    "outbox_history",
    "outbox_relays",
    "outbox_subscribers",
    "outbox_discarded",
    "outbox_journal",
    "outbox_inbox",
];

/// Postgres would truncate a longer name, which could then be that of another role.
const LONGEST_NAME: usize = 63;

pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

impl Postgres {
    /// Runs one query in a way that also works on a standby, and behind a pooler that was not declared.
    pub(super) async fn read(&self, query: Query) -> Result<Vec<PgRow>, sqlx::Error> {
        const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY; SET LOCAL jit = off";
        let mut tx = self.servers.begin(BEGIN).await?;
        let rows = query.persistent(false).fetch_all(&mut *tx).await?;
        tx.commit().await?;
        Ok(rows)
    }

    async fn read_as<T>(
        &self,
        query: Query,
        decode: fn(&PgRow) -> Result<T, sqlx::Error>,
    ) -> Result<Vec<T>, sqlx::Error> {
        self.read(query).await?.iter().map(decode).collect()
    }

    pub(super) fn schema_name(&self) -> &str {
        self.outbox
            .settings()
            .table
            .schema()
            .unwrap_or(DEFAULT_SCHEMA)
    }

    /// Binds three arrays: the quoted table, the action and the column of each privilege.
    pub(super) fn bind_privileges(&self, query: Query, privileges: &[Privilege]) -> Query {
        let pairs = privileges
            .iter()
            .map(|privilege| (self.table_name(privilege.table), privilege.action));
        let (tables, actions): (Vec<_>, Vec<_>) = pairs.unzip();
        let columns = Vec::from_iter(privileges.iter().map(|privilege| privilege.column));
        query.bind(tables).bind(actions).bind(columns)
    }

    /// Whether the role's own grants are those that `outbox grants` prints.
    async fn has_printed_grants(&self, role: &str) -> Result<bool, sqlx::Error> {
        let mut tables = Vec::from_iter(Privilege::all().iter().map(|privilege| privilege.table));
        tables.dedup();
        let query = sqlx::query(block!("sql/catalog.sql", granted))
            .bind(self.schema_name().to_owned())
            .bind(Vec::from_iter(
                tables.iter().map(|table| self.table_name(table)),
            ))
            .bind(role.to_owned());
        let rows = self.read(query).await?;
        let mut granted = Vec::new();
        for row in &rows {
            let position = usize::try_from(row.try_get::<i64, _>(0)? - 1).ok();
            let table = position.and_then(|n| tables.get(n));
            granted.push((*table.ok_or(sqlx::Error::RowNotFound)?, row.try_get(1)?));
        }
        Ok(Purpose::explains(&granted, Dialect::Postgres))
    }
}

#[async_trait]
impl Catalog for Postgres {
    fn dialect(&self) -> Dialect {
        Dialect::Postgres
    }

    fn table_name(&self, table: &str) -> String {
        let name = format!(r#""public"."{table}""#);
        self.outbox.settings().table.render(&name, DEFAULT_SCHEMA)
    }

    fn grantee(&self, name: &str) -> Result<String, &'static str> {
        match name.len() {
            ..=LONGEST_NAME => Ok(quoted(name)),
            _ => Err("it is longer than 63 bytes"),
        }
    }

    fn schema_grant(&self, grantee: &str) -> Option<String> {
        Some(privileges::schema_grant(self, grantee))
    }

    async fn check_engine(&self) -> Result<(), Error> {
        engine::check(self, "reading the server's version").await
    }

    async fn check_structure(&self) -> Result<(), Error> {
        partitions::check(self).await
    }

    async fn applied_migrations(&self) -> Result<Vec<Version>, Error> {
        let table = &self.outbox.settings().table;
        let sql = table.render(block!("sql/catalog.sql", history), DEFAULT_SCHEMA);
        let versions = self.read_as(sqlx::query(AssertSqlSafe(sql)), |row| {
            Ok(Version {
                version: row.try_get(0)?,
                min_reader: row.try_get(1)?,
            })
        });
        versions.await.context("checking the outbox's tables")
    }

    async fn current_role(&self, asked: &[Privilege]) -> Result<CurrentRole, Error> {
        const OPERATION: &str = "checking the role's privileges";
        let login = privileges::SessionRole::of(self).await.context(OPERATION)?;
        login.privileges(self, asked).await.context(OPERATION)
    }

    async fn restrictions(&self, asked: &[Privilege]) -> Result<Vec<Restriction>, Error> {
        row_security::restrictions(self, asked).await
    }

    async fn exposures(&self) -> Result<Vec<Exposure>, Error> {
        let names = |privileges: &[Privilege]| {
            self.by_table(privileges)
                .into_iter()
                .map(|(name, _)| name)
                .collect::<Vec<_>>()
        };
        let mut of_upgrades = Privilege::all();
        of_upgrades.retain(|privilege| !ORIGINAL_TABLES.contains(&privilege.table));
        let query = sqlx::query(block!("sql/catalog.sql", exposures))
            .bind(self.schema_name().to_owned())
            .bind(names(&Privilege::all()))
            .bind(self.table_name("outbox"))
            .bind(names(&of_upgrades))
            .bind(PUBLIC_ROLES.to_vec());
        let exposures = async {
            let mut exposures = Vec::new();
            for row in self.read(query).await? {
                let (role, tables): (Option<&str>, String) = (row.try_get(0)?, row.try_get(3)?);
                let grantee = role.map_or_else(|| "PUBLIC".to_owned(), quoted);
                exposures.push(Exposure {
                    revocation: format!("REVOKE ALL ON {tables} FROM {grantee};"),
                    grantee,
                    is_public: row.try_get(1)?,
                    is_guarded: row.try_get(2)?,
                    is_membership: false,
                    is_printed: match role {
                        Some(role) => self.has_printed_grants(role).await?,
                        None => false,
                    },
                    tables,
                });
            }
            Ok::<_, sqlx::Error>(exposures)
        };
        let mut exposures = exposures
            .await
            .context("reading the grants on the tables")?;
        let query = sqlx::query(block!("sql/catalog.sql", memberships))
            .bind(self.schema_name().to_owned())
            .bind(names(&Privilege::all()))
            .bind(PUBLIC_ROLES.to_vec());
        let memberships = self.read_as(query, |row| {
            let grantee = quoted(row.try_get(0)?);
            let parent = quoted(row.try_get(1)?);
            Ok(Exposure {
                revocation: format!("REVOKE {parent} FROM {grantee};"),
                grantee,
                is_public: true,
                is_guarded: row.try_get(2)?,
                is_membership: true,
                is_printed: false,
                tables: row.try_get(3)?,
            })
        });
        exposures.extend(
            memberships
                .await
                .context("reading the roles' memberships")?,
        );
        Ok(exposures)
    }

    async fn unencrypted_clients(&self) -> Result<Vec<String>, Error> {
        // Without its closing quote, the name also matches the outbox's other tables.
        let prefix = self.table_name("outbox").trim_end_matches('"').to_owned();
        let query = sqlx::query(block!("sql/catalog.sql", unencrypted_clients)).bind(prefix);
        let clients = self.read_as(query, |row| row.try_get(0));
        clients.await.context("looking for unencrypted connections")
    }

    async fn vacuum_holders(&self) -> Result<Vec<VacuumHolder>, Error> {
        let query = sqlx::query(block!("sql/catalog.sql", vacuum_holders));
        let holders = self.read_as(query, |row| {
            Ok(VacuumHolder {
                name: row.try_get(0)?,
                is_slot: row.try_get(1)?,
                transactions: row.try_get(2)?,
            })
        });
        holders.await.context("looking for old replication slots")
    }

    async fn connection_limits(&self) -> Result<Vec<ConnectionLimit>, Error> {
        let query = sqlx::query(block!("sql/catalog.sql", connection_limits));
        let limits = self.read_as(query, |row| {
            Ok(ConnectionLimit {
                setting: row.try_get(0)?,
                limit: row.try_get(1)?,
                used: row.try_get(2)?,
            })
        });
        limits.await.context("reading the connection limits")
    }
}
