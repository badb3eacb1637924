//! The schema file of a step's version, which is followed beside a payload to find the values of a type, and the fields of that version.
//!
//! All alternatives of an enum are followed at once, because only serde can choose among them. The schema test refuses a step for which
//! that is ambiguous.

use std::ptr;

use serde_json::Value;

/// The keywords whose schemas describe the same value as the schema that has them.
const COMBINATIONS: [&str; 3] = ["allOf", "anyOf", "oneOf"];

/// A parsed schema file.
#[derive(Debug)]
pub struct File {
    written: Value,
    /// Also has the aliases, and the fields and variants that were only read.
    read: Value,
}

impl File {
    /// Parses a file that the macro has embedded.
    ///
    /// # Panics
    ///
    /// If the text is not JSON, which the schema test reports first.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let written: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .expect("the schema file of a step is JSON");
        let mut read = written.clone();
        if let Some(patch) = written.get("x-outbox-reads") {
            merge(&mut read, patch);
        }
        for (pointer, note) in read["x-serde"].clone().as_object().into_iter().flatten() {
            let pointer = pointer.trim_start_matches('#');
            let aliases = note["aliases"].as_array().into_iter().flatten();
            for alias in aliases.filter_map(Value::as_str) {
                if let Some(field) = read.pointer(pointer).cloned()
                    && let Some((fields, _)) = pointer.rsplit_once('/')
                    && let Some(Value::Object(fields)) = read.pointer_mut(fields)
                {
                    fields.entry(alias).or_insert(field);
                }
            }
        }
        Self { written, read }
    }

    /// The whole payload, as the version wrote it.
    pub(crate) fn written(&self) -> Place<'_> {
        Place::new(&self.written, [&self.written])
    }

    /// The whole payload, in any form that the version read.
    pub(crate) fn read(&self) -> Place<'_> {
        Place::new(&self.read, [&self.read])
    }
}

/// Applies a merge patch, apart from its removals.
fn merge(schema: &mut Value, patch: &Value) {
    match (schema, patch) {
        (Value::Object(keywords), Value::Object(patch)) => {
            for (keyword, value) in patch.iter().filter(|(_, value)| !value.is_null()) {
                merge(keywords.entry(keyword).or_insert(Value::Null), value);
            }
        }
        (schema, patch) => schema.clone_from(patch),
    }
}

/// All schemas that can describe one value of a payload.
#[derive(Clone)]
pub(crate) struct Place<'f> {
    pub(crate) root: &'f Value,
    pub(crate) schemas: Vec<&'f Value>,
    /// The names and the definitions of the types among them.
    pub(crate) types: Vec<(&'f str, &'f Value)>,
}

impl<'f> Place<'f> {
    /// The place of a step that needs no file.
    pub(crate) fn unknown() -> Self {
        Self::new(&Value::Null, [])
    }

    pub(crate) fn new(root: &'f Value, schemas: impl IntoIterator<Item = &'f Value>) -> Self {
        let mut pending = Vec::from_iter(schemas);
        let mut place = Self {
            root,
            schemas: Vec::new(),
            types: Vec::new(),
        };
        while let Some(schema) = pending.pop() {
            if *schema == false || place.schemas.iter().any(|known| ptr::eq(*known, schema)) {
                continue;
            }
            place.schemas.push(schema);
            if let Some(title) = root["title"].as_str().filter(|_| ptr::eq(schema, root)) {
                place.types.push((title, root));
            }
            if let Some(pointer) = schema["$ref"].as_str().and_then(|to| to.strip_prefix('#'))
                && let Some(target) = root.pointer(pointer)
            {
                let name = pointer.rsplit_once('/').map(|(_, name)| (name, target));
                place.types.extend(name);
                pending.push(target);
            }
            let lists = COMBINATIONS.map(|keyword| schema[keyword].as_array());
            pending.extend(lists.into_iter().flatten().flatten());
        }
        place
    }

    pub(crate) fn is(&self, name: &str) -> bool {
        self.types.iter().any(|(own, _)| *own == name)
    }

    /// A field of an object, or else an entry of a map.
    pub(crate) fn field(&self, name: &str) -> Self {
        let schemas = self.schemas.iter().flat_map(|schema| {
            if let Some(field) = schema["properties"].get(name) {
                return vec![field];
            }
            let patterns = schema["patternProperties"].as_object().into_iter();
            let others = ["additionalProperties", "unevaluatedProperties"];
            let others = others.iter().filter_map(|keyword| schema.get(keyword));
            others
                .chain(patterns.flat_map(|all| all.values()))
                .collect()
        });
        Self::new(self.root, schemas)
    }

    /// An item of a list or a tuple.
    pub(crate) fn item(&self, at: usize) -> Self {
        let item = |schema: &&'f Value| schema["prefixItems"].get(at).or(schema.get("items"));
        Self::new(self.root, self.schemas.iter().filter_map(item))
    }

    /// Leaves out the variants whose tag an object contradicts. `text_of` returns the JSON text of a field.
    pub(crate) fn tagged<'j>(mut self, text_of: impl Fn(&str) -> Option<&'j str>) -> Self {
        self.schemas.retain(|schema| {
            let mut fields = schema["properties"].as_object().into_iter().flatten();
            fields.all(|(name, field)| {
                let tags = field.get("const").zip(text_of(name));
                tags.is_none_or(|(tag, text)| text.parse::<Value>().is_ok_and(|own| own == *tag))
            })
        });
        self
    }

    /// Whether the value is arbitrary JSON, or an object that does not list its fields.
    pub(crate) fn is_open(&self) -> bool {
        let has_empty_structs = self.root["x-outbox-code"]["empty_structs"] == true;
        let is_listed = |schema: &&Value| {
            schema.get("properties").is_some() || has_empty_structs && schema["type"] == "object"
        };
        self.schemas.iter().any(|schema| **schema == true) || !self.schemas.iter().any(is_listed)
    }
}
