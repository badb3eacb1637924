//! A server's roles, privileges and limits. Every operation only reads, and works on a read-only server.

use async_trait::async_trait;

use crate::{
    Error,
    store::{Dialect, Privilege, Version},
};

/// The catalog of a database that has roles.
#[async_trait]
pub(crate) trait Catalog: Send + Sync {
    fn dialect(&self) -> Dialect;

    /// The quoted name of the table with this default name.
    fn table_name(&self, table: &str) -> String;

    /// Quotes the name of a role, or returns the reason why it cannot be one.
    fn grantee(&self, name: &str) -> Result<String, &'static str>;

    /// The statement that lets a role use the outbox's schema, on databases that need one.
    fn schema_grant(&self, _grantee: &str) -> Option<String> {
        None
    }

    /// Fails with a configuration error if the outbox cannot run on this engine or version.
    async fn check_engine(&self) -> Result<(), Error>;

    /// Fails with a configuration error if a relay cannot deliver from a message table of this structure.
    async fn check_structure(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Finds the tables whose columns no longer have the collation that the statements need.
    async fn altered_tables(&self) -> Result<Vec<AlteredTable>, Error> {
        Ok(Vec::new())
    }

    /// See [`Store::tables`](crate::store::Store::tables).
    async fn tables(&self) -> Result<Vec<(String, bool)>, Error> {
        let asked = Privilege::on_each_table();
        let role = self.current_role(&asked).await?;
        let tables = asked.iter().map(|privilege| {
            let is_missing = !role.held.contains(privilege) && !role.lacking.contains(privilege);
            (
                self.table_name(privilege.table).replace(['"', '`'], ""),
                is_missing,
            )
        });
        Ok(tables.collect())
    }

    /// If the outbox's database is read-only in a way that opening a session does not reveal, returns the statement that ends that.
    async fn read_only_fix(&self) -> Result<Option<String>, Error> {
        Ok(None)
    }

    /// Reads the history table.
    async fn applied_migrations(&self) -> Result<Vec<Version>, Error>;

    /// Finds out which of these privileges the connected role has.
    async fn current_role(&self, privileges: &[Privilege]) -> Result<CurrentRole, Error>;

    /// Finds the privileges of the connected role that row-level security restricts.
    async fn restrictions(&self, _privileges: &[Privilege]) -> Result<Vec<Restriction>, Error> {
        Ok(Vec::new())
    }

    /// Finds the grants that are probably not intended.
    async fn exposures(&self) -> Result<Vec<Exposure>, Error>;

    /// Reads the limits that apply to new connections of the connected role.
    async fn connection_limits(&self) -> Result<Vec<ConnectionLimit>, Error>;

    /// If the server offers TLS, lists the visible clients that use the tables without it, as `role at address`.
    async fn unencrypted_clients(&self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    /// Finds the replication slots and standbys that have kept vacuum from removing rows for a long time.
    async fn vacuum_holders(&self) -> Result<Vec<VacuumHolder>, Error> {
        Ok(Vec::new())
    }

    /// Groups privileges by table, as the table's quoted name and a list such as `INSERT, SELECT ("id", "topic")`.
    fn by_table(&self, privileges: &[Privilege]) -> Vec<(String, String)> {
        let quote = match self.dialect() {
            Dialect::Mysql => '`',
            _ => '"',
        };
        let mut tables: Vec<(String, String)> = Vec::new();
        let is_same_list = |a: &Privilege, b: &Privilege| {
            a.column.and(b.column).is_some() && a.on_table() == b.on_table()
        };
        for list in privileges.chunk_by(is_same_list) {
            let columns = list.iter().filter_map(|privilege| privilege.column);
            let columns = Vec::from_iter(columns.map(|name| format!("{quote}{name}{quote}")));
            let action = if columns.is_empty() {
                list[0].action.to_owned()
            } else {
                format!("{} ({})", list[0].action, columns.join(", "))
            };
            let name = self.table_name(list[0].table);
            match tables.iter_mut().find(|(known, _)| *known == name) {
                Some((_, actions)) => *actions += &format!(", {action}"),
                None => tables.push((name, action)),
            }
        }
        tables
    }

    /// Lists privileges for a message.
    fn describe(&self, privileges: &[Privilege]) -> String {
        let tables = self.by_table(privileges).into_iter();
        tables
            .map(|(table, actions)| format!("{actions} on {table}"))
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn grants(&self, privileges: &[Privilege], grantee: &str) -> Vec<String> {
        let tables = self.by_table(privileges).into_iter();
        tables
            .map(|(table, actions)| format!("GRANT {actions} ON {table} TO {grantee};"))
            .collect()
    }

    fn revocations(&self, privileges: &[Privilege], grantee: &str) -> Vec<String> {
        let tables = self.by_table(privileges).into_iter();
        tables
            .map(|(table, actions)| format!("REVOKE {actions} ON {table} FROM {grantee};"))
            .collect()
    }
}

/// The connected role. A privilege on a table that is known to be missing is neither held nor lacking.
#[derive(Debug, Default)]
pub(crate) struct CurrentRole {
    /// The quoted name.
    pub(crate) grantee: String,
    /// Whether the role may not use the outbox's schema, which makes its other privileges useless.
    pub(crate) lacks_schema: bool,
    pub(crate) held: Vec<Privilege>,
    pub(crate) lacking: Vec<Privilege>,
}

/// A replication slot, or a standby without one, for whose sake the server keeps deleted rows.
#[derive(Debug)]
pub(crate) struct VacuumHolder {
    pub(crate) name: String,
    pub(crate) is_slot: bool,
    /// How many transactions the server has run since the oldest one that it keeps rows for.
    pub(crate) transactions: i64,
}

/// A privilege that row-level security restricts.
#[derive(Debug)]
pub(crate) struct Restriction {
    pub(crate) privilege: Privilege,
    /// Whether a policy allows some rows, as opposed to none.
    pub(crate) is_partial: bool,
    /// The statement that allows all rows of the table.
    pub(crate) policy: String,
}

impl Restriction {
    /// Returns the privileges of the matching restrictions, and one policy for each of their tables.
    pub(crate) fn select(
        all: &[Self],
        matches: impl Fn(&Self) -> bool,
    ) -> (Vec<Privilege>, Vec<String>) {
        let matching = all.iter().filter(|restriction| matches(restriction));
        let (privileges, mut policies): (Vec<_>, Vec<_>) = matching
            .map(|restriction| (restriction.privilege, restriction.policy.clone()))
            .unzip();
        policies.sort();
        policies.dedup();
        (privileges, policies)
    }
}

/// The grants of one role that are probably not intended.
#[derive(Debug)]
pub(crate) struct Exposure {
    /// The quoted name.
    pub(crate) grantee: String,
    /// Whether anyone can act as the role. Otherwise, the role is locked out of the message table, but not out of these tables.
    pub(crate) is_public: bool,
    /// Whether row-level security or a closed schema limits the effect of the grants.
    pub(crate) is_guarded: bool,
    /// Whether the access comes from the membership in a role that needs no grant.
    pub(crate) is_membership: bool,
    /// Whether the role has the grants that `outbox grants` prints, and no others. Somebody has then chosen to open the tables.
    pub(crate) is_printed: bool,
    /// The quoted names of the tables, separated by commas.
    pub(crate) tables: String,
    pub(crate) revocation: String,
}

impl Exposure {
    /// Whether anyone can use the tables, and nothing shows that this is intended.
    pub(crate) fn is_open(&self) -> bool {
        self.is_public && !self.is_guarded && !self.is_printed
    }
}

/// A table with columns whose collation was changed.
#[derive(Debug)]
pub(crate) struct AlteredTable {
    /// The quoted name.
    pub(crate) table: String,
    pub(crate) columns: Vec<&'static str>,
    /// The statements that restore the collations.
    pub(crate) repair: Vec<String>,
}

/// A limit on the number of connections.
#[derive(Debug)]
pub(crate) struct ConnectionLimit {
    /// The setting, as a phrase such as "the role's CONNECTION LIMIT".
    pub(crate) setting: String,
    pub(crate) limit: i64,
    /// The open connections, apart from the one that counted them.
    pub(crate) used: i64,
}
