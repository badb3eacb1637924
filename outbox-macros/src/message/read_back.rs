//! Finds the serde attributes and field types with which a type can't read what it writes.

use std::collections::BTreeSet;

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use serde_derive_internals::{
    ast::{Container, Data, Field, Style},
    attr::TagType,
    name::{MultiName, Name},
};
use syn::Type;

use super::{
    field::{Check, Owner},
    schema::Role,
    types::{self, Kind, Part},
};
use crate::errors::Errors;

const NO_DEFAULT: &str =
    "this field can be left out and has no default; add `#[serde(default)]` to the field";
const OTHER_NAME: &str = "this is written under one name and read under another; rename it in both directions, or add a \
    `#[serde(alias = \"...\")]` with the written name";
const NEVER_READ: &str = "this is skipped in one direction only; write `#[serde(skip)]`";
const UNKNOWN_TAG: &str = "its own tag is an unknown field; remove `tag` or `deny_unknown_fields`";

const NESTED_OPTION: &str = "serde reads `Some(None)` back as `None`; write `Option<T>`, which keeps the meaning of stored messages; to \
    tell the two apart, make a new version of the message, in which the field is an enum or has serde's `with` or `deserialize_with`";
const OPTIONAL_UNIT: &str = "serde reads `Some(())` back as `None`; remove the field, which keeps the meaning of stored messages, or make a \
    new version of the message, in which the field is a `bool`";

/// Reports each mistake, or generates its check if that depends on a type.
pub(super) fn check<'c>(
    owner: &Owner<'_>,
    container: &'c Container<'c>,
    errors: &mut Errors,
) -> Vec<Check<'c>> {
    let mut search = Search {
        owner,
        container,
        errors,
        checks: Vec::new(),
    };
    search.container();
    search.checks
}

struct Search<'a, 'c> {
    owner: &'a Owner<'a>,
    container: &'c Container<'c>,
    errors: &'a mut Errors,
    checks: Vec<Check<'c>>,
}

impl<'c> Search<'_, 'c> {
    fn container(&mut self) {
        let Container {
            attrs, data, ident, ..
        } = self.container;
        if attrs
            .type_from()
            .or(attrs.type_try_from())
            .or(attrs.type_into())
            .is_some()
        {
            return;
        }
        match data {
            Data::Struct(_, fields) if attrs.transparent() => self.fields(Style::Newtype, fields),
            Data::Struct(style, fields) => {
                if attrs.deny_unknown_fields() && matches!(attrs.tag(), TagType::Internal { .. }) {
                    self.report(ident, UNKNOWN_TAG);
                }
                self.fields(*style, fields);
            }
            // A variant that is never written fails at its publish.
            Data::Enum(variants) => {
                for variant in variants
                    .iter()
                    .filter(|variant| !variant.attrs.skip_serializing())
                {
                    let own = &variant.attrs;
                    let has_name =
                        !own.untagged() && !own.other() && !matches!(attrs.tag(), TagType::None);
                    if own.skip_deserializing() {
                        self.report(&variant.ident, NEVER_READ);
                    } else if has_name && !reads_own_name(own.name(), own.aliases()) {
                        self.report(&variant.ident, OTHER_NAME);
                    } else if own.serialize_with().or(own.deserialize_with()).is_none() {
                        self.fields(variant.style, &variant.fields);
                    }
                }
            }
        }
    }

    fn fields(&mut self, style: Style, fields: &[Field<'c>]) {
        let container = &self.container.attrs;
        for (index, field) in fields.iter().enumerate() {
            self.nulls(field);
            let Field {
                attrs,
                ty,
                original,
                ..
            } = field;
            let at: &dyn ToTokens = match &original.ident {
                Some(name) => name,
                None => ty,
            };
            let is_tuple = match style {
                Style::Struct if !attrs.flatten() => false,
                Style::Tuple => true,
                _ => continue,
            };
            let may_be_missing = attrs.skip_serializing() || attrs.skip_serializing_if().is_some();
            if attrs.skip_deserializing() {
                if !attrs.skip_serializing() && (is_tuple || container.deny_unknown_fields()) {
                    self.report(&at, NEVER_READ);
                }
            } else if is_tuple
                && may_be_missing
                && fields[index + 1..]
                    .iter()
                    .any(|later| !later.attrs.skip_serializing())
            {
                self.report(&at, NEVER_READ);
            } else if !is_tuple
                && !attrs.skip_serializing()
                && !reads_own_name(attrs.name(), attrs.aliases())
            {
                self.report(&at, OTHER_NAME);
            } else if may_be_missing && attrs.default().is_none() && container.default().is_none() {
                // serde reads a missing `Option` as `None`, unless a function decodes it.
                if is_tuple || attrs.deserialize_with().is_some() {
                    self.report(&at, NO_DEFAULT)
                } else {
                    self.require_option(field, &at, ty)
                }
            }
        }
    }

    fn require_option(&mut self, field: &Field<'c>, at: &impl ToTokens, ty: &Type) {
        match Kind::of(ty) {
            Kind::Option(_) => {}
            Kind::Transparent(inner) => self.require_option(field, at, inner),
            Kind::Named => {
                let probe = self.owner.probe(ty, "IS_OPTION");
                if let Some((is_option, text)) = probe.zip(self.text(NO_DEFAULT)) {
                    self.refuse_if(field, at, &quote!(!#is_option), &text);
                }
            }
            _ => self.report(at, NO_DEFAULT),
        }
    }

    /// Refuses a type that has two values which are both written as `null`.
    fn nulls(&mut self, field: &Field<'c>) {
        let Field { attrs, ty, .. } = field;
        // Another program's reader can tell a missing field from `null`, as in a merge patch.
        let is_told_apart = self.owner.role.is_some_and(|role| role != Role::Reader)
            && attrs
                .skip_serializing_if()
                .or(attrs.serialize_with())
                .is_some();
        if !self.owner.derives_serde
            || is_told_apart
            || attrs.deserialize_with().is_some()
            || attrs.skip_serializing()
            || attrs.skip_deserializing()
        {
            return;
        }
        for Part {
            ty: part,
            kind,
            is_optional,
            ..
        } in types::parts(ty)
        {
            match (kind, is_optional) {
                (Kind::Option(_), true) => return self.errors.at(ty, NESTED_OPTION),
                (Kind::Unit, true) => return self.errors.at(ty, OPTIONAL_UNIT),
                (Kind::Named, _) => {
                    let question = if is_optional {
                        "IS_OPTION"
                    } else {
                        "IS_NESTED_OPTION"
                    };
                    if let Some(is_nested) = self.owner.probe(part, question) {
                        self.refuse_if(field, ty, &is_nested, NESTED_OPTION);
                    }
                }
                _ => {}
            }
        }
    }

    fn refuse_if(
        &mut self,
        field: &Field<'c>,
        at: &impl ToTokens,
        condition: &TokenStream,
        text: &str,
    ) {
        let args = quote!(#condition, #text);
        self.checks
            .push(self.owner.call(field.original, at, "refuse_if", args));
    }

    fn report(&mut self, at: &impl ToTokens, why: &str) {
        if let Some(text) = self.text(why) {
            self.errors.at(at, text);
        }
    }

    /// The error's text, or `None` if the type has a role, with which it need not read what it writes.
    fn text(&self, why: &str) -> Option<String> {
        let subject = if self.owner.is_message {
            "message"
        } else {
            "type"
        };
        self.owner.role.is_none().then(|| {
            format!(
                "the {subject} can't read what it writes, because {why}; if this program only writes the {subject} or only reads it, add \
                 `role = publisher` or `role = reader` to its attribute instead"
            )
        })
    }
}

fn reads_own_name(name: &MultiName, aliases: &BTreeSet<Name>) -> bool {
    name.serialize_name() == name.deserialize_name() || aliases.contains(name.serialize_name())
}
