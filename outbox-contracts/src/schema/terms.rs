//! The part of a message's contract that a JSON Schema does not express: its key, order, tenant, expiry, seal and subscribers.

use std::{fmt, ops::Not};

use serde::{Deserialize, Serialize};

use super::{Change, advice::Edit, paths::is_within};

/// The value of `x-outbox-contract` in a schema file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Terms {
    /// The field that holds the key. An enum has one for each variant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub key: Vec<KeyField>,
    /// Present if the messages of a key are delivered in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ordered: Option<Order>,
    /// The field that holds the tenant. An enum has one for each variant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tenant: Vec<KeyField>,
    /// Present if the message expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<Expiry>,
    /// Whether the payload must be stored encrypted.
    #[serde(skip_serializing_if = "Not::not")]
    pub sealed: bool,
    /// Whether every handler must be a named subscriber.
    #[serde(skip_serializing_if = "Not::not")]
    pub subscribers: bool,
    /// The places where code decides what the JSON Schema does not.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub custom: Vec<Custom>,
}

pub(super) static NONE: Terms = Terms {
    key: Vec::new(),
    ordered: None,
    tenant: Vec::new(),
    expires: None,
    sealed: false,
    subscribers: false,
    custom: Vec::new(),
};

/// A field that holds a key or a tenant, under its name in payloads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyField {
    /// The variant that the field belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
    /// The field's name.
    pub field: String,
    /// Whether a function computes the key from the field.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub computed: bool,
}

/// The arguments of `ordered`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// Whether a key's later messages continue after a dead letter.
    #[serde(default)]
    pub pass: bool,
    /// The group of topics that share one order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

/// The arguments `expires` and `then`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expiry {
    /// The time until the message expires, in milliseconds.
    pub after_ms: i64,
    /// Whether an expired message is deleted instead of dead-lettered.
    #[serde(default)]
    pub delete: bool,
}

/// A place where code decides how a payload is written or whether it is accepted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Custom {
    /// The path of the field, or an empty string for the whole message.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub field: String,
    /// What the code does.
    pub kind: Code,
}

/// A kind of code that a schema can't describe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Code {
    /// A `validate` function.
    Validate,
    /// A rule of garde's that the schema lacks.
    Rule,
    /// Decoding that may differ from the schema.
    Deserialize,
    /// Encoding that may differ from the schema.
    Serialize,
    /// A part for which probing could not determine the units, or which rules apply.
    Unprobed,
    /// A conversion to a later version, whose rules then apply.
    Conversion,
}

impl fmt::Display for Custom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.kind {
            Code::Validate => "a `validate` function",
            Code::Rule => "a rule that the schema can't express",
            Code::Deserialize => "custom decoding",
            Code::Serialize => "custom encoding",
            Code::Unprobed => "rules that probing could not determine",
            Code::Conversion => {
                "a conversion to a version with validation rules, or one that can fail"
            }
        })?;
        match self.field.as_str() {
            "" => Ok(()),
            field => write!(f, " for `{field}`"),
        }
    }
}

/// Names the fields of a key, as in "the key is …".
pub(crate) fn key_name(key: &[KeyField]) -> String {
    let name = |key: &KeyField| {
        let variant = key.variant.iter().map(|variant| format!("{variant}."));
        let computed = if key.computed { "a function of " } else { "" };
        format!("{computed}`{}{}`", String::from_iter(variant), key.field)
    };
    match key {
        [] => "none".to_owned(),
        fields => Vec::from_iter(fields.iter().map(name)).join(" or "),
    }
}

/// Whether two types take the same key from a payload. A variant that only one of them has makes no difference.
pub(crate) fn same_key(some: &[KeyField], others: &[KeyField]) -> bool {
    let agree = |one: &KeyField, other: &KeyField| match (&one.variant, &other.variant) {
        (Some(this), Some(that)) if this != that => true,
        _ => (&one.field, one.computed) == (&other.field, other.computed),
    };
    some.is_empty() == others.is_empty()
        && some
            .iter()
            .all(|one| others.iter().all(|other| agree(one, other)))
}

impl Terms {
    /// Adds custom code, unless code of its kind is known for an enclosing field.
    pub(super) fn add(&mut self, custom: impl IntoIterator<Item = Custom>) {
        for found in custom {
            let covers =
                |known: &Custom| known.kind == found.kind && is_within(&found.field, &known.field);
            if !self.custom.iter().any(covers) {
                self.custom.push(found);
            }
        }
        self.custom.sort();
        self.custom.dedup();
    }

    /// Describes the terms that are set, one phrase for each.
    pub(crate) fn phrases(&self) -> Vec<String> {
        let phrases = [
            (!self.key.is_empty()).then(|| format!("key: {}", key_name(&self.key))),
            self.ordered.as_ref().map(|_| self.order_name()),
            (!self.tenant.is_empty()).then(|| format!("tenant: {}", key_name(&self.tenant))),
            self.expires
                .map(|_| format!("expiry: {}", self.expiry_name())),
            self.sealed.then(|| "sealed".to_owned()),
            self.subscribers
                .then(|| "named subscribers only".to_owned()),
        ];
        phrases.into_iter().flatten().collect()
    }

    pub(crate) fn order_name(&self) -> String {
        let Some(Order { pass, group }) = &self.ordered else {
            return "unordered".to_owned();
        };
        let group = group.iter().map(|group| format!(" in the group `{group}`"));
        format!(
            "ordered{}{}",
            String::from_iter(group),
            if *pass { " with `pass`" } else { "" }
        )
    }

    fn expiry_name(&self) -> String {
        match self.expires {
            None => "none".to_owned(),
            Some(Expiry {
                after_ms,
                delete: false,
            }) => format!("{after_ms} ms"),
            Some(Expiry {
                after_ms,
                delete: true,
            }) => format!("{after_ms} ms with deletion"),
        }
    }

    /// Lists the changes to newer terms. A change that withdraws a guarantee is breaking.
    pub(crate) fn changes(&self, new: &Self) -> Vec<Change> {
        use Edit::{Caution, Withdrawn};
        let mut changes = Vec::new();
        let mut changed = |name: &str, describe: fn(&Self) -> String, edit: Edit| {
            changes.push(Change::of_term(
                format!(
                    "{name} changed from {} to {}",
                    describe(self),
                    describe(new)
                ),
                edit,
            ));
        };
        if !same_key(&self.key, &new.key) {
            let edit = if self.key.is_empty() {
                Caution("stored messages have no key")
            } else {
                Withdrawn(
                    "old and new messages about the same thing get different keys, so they lose their order and partition",
                )
            };
            changed("the key", |terms| key_name(&terms.key), edit);
        }
        if self.ordered != new.ordered {
            let edit = match (&self.ordered, &new.ordered) {
                (_, None) => Withdrawn(
                    "handlers get a key's messages in any order, and stored messages wait for `outbox unorder`",
                ),
                (Some(old), Some(new)) if old.group.is_some() && old.group != new.group => {
                    Withdrawn(
                        "messages no longer wait for the earlier messages of the group's other topics",
                    )
                }
                (Some(old), Some(new)) if new.pass && !old.pass => {
                    Withdrawn("a dead letter no longer blocks the later messages of its key")
                }
                _ => Caution("deploy the topic's relays before its publishers"),
            };
            changed("the order", Self::order_name, edit);
        }
        if !same_key(&self.tenant, &new.tenant) {
            let edit = if new.tenant.is_empty() {
                Withdrawn("relays no longer claim the stored messages that have a tenant")
            } else if self.tenant.is_empty() {
                Caution("deploy the topic's relays before its publishers")
            } else {
                Caution("stored messages keep the tenant that they have")
            };
            changed("the tenant", |terms| key_name(&terms.tenant), edit);
        }
        if self.expires != new.expires {
            changed(
                "the expiry",
                Self::expiry_name,
                Caution("stored messages keep the expiry that they have"),
            );
        }
        if self.sealed != new.sealed {
            let edit = if new.sealed {
                Caution("give the seal to the topic's relays first")
            } else {
                Withdrawn("payloads may be stored unencrypted")
            };
            changed("`sealed`", |terms| terms.sealed.to_string(), edit);
        }
        if self.subscribers != new.subscribers {
            changed(
                "`subscribers`",
                |terms| terms.subscribers.to_string(),
                Edit::Other,
            );
        }
        changes
    }
}
