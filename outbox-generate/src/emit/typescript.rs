//! TypeScript's types and runtime.

use super::{
    Language::TypeScript,
    names::Scope,
    syntax::{indent, is_identifier, union},
};
use crate::shape::{Definition, Object, Shape};

pub(super) const IMPORTS: &str = r#"// The types of the messages come first. The constants that publish and parse them are at the end.

import { Buffer } from "node:buffer";
import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";"#;

/// Joins the modules of the runtime, without the lines that link them to each other.
pub(super) fn runtime() -> String {
    let modules = [
        include_str!("../../runtime/typescript/json.ts"),
        include_str!("../../runtime/typescript/validate.ts"),
        include_str!("../../runtime/typescript/drivers.ts"),
        include_str!("../../runtime/typescript/publish.ts"),
        include_str!("../../runtime/typescript/consume.ts"),
    ];
    let is_link = |line: &str| line.starts_with("import ") || line.starts_with("export { ");
    let modules = modules.map(|module| {
        Vec::from_iter(module.lines().filter(|line| !is_link(line)))
            .join("\n")
            .trim()
            .replace("\n\n\n", "\n\n")
    });
    modules.join("\n\n")
}

/// Defines what `runtime/typescript/settings.ts` declares.
pub(super) fn settings(max_payload: u32, sql: &str, shapes: &str) -> String {
    // Linters report unused functions, so these are written only if a shape calls them.
    let helpers = [
        (
            "nullable(",
            "const nullable = (shape: JsonShape): JsonShape => ({ kind: \"nullable\", shape });\n\n",
        ),
        (
            "compile(",
            "const compile = (...parts: string[]): RegExp => new RegExp(parts.join(\"\"), \"u\");\n\n",
        ),
    ];
    let helpers = String::from_iter(
        helpers
            .into_iter()
            .filter(|(call, _)| shapes.contains(call))
            .map(|(_, helper)| helper),
    );
    format!(
        "const MAX_PAYLOAD = {max_payload};\n\nconst SQL: Record<string, string> = {sql};\n\n{helpers}const SHAPES: Record<string, JsonShape> = {shapes};"
    )
}

pub(super) fn declare(
    name: &str,
    Definition { description, shape }: &Definition,
    scope: &Scope,
) -> String {
    let comment = TypeScript.comment(description);
    let body = type_of(shape, scope, false);
    match shape {
        Shape::Object(_) if body.starts_with('{') => {
            format!("{comment}export interface {name} {body}")
        }
        _ => format!("{comment}export type {name} = {body};"),
    }
}

fn has_reference(shape: &Shape) -> bool {
    matches!(shape, Shape::Reference(_)) || shape.children().into_iter().any(has_reference)
}

fn type_of(shape: &Shape, scope: &Scope, is_in_field: bool) -> String {
    match shape {
        Shape::Any => "Json".to_owned(),
        Shape::Null => "null".to_owned(),
        Shape::Boolean => "boolean".to_owned(),
        Shape::Literal(_) | Shape::Union(_) | Shape::Unpublished(_) => {
            any_of(vec![shape], scope, is_in_field)
        }
        Shape::Integer { big: true, .. } => "bigint".to_owned(),
        Shape::Integer { .. } | Shape::Float { .. } => "number".to_owned(),
        Shape::Text { .. } => "string".to_owned(),
        Shape::List { .. } => match &shape.children()[..] {
            [item] if !matches!(item, Shape::Union(_) | Shape::Literal(_)) => {
                format!("{}[]", type_of(item, scope, is_in_field))
            }
            _ => format!("({})[]", any_of(shape.children(), scope, is_in_field)),
        },
        Shape::Tuple(items) => format!(
            "[{}]",
            Vec::from_iter(items.iter().map(|item| type_of(item, scope, is_in_field))).join(", ")
        ),
        // Linters prefer `Record`, but an alias can't refer to itself through one.
        Shape::Object(object)
            if object.fields.is_empty() && (is_in_field || !has_reference(shape)) =>
        {
            format!(
                "Record<string, {}>",
                any_of(object.value_types(), scope, true)
            )
        }
        Shape::Object(object) => format!("{{\n{}}}", indent(&members(object, scope))),
        Shape::Reference(name) => scope[name].clone(),
    }
}

fn any_of(shapes: Vec<&Shape>, scope: &Scope, is_in_field: bool) -> String {
    let members = Shape::members(shapes);
    // Linters report a literal beside the type that includes it.
    let has_text = members
        .iter()
        .any(|shape| matches!(shape, Shape::Text { .. }));
    let types = members.into_iter().flat_map(|shape| match shape {
        Shape::Literal(values) => {
            let values = values
                .iter()
                .filter(|value| !(has_text && value.is_string()));
            values.map(|value| TypeScript.literal(value)).collect()
        }
        _ => vec![type_of(shape, scope, is_in_field)],
    });
    union(types, "never")
}

fn members(object: &Object, scope: &Scope) -> String {
    let fields = object.fields.iter().map(|field| {
        let name = if is_identifier(&field.name) {
            field.name.clone()
        } else {
            TypeScript.string(&field.name)
        };
        let optional = if field.optional { "?" } else { "" };
        format!(
            "{}{name}{optional}: {};\n",
            TypeScript.comment(&field.description),
            type_of(&field.shape, scope, true)
        )
    });
    // An index signature also covers the named fields.
    let rest = match (object.others().next(), object.fields.is_empty()) {
        (Some(_), true) => Some(any_of(object.value_types(), scope, true)),
        (Some(_), false) => Some("unknown".to_owned()),
        (None, _) => None,
    };
    fields
        .chain(rest.map(|rest| format!("[name: string]: {rest};")))
        .collect()
}
