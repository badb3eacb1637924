//! Checks that each variant wraps exactly one message.

use proc_macro2::Ident;
use syn::{Fields, Generics, Member, Type, Variant, Visibility};

use super::parse::Parsed;
use crate::{errors::Errors, krate::Krate};

/// A checked event. Invalid variants have been reported and are left out.
pub(super) struct Event {
    pub(super) krate: Krate,
    pub(super) ident: Ident,
    pub(super) vis: Visibility,
    pub(super) generics: Generics,
    pub(super) methods: bool,
    pub(super) shared_topics: bool,
    pub(super) deprecated: bool,
    pub(super) allows: proc_macro2::TokenStream,
    pub(super) wrapped: Vec<Wrapped>,
}

/// A variant and the message in it.
pub(super) struct Wrapped {
    pub(super) variant: Ident,
    pub(super) member: Member,
    pub(super) ty: Type,
}

pub(super) fn check(parsed: Parsed, errors: &mut Errors) -> Event {
    let Parsed {
        krate,
        ident,
        vis,
        generics,
        methods,
        shared_topics,
        variants,
        deprecated,
        allows,
    } = parsed;
    Event {
        krate,
        ident,
        vis,
        generics,
        methods,
        shared_topics,
        deprecated,
        allows,
        wrapped: variants
            .into_iter()
            .filter_map(|variant| wrapped(variant, errors))
            .collect(),
    }
}

/// Returns the variant's only field, whether it is named or not.
fn wrapped(variant: Variant, errors: &mut Errors) -> Option<Wrapped> {
    let Variant {
        ident: name,
        fields,
        ..
    } = variant;
    let wraps = match (&fields, fields.len()) {
        (_, 1) => None,
        (Fields::Unit, _) | (_, 0) => Some("nothing".to_owned()),
        (_, many) => Some(format!("{many} fields")),
    };
    if let Some(what) = wraps {
        errors.at(
            &name,
            format!(
                "variant `{name}` wraps {what}; with `derive(Event)`, each variant wraps exactly one message; to make a message of \
                 each variant, replace the derive with `#[outbox::event(prefix = \"...\")]`"
            ),
        );
        return None;
    }
    let member = fields.members().next()?;
    let field = fields.into_iter().next()?;
    Some(Wrapped {
        variant: name,
        member,
        ty: field.ty,
    })
}
