//! Parser for the enum and its `#[outbox(..)]` attributes.

use proc_macro2::{Ident, TokenStream};
use syn::{Attribute, Data, DeriveInput, Generics, Variant, Visibility};

use crate::{args::Args, errors::Errors, krate::Krate, message::is_message};

pub(crate) const ARGUMENTS: &[&str] = &["methods", "shared_topics", crate::krate::CRATE];

/// An event, as written.
pub(super) struct Parsed {
    pub(super) krate: Krate,
    pub(super) ident: Ident,
    pub(super) vis: Visibility,
    pub(super) generics: Generics,
    pub(super) methods: bool,
    /// Whether several variants may have one topic and version.
    pub(super) shared_topics: bool,
    pub(super) variants: Vec<Variant>,
    /// Whether the event or one of its variants is `#[deprecated]`.
    pub(super) deprecated: bool,
    pub(super) allows: TokenStream,
}

/// Parses the enum. Returns `None` if the item is not an enum, or is already a message.
pub(super) fn parse(item: TokenStream, errors: &mut Errors) -> Option<Parsed> {
    let DeriveInput {
        attrs,
        ident,
        vis,
        generics,
        data,
    } = errors.ok(syn::parse2(item))?;
    let Data::Enum(data) = data else {
        errors.at(
            &ident,
            "`Event` can only be derived for an enum whose variants each wrap a message; \
             for a single message, write `#[outbox::message(topic = \"...\")]`",
        );
        return None;
    };
    if crate::event_enum::is_event(&attrs) {
        errors.at(
            &ident,
            "`#[outbox::event]` already makes the enum an event; remove the derive `outbox::Event`",
        );
        return None;
    }
    if is_message(&attrs) {
        errors.at(
            &ident,
            format!(
                "`{ident}` can't be both a message and an event: a message has its own topic, but an event uses \
                 the topics of the messages it wraps; remove `#[outbox::message]` or `outbox::Event`"
            ),
        );
        return None;
    }
    let mut args = args(&attrs, errors);
    let variants: Vec<_> = data.variants.into_iter().collect();
    let mut inner = variants.iter().flat_map(|variant| {
        let fields = variant.fields.iter().flat_map(|field| &field.attrs);
        variant.attrs.iter().chain(fields)
    });
    for attr in inner.clone().filter(|attr| attr.path().is_ident("outbox")) {
        errors.at(
            attr,
            "`derive(Event)` takes topics and keys from the wrapped messages; set them there, or replace the derive with \
             `#[outbox::event(prefix = \"...\")]`, which makes a message of each variant",
        );
    }
    let deprecated = |attr: &Attribute| attr.path().is_ident("deprecated");
    Some(Parsed {
        krate: Krate::from_args(&mut args, errors),
        methods: args
            .take("methods")
            .and_then(|arg| errors.ok(arg.flag("methods = false")))
            .unwrap_or(true),
        shared_topics: args.take("shared_topics").is_some_and(|arg| {
            arg.value.is_none() || errors.ok(arg.flag("shared_topics")) == Some(true)
        }),
        deprecated: attrs.iter().any(deprecated) || inner.any(deprecated),
        allows: crate::lint::allows(&attrs),
        ident,
        vis,
        generics,
        variants,
    })
}

fn args(attrs: &[Attribute], errors: &mut Errors) -> Args {
    Args::of_attributes(
        attrs,
        "outbox",
        "`#[outbox(..)]` on an event",
        ARGUMENTS,
        errors,
    )
}
