//! Finds custom code in the nested types of a message, by watching which code asks the deserializer for each value.
//!
//! Probing finds only code that rejects one of its values. The names of serde's seed and visitor types show more: a type is *plain* if a
//! derived visitor builds that very type. Rust does not guarantee these names, so anything unfamiliar counts as not plain.

mod deserializer;

use std::{cell::RefCell, collections::BTreeSet};

use serde_json::Value;

pub use self::deserializer::Tracer;
use super::{Code, Custom, Fields, Schema, compatibility::below};

/// The crates for whose types schemars has schemas of its own. Probing covers their differences from those schemas.
const LIBRARIES: [&str; 19] = [
    "alloc",
    "arrayvec",
    "bigdecimal",
    "bytes",
    "chrono",
    "core",
    "either",
    "indexmap",
    "jiff",
    "rust_decimal",
    "semver",
    "serde",
    "serde_core",
    "serde_json",
    "smallvec",
    "smol_str",
    "std",
    "url",
    "uuid",
];

/// The observations from decoding any number of payloads with one message type.
#[derive(Debug, Default)]
pub struct Trace {
    /// The paths at which code that is not derived reads a value.
    custom: RefCell<BTreeSet<String>>,
    /// The paths of the fields that structs accept, including aliases.
    fields: RefCell<BTreeSet<String>>,
    uninspected: RefCell<BTreeSet<(String, String)>>,
}

impl Trace {
    /// Returns a deserializer for a payload, which records its use here.
    #[must_use]
    pub fn of<'t>(&'t self, payload: &'t Value) -> Tracer<'t> {
        Tracer::new(self, payload)
    }

    /// Adds the custom code and the aliases to the terms of a schema. Returns the path and the name of each type that may hide more.
    pub fn apply(self, schema: &mut Schema) -> BTreeSet<(String, String)> {
        let declared = Fields::of(&schema.reads);
        let aliases = self
            .fields
            .into_inner()
            .into_iter()
            .filter(|path| !declared.declares(path));
        let found = self.custom.into_inner().into_iter().chain(aliases);
        schema
            .terms
            .get_or_insert_default()
            .add(found.map(|field| Custom {
                field,
                kind: Code::Deserialize,
            }));
        self.uninspected.into_inner()
    }

    fn accepts(&self, path: &str, fields: &[&str]) {
        self.fields
            .borrow_mut()
            .extend(fields.iter().map(|field| below(path, field)));
    }

    /// Records that the type `wanted` is read by `visitor`, which builds the type `built`. `shows_fields` is false for the calls with
    /// which derived code buffers a value.
    fn visits(&self, path: &str, mut wanted: &str, visitor: &str, built: &str, shows_fields: bool) {
        // Types such as `Box` pass the deserializer on to their argument.
        while is_library(wanted) && wanted != built && !argument(wanted).is_empty() {
            wanted = argument(wanted);
        }
        // The macro has seen the message's own attributes.
        if path.is_empty() || is_library(wanted) || is_identifier(wanted) {
            return;
        }
        let is_derived = visitor.contains("Deserialize")
            && visitor.contains(" for ")
            && visitor.contains("::__Visitor");
        if wanted.contains("::__DeserializeWith") || wanted == built && !is_derived {
            self.custom.borrow_mut().insert(path.to_owned());
        } else if wanted != built || !shows_fields {
            // `transparent` looks the same as `try_from`, or as a hand-written impl that reads another type first.
            let name = wanted
                .split('<')
                .next()
                .and_then(|path| path.rsplit("::").next());
            self.uninspected
                .borrow_mut()
                .insert((path.to_owned(), name.unwrap_or(wanted).to_owned()));
        }
    }
}

/// Whether the outermost type is built into the language, or comes from one of the [`LIBRARIES`].
fn is_library(name: &str) -> bool {
    name.starts_with(['(', '['])
        || name
            .trim_start_matches('<')
            .split_once("::")
            .is_none_or(|(first, _)| LIBRARIES.contains(&first))
}

/// Whether the type is serde's enum of the names of fields or variants.
fn is_identifier(name: &str) -> bool {
    name.contains("::__Field")
}

/// The type argument of a generic type, or an empty string.
fn argument(name: &str) -> &str {
    let arguments = name
        .split_once('<')
        .and_then(|(_, rest)| rest.strip_suffix('>'));
    arguments
        .filter(|_| !name.starts_with(['(', '[']))
        .unwrap_or_default()
        .trim_start_matches("'_, ")
}
