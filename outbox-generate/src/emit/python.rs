//! Python's types and runtime. An object is a `TypedDict`, so fields keep the names that they have in the payload.

use std::collections::HashSet;

use super::{
    Language::Python,
    names::{Names, Scope, is_reserved, pascal_case},
    syntax::{indent, is_identifier, union},
};
use crate::shape::{Definition, Object, Shape};

pub(super) const IMPORTS: &str = r#"# ruff: noqa: E501, UP013
# fmt: off
"""The types of the messages come first. The constants that publish and parse them are at the end."""

from __future__ import annotations

import base64
import hmac
import inspect
import json
import math
import os
import re
import struct
import time
import typing
import uuid
from collections import Counter
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Literal, Protocol, TypedDict
from urllib.parse import unquote

if typing.TYPE_CHECKING:
    #: Any JSON value.
    type Json = bool | int | float | str | Sequence[Json] | Mapping[str, Json] | None
else:
    # pydantic, and so FastAPI, must pass such a value on as it is.
    Json = Any"#;

/// Joins the modules of the runtime without their imports. A module's docstring becomes a comment.
pub(super) fn runtime() -> String {
    let modules = [
        include_str!("../../runtime/python/validate.py"),
        include_str!("../../runtime/python/drivers.py"),
        include_str!("../../runtime/python/publish.py"),
        include_str!("../../runtime/python/consume.py"),
    ];
    let modules = modules.map(|module| {
        let mut lines = module.lines();
        let title = lines.next().unwrap_or_default().trim_matches('"');
        let code = lines.skip_while(|line| {
            line.is_empty() || line.starts_with("import ") || line.starts_with("from ")
        });
        format!("# {title}\n\n{}", Vec::from_iter(code).join("\n"))
    });
    modules.join("\n\n\n")
}

/// Defines what `runtime/python/settings.py` declares.
pub(super) fn settings(max_payload: u32, sql: &str, shapes: &str) -> String {
    format!(
        "_MAX_PAYLOAD = {max_payload}\n\n_SQL: dict[str, str] = {sql}\n\n_SHAPES: dict[str, _Shape] = {shapes}"
    )
}

/// Declares a type, and a class for each object in it, because Python has no anonymous `TypedDict`.
pub(super) fn declare(
    name: &str,
    Definition { description, shape }: &Definition,
    scope: &Scope,
    names: &mut Names,
) -> Vec<String> {
    let mut types = Types {
        scope,
        names,
        declared: Vec::new(),
    };
    let declaration = match shape {
        Shape::Object(object) if !is_map(object) => types.class(name, object),
        _ => format!("type {name} = {}", types.of(shape, name)),
    };
    types
        .declared
        .push(Python.comment(description) + &declaration);
    types.declared
}

fn is_map(object: &Object) -> bool {
    object.fields.is_empty() && object.others().next().is_some()
}

struct Types<'t> {
    scope: &'t Scope,
    names: &'t mut Names,
    declared: Vec<String>,
}

impl Types<'_> {
    /// `name` is the start of the name of any class that this declares.
    fn of(&mut self, shape: &Shape, name: &str) -> String {
        match shape {
            Shape::Any => "Json".to_owned(),
            Shape::Null => "None".to_owned(),
            Shape::Boolean => "bool".to_owned(),
            Shape::Literal(values) => format!(
                "Literal[{}]",
                Vec::from_iter(values.iter().map(|value| Python.literal(value))).join(", ")
            ),
            Shape::Integer { .. } => "int".to_owned(),
            Shape::Float { .. } => "float".to_owned(),
            Shape::Text { .. } => "str".to_owned(),
            Shape::List { .. } => format!(
                "list[{}]",
                self.any_of(shape.children(), &format!("{name}Item"))
            ),
            Shape::Tuple(items) => format!(
                "tuple[{}]",
                Vec::from_iter(items.iter().map(|item| self.of(item, name))).join(", ")
            ),
            Shape::Object(object) if is_map(object) => format!(
                "dict[str, {}]",
                self.any_of(object.value_types(), &format!("{name}Value"))
            ),
            Shape::Object(object) => {
                let wanted = format!(
                    "{name}{}",
                    pascal_case(object.tag.as_ref().map_or("", |tag| tag.variant()))
                );
                let name = self.names.of_type(&wanted, &wanted);
                let class = self.class(&name, object);
                self.declared.push(class);
                name
            }
            Shape::Union(_) | Shape::Unpublished(_) => self.any_of(shape.children(), name),
            Shape::Reference(reference) => self.scope[reference].clone(),
        }
    }

    fn any_of(&mut self, shapes: Vec<&Shape>, name: &str) -> String {
        let mut types = Vec::new();
        let mut members = Shape::members(shapes);
        // Linters want one `Literal`, and `None` last.
        let mut literals = Vec::new();
        members.sort_by_key(|shape| matches!(shape, Shape::Null));
        for shape in members {
            match shape {
                Shape::Literal(values) => literals.extend(values.iter().cloned()),
                _ => types.push(self.of(shape, name)),
            }
        }
        let mut seen = HashSet::new();
        literals.retain(|value| seen.insert(value.clone()));
        let literal = (!literals.is_empty()).then(|| self.of(&Shape::Literal(literals), name));
        union(literal.into_iter().chain(types), "typing.NoReturn")
    }

    fn class(&mut self, name: &str, object: &Object) -> String {
        // In a class body, a field's name must not be a keyword or hide a type.
        let is_plain = |name: &str| {
            is_identifier(name)
                && name.starts_with(char::is_lowercase)
                && !is_reserved(name)
                && name != "typing"
        };
        // Annotations in a class body are not evaluated, so `__required_keys__` would miss `NotRequired` there.
        let is_class = !object.fields.is_empty()
            && object
                .fields
                .iter()
                .all(|field| is_plain(&field.name) && !field.optional);
        let mut body = String::new();
        for field in object.fields.iter().filter(|field| !field.shape.is_never()) {
            let mut annotation =
                self.of(&field.shape, &format!("{name}{}", pascal_case(&field.name)));
            if !is_class {
                annotation = Python.string(&annotation);
            }
            if field.optional {
                annotation = format!("typing.NotRequired[{annotation}]");
            }
            body += &Python.comment(&field.description);
            body += &if is_class {
                format!("{}: {annotation}\n", field.name)
            } else {
                format!("{}: {annotation},\n", Python.string(&field.name))
            };
        }
        if is_class {
            format!("class {name}(TypedDict):\n{}", indent(&body).trim_end())
        } else {
            format!("{name} = TypedDict(\"{name}\", {{\n{}}})", indent(&body))
        }
    }
}
