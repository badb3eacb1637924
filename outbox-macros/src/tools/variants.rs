//! Connects the variants of an event enum with their generated structs.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens as _, quote};
use syn::{Attribute, ItemEnum, Variant};

use super::{
    mentions::{cfgs, unlisted},
    summary,
};
use crate::{
    event_enum::{Message, messages},
    span::has_word,
};

/// Marks a variant's summary among the user's own documentation.
const MESSAGE_IS: &str = " Its message is the struct ";

pub(super) fn with_summaries(tokens: TokenStream) -> TokenStream {
    let Some((mut item, messages)) = parse(&tokens) else {
        return tokens;
    };
    for (variant, message) in item.variants.iter_mut().zip(messages) {
        if !is_conditional(variant) {
            let mut note = format!("{MESSAGE_IS}`{}`.", message.ident);
            if !message.has_own_topic {
                note.push_str(" Renaming the variant changes its topic.");
            }
            let summary = summary::of_variant(&message.args, variant, &note);
            variant.attrs.splice(..0, summary);
        }
    }
    item.into_token_stream()
}

/// Removes the summaries before the documentation is copied to the structs, which get their own.
pub(super) fn without_summaries(tokens: TokenStream) -> TokenStream {
    let Ok(mut item) = syn::parse2::<ItemEnum>(tokens.clone()) else {
        return tokens;
    };
    for variant in &mut item.variants {
        let is_ours = |attr: &Attribute| {
            summary::doc_text(attr).is_some_and(|text| text.contains(MESSAGE_IS))
        };
        variant.attrs.retain(|attr| !is_ours(attr));
    }
    item.into_token_stream()
}

/// Lets the names of each variant and its fields also stand for the struct and its fields. This belongs in the attribute's output,
/// because a search for references does not look into a derive's.
pub(super) fn for_references(tokens: &TokenStream) -> TokenStream {
    let Some((item, messages)) = parse(tokens) else {
        return TokenStream::new();
    };
    let variants = item.variants.iter().zip(messages);
    let links = variants
        .filter(|(variant, _)| !is_conditional(variant))
        .map(|(variant, message)| {
            let fields = variant.fields.iter().filter_map(|field| {
                let cfgs = cfgs(&field.attrs);
                let name = field.ident.as_ref()?;
                Some(quote!(#cfgs let _ = &outbox_message.#name;))
            });
            let cfgs = cfgs(&variant.attrs);
            let name = &variant.ident;
            let message = named_at(&message.ident, Span::call_site());
            let alias = (message != *name).then(|| quote!(use #message as #name;));
            let link = unlisted(
                &quote!(outbox_message: #message),
                &quote!(#alias #(#fields)*),
            );
            quote!(#cfgs #link)
        });
    links.collect()
}

/// Mentions each struct at the enum's name. A rename in rust-analyzer also changes the names at the same location that begin or end with
/// the old name. This belongs in the derive's output, which tooltips ignore.
pub(super) fn for_renames(tokens: &TokenStream) -> TokenStream {
    let Some((item, messages)) = parse(tokens) else {
        return TokenStream::new();
    };
    let derived = messages.iter().filter(|message| !message.has_own_name);
    let names = derived.map(|message| named_at(&message.ident, item.ident.span()));
    quote!(#(let _: #names;)*)
}

fn parse(tokens: &TokenStream) -> Option<(ItemEnum, Vec<Message>)> {
    Some((syn::parse2(tokens.clone()).ok()?, messages(tokens.clone())?))
}

/// Whether the variant has arguments within `cfg_attr`, which only the derive can read.
fn is_conditional(variant: &Variant) -> bool {
    let of_fields = variant.fields.iter().flat_map(|field| &field.attrs);
    let mut attrs = variant.attrs.iter().chain(of_fields);
    attrs.any(|attr| attr.path().is_ident("cfg_attr") && has_word(attr, &["outbox"]))
}

fn named_at(name: &Ident, span: Span) -> Ident {
    let mut name = name.clone();
    name.set_span(span);
    name
}
