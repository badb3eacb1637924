//! Finds the serde attributes with which a message can't read what it writes.

use std::collections::BTreeSet;

use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use serde_derive_internals::{
    Ctxt, Derive,
    ast::{Container, Data, Field, Style},
    attr::TagType,
    name::{MultiName, Name},
};
use syn::DeriveInput;

use super::check::Message;
use crate::{
    lint,
    span::{self, ours},
};

/// Generates a warning for each such attribute. In a variant of an `#[outbox::event]`, it is an error.
pub(super) fn expand(message: &Message, item: TokenStream) -> TokenStream {
    let (None, Ok(item)) = (message.role, syn::parse2::<DeriveInput>(item)) else {
        return TokenStream::new();
    };
    let context = Ctxt::new();
    let container = Container::from_ast(
        &context,
        &item,
        Derive::Deserialize,
        &ours("outbox_private"),
    );
    // serde's own derives report errors in its attributes.
    let (Some(container), Ok(())) = (container, context.check()) else {
        return TokenStream::new();
    };
    let mut search = Search {
        message,
        container: &container,
        found: TokenStream::new(),
    };
    search.container();
    search.found
}

struct Search<'a> {
    message: &'a Message,
    container: &'a Container<'a>,
    found: TokenStream,
}

impl Search<'_> {
    fn container(&mut self) {
        let Container {
            attrs, data, ident, ..
        } = self.container;
        if attrs.transparent()
            || attrs
                .type_from()
                .or(attrs.type_try_from())
                .or(attrs.type_into())
                .is_some()
        {
            return;
        }
        match data {
            Data::Struct(style, fields) => {
                if attrs.deny_unknown_fields() && matches!(attrs.tag(), TagType::Internal { .. }) {
                    self.report(ident, "UNKNOWN_TAG", None);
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
                        self.report(&variant.ident, "NEVER_READ", None);
                    } else if has_name && !reads_own_name(own.name(), own.aliases()) {
                        self.report(&variant.ident, "OTHER_NAME", None);
                    } else if own.serialize_with().or(own.deserialize_with()).is_none() {
                        self.fields(variant.style, &variant.fields);
                    }
                }
            }
        }
    }

    fn fields(&mut self, style: Style, fields: &[Field<'_>]) {
        let container = &self.container.attrs;
        for (
            index,
            Field {
                attrs,
                ty,
                original,
                ..
            },
        ) in fields.iter().enumerate()
        {
            let at = original
                .ident
                .as_ref()
                .map_or_else(|| ty.to_token_stream(), ToTokens::to_token_stream);
            let is_tuple = match style {
                Style::Struct if !attrs.flatten() => false,
                Style::Tuple => true,
                _ => continue,
            };
            let may_be_missing = attrs.skip_serializing() || attrs.skip_serializing_if().is_some();
            if attrs.skip_deserializing() {
                if !attrs.skip_serializing() && (is_tuple || container.deny_unknown_fields()) {
                    self.report(&at, "NEVER_READ", None);
                }
            } else if is_tuple
                && may_be_missing
                && fields[index + 1..]
                    .iter()
                    .any(|later| !later.attrs.skip_serializing())
            {
                self.report(&at, "NEVER_READ", None);
            } else if !is_tuple
                && !attrs.skip_serializing()
                && !reads_own_name(attrs.name(), attrs.aliases())
            {
                self.report(&at, "OTHER_NAME", None);
            } else if may_be_missing && attrs.default().is_none() && container.default().is_none() {
                // serde reads a missing `Option` as `None`, unless a function decodes it.
                let unless_option =
                    (!is_tuple && attrs.deserialize_with().is_none()).then_some(*ty);
                self.report(&at, "NO_DEFAULT", unless_option);
            }
        }
    }

    fn report(&mut self, at: &impl ToTokens, name: &str, unless_option: Option<&syn::Type>) {
        let Message {
            krate,
            ident,
            allows,
            event,
            ..
        } = self.message;
        let mut code = lint::code(name, krate);
        if let Some(ty) = unless_option {
            let private = krate.private(span::over(at));
            let is_option = lint::probe(
                &span::replace_self(ty.to_token_stream(), ident),
                "IS_OPTION",
                krate,
            );
            // The field's type may be deprecated, and may be allowed to be only on the field. Derives don't warn about their own tokens.
            let is_option = span::all_emitted(is_option);
            code = quote!(#private::lint::unless(#is_option, #code));
        }
        let deny = |span| {
            let private = krate.private(span);
            quote_spanned!(span=> #private::lint::deny)
        };
        self.found.extend(allows.clone());
        self.found.extend(match event {
            Some(_) => span::const_assert(at, deny, code),
            None => lint::warn(at, krate, &code),
        });
    }
}

fn reads_own_name(name: &MultiName, aliases: &BTreeSet<Name>) -> bool {
    name.serialize_name() == name.deserialize_name() || aliases.contains(name.serialize_name())
}
