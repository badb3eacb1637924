//! Writes the GRANT statements for a database role.

use crate::{
    Error, Outbox,
    store::{self, DatabasePool, Purpose, Role},
};

impl Outbox {
    /// Returns the GRANT statements for a database role of these kinds. Run them as the owner of the tables. A comment introduces
    /// each group of statements, and says whether you can leave it out.
    ///
    /// `grantee` is the role's exact name. On MySQL and MariaDB it can have the form `user@host`. The database is not contacted,
    /// and a pool from `connect_lazy` is enough.
    ///
    /// ```no_run
    /// # fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// use outbox::{Outbox, operator::Role};
    ///
    /// println!("{}", Outbox::default().grant_script(pool, &[Role::Application, Role::Relay], "shop")?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if `grantee` is not the name of a single role, and on SQLite, which has no roles.
    pub fn grant_script(
        &self,
        pool: &impl DatabasePool,
        roles: &[Role],
        grantee: &str,
    ) -> Result<String, Error> {
        script(self, pool, roles, grantee, false)
    }

    /// Like [`grant_script`](Self::grant_script), and also covers the table of the [inbox](crate::inbox::Inbox), which must exist when
    /// you run the statements.
    ///
    /// ```no_run
    /// # fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// use outbox::{Outbox, operator::Role};
    ///
    /// println!("{}", Outbox::default().grant_script_with_inbox(pool, &[Role::Relay], "relay")?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`grant_script`](Self::grant_script). Also fails for a publisher that is not a [`Role::Consumer`] too.
    pub fn grant_script_with_inbox(
        &self,
        pool: &impl DatabasePool,
        roles: &[Role],
        grantee: &str,
    ) -> Result<String, Error> {
        script(self, pool, roles, grantee, true)
    }
}

fn script(
    outbox: &Outbox,
    pool: &dyn DatabasePool,
    roles: &[Role],
    name: &str,
    has_inbox: bool,
) -> Result<String, Error> {
    let store = store::reach(outbox.prepared(), pool)?;
    let catalog = store.catalog().ok_or_else(|| {
        Error::config("SQLite has no roles or grants; set the permissions of the file instead")
    })?;
    let grantee = match name {
        "" => Err("it is empty"),
        _ if name.contains(char::is_control) => Err("it contains a control character"),
        // Quotes do not change the meaning of this name.
        _ if name.eq_ignore_ascii_case("public") => Err("it stands for everyone"),
        _ => catalog.grantee(name),
    };
    let grantee = grantee.map_err(|reason| {
        Error::config(format!(
            "cannot grant privileges to {name:?}: {reason}; pass the name of one database role"
        ))
    })?;
    let has_any = |kinds: [Role; 2]| kinds.iter().any(|kind| roles.contains(kind));
    if has_inbox
        && has_any([Role::Publisher, Role::MariadbPublisher])
        && !has_any([Role::Consumer, Role::Application])
    {
        return Err(Error::config(
            "a publisher has no access to the inbox, which can hold stored responses; if the role receives into it, add the kind `consumer`",
        ));
    }
    let mut lines = Vec::from_iter(catalog.schema_grant(&grantee));
    for purpose in Purpose::of(roles, catalog.dialect()) {
        if has_inbox || purpose.is_essential || !purpose.needs_inbox() {
            let need = if purpose.is_essential {
                "Required"
            } else {
                "Optional"
            };
            lines.push(format!("-- {need}: {}.", purpose.text));
            lines.extend(catalog.grants(&purpose.privileges(), &grantee));
        }
    }
    Ok(lines.join("\n") + "\n")
}
