//! Finds out how a type really applies its JSON Schema, by decoding generated payloads with it.
//!
//! schemars does not record the unit of a length, whether a nested type's rules run, or what a custom `Deserialize` rejects, and
//! our macro does not see nested types. So each value of a valid payload is replaced in turn by values at and beyond its limits.
//! A rejected value that the schema allows reveals custom code. An accepted value that it forbids reveals an unenforced rule.

pub(super) mod buffered;
mod replay;
pub(super) mod results;
mod round_trip;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use serde_json::{Value, json};

use super::{
    Code, Custom, Schema, Terms,
    normalize::{Normalized, type_of},
    paths::{encloses, split},
    rules::{UNENFORCED, UNIT, Unit},
    serde_model::{Shapes, notes},
    values::{
        forms::Described,
        limits,
        places::{self, Place},
        sample::{LONGEST, MOST_VALUES, size},
    },
    walk,
};

/// Decodes a payload and returns the messages of the rules that it violates, or `None` if it can't be decoded.
type Decode<'d> = &'d dyn Fn(&Value) -> Option<Vec<String>>;

/// The keywords whose enforcement is probed.
const RULES: [&str; 10] = [
    "const",
    "enum",
    "format",
    "maxItems",
    "maxLength",
    "maximum",
    "minItems",
    "minLength",
    "minimum",
    "pattern",
];

impl Schema {
    /// Returns the full form as earlier releases wrote it, which `inspected` extends.
    /// `rewrite` decodes a payload and serializes it again.
    #[must_use]
    pub fn probed(
        mut self,
        mut terms: Terms,
        decode: Decode<'_>,
        rewrite: &dyn Fn(&Value) -> Option<Value>,
    ) -> Self {
        terms.add(self.probe(decode, rewrite, &BTreeSet::new(), &[String::new()]));
        self.terms = Some(terms);
        self
    }

    /// Probes both schemas. `open_tags` are the paths of the tags that are known to take any value, and `code` are those
    /// of custom code and rules.
    pub(super) fn probe(
        &mut self,
        decode: Decode<'_>,
        rewrite: &dyn Fn(&Value) -> Option<Value>,
        open_tags: &BTreeSet<String>,
        code: &[String],
    ) -> BTreeSet<Custom> {
        probe(&mut self.writes, false, open_tags, code, decode);
        let written = Shapes::of(&self.writes);
        let miswritten = RefCell::new(BTreeSet::new());
        let mut custom = probe(&mut self.reads, true, open_tags, code, &|payload| {
            let violated = decode(payload)?;
            // Without code, serde writes each scalar in the one form that `Schema::miswritten` checks.
            if !code.is_empty() && !limits::is_long(payload) {
                let path = rewrite(payload).and_then(|payload| written.mismatch(&payload));
                miswritten.borrow_mut().extend(path);
            }
            Some(violated)
        });
        custom.extend(miswritten.into_inner().into_iter().map(|field| Custom {
            field,
            kind: Code::Serialize,
        }));
        custom
    }
}

/// Adds the units and the unenforced rules to a schema, and returns the custom code that it found.
fn probe(
    schema: &mut Value,
    is_read: bool,
    open_tags: &BTreeSet<String>,
    code: &[String],
    decode: Decode<'_>,
) -> BTreeSet<Custom> {
    // Normalizing merges the parts of a schema, so each rule gets a label with the number of its part.
    let mut root = notes::applied(schema);
    let mut part = 0;
    walk::each(&mut root, &mut |keywords| {
        for rule in RULES {
            if let Some(value) = keywords.get(rule).cloned() {
                keywords.insert(format!("x-probe-{rule}-{part}"), value);
            }
        }
        part += 1;
    });
    let mut prober = Prober {
        root: &root,
        is_read,
        open_tags,
        code,
        decode,
        visited: 0,
        enforced: BTreeMap::new(),
        skipped: Vec::new(),
        units: BTreeMap::new(),
        custom: BTreeSet::new(),
    };
    places::walk(&root, "any key", &mut |slot, schema| {
        prober.value(slot, schema)
    });
    let mut part = 0;
    walk::each(schema, &mut |keywords| {
        let unenforced: Vec<_> = RULES
            .into_iter()
            .filter(|rule| prober.enforced.get(&(part, *rule)) == Some(&false))
            .collect();
        if !unenforced.is_empty() {
            keywords.insert(UNENFORCED.to_owned(), unenforced.into());
        }
        if let Some(unit) = prober.units.get(&part) {
            keywords.insert(UNIT.to_owned(), unit.name().into());
        }
        part += 1;
    });
    // A type can be validated in one field and not in another, which its one definition can't show.
    for (part, rule, path) in std::mem::take(&mut prober.skipped) {
        if prober.enforced[&(part, rule)] {
            prober.found(&path, Code::Unprobed);
        }
    }
    prober.custom
}

/// These recognize garde's messages. The tests of units and of patterns fail if its wording changes.
fn is_length(message: &str) -> bool {
    message.starts_with("length is")
}

fn is_no_pattern(message: &str) -> bool {
    !message.starts_with("does not match pattern")
}

struct Prober<'s> {
    root: &'s Value,
    is_read: bool,
    open_tags: &'s BTreeSet<String>,
    code: &'s [String],
    decode: Decode<'s>,
    visited: usize,
    enforced: BTreeMap<(usize, &'static str), bool>,
    /// The paths at which a rule of a part is not enforced.
    skipped: Vec<(usize, &'static str, String)>,
    units: BTreeMap<usize, Unit>,
    custom: BTreeSet<Custom>,
}

impl Prober<'_> {
    /// Probes each alternative of a value, and returns those that the type decodes.
    fn value(&mut self, slot: &Place, schema: &Described<'_>) -> Vec<Place> {
        let mut places = Vec::new();
        if slot.value().is_none() {
            return places;
        }
        self.visited += 1;
        if self.visited > MOST_VALUES {
            self.found("", Code::Unprobed);
            return places;
        }
        let alternatives = schema.forms();
        let is_union = alternatives.len() > 1;
        let only_text = alternatives
            .iter()
            .all(|one| matches!(type_of(&one.schema), Some("string" | "null")));
        for one in alternatives {
            let decoded = one
                .smallest()
                .find_map(|value| Some(((self.decode)(&slot.with(value.clone()))?, value)));
            let Some((violated, value)) = decoded else {
                self.found(&slot.path, Code::Unprobed);
                continue;
            };
            if !violated.is_empty() || !slot.violated.is_empty() {
                self.expect_valid(slot, value.clone());
            }
            let place = Place {
                violated,
                ..slot.of(one, slot.with(value.clone()))
            };
            // The custom code that the written schema reveals is not used.
            if self.is_read {
                let has_code = self.code.iter().any(|code| encloses(code, &place.path));
                for valid in limits::valid(&place.schema, &value, self.root, has_code) {
                    self.expect_valid(&place, valid);
                }
            }
            self.rules(&place, &value);
            self.unit(&place);
            self.unknown_variant(
                &place,
                only_text && (is_union || place.schema.contains_key("enum")),
            );
            places.push(place);
        }
        places
    }

    /// Returns the kind of code that rejects a value. Only violations whose message passes `counts` are considered.
    fn rejection(&self, place: &Place, value: Value, counts: fn(&str) -> bool) -> Option<Code> {
        let count = |messages: &[String]| messages.iter().filter(|message| counts(message)).count();
        match (self.decode)(&place.with(value)) {
            None => Some(Code::Deserialize),
            Some(messages) => (count(&messages) > count(&place.violated)).then_some(Code::Rule),
        }
    }

    fn expect_valid(&mut self, place: &Place, value: Value) {
        if let Some(code) = self.rejection(place, value, is_no_pattern) {
            self.found(&place.path, code);
        }
    }

    fn rules(&mut self, place: &Place, valid: &Value) {
        // A rule that the payload violates anyway would look as if it were not enforced.
        let is_clean = !place.violated.iter().any(|message| is_length(message));
        for (rule, invalid) in limits::invalid(&place.schema, valid, self.root) {
            let is_rejected = self.rejection(place, invalid, is_no_pattern).is_some();
            self.record(place, rule, is_rejected || !is_clean);
        }
        if let Some(pattern) = place.schema.get("pattern").and_then(Value::as_str) {
            let is_rejected = limits::unusual_texts().into_iter().any(|text| {
                (self.decode)(&place.with(text))
                    .is_none_or(|messages| messages.iter().any(|message| message.contains(pattern)))
            });
            self.record(place, "pattern", is_rejected);
        }
    }

    /// Finds the unit of a text's length. Each ending is longer than 1 in one more unit than the previous ending.
    fn unit(&mut self, place: &Place) {
        let schema = &place.schema;
        let limit = size(schema, "maxLength").or_else(|| size(schema, "minLength")?.checked_sub(1));
        let Some(limit) = limit.filter(|limit| (1..=LONGEST).contains(limit)) else {
            return;
        };
        let is_rejected = |ending: &str| {
            self.rejection(place, ("a".repeat(limit - 1) + ending).into(), is_length)
                .is_some()
        };
        let at_limit = is_rejected("a");
        let endings = [
            ("é", Unit::Bytes),
            ("🦀", Unit::Utf16),
            ("e\u{301}", Unit::Characters),
            ("aa", Unit::Graphemes),
        ];
        if let Some((_, unit)) = endings
            .into_iter()
            .find(|(ending, _)| is_rejected(ending) != at_limit)
        {
            let parts = parts_with(schema, "maxLength")
                .into_iter()
                .chain(parts_with(schema, "minLength"));
            self.units.extend(parts.map(|part| (part, unit)));
        }
    }

    /// Detects `#[serde(other)]`. An enum of plain names then reads any text.
    fn unknown_variant(&mut self, place: &Place, has_plain_names: bool) {
        let schema = &place.schema;
        let rule = ["enum", "const"]
            .into_iter()
            .find(|rule| schema.contains_key(*rule));
        let Some(rule) = rule.filter(|_| self.is_read && type_of(schema) == Some("string")) else {
            return;
        };
        let is_rejected = self
            .rejection(place, json!("an unknown variant"), is_no_pattern)
            .is_some();
        if has_plain_names {
            self.record(place, rule, is_rejected);
        } else if !is_rejected && !self.open_tags.contains(&place.path) {
            // A constant is the tag of the enclosing enum.
            let (enclosing, _) = split(&place.path);
            let path = if rule == "const" {
                enclosing
            } else {
                &place.path
            };
            self.found(path, Code::Deserialize);
        }
    }

    fn record(&mut self, place: &Place, rule: &'static str, is_enforced: bool) {
        for part in parts_with(&place.schema, rule) {
            *self.enforced.entry((part, rule)).or_default() |= is_enforced;
            self.skipped
                .extend((!is_enforced).then(|| (part, rule, place.path.clone())));
        }
    }

    fn found(&mut self, path: &str, kind: Code) {
        self.custom.insert(Custom {
            field: path.to_owned(),
            kind,
        });
    }
}

/// The numbers of the parts from which a normalized schema has a rule.
fn parts_with(schema: &Normalized, rule: &str) -> Vec<usize> {
    let prefix = format!("x-probe-{rule}-");
    let labels = schema
        .iter()
        .filter(|(_, value)| schema.get(rule) == Some(value));
    labels
        .filter_map(|(label, _)| label.strip_prefix(&prefix)?.parse().ok())
        .collect()
}
