//! Combines what a type reads with what it writes.
//!
//! Rust writes `null` for `None`, and a default like any other value. Other services may rely on those fields, so a generated
//! publisher writes them too.

use std::mem::discriminant;

use serde_json::Value;

use super::{path_of, place};
use crate::{
    shape::{Definitions, Shape},
    validate::validate,
};

/// Returns the readable shapes, with the fields marked that every publisher must write.
pub(super) fn combine(reads: &Definitions, writes: &Definitions) -> Result<Definitions, String> {
    let mut combined = reads.clone();
    for (name, definition) in &mut combined {
        let written = writes.get(name).unwrap_or(&reads[name]);
        mark(&mut definition.shape, &written.shape, path_of(name), reads)?;
    }
    Ok(combined)
}

fn mark(read: &mut Shape, written: &Shape, path: &str, reads: &Definitions) -> Result<(), String> {
    let differs = |path: &str| {
        Err(format!(
            "{} is written differently from how it is read; remove the serde attribute that applies to one direction only",
            place(path)
        ))
    };
    match (read, written) {
        (Shape::Object(read), Shape::Object(written)) => {
            if let Some(field) = written
                .fields
                .iter()
                .find(|field| read.fields.iter().all(|other| other.name != field.name))
            {
                return differs(&format!("{path}.{}", field.name));
            }
            for field in &mut read.fields {
                let path = format!("{path}.{}", field.name);
                let Some(other) = written.fields.iter().find(|other| other.name == field.name)
                else {
                    return differs(&path);
                };
                mark(&mut field.shape, &other.shape, &path, reads)?;
                field.written |= other.written;
                if field.optional && field.written && validate(&field.shape, reads, "null").is_ok()
                {
                    field.default.get_or_insert(Value::Null);
                }
            }
            match (&mut read.rest, &written.rest) {
                (Some(read), Some(written)) => {
                    mark(&mut read[1], &written[1], &format!("{path}.*"), reads)
                }
                _ => Ok(()),
            }
        }
        (Shape::List { item: read, .. }, Shape::List { item: written, .. }) => {
            mark(read, written, &format!("{path}[]"), reads)
        }
        (Shape::Tuple(read), Shape::Tuple(written))
        | (Shape::Union(read), Shape::Union(written))
            if read.len() == written.len() =>
        {
            read.iter_mut()
                .zip(written)
                .try_for_each(|(read, written)| mark(read, written, path, reads))
        }
        // A decimal, for example, is read from a string or a number, and written as a string.
        (read @ Shape::Union(_), _)
            if written
                .children()
                .iter()
                .chain([&written])
                .all(|shape| is_plain(shape)) =>
        {
            *read = written.clone();
            Ok(())
        }
        (Shape::Tuple(_) | Shape::Union(_), _) => differs(path),
        (Shape::Literal(read), Shape::Literal(written)) if read != written => differs(path),
        (Shape::Reference(read), Shape::Reference(written)) if read != written => differs(path),
        (read, _) if discriminant(read) == discriminant(written) => Ok(()),
        _ => differs(path),
    }
}

fn is_plain(shape: &Shape) -> bool {
    !matches!(
        shape,
        Shape::Reference(_) | Shape::Object(_) | Shape::List { .. } | Shape::Tuple(_)
    )
}
