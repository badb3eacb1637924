//! The fields that hold a message's key and tenant.

use proc_macro2::Ident;
use syn::{Data, ExprPath, Member, Type};

use super::{
    order::Order,
    parse::{Field, Shape, Variant},
};
use crate::{args::Arg, errors::Errors};

/// Where a message's key or tenant comes from.
pub(super) enum Key {
    None,
    /// The field of a struct.
    Field(Box<KeyField>),
    /// The field of each variant.
    Variants(Vec<(Ident, KeyField)>),
    /// A function of the whole message.
    Function(ExprPath),
}

/// A field that holds the key or the tenant.
pub(super) struct KeyField {
    pub(super) member: Member,
    pub(super) ty: Type,
    pub(super) with: Option<ExprPath>,
}

impl Key {
    /// Finds the fields marked `#[outbox(name)]`, where `name` is `key` or `tenant`.
    pub(super) fn of(shape: &Shape, name: &str, errors: &mut Errors) -> Self {
        match shape {
            Shape::Struct(fields) => key_field(fields, name, errors)
                .map_or(Self::None, |field| Self::Field(Box::new(field))),
            Shape::Enum(variants) => key_of_enum(variants, name, errors),
        }
    }
}

/// Parses `key = Self::order_id`.
pub(super) fn function(arg: &Arg, data: &Data) -> syn::Result<ExprPath> {
    let is_field = |name: &Ident| matches!(data, Data::Struct(data) if data.fields.iter().any(|field| field.ident.as_ref() == Some(name)));
    match arg.path("") {
        Ok(function) if !function.path.get_ident().is_some_and(is_field) => Ok(function.clone()),
        _ => Err(syn::Error::new_spanned(
            &arg.name,
            "`key` takes a method here, as in `key = Self::order_id`; to use a field, write `#[outbox(key)]` on it",
        )),
    }
}

/// Checks an ordered message. Order is kept per key, so every message must have a key, and can't have a tenant.
pub(super) fn check_order(order: &Order, key: &Key, tenant: &Key, errors: &mut Errors) {
    if !matches!(tenant, Key::None) {
        errors.at(
            &order.at,
            "an ordered message can't have a tenant, because its key determines the order of delivery; \
             remove `ordered` or `#[outbox(tenant)]`",
        );
    }
    let fields: Vec<&KeyField> = match key {
        Key::None => {
            errors.at(
                &order.at,
                "an ordered message needs a key, because order is kept per key; mark a field with `#[outbox(key)]`, or name a \
                 method: `key = Self::order_id`",
            );
            return;
        }
        Key::Function(_) => return,
        Key::Field(field) => vec![field],
        Key::Variants(fields) => fields.iter().map(|(_, field)| field).collect(),
    };
    for field in fields.into_iter().filter(|field| field.with.is_none()) {
        if let Type::Path(path) = &field.ty
            && let Some(last) = path.path.segments.last()
            && last.ident == "Option"
        {
            errors.at(
                &field.ty,
                "the key of an ordered message can't be optional; remove the `Option`, or compute a key with \
                 `#[outbox(key = path::to_fn)]`",
            );
        }
    }
}

/// Returns the field marked `#[outbox(name)]`, and reports any further ones.
fn key_field(fields: &[Field], name: &str, errors: &mut Errors) -> Option<KeyField> {
    let mut found = None;
    for field in fields {
        for key in field.keys.iter().filter(|key| key.name == name) {
            if found.is_some() {
                errors.at(
                    &key.at,
                    format!("a message can have only one {name}; remove this one, or combine both values in one field and \
                     convert it with `{name} = path::to_fn`"),
                );
            } else {
                found = Some(KeyField {
                    member: field.member.clone(),
                    ty: field.ty.clone(),
                    with: key.with.clone(),
                });
            }
        }
    }
    found
}

fn key_of_enum(variants: &[Variant], name: &str, errors: &mut Errors) -> Key {
    let keys: Vec<_> = variants
        .iter()
        .map(|variant| key_field(&variant.fields, name, errors))
        .collect();
    if keys.iter().all(Option::is_none) {
        return Key::None;
    }
    let mut found = Vec::new();
    for (Variant { ident, .. }, key) in variants.iter().zip(keys) {
        match key {
            Some(key) => found.push((ident.clone(), key)),
            None => errors.at(
                ident,
                format!("variant `{ident}` has no {name}, but other variants do; mark one of its fields with `#[outbox({name})]`"),
            ),
        }
    }
    Key::Variants(found)
}
