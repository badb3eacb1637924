//! The value of `x-outbox-code`: which code of which Rust type reads or writes which value, and how that code treats sample values.

use std::{collections::BTreeMap, ops::Not};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Code, Custom, Schema};
use crate::service::Nested;

pub(super) const KEYWORD: &str = "x-outbox-code";

/// The code of a site that converts a whole payload: a step.
pub const STEP: &str = "step";
/// The conversion of the type in `from`.
pub const FROM: &str = "from";
/// A forward's function.
pub const ENCODE: &str = "encode";
/// A source's function.
pub const DECODE: &str = "decode";

/// The variants of tagged enums in which a value occurs: the path of each tag, and its value.
pub(crate) type Variants = BTreeMap<String, String>;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Inventory {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) sites: Vec<Site>,
    /// The functions that compute the key or the tenant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) keys: Vec<Site>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) closed: Vec<ClosedObject>,
    /// Whether the objects without fields are structs instead of maps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) empty_structs: Option<bool>,
}

/// One use of code whose effect a JSON Schema does not describe.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Site {
    pub(crate) field: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) variants: Variants,
    pub(crate) kind: Code,
    pub(crate) origin: Origin,
    /// The type that has the code, without its module.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) owner: String,
    /// Identifies the code, usually by a function's path.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) code: String,
    /// The unit of a Unix time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unit: Option<String>,
    /// Whether the code reads and writes only values that the schema allows.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) typed: bool,
    /// The samples of each scalar within the value.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) samples: BTreeMap<String, Samples>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Origin {
    /// A well-known crate, whose code is identified by its name.
    Library,
    /// serde's `alias`.
    Alias,
    /// The user's own code.
    User,
    /// A type that may or may not have code.
    Uninspected,
    /// Code of which a file records only the place.
    Unnamed,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Samples {
    pub(super) inputs: Vec<Value>,
    /// For each input, whether it is accepted, or else the text that it becomes.
    pub(super) results: Vec<Value>,
}

/// An object that rejects unknown fields, although its schema does not say so.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClosedObject {
    pub(super) field: String,
    pub(super) variants: Variants,
    pub(super) fields: Vec<String>,
}

impl Schema {
    pub(crate) fn inventory(&self) -> Inventory {
        // A file with an invalid inventory is refused when it is parsed.
        let stored = self.writes.get(KEYWORD);
        stored
            .and_then(|stored| Inventory::deserialize(stored).ok())
            .unwrap_or_default()
    }

    pub(super) fn set_inventory(&mut self, inventory: &Inventory) {
        for root in [&mut self.writes, &mut self.reads]
            .into_iter()
            .filter_map(Value::as_object_mut)
        {
            if *inventory == Inventory::default() {
                root.remove(KEYWORD)
            } else {
                root.insert(KEYWORD.to_owned(), json!(inventory))
            };
        }
    }

    /// Returns the schema for a program that does not run the Rust type's code. The units of Unix times stay, because they give the
    /// numbers their meaning. A `BigDecimal` stays too, because generated code also writes its exponents.
    #[must_use]
    pub fn without_code(&self) -> Self {
        let mut schema = self.clone();
        let mut sites = self.inventory().sites;
        sites.retain(|site| site.is_known() && (site.unit.is_some() || site.code == "BigDecimal"));
        schema.set_inventory(&Inventory {
            sites,
            ..Inventory::default()
        });
        schema.assume_empty_structs(false);
        schema.set_notes_of(None);
        if let Some(terms) = &mut schema.terms {
            terms.custom.clear();
        }
        schema
    }

    /// Lists the nested types that may have custom code, although none was found.
    #[must_use]
    pub fn uninspected(&self) -> Vec<Nested> {
        let sites = self
            .inventory()
            .sites
            .into_iter()
            .filter(|site| site.origin == Origin::Uninspected);
        let mut nested = Vec::from_iter(sites.map(|site| Nested {
            version: self.version,
            field: site.field,
            name: site.owner,
        }));
        nested.dedup();
        nested
    }

    /// Returns the schema for a step that reads this version. The code of the earlier type no longer runs.
    #[must_use]
    pub fn read_by_step(mut self) -> Self {
        let mut inventory = self.inventory();
        inventory.sites.retain(Site::is_known);
        inventory.keys.clear();
        self.terms.get_or_insert_default().custom =
            inventory.sites.iter().map(Site::custom).collect();
        // The schema test compares a step's results, so its site has none.
        inventory.sites.push(Site {
            code: STEP.to_owned(),
            ..Site::new("", Code::Conversion, Origin::User, self.title())
        });
        self.set_inventory(&inventory);
        self
    }

    /// The samples of the functions that take a whole payload.
    pub(crate) fn functions(&self) -> Vec<Site> {
        let mut sites = self.inventory().sites;
        sites.retain(|site| site.kind == Code::Conversion);
        sites
    }

    /// All other code of the message, including the code that only its terms mention.
    pub(crate) fn sites(&self) -> Vec<Site> {
        let mut sites = self.inventory().sites;
        sites.retain(|site| site.kind != Code::Conversion);
        for custom in &self.terms().custom {
            if !sites
                .iter()
                .any(|site| site.origin != Origin::Uninspected && site.custom() == *custom)
            {
                sites.push(self.unnamed_site(&custom.field, custom.kind));
            }
        }
        sites
    }

    /// Attributes code to the message's own type.
    pub(crate) fn unnamed_site(&self, field: &str, kind: Code) -> Site {
        Site::new(field, kind, Origin::Unnamed, self.title())
    }
}

impl Site {
    pub(crate) fn new(field: &str, kind: Code, origin: Origin, owner: &str) -> Self {
        Self {
            field: field.to_owned(),
            variants: Variants::new(),
            kind,
            origin,
            owner: owner.to_owned(),
            code: String::new(),
            unit: None,
            typed: false,
            samples: BTreeMap::new(),
        }
    }

    pub(crate) fn custom(&self) -> Custom {
        Custom {
            field: self.field.clone(),
            kind: self.kind,
        }
    }

    /// Whether the name of the code fully determines what it does.
    pub(crate) fn is_known(&self) -> bool {
        matches!(self.origin, Origin::Library | Origin::Alias)
    }

    /// Whether both sites have results for the same inputs, and these agree. Code that rejects every sample has shown nothing.
    pub(crate) fn has_results_of(&self, other: &Self) -> bool {
        let accepts = |samples: &Samples| samples.results.iter().any(|result| *result != false);
        let mut shared = self
            .samples
            .iter()
            .filter(|(place, _)| other.samples.contains_key(*place));
        shared.any(|(_, samples)| accepts(samples)) && self.changed_sample(other).is_none()
    }

    pub(crate) fn has_place_of(&self, other: &Self) -> bool {
        (&self.field, &self.variants, self.kind) == (&other.field, &other.variants, other.kind)
    }

    /// Whether nothing shows that two sites differ.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        self.has_place_of(other) && self.code == other.code && self.changed_sample(other).is_none()
    }

    /// Describes an input that newer code treats differently.
    pub(crate) fn changed_sample(&self, newer: &Self) -> Option<String> {
        let outcome = |result: &Value| match result {
            Value::String(text) if text.is_empty() => "without effect".to_owned(),
            Value::String(text) => format!("turned into {text}"),
            Value::Bool(true) => "accepted".to_owned(),
            _ => "rejected".to_owned(),
        };
        self.samples.iter().find_map(|(place, old)| {
            let new = newer.samples.get(place)?;
            old.inputs
                .iter()
                .zip(&old.results)
                .find_map(|(input, was)| {
                    let is = new
                        .results
                        .get(new.inputs.iter().position(|same| same == input)?)?;
                    (was != is).then(|| {
                        format!(
                            "the sample {input} was {} and is now {}",
                            outcome(was),
                            outcome(is)
                        )
                    })
                })
        })
    }
}

/// Whether one payload can be in both sets of variants.
pub(crate) fn can_coincide(some: &Variants, others: &Variants) -> bool {
    some.iter()
        .all(|(tag, name)| others.get(tag).is_none_or(|other| other == name))
}

/// Removes the member `stable` from a stored inventory and its sites. With it, files of 0.1.5 vouch for code, which has no effect now.
pub(super) fn forget_vouches(stored: &mut Map<String, Value>) {
    stored.remove("stable");
    let sites = stored
        .values_mut()
        .filter_map(Value::as_array_mut)
        .flatten();
    for site in sites.filter_map(Value::as_object_mut) {
        site.remove("stable");
    }
}
