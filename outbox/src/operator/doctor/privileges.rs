//! Compares the privileges that roles have with those that they need.

use super::Finding;
use crate::{
    Error,
    store::{Catalog, CurrentRole, Exposure, Privilege, Purpose, Restriction},
};

const RUN: &str = "have the owner of the tables run";

/// The connected role, and the purposes that it should serve.
pub(super) struct Review<'a> {
    pub(super) catalog: &'a dyn Catalog,
    pub(super) role: &'a CurrentRole,
    pub(super) purposes: Vec<&'static Purpose>,
}

impl Review<'_> {
    pub(super) fn missing(&self) -> Vec<Finding> {
        const CHECK: &str = "missing_privileges";
        let catalog = self.catalog;
        let grantee = &self.role.grantee;
        let mut findings = Vec::new();
        if self.role.lacks_schema {
            let problem = format!("the role {grantee} lacks USAGE on the outbox's schema");
            let finding = Finding::error(CHECK, problem, "have the owner of the schema run");
            findings.push(finding.with_sql(Vec::from_iter(catalog.schema_grant(grantee))));
        }
        for purpose in &self.purposes {
            let mut lacking = purpose.privileges();
            lacking.retain(|privilege| self.role.lacking.contains(privilege));
            if lacking.is_empty() {
                continue;
            }
            let problem = format!("the role {grantee} lacks privileges to {}", purpose.text);
            let finding = if purpose.is_essential {
                Finding::error(CHECK, problem, RUN)
            } else {
                Finding::warning(CHECK, problem, format!("if you use that, {RUN}"))
            };
            findings.push(finding.with_sql(catalog.grants(&lacking, grantee)));
        }
        findings
    }

    pub(super) fn excess(&self, truncations: &[Privilege]) -> Option<Finding> {
        const CHECK: &str = "excess_privileges";
        let grantee = &self.role.grantee;
        let mut excess = [&self.role.held, truncations].concat();
        // A privilege on a column is judged by itself only if the role lacks it on the table.
        excess.retain(|privilege| {
            privilege.column.is_none() || !self.role.held.contains(&privilege.on_table())
        });
        excess.retain(|&privilege| {
            self.needing(privilege)
                .chain(self.needing(privilege.on_table()))
                .next()
                .is_none()
        });
        if excess.is_empty() {
            return None;
        }
        // Such a role is usually the owner or an administrator, from which a REVOKE would take nothing or too much.
        if self.role.lacking.is_empty() {
            return Some(Finding::warning(
                CHECK,
                format!(
                    "the role {grantee} can change every table, including the journal and the migration history"
                ),
                "keep this role for migrations, and give your programs a role with the privileges that `outbox grants` prints",
            ));
        }
        let finding = Finding::warning(
            CHECK,
            format!("the role {grantee} has privileges that its kind of role does not need"),
            format!(
                "if the role has other duties, name all of its kinds; if it has these privileges through another role or a \
                 wider grant, revoke them there; otherwise {RUN}"
            ),
        );
        // Revoking a privilege on a table also revokes it on the columns.
        let mut columns = Vec::from_iter(
            self.purposes
                .iter()
                .flat_map(|purpose| purpose.privileges()),
        );
        columns.retain(|privilege| excess.contains(&privilege.on_table()));
        let mut sql = self.catalog.revocations(&excess, grantee);
        sql.extend(self.catalog.grants(&columns, grantee));
        Some(finding.with_sql(sql))
    }

    pub(super) fn restricted(&self, restrictions: &[Restriction]) -> Vec<Finding> {
        const CHECK: &str = "row_security";
        let catalog = self.catalog;
        let grantee = &self.role.grantee;
        let is_needed =
            |restriction: &Restriction| self.needing(restriction.privilege).next().is_some();
        let mut findings = Vec::new();
        let (hidden, policies) = Restriction::select(restrictions, |restriction| {
            is_needed(restriction) && !restriction.is_partial
        });
        if !hidden.is_empty() {
            let problem = format!(
                "no policy allows the role {grantee} {}",
                catalog.describe(&hidden)
            );
            let mut purposes = hidden.iter().flat_map(|privilege| self.needing(*privilege));
            findings.push(Finding {
                is_error: purposes.any(|purpose| purpose.is_essential),
                ..Finding::error(CHECK, problem, RUN).with_sql(policies)
            });
        }
        let (partly, _) = Restriction::select(restrictions, |restriction| {
            is_needed(restriction) && restriction.is_partial
        });
        if !partly.is_empty() {
            findings.push(Finding::warning(
                CHECK,
                format!("policies with conditions may hide rows from the role {grantee}: {}", catalog.describe(&partly)),
                "make sure that the conditions cover every row that the role needs; a relay never delivers a hidden message",
            ));
        }
        findings
    }

    fn needing(&self, privilege: Privilege) -> impl Iterator<Item = &'static Purpose> {
        let purposes = self.purposes.iter().copied();
        purposes.filter(move |purpose| purpose.privileges().contains(&privilege))
    }
}

pub(super) fn exposed(exposure: Exposure) -> Finding {
    const CHECK: &str = "open_tables";
    let Exposure {
        grantee, tables, ..
    } = &exposure;
    let run = if exposure.is_membership {
        "have an administrator run"
    } else {
        RUN
    };
    let unless_intended = format!("unless you intend that, {run}");
    let finding = match (exposure.is_public, exposure.is_guarded) {
        (true, false) if exposure.is_printed => Finding::warning(
            CHECK,
            format!(
                "anyone who can act as {grantee} has the privileges that `outbox grants` prints, on {tables}"
            ),
            unless_intended,
        ),
        (true, false) => Finding::error(
            CHECK,
            format!("anyone who can act as {grantee} has access to {tables}"),
            run,
        ),
        (true, true) => Finding::warning(
            CHECK,
            format!(
                "{grantee} has privileges on {tables}, although row-level security or other privileges limit their effect"
            ),
            unless_intended,
        ),
        (false, _) => Finding::warning(
            CHECK,
            format!(
                "the role {grantee} is locked out of the message table, but has access to {tables}, which an earlier upgrade \
                 may have left open"
            ),
            unless_intended,
        ),
    };
    finding.with_sql(vec![exposure.revocation])
}

/// The error for tables that are open to anyone.
pub(super) fn refusal(open: &[Exposure]) -> Error {
    let mut grantees = Vec::from_iter(open.iter().map(|exposure| &*exposure.grantee));
    grantees.dedup();
    let revocations = Vec::from_iter(open.iter().map(|exposure| &*exposure.revocation));
    Error::config(format!(
        "the outbox's tables are open to anyone who can act as {}; close them with the following statements, and then give a role \
         that must publish the grants of `outbox grants publisher --to ROLE`: {}",
        grantees.join(" or "),
        revocations.join(" ")
    ))
}
