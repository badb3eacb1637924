//! A schema and its notes as a graph, in which each value has its alternatives in serde's order.

use std::{
    cell::{OnceCell, RefCell},
    collections::{BTreeMap, BTreeSet, HashMap},
};

use serde::Deserialize as _;
use serde_json::{Value, json};

use super::notes::{self, Note};
use crate::schema::{
    normalize::{
        Normalized, is_closed, normalize, others, properties, property, requires, type_of, values,
    },
    paths::{canonical, identity},
    rules::UNENFORCED,
    walk,
};

/// Normalizing merges the parts of a schema, so each fact about an alternative gets a keyword of its own.
const TAGGED: &str = "x-tagged-";
const UNTAGGED: &str = "x-untagged-";
const OTHER: &str = "x-other";
const KEYS: &str = "x-keys";

/// Any further values of a message count as arbitrary JSON.
const MOST_SHAPES: usize = 20_000;

/// The index of a value's alternatives. The whole payload has index 0.
pub(super) type Shape = usize;

pub(in crate::schema) struct Shapes {
    all: Vec<Vec<Alternative>>,
    /// For each shape, the positions of its alternatives by their marks. Those without a mark are under `None`.
    marked: Vec<BTreeMap<Option<Mark>, Vec<usize>>>,
    pub(super) has_notes: bool,
    /// The variant that is omitted at each path.
    pub(super) omitted: BTreeMap<String, String>,
}

/// A field that every value of a variant has, and the text in it. A unit variant has only the text.
type Mark = (Option<String>, Option<String>);

pub(super) struct Alternative {
    /// Tells the alternative from all others of its schema.
    pub(super) id: usize,
    /// The rules for the value itself, without those for its parts.
    pub(super) rules: Normalized,
    /// The type in the rules, which every step through a payload reads.
    json_type: Option<String>,
    /// The variants that the value is in. Nested and flattened enums add one each.
    pub(super) names: BTreeSet<String>,
    /// The untagged variants among them.
    pub(super) untagged: BTreeSet<String>,
    /// Whether this name also stands for the names that its enum lacks.
    pub(super) is_other: bool,
    pub(super) is_closed: bool,
    pub(super) fields: Vec<Field>,
    pub(super) entries: Option<Entries>,
    /// The items of a tuple.
    pub(super) prefix: Vec<Shape>,
    pub(super) items: Option<Shape>,
    /// A text that matches the pattern, and the scalars that are known to satisfy or violate the rules. Both take long to find.
    pub(super) example: OnceCell<Value>,
    pub(super) verdicts: RefCell<HashMap<Value, bool>>,
}

pub(super) struct Field {
    pub(super) name: String,
    pub(super) shape: Shape,
    /// Whether every value of this alternative has the field.
    pub(super) is_required: bool,
    /// The only value of an enum's tag.
    pub(super) tag: Option<String>,
    pub(super) default: Option<Value>,
    /// Whether the field belongs to a flattened `Option` that is `None` here, because its enum is missing.
    pub(super) lacks_variant: bool,
    pub(super) note: Note,
}

/// The entries of a map.
pub(super) struct Entries {
    pub(super) shape: Shape,
    /// The Rust type of the keys, if a note has it.
    pub(super) keys: Option<String>,
    pub(super) has_pattern: bool,
    /// A valid key, if a note has one.
    pub(super) key: Option<String>,
}

impl Shapes {
    pub(in crate::schema) fn of(root: &Value) -> Self {
        let notes = notes::stored(root);
        let root = labelled(canonical(root).into_owned(), &notes);
        let mut builder = Builder {
            has_notes: notes::describe_attributes(&notes),
            alternatives: 0,
            wanted: Vec::new(),
            known: HashMap::new(),
        };
        builder.shape(&root);
        let mut all = Vec::new();
        while let Some(schema) = builder.wanted.get(all.len()) {
            let schema = if all.len() < MOST_SHAPES {
                schema
            } else {
                &Value::Bool(true)
            };
            let alternatives = normalize(schema, &root).into_iter().flat_map(by_name);
            all.push(alternatives.map(|one| builder.alternative(one)).collect());
        }
        let mut shapes = Self {
            all,
            marked: Vec::new(),
            has_notes: builder.has_notes,
            omitted: notes.get("#").cloned().unwrap_or_default().omitted,
        };
        for alternatives in &shapes.all {
            let mut marked = BTreeMap::<_, Vec<_>>::new();
            for (at, one) in alternatives.iter().enumerate() {
                let mark = shapes.mark(one).filter(|_| alternatives.len() > 2);
                marked.entry(mark).or_default().push(at);
            }
            shapes.marked.push(marked);
        }
        shapes
    }

    fn mark(&self, one: &Alternative) -> Option<Mark> {
        if let Some(name) = one.rules.get("const") {
            return (!one.is_other).then_some((None, Some(name.as_str()?.to_owned())));
        }
        let certain = one.fields.iter().filter(|field| {
            field.is_required && field.note.option.is_none() && field.note.aliases.is_empty()
        });
        let field = certain.min_by_key(|field| field.tag.is_none())?;
        let is_exact = self.get(field.shape).iter().all(|tag| !tag.is_other);
        Some((
            Some(field.name.clone()),
            field.tag.clone().filter(|_| is_exact),
        ))
    }

    /// The alternatives that may take a value, in serde's order. Trying all variants of an enum would take quadratic time.
    pub(super) fn candidates(&self, shape: Shape, value: &Value) -> Vec<&Alternative> {
        if self.all[shape].len() <= 2 {
            return self.all[shape].iter().collect();
        }
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let mut marks = BTreeSet::from([None, Some((None, text(value)))]);
        for (name, field) in value.as_object().into_iter().flatten() {
            marks.extend([None, text(field)].map(|tag| Some((Some(name.clone()), tag))));
        }
        let found = marks.iter().filter_map(|mark| self.marked[shape].get(mark));
        let found = BTreeSet::from_iter(found.flatten());
        found.into_iter().map(|at| &self.all[shape][*at]).collect()
    }

    pub(super) fn get(&self, shape: Shape) -> &[Alternative] {
        &self.all[shape]
    }

    pub(super) fn defaults(&self) -> impl Iterator<Item = &Value> {
        let fields = self.all.iter().flatten().flat_map(|one| &one.fields);
        fields.filter_map(|field| field.default.as_ref())
    }

    /// Whether the schema has a value that nothing satisfies.
    pub(in crate::schema) fn has_impossible_value(&self) -> bool {
        self.all.iter().any(Vec::is_empty)
    }

    /// Whether a field without notes may be required by a flattened `Option`, whose `required` schemars drops.
    pub(super) fn may_be_required(&self, field: &Field) -> bool {
        let is_null = |one: &Alternative| one.json_type() == Some("null");
        !self.has_notes
            && !field.is_required
            && field.default.is_none()
            && !self.get(field.shape).iter().any(is_null)
    }
}

impl Alternative {
    pub(super) fn json_type(&self) -> Option<&str> {
        self.json_type.as_deref()
    }

    pub(super) fn field(&self, name: &str) -> Option<&Field> {
        let found = self
            .fields
            .binary_search_by(|field| field.name.as_str().cmp(name));
        Some(&self.fields[found.ok()?])
    }

    pub(super) fn is_tagged(&self) -> bool {
        self.names.len() > self.untagged.len()
    }

    /// Whether this is the `None` of an `Option`, and no untagged variant.
    pub(super) fn is_none(&self) -> bool {
        self.json_type() == Some("null") && self.names.is_empty()
    }

    /// Whether this is a `serde_json::Value`.
    pub(super) fn takes_anything(&self) -> bool {
        self.json_type().is_none() && values(&self.rules).is_none() && self.fields.is_empty()
    }
}

struct Builder {
    has_notes: bool,
    alternatives: usize,
    wanted: Vec<Value>,
    known: HashMap<String, Shape>,
}

impl Builder {
    fn shape(&mut self, schema: &Value) -> Shape {
        let next = self.wanted.len();
        let shape = *self
            .known
            .entry(identity(schema).to_string())
            .or_insert(next);
        self.wanted.extend((shape == next).then(|| schema.clone()));
        shape
    }

    fn alternative(&mut self, mut schema: Normalized) -> Alternative {
        let mut fields = Vec::from_iter(properties(&schema).map(|(name, field)| {
            let note = Note::of(field);
            let has_variant = note
                .beside
                .iter()
                .any(|name| property(&schema, name).is_some());
            let is_required = requires(&schema, name) || has_variant && note.required;
            Field {
                name: name.clone(),
                shape: self.shape(field),
                is_required,
                tag: field["const"]
                    .as_str()
                    .filter(|_| is_required)
                    .map(str::to_owned),
                default: field.get("default").cloned(),
                lacks_variant: !has_variant && !note.beside.is_empty() && !note.optional_enum,
                note,
            }
        }));
        fields.sort_by(|one, other| one.name.cmp(&other.name));
        let labels = |prefix| {
            let labels = schema.keys().filter_map(|key| key.strip_prefix(prefix));
            BTreeSet::from_iter(labels.map(str::to_owned))
        };
        let untagged = labels(UNTAGGED);
        let mut names = &labels(TAGGED) | &untagged;
        let name = schema.get("const").and_then(Value::as_str);
        names.extend(name.map(str::to_owned));
        names.extend(fields.iter().filter_map(|field| field.tag.clone()));
        // Probing also marks the names of an enum whose errors a catch-all hides, so its mark counts only where no note decides.
        let is_unenforced = |rule| {
            let rules = schema.get(UNENFORCED).and_then(Value::as_array);
            rules.is_some_and(|rules| rules.iter().any(|one| one == rule))
        };
        let is_other = name.is_some()
            && (schema.get(OTHER) == schema.get("const")
                || !self.has_notes && (is_unenforced("const") || is_unenforced("enum")));
        let patterns = schema.get("patternProperties").and_then(Value::as_object);
        let patterned = patterns.and_then(|patterns| patterns.values().next());
        // With `deny_unknown_fields`, schemars omits a flattened map, which serde still writes.
        let omitted = (schema.contains_key(KEYS) && type_of(&schema) == Some("object"))
            .then_some(&Value::Bool(true));
        let entries = patterned
            .or(others(&schema))
            .or(omitted)
            .map(|entry| Entries {
                shape: self.shape(entry),
                keys: schema.get(KEYS).and_then(Value::as_str).map(str::to_owned),
                has_pattern: patterned.is_some(),
                key: Note::deserialize(schema.get(notes::KEYWORD).unwrap_or(&Value::Null))
                    .ok()
                    .and_then(|note| note.key),
            });
        let prefix = schema.get("prefixItems").and_then(Value::as_array);
        let prefix = prefix.into_iter().flatten().map(|item| self.shape(item));
        let prefix = prefix.collect();
        let items = schema.get("items").map(|item| self.shape(item));
        let is_closed = is_closed(&schema);
        schema.retain(|keyword, _| {
            !walk::NESTED.contains(&keyword.as_str()) && !walk::NAMED.contains(&keyword.as_str())
        });
        self.alternatives += 1;
        Alternative {
            id: self.alternatives,
            json_type: type_of(&schema).map(str::to_owned),
            rules: schema,
            names,
            untagged,
            is_other,
            is_closed,
            fields,
            entries,
            prefix,
            items,
            example: OnceCell::new(),
            verdicts: RefCell::default(),
        }
    }
}

/// Moves the notes to their parts, and labels the variants.
fn labelled(root: Value, notes: &notes::Notes) -> Value {
    let mut root = notes::inlined(root, notes);
    for (pointer, note) in notes {
        let Some(part) = root.pointer_mut(pointer.trim_start_matches('#')) else {
            continue;
        };

        if let (Some(content), Some(Value::Object(fields))) =
            (&note.content, part.get_mut("properties"))
        {
            fields.insert(
                content.clone(),
                json!({ "type": "null", notes::KEYWORD: note }),
            );
        }
        if let Value::Object(part) = part {
            let variant = note.variant.iter();
            part.extend(variant.map(|name| (format!("{UNTAGGED}{name}"), json!(true))));
            for (keyword, value) in [(OTHER, &note.other), (KEYS, &note.keys)] {
                part.extend(value.iter().map(|value| (keyword.to_owned(), json!(value))));
            }
        }
    }
    walk::each(&mut root, &mut |keywords| {
        for keyword in ["oneOf", "anyOf"] {
            let variants = keywords.get_mut(keyword).and_then(Value::as_array_mut);
            for variant in variants.into_iter().flatten() {
                label_tag(variant, keyword == "oneOf" || !notes.is_empty());
            }
        }
    });
    root
}

/// Labels an externally tagged variant, and the fallback of a tagged enum. Flattening opens the object around the former, so that only a
/// `oneOf` or a missing note distinguishes it from an untagged struct.
fn label_tag(variant: &mut Value, may_be_open: bool) {
    let is_wrapper = (may_be_open || variant["additionalProperties"] == false)
        && Note::of(variant).variant.is_none();
    let required = variant["required"].clone();
    let Some(Value::Object(fields)) = variant.get_mut("properties") else {
        return;
    };
    for field in fields.values_mut() {
        if field["const"].is_string() && field.get(UNENFORCED).is_some() {
            field[OTHER] = field["const"].clone();
        }
    }
    let only = fields.iter().next().filter(|(name, field)| {
        is_wrapper && fields.len() == 1 && required == json!([name]) && field.get("const").is_none()
    });
    if let Some(label) = only.map(|(name, _)| format!("{TAGGED}{name}")) {
        variant[label] = json!(true);
    }
}

/// Splits a list of values, so that each unit variant is an alternative.
fn by_name(mut schema: Normalized) -> Vec<Normalized> {
    let Some(Value::Array(values)) = schema.remove("enum") else {
        return vec![schema];
    };
    let with = |value| {
        let mut one = schema.clone();
        one.entry("const").or_insert(value);
        one
    };
    values.into_iter().map(with).collect()
}

/// The values of an integer type that is a map's key.
pub(in crate::schema) fn key_range(ty: &str) -> Option<(i128, i128)> {
    let bits = match ty.get(1..)? {
        "size" => 64,
        bits => bits
            .parse::<u32>()
            .ok()
            .filter(|bits| (8..=128).contains(bits))?,
    };
    let most = i128::MAX >> (128 - bits);
    match ty.as_bytes()[0] {
        b'i' => Some((!most, most)),
        b'u' => Some((0, most.saturating_mul(2).saturating_add(1))),
        _ => None,
    }
}

/// Whether the name of a key's type says which keys it takes.
pub(in crate::schema) fn is_key_type(ty: &str) -> bool {
    ty == "Uuid" || key_range(ty).is_some()
}
