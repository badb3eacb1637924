//! Writes a model's schema in the style of each producer.

use serde_json::{Map, Value, json};

use self::Producer::{Draft4, Pydantic, Schemars, TypeBox, Zod};
use crate::models::{Model, scalar, tagged};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Producer {
    Schemars,
    Pydantic,
    Zod,
    TypeBox,
    /// A hand-written file of a schema registry.
    Draft4,
}

impl Producer {
    pub(crate) const ALL: [Self; 5] = [Schemars, Pydantic, Zod, TypeBox, Draft4];

    /// The schema of a message that has the model in its field `value`.
    pub(crate) fn message(self, model: &Model) -> Value {
        let mut definitions = Map::new();
        let value = self.schema(model, &mut definitions);
        let draft = match self {
            Draft4 => "http://json-schema.org/draft-04/schema#",
            TypeBox => "http://json-schema.org/draft-07/schema#",
            _ => "https://json-schema.org/draft/2020-12/schema",
        };
        json!({ "$schema": draft, "type": "object", "properties": { "value": value }, "required": ["value"], self.definitions(): definitions })
    }

    fn definitions(self) -> &'static str {
        if self == Draft4 {
            "definitions"
        } else {
            "$defs"
        }
    }

    fn schema(self, model: &Model, definitions: &mut Map<String, Value>) -> Value {
        let mut schema = self.inline(model, &mut |inner| self.schema(inner, definitions));
        let is_named = matches!(model, Model::Struct(..) | Model::Names([_, _, ..]));
        if !is_named || matches!(self, Zod | TypeBox) {
            return schema;
        }
        let name = format!("Type{}", definitions.len());
        schema["title"] = json!(name);
        definitions.insert(name.clone(), schema);
        json!({ "$ref": format!("#/{}/{name}", self.definitions()) })
    }

    fn inline(self, model: &Model, of: &mut dyn FnMut(&Model) -> Value) -> Value {
        match (model, self) {
            (Model::Any, Schemars) => json!(true),
            (Model::Any, _) => json!({}),
            (Model::Scalar(kind, rules), Draft4) => {
                let rules =
                    rules
                        .iter()
                        .map(|(keyword, value)| match keyword.strip_prefix("exclusive") {
                            Some(bound) => json!({ bound.to_lowercase(): value, *keyword: true }),
                            None => json!({ *keyword: value }),
                        });
                json!({ "allOf": Value::from_iter(rules.chain([json!({ "type": kind })])) })
            }
            (Model::Scalar("integer", rules), Schemars) => scalar(
                "integer",
                &[&rules[..], &[("format", json!("int64"))]].concat(),
            ),
            (Model::Scalar(kind, rules), _) => scalar(kind, rules),
            (Model::Names(names), Draft4) => json!({ "enum": names }),
            (Model::Names([name]), _) => json!({ "type": "string", "const": name }),
            (Model::Names(names), TypeBox) => {
                json!({ "anyOf": Value::from_iter(names.chunks(1).map(|name| of(&Model::Names(name)))) })
            }
            (Model::Names(names), _) => json!({ "type": "string", "enum": names }),
            (Model::Nullable(inner), Schemars | Zod)
                if matches!(**inner, Model::Scalar(..) | Model::List(..)) =>
            {
                let mut schema = of(inner);
                schema["type"] = json!([schema["type"], "null"]);
                schema
            }
            (Model::Nullable(inner), _) => json!({ "anyOf": [of(inner), { "type": "null" }] }),
            (Model::List(item, most), _) => {
                json!({ "type": "array", "items": of(item), "maxItems": most })
            }
            (Model::Tuple(items), _) => {
                let (count, items) = (items.len(), Value::from_iter(items.iter().map(of)));
                match self {
                    TypeBox | Draft4 => {
                        json!({ "type": "array", "items": items, "additionalItems": false, "minItems": count })
                    }
                    Zod => {
                        json!({ "type": "array", "prefixItems": items, "items": false, "minItems": count })
                    }
                    _ => {
                        json!({ "type": "array", "prefixItems": items, "minItems": count, "maxItems": count })
                    }
                }
            }
            (Model::Map(entry, []), Draft4) if matches!(**entry, Model::Any) => {
                json!({ "type": "object" })
            }
            (Model::Map(entry, []), TypeBox) => {
                json!({ "type": "object", "patternProperties": { "^(.*)$": of(entry) } })
            }
            (Model::Map(entry, []), Zod) => {
                json!({ "type": "object", "propertyNames": { "type": "string" }, "additionalProperties": of(entry) })
            }
            (Model::Map(entry, []), _) => {
                json!({ "type": "object", "additionalProperties": of(entry) })
            }
            (Model::Map(entry, keys), Pydantic | Zod) => {
                json!({ "type": "object", "propertyNames": of(&Model::Names(keys)), "additionalProperties": of(entry) })
            }
            (Model::Map(entry, keys), Schemars) => of(&Model::Struct(
                keys.iter()
                    .map(|key| (*key, false, (**entry).clone()))
                    .collect(),
                true,
            )),
            (Model::Map(entry, keys), _) => {
                let pattern = format!("^({})$", keys.join("|"));
                json!({ "type": "object", "patternProperties": { pattern: of(entry) }, "additionalProperties": false })
            }
            (Model::Struct(fields, false), TypeBox) if fields.len() > 2 => {
                let parts = fields
                    .chunks(2)
                    .map(|part| of(&Model::Struct(part.to_vec(), false)));
                json!({ "type": "object", "allOf": Value::from_iter(parts) })
            }
            (Model::Struct(fields, is_closed), _) => {
                let properties =
                    Value::from_iter(fields.iter().map(|(name, _, field)| (*name, of(field))));
                let mut schema = json!({ "type": "object", "properties": properties });
                if fields.iter().any(|field| field.1) {
                    schema["required"] = fields
                        .iter()
                        .filter(|field| field.1)
                        .map(|field| field.0)
                        .collect();
                }
                if *is_closed || self == Zod {
                    schema["additionalProperties"] = json!(false);
                }
                schema
            }
            (Model::Tagged(variants), _) => {
                let variants = Value::from_iter(tagged(variants).iter().map(of));
                match self {
                    Pydantic => {
                        json!({ "oneOf": variants, "discriminator": { "propertyName": "kind" } })
                    }
                    TypeBox => json!({ "anyOf": variants }),
                    _ => json!({ "oneOf": variants }),
                }
            }
            (Model::Union(parts), _) => json!({ "anyOf": Value::from_iter(parts.iter().map(of)) }),
        }
    }
}
