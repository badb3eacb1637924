//! Writes shapes and contracts as the data that the runtimes interpret: object literals in TypeScript, and dataclasses in Python.

use std::{cell::RefCell, fmt::Display};

use outbox_contracts::document::excerpt;

use super::{
    Language,
    names::{Scope, pascal_case},
    pattern::Patterns,
    syntax::group,
};
use crate::{
    pattern::Pattern,
    read::{KeyPath, Publisher},
    shape::{Definitions, Object, ROOT, Shape, Tag},
};

/// A member of a record, which is omitted if it has no value.
type Member = (&'static str, Option<String>);

pub(super) struct Data<'d> {
    pub(super) language: Language,
    pub(super) scope: &'d Scope,
    pub(super) definitions: &'d Definitions,
    pub(super) patterns: &'d RefCell<Patterns>,
}

fn shown(value: Option<impl Display>) -> Option<String> {
    value.map(|value| value.to_string())
}

fn list(items: impl IntoIterator<Item = String>) -> Option<String> {
    Some(group("[", items, "]"))
}

impl Data<'_> {
    pub(super) fn contract(&self, publisher: &Publisher<'_>, is_captured: bool) -> String {
        let path = |path: &KeyPath| {
            let steps = list(path.steps.iter().map(|step| self.language.string(step)));
            self.record(
                "key-path",
                vec![("steps", steps), ("tag", self.tag(path.tag.as_ref()))],
            )
        };
        let paths = |paths: &[KeyPath]| list(paths.iter().map(path)).filter(|_| !paths.is_empty());
        let expires = publisher.terms.expires;
        let members = vec![
            ("topic", self.string(publisher.message.topic())),
            ("version", shown(Some(publisher.message.version()))),
            ("shape", self.string(&self.scope[ROOT])),
            ("key", paths(&publisher.key)),
            ("tenant", paths(&publisher.tenant)),
            ("ordered", self.flag(publisher.terms.ordered.is_some())),
            (
                self.language.pick("expiresMs", "expires_ms"),
                shown(expires.map(|expires| expires.after_ms)),
            ),
            (
                "deletes",
                self.flag(expires.is_some_and(|expires| expires.delete)),
            ),
            ("captured", self.flag(is_captured)),
        ];
        self.record("contract", members)
    }

    pub(super) fn shape(&self, shape: &Shape, path: &str) -> Result<String, String> {
        let language = self.language;
        let expected = || ("expected", self.string(&shape.expected(self.definitions)));
        let (kind, mut members) = match shape {
            Shape::Any => ("any", vec![]),
            Shape::Null => ("null", vec![]),
            Shape::Boolean => ("boolean", vec![]),
            Shape::Literal(values) => (
                "literal",
                vec![
                    (
                        "values",
                        list(values.iter().map(|value| language.literal(value))),
                    ),
                    expected(),
                ],
            ),
            Shape::Integer {
                min,
                max,
                divisors,
                nonzero,
                big,
            } => {
                let [min, max] =
                    [min, max].map(|bound| Some(format!("{bound}{}", language.pick("n", ""))));
                (
                    "integer",
                    vec![
                        ("min", min),
                        ("max", max),
                        ("divisors", self.strings(divisors)),
                        ("nonzero", self.flag(*nonzero)),
                        ("big", self.flag(language.pick(*big, false))),
                    ],
                )
            }
            Shape::Float {
                min,
                max,
                single,
                divisors,
                rounds,
            } => {
                let [min, max] = [min, max].map(|bound| bound.map(|bound| format!("{bound:?}")));
                (
                    "float",
                    vec![
                        ("min", min),
                        ("max", max),
                        ("single", self.flag(*single)),
                        ("rounds", self.flag(*rounds)),
                        ("divisors", self.strings(divisors)),
                    ],
                )
            }
            Shape::Text {
                size,
                unit,
                patterns,
                uuid,
                taken,
            } => {
                let mut rules = Vec::new();
                for rule in patterns {
                    let regex = self.regex(rule, path)?;
                    rules.push(self.record(
                        "pattern",
                        vec![
                            ("reason", self.string(&rule.reason)),
                            ("regex", Some(regex)),
                        ],
                    ));
                }
                let unit = size.min.or(size.max).and(self.string(&unit.to_string()));
                let rules = list(rules).filter(|_| !patterns.is_empty());
                (
                    "text",
                    vec![
                        ("min", shown(size.min)),
                        ("max", shown(size.max)),
                        ("unit", unit),
                        ("taken", taken.as_ref().and_then(|tags| self.strings(tags))),
                        ("uuid", self.flag(*uuid)),
                        ("patterns", rules),
                    ],
                )
            }
            Shape::List {
                prefix,
                item,
                size,
                unique,
            } => {
                let item = Some(self.shape(item, path)?);
                (
                    "list",
                    vec![
                        (
                            "prefix",
                            self.shapes(prefix, path)?.filter(|_| !prefix.is_empty()),
                        ),
                        ("item", item),
                        ("min", shown(size.min)),
                        ("max", shown(size.max)),
                        ("unique", self.flag(*unique)),
                    ],
                )
            }
            Shape::Tuple(items) => ("tuple", vec![("items", self.shapes(items, path)?)]),
            Shape::Object(object) => ("object", self.object(object, path)?),
            Shape::Union(shapes) => match &shapes[..] {
                [shape, Shape::Null] => {
                    return Ok(group(
                        language.pick("nullable(", "_Nullable("),
                        [self.shape(shape, path)?],
                        ")",
                    ));
                }
                _ => (
                    "union",
                    vec![("of", self.shapes(shapes, path)?), expected()],
                ),
            },
            Shape::Unpublished(shape) => (
                "unpublished",
                vec![("shape", Some(self.shape(shape, path)?))],
            ),
            Shape::Reference(name) => ("reference", vec![("name", self.string(&self.scope[name]))]),
        };
        members.insert(0, ("kind", language.pick(self.string(kind), None)));
        Ok(self.record(kind, members))
    }

    fn shapes(&self, shapes: &[Shape], path: &str) -> Result<Option<String>, String> {
        shapes
            .iter()
            .map(|shape| self.shape(shape, path))
            .collect::<Result<Vec<_>, _>>()
            .map(list)
    }

    fn object(&self, object: &Object, path: &str) -> Result<Vec<Member>, String> {
        let mut fields = Vec::new();
        for field in &object.fields {
            let mut default = field.default.clone();
            default
                .iter_mut()
                .for_each(serde_json::Value::sort_all_objects);
            let members = vec![
                ("name", self.string(&field.name)),
                (
                    "shape",
                    Some(self.shape(&field.shape, &excerpt(&format!("{path}.{}", field.name)))?),
                ),
                ("optional", self.flag(field.optional && default.is_none())),
                (
                    "written",
                    self.flag(field.optional && field.written && default.is_none()),
                ),
                (
                    "default",
                    default.and_then(|default| self.string(&default.to_string())),
                ),
                ("requires", self.strings(&field.requires)),
            ];
            fields.push(self.record("field", members));
        }
        let mut patterns = Vec::new();
        for (pattern, shape) in &object.patterns {
            let members = vec![
                ("regex", Some(self.regex(pattern, path)?)),
                ("shape", Some(self.shape(shape, path)?)),
            ];
            patterns.push(self.record("matching", members));
        }
        let [names, rest] = [&object.names, &object.rest].map(|shape| {
            shape
                .as_ref()
                .map(|shape| self.shape(shape, path))
                .transpose()
        });
        Ok(vec![
            ("tag", self.tag(object.tag.as_ref())),
            ("fields", list(fields)),
            ("names", names?),
            (
                "patterns",
                list(patterns).filter(|_| !object.patterns.is_empty()),
            ),
            ("rest", rest?),
            ("closed", self.flag(object.closed)),
            ("min", shown(object.size.min)),
            ("max", shown(object.size.max)),
        ])
    }

    fn regex(&self, pattern: &Pattern, path: &str) -> Result<String, String> {
        let expression = self
            .patterns
            .borrow_mut()
            .expression(self.language, &pattern.source);
        expression.ok_or_else(|| format!("the pattern of `{path}` has an assertion that only Rust knows; use `^`, `$` or `\\b`"))
    }

    fn strings(&self, texts: &[String]) -> Option<String> {
        list(texts.iter().map(|text| self.language.string(text))).filter(|_| !texts.is_empty())
    }

    fn tag(&self, tag: Option<&Tag>) -> Option<String> {
        let Tag { field, value } = tag?;
        Some(self.record(
            "tag",
            vec![
                ("field", self.string(field)),
                ("value", value.as_ref().and_then(|value| self.string(value))),
            ],
        ))
    }

    fn record(&self, class: &str, members: Vec<Member>) -> String {
        let equals = self.language.pick(": ", "=");
        let members = members
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name}{equals}{}", value?)));
        match self.language {
            Language::TypeScript => group("{ ", members, " }"),
            Language::Python => group(&format!("_{}(", pascal_case(class)), members, ")"),
        }
    }

    fn string(&self, text: &str) -> Option<String> {
        Some(self.language.string(text))
    }

    fn flag(&self, is_set: bool) -> Option<String> {
        is_set.then(|| self.language.literal(&true.into()))
    }
}
