//! `#[outbox::event]`: generates an ordinary `#[outbox::message]` struct for each variant of an enum, and the conversions between them.
//!
//! As for a message, the attribute only adds a hidden derive, which sees the variants after `#[cfg]` has been applied.

mod check;
mod expand;
mod parse;
mod structs;

use proc_macro2::{Span, TokenStream, TokenTree};
use quote::{ToTokens as _, quote, quote_spanned};
use syn::spanned::Spanned as _;

pub(crate) use self::{
    check::Message,
    parse::{enum_arguments, variant_arguments},
};
use crate::{
    args::Args,
    errors::Errors,
    krate::{CRATE, Krate},
    message,
    span::{emitted, invocation, ours, unraw},
};

/// The helper attribute that carries the attribute's arguments to the derive.
const CARRIER: &str = "__event";

pub(crate) fn attribute(args: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let Ok(input) = syn::parse2::<syn::ItemEnum>(item.clone()) else {
        errors.at_span(
            invocation(item.span()),
            "`#[outbox::event]` can only be applied to an enum; for a struct, write `#[outbox::message(topic = \"...\")]`",
        );
        return quote!(#item #errors);
    };
    // The derive reports invalid arguments.
    let krate = Krate::from_args(
        &mut Args::parse(args.clone(), "", &[CRATE], &mut errors),
        &mut errors,
    );
    let span = emitted(Span::call_site());
    let private = krate.private(span);
    let carrier = ours(CARRIER);
    let (first, rest) = message::split(item, &input.attrs);
    let conditional = conditional(&input);
    quote_spanned!(span=> #first #[derive(#private::EventEnum)] #[outbox(#carrier(#conditional #args))] #rest)
}

/// The argument that names the messages of the variants with a `#[cfg]`. The derive may not see those variants.
fn conditional(item: &syn::ItemEnum) -> Option<TokenStream> {
    let variants = item
        .variants
        .iter()
        .filter(|variant| variant.attrs.iter().any(|attr| attr.path().is_ident("cfg")));
    let names = Vec::from_iter(variants.map(|variant| {
        given_name(variant)
            .unwrap_or_else(|| format!("{}{}", unraw(&item.ident), unraw(&variant.ident)))
    }))
    .join(" ");
    let argument = ours(message::CONDITIONAL);
    (!names.is_empty()).then(|| quote!(#argument = #names,))
}

/// The value of a variant's argument `name`. The derive reports an invalid one.
fn given_name(variant: &syn::Variant) -> Option<String> {
    let attrs = variant
        .attrs
        .iter()
        .filter(|attr| attr.path().is_ident("outbox"));
    let lists = attrs.filter_map(|attr| attr.meta.require_list().ok());
    let tokens = Vec::from_iter(lists.flat_map(|list| list.tokens.clone()));
    tokens.windows(3).find_map(|tokens| match tokens {
        [
            TokenTree::Ident(key),
            TokenTree::Punct(sign),
            TokenTree::Ident(name),
        ] if key == "name" && sign.as_char() == '=' => Some(unraw(name)),
        _ => None,
    })
}

/// Whether an item with these attributes is an `#[outbox::event]`, as seen by a derive below the attribute.
pub(crate) fn is_event(attrs: &[syn::Attribute]) -> bool {
    attrs
        .iter()
        .any(|attr| message::carried_by(attr, CARRIER).is_some())
}

/// The message of each variant in the attribute's output. The derive reports any errors.
pub(crate) fn messages(item: TokenStream) -> Option<Vec<Message>> {
    let mut errors = Errors::default();
    Some(check::check(parse::parse(item, &mut errors)?, &mut errors)?.messages)
}

pub(crate) fn derive(item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let event =
        parse::parse(item, &mut errors).and_then(|parsed| check::check(parsed, &mut errors));
    let mut tokens = event
        .map(|event| expand::expand(&event))
        .unwrap_or_default();
    errors.to_tokens(&mut tokens);
    tokens
}
