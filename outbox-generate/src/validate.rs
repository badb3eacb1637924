//! Validates a payload as a reader does. Keep this file in step with `validate.ts` and `validate.py` in `runtime/`.

use crate::{
    json::{Integer, Json},
    shape::{Definitions, Object, Shape, Size, Unit},
};

/// Returns the first violation. The error contains nothing from the payload.
pub(crate) fn validate(
    shape: &Shape,
    definitions: &Definitions,
    payload: &str,
) -> Result<(), String> {
    let value = Json::parse(payload)
        .map_err(|error| format!("the payload is not readable JSON: {error}"))?;
    let validator = Validator(definitions);
    validator
        .below(shape, &value, String::new)
        .map_err(|violation| match violation {
            Violation::Rule { path, reason } if !path.is_empty() => {
                format!("`{}` {reason}", path.strip_prefix('.').unwrap_or(&path))
            }
            Violation::Rule { reason, .. } => format!("the value {reason}"),
            Violation::Kind => unreachable!("`below` words this violation"),
        })
}

enum Violation {
    /// The value is of another JSON type or variant, so a union reports the violation of a different alternative.
    Kind,
    Rule {
        path: String,
        reason: String,
    },
}

type Verdict = Result<(), Violation>;

fn require(holds: bool, reason: impl FnOnce() -> String) -> Verdict {
    match holds {
        true => Ok(()),
        false => Err(Violation::Rule {
            path: String::new(),
            reason: reason(),
        }),
    }
}

fn within<T: PartialOrd + std::fmt::Display>(value: T, min: Option<T>, max: Option<T>) -> Verdict {
    min.map_or(Ok(()), |min| {
        require(value >= min, || format!("must be at least {min}"))
    })?;
    max.map_or(Ok(()), |max| {
        require(value <= max, || format!("must be at most {max}"))
    })
}

fn sized(count: usize, Size { min, max }: Size, unit: impl std::fmt::Display) -> Verdict {
    let count = count as u64;
    min.map_or(Ok(()), |min| {
        require(count >= min, || format!("must have at least {min} {unit}"))
    })?;
    max.map_or(Ok(()), |max| {
        require(count <= max, || format!("must have at most {max} {unit}"))
    })
}

struct Validator<'d>(&'d Definitions);

impl Validator<'_> {
    /// Checks a member or an item, and adds its step to the path of a violation.
    fn below(&self, shape: &Shape, value: &Json, step: impl FnOnce() -> String) -> Verdict {
        self.check(shape, value)
            .map_err(|violation| match violation {
                Violation::Kind => Violation::Rule {
                    path: step(),
                    reason: shape.expected(self.0),
                },
                Violation::Rule { path, reason } => Violation::Rule {
                    path: step() + &path,
                    reason,
                },
            })
    }

    fn check(&self, shape: &Shape, value: &Json) -> Verdict {
        match (shape, value) {
            (Shape::Any, _) | (Shape::Null, Json::Null) | (Shape::Boolean, Json::Boolean(_)) => {
                Ok(())
            }
            (Shape::Reference(name), _) => self.check(&self.0[name].shape, value),
            (Shape::Literal(values), _) => {
                let is_listed = values.iter().any(|listed| match value {
                    Json::Text(text) => listed == text,
                    Json::Boolean(flag) => listed == flag,
                    Json::Number(number, Some(_)) => listed.as_f64() == Some(*number),
                    _ => false,
                });
                is_listed.then_some(()).ok_or(Violation::Kind)
            }
            (
                Shape::Integer {
                    min, max, nonzero, ..
                },
                Json::Number(_, Some(number)),
            ) => {
                within(number, Some(min), Some(max))?;
                require(!nonzero || *number != Integer::Natural(0), || {
                    "must not be 0".to_owned()
                })
            }
            (Shape::Float { min, max, single }, Json::Number(number, _)) => {
                let number = if *single {
                    f64::from(*number as f32)
                } else {
                    *number
                };
                require(number.is_finite(), || "must be finite".to_owned())?;
                within(number, *min, *max)
            }
            (
                Shape::Text {
                    size,
                    unit,
                    patterns,
                    ..
                },
                Json::Text(text),
            ) => {
                let length = match unit {
                    Unit::Bytes => text.len(),
                    Unit::Characters => text.chars().count(),
                    Unit::Utf16 => text.encode_utf16().count(),
                };
                sized(length, *size, unit)?;
                patterns.iter().try_for_each(|pattern| {
                    require(pattern.regex.is_match(text), || pattern.reason.clone())
                })
            }
            (Shape::List { item, size, .. }, Json::Array(items)) => {
                sized(items.len(), *size, "items")?;
                items
                    .iter()
                    .enumerate()
                    .try_for_each(|(n, value)| self.below(item, value, || format!("[{n}]")))
            }
            (Shape::Tuple(shapes), Json::Array(items)) => {
                require(items.len() == shapes.len(), || {
                    format!("must have {} items", shapes.len())
                })?;
                items
                    .iter()
                    .enumerate()
                    .try_for_each(|(n, value)| self.below(&shapes[n], value, || format!("[{n}]")))
            }
            (Shape::Object(object), Json::Object(members)) => self.object(object, members),
            (Shape::Union(shapes), _) => {
                let mut first = Violation::Kind;
                for shape in shapes {
                    match (self.check(shape, value), &first) {
                        (Ok(()), _) => return Ok(()),
                        (Err(violation), Violation::Kind) => first = violation,
                        _ => {}
                    }
                }
                Err(first)
            }
            _ => Err(Violation::Kind),
        }
    }

    fn object(&self, object: &Object, members: &[(String, Json)]) -> Verdict {
        if let Some(tag) = &object.tag {
            match (
                members.iter().find(|(name, _)| *name == tag.field),
                &tag.value,
            ) {
                (Some(_), None) => {}
                (Some((_, Json::Text(found))), Some(value)) if found == value => {}
                _ => return Err(Violation::Kind),
            }
        }
        sized(members.len(), object.size, "members")?;
        for field in &object.fields {
            let step = || format!(".{}", field.name);
            let violation = |reason: &str| {
                Err(Violation::Rule {
                    path: step(),
                    reason: reason.to_owned(),
                })
            };
            let mut found = members.iter().filter(|(name, _)| *name == field.name);
            match (found.next(), found.next()) {
                (Some((_, value)), None) => self.below(&field.shape, value, step)?,
                (Some(_), Some(_)) => return violation("occurs twice"),
                (None, _) if field.optional => {}
                (None, _) => return violation("is missing"),
            }
        }
        for (name, value) in members
            .iter()
            .filter(|(name, _)| object.fields.iter().all(|field| field.name != *name))
        {
            match object.rest.as_deref() {
                Some([names, values]) => {
                    self.below(names, &Json::Text(name.clone()), || ".(name)".to_owned())?;
                    self.below(values, value, || ".*".to_owned())?;
                }
                None => require(!object.closed, || "has an unknown field".to_owned())?,
            }
        }
        Ok(())
    }
}
