//! The shapes of objects and maps.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use outbox_contracts::document::{OPEN, excerpt, is_misspelling};
use serde_json::{Value, json};

use super::{
    alternatives::{Parts, words},
    array::Remainder,
    compile::{Compiler, Satisfiable, description},
    numbers,
};
use crate::{
    pattern::Pattern,
    shape::{Definitions, Field, Object, Shape},
    validate::validate,
};

const PATTERNS: &str = "patternProperties";
static STRING: LazyLock<Value> = LazyLock::new(|| json!({ "type": "string" }));

/// What the parts say about one field.
#[derive(Default)]
struct Declared<'r> {
    schemas: Vec<&'r Value>,
    is_required: bool,
    requires: Vec<String>,
}

/// The rules for members that do not go by an exact name.
struct Unnamed<'p, 'r> {
    patterns: Vec<(Arc<Pattern>, &'r Value)>,
    remainders: Vec<Remainder<'p, 'r>>,
    /// Whether a rule that is not enforced describes members, which must then be kept.
    is_incomplete: bool,
}

impl Remainder<'_, '_> {
    fn excepts(&self, keyword: &str, name: &str) -> bool {
        self.owners.iter().any(|owner| {
            owner
                .get(keyword)
                .is_some_and(|members| members.get(name).is_some())
        })
    }
}

impl<'r> Unnamed<'_, 'r> {
    fn schemas_of(&self, name: &str) -> Vec<&'r Value> {
        let matching = Vec::from_iter(
            self.patterns
                .iter()
                .filter(|(pattern, _)| pattern.is_match(name)),
        );
        let remainders = self.remainders.iter().filter(|rest| {
            !rest.excepts("properties", name)
                && !matching
                    .iter()
                    .any(|(pattern, _)| rest.excepts(PATTERNS, &pattern.source))
        });
        matching
            .iter()
            .map(|(_, schema)| *schema)
            .chain(remainders.map(|rest| rest.schema))
            .collect()
    }

    /// The steps that looking up one name takes.
    fn cost(&self) -> usize {
        (1 + self.patterns.len())
            * (1 + self
                .remainders
                .iter()
                .map(|rest| rest.owners.len())
                .sum::<usize>())
            / 4
    }
}

impl<'r> Compiler<'r> {
    pub(super) fn object(&mut self, parts: &Parts<'r>, path: &str) -> Satisfiable {
        let declared = self.declared(parts, path);
        let unnamed = self.unnamed(parts, path);
        let is_map = declared.values().all(|field| field.schemas.is_empty());
        let others = &format!("{path}.*");
        // With a second schema, references are expanded, so the shape can be used at once.
        let names = Vec::from_iter([&*STRING].into_iter().chain(parts.all("propertyNames")));
        let mut object = Object {
            names: (names.len() > 1).then(|| Box::new(self.expanded(&names, others))),
            ..Object::default()
        };
        self.review_names(parts, &object, path);
        for (name, mut field) in declared {
            if !self.spend(1 + unnamed.cost(), path) {
                break;
            }
            field.schemas.extend(unnamed.schemas_of(name));
            field.schemas.extend(self.opening(parts, Some(name), path));
            if let Some(names) = &object.names
                && validate(names, &Definitions::new(), &Value::from(name).to_string()).is_err()
            {
                field.schemas.push(&Value::Bool(false));
            }
            object.fields.push(self.field(name, field, path));
        }
        // Constants are checked first, so that the wrong variants of a union fail before their children are checked.
        object.fields.sort_by_key(
            |field| !matches!(&field.shape, Shape::Literal(values) if values.len() == 1),
        );

        let opening = self.opening(parts, None, path);
        for (pattern, schema) in &unnamed.patterns {
            if !self.spend(unnamed.remainders.len(), path) {
                break;
            }
            let mut schemas = vec![*schema];
            schemas.extend(opening);
            for rest in unnamed
                .remainders
                .iter()
                .filter(|rest| !rest.excepts(PATTERNS, &pattern.source))
            {
                if rest
                    .owners
                    .iter()
                    .any(|owner| owner.get(PATTERNS).is_some())
                {
                    self.unchecked(
                        "`additionalProperties`",
                        path,
                        ", for names that match a pattern of another schema",
                    )
                } else {
                    schemas.push(rest.schema)
                }
            }
            object
                .patterns
                .push((Arc::clone(pattern), self.shape(&schemas, others)));
        }
        if is_map || unnamed.is_incomplete || !unnamed.remainders.is_empty() {
            let rest = self.shape(
                &Vec::from_iter(
                    unnamed
                        .remainders
                        .iter()
                        .map(|rest| rest.schema)
                        .chain(opening),
                ),
                others,
            );
            object.is_rest_implied = !object.patterns.is_empty()
                && !unnamed.is_incomplete
                && unnamed.remainders.is_empty();
            object.closed = rest.is_never();
            object.rest = (!object.closed).then(|| Box::new(rest));
        }
        object.size = numbers::size(parts, ["minProperties", "maxProperties"])?;
        if object.size.max.is_some() && object.fields.iter().any(|field| field.default.is_some()) {
            self.error(
                path,
                "a field's `default` could exceed `maxProperties`; remove one of them",
            );
        }
        match object
            .fields
            .iter()
            .find(|field| !field.optional && field.shape.is_never())
        {
            Some(field) => Err(format!(
                "`required` lists `{}`, which its other rules forbid; declare the field beside each `additionalProperties`, with one type",
                excerpt(&field.name)
            )),
            None => Ok(Shape::Object(object)),
        }
    }

    fn field(
        &mut self,
        name: &str,
        Declared {
            schemas,
            is_required,
            requires,
        }: Declared<'r>,
        path: &str,
    ) -> Field {
        let shape = self.shape(&schemas, &format!("{path}.{name}"));
        let description = description(&schemas);
        let default = schemas
            .iter()
            .find_map(|schema| schema.get("default"))
            .filter(|_| !is_required && !shape.is_never());
        if let Some(default) = default {
            self.review_default(default, &schemas, &format!("{path}.{name}"));
        }
        self.spend_on(&format!("{name}{description}{default:?}{requires:?}"), path);
        Field {
            name: name.to_owned(),
            description,
            shape,
            optional: !is_required,
            written: is_required,
            default: default.cloned(),
            requires,
        }
    }

    fn declared(&mut self, parts: &Parts<'r>, path: &str) -> BTreeMap<&'r str, Declared<'r>> {
        let mut fields = BTreeMap::<&str, Declared<'_>>::new();
        for part in &parts.0 {
            for (name, schema) in part.members("properties") {
                fields.entry(name).or_default().schemas.push(schema);
            }
            for (name, others) in part.members("dependentRequired") {
                for other in words(others) {
                    fields.entry(other).or_default();
                    fields
                        .entry(name)
                        .or_default()
                        .requires
                        .push(other.to_owned());
                }
            }
        }
        for name in parts.all("required").flat_map(words) {
            fields.entry(name).or_default().is_required = true;
        }
        // Each search reads all names, so only a few are made.
        for (name, _) in fields
            .iter()
            .filter(|(_, field)| field.is_required && field.schemas.is_empty())
            .take(16)
        {
            if let Some((other, _)) = fields
                .iter()
                .find(|(other, field)| !field.is_required && is_misspelling(name, other))
            {
                let [name, other] = [name, other].map(|name| excerpt(name));
                self.error(path, &format!("`required` lists `{name}`, which is not in `properties`; write `{other}`, or declare the field"));
            }
        }
        fields
    }

    fn unnamed<'p>(&mut self, parts: &'p Parts<'r>, path: &str) -> Unnamed<'p, 'r> {
        let mut unnamed = Unnamed {
            patterns: Vec::new(),
            remainders: self.remainders(
                parts,
                ["additionalProperties", "unevaluatedProperties"],
                path,
            ),
            is_incomplete: parts
                .0
                .iter()
                .any(|part| part.is_conditional() || part.get(OPEN).is_some()),
        };
        for (source, schema) in parts.0.iter().flat_map(|part| part.members(PATTERNS)) {
            match self.pattern(source, path) {
                Some(pattern) => unnamed.patterns.push((pattern, schema)),
                None => {
                    self.unchecked("the undeclared members", path, "");
                    unnamed
                        .remainders
                        .retain(|rest| !rest.excepts(PATTERNS, source));
                    unnamed.is_incomplete = true;
                }
            }
        }
        unnamed
    }
}
