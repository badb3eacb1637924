//! Checks row-level security on the outbox's tables. A policy hides rows without an error, so a relay would silently deliver
//! nothing.

use sqlx::Row as _;

use super::{
    super::{Catalog as _, Privilege, Restriction, Uses},
    Postgres,
    catalog::quoted,
    privileges::{SessionRole, schema_grant},
};
use crate::{Error, error::Context as _};

/// Among the privileges that the role has, finds those that no policy allows, and those that policies allow for only some rows. A
/// policy applies if it covers that command or all commands, and names the role, a role that it is a member of, or PUBLIC.
const HIDDEN: &str = r#"
SELECT current_user::text, needed.n, coalesce(bool_or(policy.permissive), false) AS allowed
FROM unnest($1::text[], $2::text[], $3::text[]) WITH ORDINALITY AS needed (table_name, privilege, column_name, n)
CROSS JOIN LATERAL (SELECT to_regclass(needed.table_name) AS oid) AS relation
LEFT JOIN LATERAL (
    SELECT polpermissive AS permissive,
        coalesce(pg_get_expr(CASE WHEN needed.privilege = 'INSERT' THEN polwithcheck END, polrelid),
            pg_get_expr(polqual, polrelid), 'true') = 'true'
        AND coalesce(pg_get_expr(polwithcheck, polrelid), 'true') = 'true' AS whole
    FROM pg_catalog.pg_policy
    WHERE polrelid = relation.oid
        AND polcmd IN ('*', CASE needed.privilege WHEN 'SELECT' THEN 'r' WHEN 'INSERT' THEN 'a' WHEN 'UPDATE' THEN 'w' ELSE 'd' END)
        AND EXISTS (SELECT FROM unnest(polroles) AS member
            WHERE CASE WHEN member = 0 THEN true ELSE pg_has_role(member, 'USAGE') END)
) AS policy ON true
WHERE relation.oid IS NOT NULL AND row_security_active(relation.oid)
    AND CASE needed.privilege WHEN 'SELECT' THEN has_any_column_privilege(relation.oid, 'SELECT')
        ELSE has_table_privilege(relation.oid, needed.privilege) END
GROUP BY needed.n
HAVING NOT coalesce(bool_or(policy.permissive AND policy.whole), false)
    OR bool_or(NOT policy.permissive AND NOT policy.whole)
ORDER BY needed.n"#;

const OPERATION: &str = "checking row-level security";

/// Fails if no policy allows a command that the relay needs, and warns if the policies may hide some of the rows.
pub(super) async fn check(store: &Postgres, uses: Uses) -> Result<(), Error> {
    let login = SessionRole::of(store).await.context(OPERATION)?;
    let role = quoted(&login.name);
    if login.lacks_schema {
        return Err(Error::config(format!(
            "the role {role} lacks USAGE on schema \"{}\"; have the owner of the schema run: {}",
            store.schema_name(),
            schema_grant(store, &role)
        )));
    }
    let found = restrictions(store, &Privilege::checked_at_start(uses)).await?;
    let (partly, _) = Restriction::select(&found, |restriction| restriction.is_partial);
    for (name, actions) in store.by_table(&partly) {
        tracing::warn!(
            "row-level security may hide rows of {name} from the role {role} (the policies for {actions} have conditions): \
             hidden messages are never delivered"
        );
    }
    let (hidden, policies) = Restriction::select(&found, |restriction| !restriction.is_partial);
    if hidden.is_empty() {
        return Ok(());
    }
    Err(Error::config(format!(
        "row-level security hides the outbox from the role {role}: no policy allows {}; have the owner of the \
         tables run: {}",
        store.describe(&hidden),
        policies.join(" ")
    )))
}

/// The role must have USAGE on the schema.
pub(super) async fn restrictions(
    store: &Postgres,
    asked: &[Privilege],
) -> Result<Vec<Restriction>, Error> {
    let query = store.bind_privileges(sqlx::query(HIDDEN), asked);
    let rows = store.read(query).await.context(OPERATION)?;
    let found = rows.iter().map(|row| {
        let (role, ordinal): (&str, i64) = (row.try_get(0)?, row.try_get(1)?);
        let privilege = usize::try_from(ordinal - 1).ok().and_then(|n| asked.get(n));
        let privilege = *privilege.ok_or(sqlx::Error::RowNotFound)?;
        Ok(Restriction {
            privilege,
            is_partial: row.try_get(2)?,
            policy: format!(
                "CREATE POLICY {} ON {} TO {} USING (true) WITH CHECK (true);",
                quoted(&format!("outbox of {role}")),
                store.table_name(privilege.table),
                quoted(role)
            ),
        })
    });
    found.collect::<Result<Vec<_>, _>>().context(OPERATION)
}
