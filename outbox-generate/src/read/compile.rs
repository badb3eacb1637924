//! Reduces a JSON Schema to shapes.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    keywords::{self, Keywords, words},
    path_of, place, scalars,
};
use crate::{
    shape::{Definition, Definitions, Field, Object, ROOT, Shape, Tag},
    validate::validate,
};

/// Limits on the work for one file. Nested alternatives multiply, and a reference with further keywords is expanded in place.
const MOST_STEPS: usize = 50_000;
const DEEPEST: usize = 64;
const ENDLESS: &str = "it refers to itself without end, or has too many alternatives; simplify its `$ref`, `anyOf` and `oneOf`";

#[derive(Debug, Default)]
pub(super) struct Compiled {
    pub(super) definitions: Definitions,
    pub(super) unchecked: BTreeSet<String>,
    /// The places whose length is in graphemes.
    pub(super) graphemes: BTreeSet<String>,
}

pub(super) fn compile(root: &Value) -> Result<Compiled, String> {
    let mut compiler = Compiler {
        root,
        compiled: Compiled::default(),
        wanted: vec![(ROOT.to_owned(), root)],
        steps: 0,
    };
    while let Some((name, schema)) = compiler.wanted.pop() {
        if !compiler.compiled.definitions.contains_key(&name) {
            let shape = compiler.shape(schema, path_of(&name), 0)?;
            compiler.compiled.definitions.insert(
                name,
                Definition {
                    description: description(schema),
                    shape,
                },
            );
        }
    }
    let definitions = &compiler.compiled.definitions;
    for (name, definition) in definitions {
        if !ends(&definition.shape, definitions, 0, &mut 0) {
            return Err(format!("{}: {ENDLESS}", place(path_of(name))));
        }
    }
    let definitions = definitions.clone();
    for definition in compiler.compiled.definitions.values_mut() {
        require_without_default(&mut definition.shape, &definitions);
    }
    tag_referenced_variants(&mut compiler.compiled.definitions);
    Ok(compiler.compiled)
}

/// Hand-written unions usually name their variants by `$ref`. Without tags, every error would describe the first variant.
fn tag_referenced_variants(definitions: &mut Definitions) {
    let mut pending = Vec::from_iter(definitions.values().map(|definition| &definition.shape));
    let mut variants = BTreeSet::new();
    while let Some(shape) = pending.pop() {
        pending.extend(shape.children());
        if let Shape::Union(shapes) = shape
            && has_variants(shapes)
        {
            variants.extend(shapes.iter().filter_map(|shape| match shape {
                Shape::Reference(name) => Some(name.clone()),
                _ => None,
            }));
        }
    }
    for (name, definition) in definitions {
        if let Shape::Object(object) = &mut definition.shape
            && variants.contains(name)
        {
            object.tag = tag(object).filter(|tag| tag.value.is_some());
        }
    }
}

/// Whether a union is more than a nullable value.
fn has_variants(shapes: &[Shape]) -> bool {
    shapes
        .iter()
        .filter(|shape| !matches!(shape, Shape::Null))
        .count()
        > 1
}

/// garde also applies its rules to a default, so a field whose default breaks them can't be omitted.
fn require_without_default(shape: &mut Shape, definitions: &Definitions) {
    let children: Vec<&mut Shape> = match shape {
        Shape::List { item, .. } => vec![item],
        Shape::Tuple(shapes) | Shape::Union(shapes) => shapes.iter_mut().collect(),
        Shape::Object(Object { fields, rest, .. }) => {
            for field in &mut *fields {
                let invalid = field.default.take_if(|default| {
                    validate(&field.shape, definitions, &default.to_string()).is_err()
                });
                field.optional &= invalid.is_none();
            }
            fields
                .iter_mut()
                .map(|field| &mut field.shape)
                .chain(rest.iter_mut().map(|rest| &mut rest[1]))
                .collect()
        }
        _ => Vec::new(),
    };
    children
        .into_iter()
        .for_each(|child| require_without_default(child, definitions));
}

/// Whether following references and unions reaches other shapes soon enough for a validator's stack.
fn ends(shape: &Shape, definitions: &Definitions, depth: usize, steps: &mut usize) -> bool {
    *steps += 1;
    match shape {
        _ if depth > 16 || *steps > MOST_STEPS => false,
        Shape::Reference(name) => ends(&definitions[name].shape, definitions, depth + 1, steps),
        Shape::Union(shapes) => shapes
            .iter()
            .all(|shape| ends(shape, definitions, depth + 1, steps)),
        _ => true,
    }
}

fn description(schema: &Value) -> String {
    schema["description"]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

struct Compiler<'r> {
    root: &'r Value,
    compiled: Compiled,
    /// The definitions that references have named.
    wanted: Vec<(String, &'r Value)>,
    steps: usize,
}

impl Compiler<'_> {
    fn shape(&mut self, schema: &Value, path: &str, depth: usize) -> Result<Shape, String> {
        let mut shapes = self.alternatives(Keywords::new(), vec![schema.clone()], path, depth)?;
        if shapes.len() <= 1 {
            return shapes.pop().ok_or_else(|| {
                format!(
                    "{}: no value is valid; check its `type`, `enum` and `const`",
                    place(path)
                )
            });
        }
        if has_variants(&shapes) {
            for shape in &mut shapes {
                if let Shape::Object(object) = shape {
                    object.tag = tag(object);
                }
            }
        }
        Ok(Shape::Union(shapes))
    }

    /// The shapes of the values that satisfy `merged` and all schemas in `pending`.
    fn alternatives(
        &mut self,
        mut merged: Keywords,
        mut pending: Vec<Value>,
        path: &str,
        depth: usize,
    ) -> Result<Vec<Shape>, String> {
        let here = |what: String| format!("{}: {what}", place(path));
        while let Some(schema) = pending.pop() {
            self.steps += 1;
            if self.steps > MOST_STEPS || depth > DEEPEST {
                return Err(here(ENDLESS.to_owned()));
            }
            let mut own = keywords::enforced(&schema).map_err(here)?;
            if let Some(Value::String(name)) = own.remove("$ref") {
                let target = name
                    .strip_prefix('#')
                    .and_then(|pointer| self.root.pointer(&percent_decoded(pointer)));
                let target = target.ok_or_else(|| here(format!("`{name}` is not in this file; define it in `$defs`, and refer to `#/$defs/NAME`")))?;
                if own.is_empty() && merged.is_empty() && pending.is_empty() {
                    self.wanted.push((name.clone(), target));
                    return Ok(vec![Shape::Reference(name)]);
                }
                pending.push(target.clone());
            }
            if let Some(Value::Array(parts)) = own.remove("allOf") {
                pending.extend(parts);
            }
            let choice = own.remove("anyOf").or_else(|| own.remove("oneOf"));
            pending.extend(own.remove("oneOf").map(|parts| json!({ "oneOf": parts })));
            keywords::merge(&mut merged, own).map_err(here)?;
            if let Some(Value::Array(parts)) = choice {
                let mut shapes = Vec::new();
                for part in parts {
                    let pending = pending.iter().cloned().chain([part]).collect();
                    shapes.extend(self.alternatives(merged.clone(), pending, path, depth + 1)?);
                }
                return Ok(shapes);
            }
        }
        if merged.is_empty() {
            return Ok(vec![Shape::Any]);
        }
        let schema = Value::Object(merged);
        let mut shapes = Vec::new();
        for name in words(&schema["type"]) {
            shapes.push(match name {
                "null" => Shape::Null,
                "boolean" => Shape::Boolean,
                "integer" => scalars::integer(&schema).map_err(here)?,
                "number" => scalars::float(&schema).map_err(here)?,
                "string" => scalars::text(&schema, path, &mut self.compiled).map_err(here)?,
                "array" => self.array(&schema, path, depth + 1)?,
                _ => self.object(&schema, path, depth + 1)?,
            });
        }
        if schema.get("const").or(schema.get("enum")).is_some() {
            return scalars::literals(&schema, shapes).map_err(here);
        }
        match schema.get("type") {
            Some(_) => Ok(shapes),
            None => Err(here("it has rules but no `type`; add one".to_owned())),
        }
    }

    fn array(&mut self, schema: &Value, path: &str, depth: usize) -> Result<Shape, String> {
        let size =
            scalars::size(schema, "Items").map_err(|what| format!("{}: {what}", place(path)))?;
        let Some(items) = schema["prefixItems"].as_array() else {
            let item = self.shape(
                schema.get("items").unwrap_or(&Value::Bool(true)),
                &format!("{path}[]"),
                depth,
            )?;
            return Ok(Shape::List {
                item: Box::new(item),
                size,
                unique: schema["uniqueItems"] == true,
            });
        };
        if items.is_empty() || [size.min, size.max] != [Some(items.len() as u64); 2] {
            return Err(format!(
                "{}: `prefixItems` is supported for tuples only; set `minItems` and `maxItems` to its length",
                place(path)
            ));
        }
        if schema["uniqueItems"] == true {
            return Err(format!(
                "{}: `uniqueItems` is not supported for a tuple; remove it, or use `items`",
                place(path)
            ));
        }
        let items = items
            .iter()
            .enumerate()
            .map(|(n, item)| self.shape(item, &format!("{path}[{n}]"), depth));
        items.collect::<Result<_, _>>().map(Shape::Tuple)
    }

    fn object(&mut self, schema: &Value, path: &str, depth: usize) -> Result<Shape, String> {
        let here = |what: &str| format!("{}: {what}", place(path));
        let required = words(&schema["required"]);
        if let Some(name) = required
            .iter()
            .find(|name| schema["properties"].get(name).is_none())
        {
            return Err(here(&format!(
                "`required` lists `{name}`, which is not in `properties`; correct the name"
            )));
        }
        let mut fields = Vec::new();
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let is_required = required.contains(&name.as_str());
            fields.push(Field {
                name: name.clone(),
                description: description(field),
                shape: self.shape(field, &format!("{path}.{name}"), depth)?,
                optional: !is_required,
                written: is_required,
                default: field.get("default").filter(|_| !is_required).cloned(),
            });
        }
        // The output must not depend on serde_json's feature `preserve_order`.
        fields.sort_by(|one, other| one.name.cmp(&other.name));
        // Constants are checked first. Otherwise each variant of a recursive union would check all children, in exponential time.
        fields.sort_by_key(
            |field| !matches!(&field.shape, Shape::Literal(values) if values.len() == 1),
        );

        let others = schema
            .get("additionalProperties")
            .or(schema.get("unevaluatedProperties"));
        let closed = others == Some(&Value::Bool(false));
        let mut names = vec![json!({ "type": "string" })];
        names.extend(schema.get("propertyNames").cloned());
        let values = match Vec::from_iter(
            schema["patternProperties"]
                .as_object()
                .into_iter()
                .flatten(),
        )[..]
        {
            [] if closed => None,
            [] => others.or(fields.is_empty().then_some(&Value::Bool(true))),
            [(pattern, values)] if closed => {
                names.push(json!({ "pattern": pattern }));
                Some(values)
            }
            _ => {
                return Err(here(
                    "`patternProperties` needs exactly one pattern, and `\"additionalProperties\": false`",
                ));
            }
        };
        let rest = match values {
            Some(values) => {
                let path = format!("{path}.*");
                Some(Box::new([
                    self.shape(&json!({ "allOf": names }), &path, depth)?,
                    self.shape(values, &path, depth)?,
                ]))
            }
            None => None,
        };
        let size = scalars::size(schema, "Properties").map_err(|what| here(&what))?;
        if size.max.is_some() && fields.iter().any(|field| field.default.is_some()) {
            return Err(here(
                "a field's `default` could exceed `maxProperties`; remove one of them",
            ));
        }
        Ok(Shape::Object(Object {
            fields,
            rest,
            closed,
            size,
            tag: None,
        }))
    }
}

/// Finds serde's tag: a required field with one possible text, or else the only field.
pub(super) fn tag(object: &Object) -> Option<Tag> {
    let constant = object
        .fields
        .iter()
        .filter(|field| !field.optional)
        .find_map(|field| match &field.shape {
            Shape::Literal(values) if values.len() == 1 => Some(Tag {
                field: field.name.clone(),
                value: Some(values[0].as_str()?.to_owned()),
            }),
            _ => None,
        });
    constant.or_else(|| match &object.fields[..] {
        [only] if object.closed && !only.optional => Some(Tag {
            field: only.name.clone(),
            value: None,
        }),
        _ => None,
    })
}

/// A reference is a URI fragment, in which schemars escapes names that are not ASCII.
fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let escape = part
            .split_at_checked(2)
            .and_then(|(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest)));
        let (byte, rest) = escape.unwrap_or((b'%', part));
        bytes.push(byte);
        bytes.extend(rest.bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
