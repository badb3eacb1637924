//! The keywords of the canonical form: the value that each takes, and the types that it restricts.

use serde_json::{Map, Value};

use super::{drafts, excerpt};
use crate::size;

/// The keywords of the canonical form that restrict no value.
pub const ANNOTATIONS: &[&str] = &[
    "$comment",
    "$defs",
    "$schema",
    "contentEncoding",
    "contentMediaType",
    "default",
    "deprecated",
    "description",
    "example",
    "examples",
    "readOnly",
    "title",
    "writeOnly",
];

/// The rules that generated code and the relay list instead of enforcing. They do enforce `"not": {"const": 0}` on an integer.
pub const UNCHECKED: &[&str] = &[
    "$dynamicRef",
    "contains",
    "dependentSchemas",
    "else",
    "if",
    "maxContains",
    "minContains",
    "not",
    "then",
];

const TYPES: &[&str] = &[
    "array", "boolean", "integer", "null", "number", "object", "string",
];
const ARRAY: &[&str] = &["array"];
const NUMBER: &[&str] = &["integer", "number"];
const OBJECT: &[&str] = &["object"];
const STRING: &[&str] = &["string"];

#[derive(Clone, Copy)]
pub(super) enum Takes {
    Anything,
    Count,
    Flag,
    List,
    Names,
    NamesByName,
    Number,
    Positive,
    Schema,
    Schemas,
    SchemasByName,
    Text,
    Types,
    Unit,
}

const RULES: &[(&[&str], Takes, &[&str])] = &[
    (&["type"], Takes::Types, TYPES),
    (&["$ref", "$dynamicRef"], Takes::Text, TYPES),
    (&["allOf", "anyOf", "oneOf"], Takes::Schemas, TYPES),
    (&["not", "if", "then", "else"], Takes::Schema, TYPES),
    (&["enum"], Takes::List, TYPES),
    (&["const"], Takes::Anything, TYPES),
    (&["format"], Takes::Text, &["integer", "number", "string"]),
    (&["minimum", "maximum"], Takes::Number, NUMBER),
    (
        &["exclusiveMinimum", "exclusiveMaximum"],
        Takes::Number,
        NUMBER,
    ),
    (&["multipleOf"], Takes::Positive, NUMBER),
    (&["minLength", "maxLength"], Takes::Count, STRING),
    (&["pattern"], Takes::Text, STRING),
    (&["x-outbox-length-unit"], Takes::Unit, STRING),
    (
        &["items", "unevaluatedItems", "contains"],
        Takes::Schema,
        ARRAY,
    ),
    (&["prefixItems"], Takes::Schemas, ARRAY),
    (&["minItems", "maxItems"], Takes::Count, ARRAY),
    (&["minContains", "maxContains"], Takes::Count, ARRAY),
    (&["uniqueItems"], Takes::Flag, ARRAY),
    (
        &["properties", "patternProperties", "dependentSchemas"],
        Takes::SchemasByName,
        OBJECT,
    ),
    (
        &["additionalProperties", "unevaluatedProperties"],
        Takes::Schema,
        OBJECT,
    ),
    (&["propertyNames"], Takes::Schema, OBJECT),
    (&["required"], Takes::Names, OBJECT),
    (&["dependentRequired"], Takes::NamesByName, OBJECT),
    (&["minProperties", "maxProperties"], Takes::Count, OBJECT),
];

/// Whether a keyword of the canonical form restricts a value.
#[must_use]
pub fn is_rule(keyword: &str) -> bool {
    takes(keyword).is_some()
}

/// The types whose values a rule restricts.
#[must_use]
pub fn types_of_rule(keyword: &str) -> Option<&'static [&'static str]> {
    RULES
        .iter()
        .find(|(names, ..)| names.contains(&keyword))
        .map(|(.., types)| *types)
}

/// The schemas directly within a canonical schema, each with its path. Definitions are not among them.
pub fn children(keywords: &Map<String, Value>) -> impl Iterator<Item = (String, &Value)> {
    keywords
        .iter()
        .flat_map(|(keyword, value)| schemas_in(keyword, takes(keyword), value))
}

/// The size of a schema without its inner schemas and its definitions.
pub(crate) fn own_size(schema: &Value) -> usize {
    let Value::Object(keywords) = schema else {
        return size::of(schema);
    };
    let sizes = keywords.iter().map(|(keyword, value)| {
        let inner = match (drafts::takes(keyword), value) {
            _ if keyword == "$defs" || keyword == "definitions" => 0,
            (Some(Takes::SchemasByName), Value::Object(named)) => {
                let lists = named.values().filter(|part| part.is_array()).map(size::of);
                named
                    .keys()
                    .map(|name| size::of_string(name))
                    .chain(lists)
                    .sum()
            }
            (Some(Takes::Schema | Takes::Schemas), _) => 0,
            _ => size::of(value),
        };
        size::of_string(keyword) + inner
    });
    size::CONTAINER + sizes.sum::<usize>()
}

/// Whether two words differ only in case and separators, or in one letter or one swap. Short words do so by chance.
#[must_use]
pub fn is_misspelling(word: &str, of: &str) -> bool {
    let [word, of] = [word, of].map(|text| {
        let letters = text.bytes().filter(|byte| !b"$-_ ".contains(byte));
        Vec::from_iter(letters.map(|byte| byte.to_ascii_lowercase()))
    });
    let same = word.iter().zip(&of).take_while(|(a, b)| a == b).count();
    match (&word[same..], &of[same..]) {
        ([], []) => true,
        _ if of.len() < 4 => false,
        ([a, b, rest @ ..], [c, d, other @ ..]) if (a, b, rest) == (d, c, other) => true,
        (word, of) => [(0, 1), (1, 0), (1, 1)]
            .iter()
            .any(|&(a, b)| word.get(a..) == of.get(b..)),
    }
}

/// The rule that an unknown keyword was probably meant to be.
pub(super) fn intended(keyword: &str) -> Option<&'static str> {
    let mut rules = RULES.iter().flat_map(|(names, ..)| *names).copied();
    rules.find(|rule| !UNCHECKED.contains(rule) && is_misspelling(keyword, rule))
}

pub(super) fn takes(keyword: &str) -> Option<Takes> {
    RULES
        .iter()
        .find(|(names, ..)| names.contains(&keyword))
        .map(|(_, takes, _)| *takes)
}

/// Whether the schemas of a keyword describe the value itself, and not its members or items.
pub(super) fn applies_in_place(keyword: &str) -> bool {
    keyword == "dependentSchemas" || types_of_rule(keyword) == Some(TYPES)
}

pub(super) fn schemas_in<'s>(
    keyword: &str,
    takes: Option<Takes>,
    value: &'s Value,
) -> Vec<(String, &'s Value)> {
    match (takes, value) {
        (Some(Takes::SchemasByName), Value::Object(parts)) => parts
            .iter()
            .map(|(name, part)| (format!("{keyword}/{name}"), part))
            .collect(),
        (Some(Takes::Schema | Takes::Schemas), Value::Array(parts)) => (0..)
            .zip(parts)
            .map(|(n, part)| (format!("{keyword}/{n}"), part))
            .collect(),
        (Some(Takes::Schema), part) => vec![(keyword.to_owned(), part)],
        _ => Vec::new(),
    }
}

impl Takes {
    /// Checks the kind of a keyword's value, but not the schemas within it.
    pub(super) fn check(self, keyword: &str, value: &Value) -> Result<(), String> {
        let is_in = |names: &[&str], value: &Value| names.iter().any(|name| value == name);
        let are_names = |value: &Value| {
            value
                .as_array()
                .is_some_and(|names| names.iter().all(Value::is_string))
        };
        let number = value.as_f64();
        let (is_valid, expected) = match self {
            Self::Anything | Self::Schema => return Ok(()),
            Self::Count => (
                number.is_some_and(|n| n >= 0.0 && n.fract() == 0.0),
                "a whole number that is not negative",
            ),
            Self::Flag => (value.is_boolean(), "true or false"),
            Self::List | Self::Schemas => (value.is_array(), "a list"),
            Self::Names => (
                are_names(value),
                "a list of field names, next to `properties`",
            ),
            Self::NamesByName => (
                value
                    .as_object()
                    .is_some_and(|lists| lists.values().all(are_names)),
                "an object with lists of field names",
            ),
            Self::Number => (number.is_some(), "a number"),
            Self::Positive => (number > Some(0.0), "a number greater than zero"),
            Self::SchemasByName => (value.is_object(), "an object"),
            Self::Text => (value.is_string(), "a string"),
            Self::Types => (
                match value {
                    Value::Array(names) => {
                        !names.is_empty() && names.iter().all(|name| is_in(TYPES, name))
                    }
                    name => is_in(TYPES, name),
                },
                "one or several of array, boolean, integer, null, number, object and string",
            ),
            Self::Unit => (
                is_in(&["characters", "bytes", "utf16-units", "graphemes"], value),
                "`characters`, `bytes`, `utf16-units` or `graphemes`",
            ),
        };
        is_valid.then_some(()).ok_or_else(|| {
            format!(
                "the value of `{keyword}` must be {expected}, found {}",
                excerpt(&value.to_string())
            )
        })
    }
}
