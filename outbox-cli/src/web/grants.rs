//! The permissions of users and groups.

use std::collections::BTreeMap;

use outbox_web::Operator;
use serde::Deserialize;
use toml::Spanned;

use crate::show::table;

/// No name stands for all permissions, so an upgrade never extends a grant.
const PERMISSIONS: [Permission; 8] = [
    Permission("see_payloads", Operator::may_see_payloads),
    Permission("redrive", Operator::may_redrive),
    Permission("change_payloads", Operator::may_change_payloads),
    Permission("discard", Operator::may_discard),
    Permission("pause", Operator::may_pause),
    Permission("run_now", Operator::may_run_now),
    Permission("cancel", Operator::may_cancel),
    Permission("dead_letter", Operator::may_dead_letter),
];

pub(super) struct Grants {
    pub(super) users: ByName,
    pub(super) groups: ByName,
}

pub(super) type ByName = BTreeMap<String, Spanned<Grant>>;

/// The permissions of one user or group.
#[derive(Deserialize)]
#[serde(try_from = "toml::Value")]
pub(super) struct Grant(Vec<Permission>);

/// A permission's name in the file, and the method that grants it.
struct Permission(&'static str, fn(Operator) -> Operator);

impl Grants {
    /// Returns an operator with the permissions of the user and of all their groups.
    pub(super) fn operator<'g>(
        &self,
        user: &str,
        groups: impl Iterator<Item = &'g str>,
    ) -> Operator {
        groups
            .filter_map(|group| self.groups.get(group))
            .chain(self.users.get(user))
            .flat_map(|grant| &grant.get_ref().0)
            .fold(Operator::new(user), |operator, Permission(_, allow)| {
                allow(operator)
            })
    }

    /// Lists the grants for a dry run.
    pub(super) fn table(&self) -> String {
        let mut rows = vec![vec![
            "every user".to_owned(),
            "read-only, without payloads".to_owned(),
        ]];
        for (kind, grants) in [("user", &self.users), ("group", &self.groups)] {
            for (name, grant) in grants {
                rows.push(vec![format!("{kind} {name}"), names(&grant.get_ref().0)]);
            }
        }
        table(&["WHO", "PERMISSIONS"], rows)
    }
}

impl TryFrom<toml::Value> for Grant {
    type Error = String;

    fn try_from(value: toml::Value) -> Result<Self, String> {
        let expected =
            r#"expected a quoted name and a list of permissions, such as "ann.lee" = ["redrive"]"#;
        let permissions = value.as_array().ok_or(expected)?.iter().map(|name| {
            let name = name.as_str().ok_or(expected)?;
            let found = PERMISSIONS.into_iter().find(|known| known.0 == name);
            found.ok_or_else(|| {
                format!(
                    "unknown permission `{name}`; expected one of {}",
                    names(&PERMISSIONS)
                )
            })
        });
        permissions.collect::<Result<_, _>>().map(Self)
    }
}

fn names(permissions: &[Permission]) -> String {
    Vec::from_iter(permissions.iter().map(|Permission(name, _)| *name)).join(", ")
}
