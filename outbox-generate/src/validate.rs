//! Validates a payload as a reader does. Keep this file in step with `validate.ts` and `validate.py` in `runtime/`.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap},
    ptr,
};

use crate::{
    json::{Integer, Json, is_multiple},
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
    let validator = Validator {
        definitions,
        unions: RefCell::default(),
    };
    validator
        .below(shape, &value, String::new)
        .map_err(|violation| match violation {
            Violation::Rule { path, reason } if !path.is_empty() => {
                format!("`{}` {reason}", path.trim_prefix('.'))
            }
            Violation::Rule { reason, .. } => format!("the value {reason}"),
            Violation::Kind => unreachable!("`below` words this violation"),
        })
}

#[derive(Clone)]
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
    if holds {
        Ok(())
    } else {
        Err(Violation::Rule {
            path: String::new(),
            reason: reason(),
        })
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

fn divisible(number: impl Fn() -> String, divisors: &[String]) -> Verdict {
    divisors.iter().try_for_each(|divisor| {
        require(is_multiple(&number(), divisor), || {
            format!("must be a multiple of {divisor}")
        })
    })
}

struct Validator<'d> {
    definitions: &'d Definitions,
    /// The verdicts of unions on arrays and objects. Each alternative of a recursive union would repeat them, in exponential time.
    unions: RefCell<HashMap<(*const Shape, *const Json), Verdict>>,
}

impl Validator<'_> {
    /// Checks a member or an item, and adds its step to the path of a violation.
    fn below(&self, shape: &Shape, value: &Json, step: impl FnOnce() -> String) -> Verdict {
        self.check(shape, value)
            .map_err(|violation| match violation {
                Violation::Kind => Violation::Rule {
                    path: step(),
                    reason: shape.expected(self.definitions),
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
            (Shape::Reference(name), _) => self.check(&self.definitions[name].shape, value),
            (Shape::Unpublished(shape), _) => self.check(shape, value),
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
                    min,
                    max,
                    divisors,
                    nonzero,
                    ..
                },
                Json::Number(_, Some(number)),
            ) => {
                within(number, Some(min), Some(max))?;
                divisible(|| number.to_string(), divisors)?;
                require(!nonzero || *number != Integer::Natural(0), || {
                    "must not be 0".to_owned()
                })
            }
            (
                Shape::Float {
                    min,
                    max,
                    single,
                    divisors,
                    ..
                },
                Json::Number(number, whole),
            ) => {
                let text =
                    || whole.map_or_else(|| format!("{number:e}"), |whole| whole.to_string());
                let number = if *single {
                    f64::from(*number as f32)
                } else {
                    *number
                };
                require(number.is_finite(), || "must be finite".to_owned())?;
                within(number, *min, *max)?;
                divisible(text, divisors)
            }
            (
                Shape::Text {
                    size,
                    unit,
                    patterns,
                    taken,
                    ..
                },
                Json::Text(text),
            ) => {
                let length = match unit {
                    Unit::Bytes => text.len(),
                    Unit::Characters => text.chars().count(),
                    Unit::Utf16 => text.encode_utf16().count(),
                };
                require(!taken.iter().flatten().any(|tag| tag == text), || {
                    "is the tag of another variant".to_owned()
                })?;
                sized(length, *size, unit)?;
                patterns.iter().try_for_each(|pattern| {
                    require(pattern.is_match(text), || pattern.reason.clone())
                })
            }
            (
                Shape::List {
                    prefix, item, size, ..
                },
                Json::Array(items),
            ) => {
                sized(items.len(), *size, "items")?;
                items.iter().enumerate().try_for_each(|(n, value)| {
                    self.below(prefix.get(n).unwrap_or(item), value, || format!("[{n}]"))
                })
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
            (Shape::Union(shapes), Json::Array(_) | Json::Object(_)) => {
                let key = (ptr::from_ref(shape), ptr::from_ref(value));
                let known = self.unions.borrow().get(&key).cloned();
                let verdict = known.unwrap_or_else(|| self.union(shapes, value));
                self.unions.borrow_mut().insert(key, verdict.clone());
                verdict
            }
            (Shape::Union(shapes), _) => self.union(shapes, value),
            _ => Err(Violation::Kind),
        }
    }

    fn union(&self, shapes: &[Shape], value: &Json) -> Verdict {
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
        // The value of each member that no field has taken yet, or `None` if the member is repeated.
        let mut others = BTreeMap::new();
        for (name, value) in members {
            others
                .entry(name)
                .and_modify(|known| *known = None)
                .or_insert(Some(value));
        }
        let violation = |name: &str, reason: &str| {
            Err(Violation::Rule {
                path: format!(".{name}"),
                reason: reason.to_owned(),
            })
        };
        for field in object
            .fields
            .iter()
            .filter(|field| !field.requires.is_empty() && others.contains_key(&field.name))
        {
            if let Some(name) = field
                .requires
                .iter()
                .find(|name| !others.contains_key(name))
            {
                return violation(name, &format!("is required with `{}`", field.name));
            }
        }
        for field in &object.fields {
            match others.remove(&field.name) {
                Some(Some(value)) => {
                    self.below(&field.shape, value, || format!(".{}", field.name))?
                }
                Some(None) => return violation(&field.name, "occurs twice"),
                None if field.optional => {}
                None => return violation(&field.name, "is missing"),
            }
        }
        for (name, value) in members.iter().filter(|(name, _)| others.contains_key(name)) {
            if let Some(names) = &object.names {
                self.below(names, &Json::Text(name.clone()), || ".(name)".to_owned())?;
            }
            let matching = object
                .patterns
                .iter()
                .filter(|(pattern, _)| pattern.is_match(name));
            let mut shapes = matching.map(|(_, shape)| shape);
            let first = shapes.next().or(object.rest.as_deref());
            require(first.is_some() || !object.closed, || {
                "has an unknown field".to_owned()
            })?;
            for shape in first.into_iter().chain(shapes) {
                self.below(shape, value, || ".*".to_owned())?;
            }
        }
        Ok(())
    }
}
