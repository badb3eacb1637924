//! Generates the impls that connect the enum with the messages of its variants.

use proc_macro2::{Ident, TokenStream};
use quote::{quote, quote_spanned};
use syn::{Fields, Variant};

use super::{check::Event, structs};
use crate::{
    event::{Messages, unboxed},
    lint,
    publish::Publish,
    span::{self, ours, over},
};

pub(super) fn expand(event: &Event) -> TokenStream {
    let Event {
        krate,
        item,
        methods,
        sealed,
        messages,
    } = event;
    let ident = &item.ident;
    let generics = &item.generics;
    let span = over(&item.ident);
    let mut allow = lint::allows(&item.attrs);
    allow.extend(
        span::has_word(item, &["deprecated"]).then(|| quote_spanned!(span=> #[allow(deprecated)])),
    );
    let mut tokens = TokenStream::new();
    let mut arms = Vec::new();
    let mut variants = Vec::new();
    for (index, (variant, message)) in item.variants.iter().zip(messages).enumerate() {
        let name = &message.ident;
        tokens.extend(structs::expand(event, variant, message));
        tokens.extend(
            conversions(event, variant, name)
                .into_iter()
                .chain(checks(event, variant, index))
                .map(|item| quote!(#allow #item)),
        );
        arms.push(publication(event, variant, name));
        variants.push((&variant.ident, quote!(#name)));
    }
    let listed = Messages {
        krate,
        ident,
        generics,
        allow: &allow,
        variants,
    };
    tokens.extend(listed.list(&TokenStream::new()));
    tokens.extend(listed.link(listed.variants.iter().map(|(_, ty)| ty.clone()).collect()));
    tokens.extend(listed.decode(
        &TokenStream::new(),
        std::iter::repeat(quote_spanned!(span=> ::core::convert::From::from)),
    ));
    let publish = Publish {
        krate,
        ident,
        vis: &item.vis,
        generics,
        bounds: None,
        allow,
        methods: *methods,
        sealed: *sealed,
    };
    tokens.extend(publish.expand(&quote_spanned!(span=> match *self { #(#arms)* })));
    tokens
}

/// Generates the match arm that publishes a copy of the variant's fields.
fn publication(
    event: &Event,
    Variant { ident, fields, .. }: &Variant,
    message: &Ident,
) -> TokenStream {
    let span = over(ident);
    let private = event.krate.private(over(ident));
    let members = Vec::from_iter(fields.members());
    let names = Vec::from_iter((0..fields.len()).map(|n| ours(&format!("outbox_field_{n}"))));
    let copies = fields.iter().zip(&names).map(|(field, name)| {
        let ty = &field.ty;
        quote_spanned!(over(ty)=> <#ty as ::core::clone::Clone>::clone(#name))
    });
    quote_spanned!(span=> Self::#ident { #(#members: ref #names),* } => #private::owned_publication(#message { #(#members: #copies),* }),)
}

fn conversions(event: &Event, variant: &Variant, message: &Ident) -> Vec<TokenStream> {
    let event = &event.item.ident;
    let ident = &variant.ident;
    let members = variant.fields.members();
    let span = over(ident);
    let value = ours("_outbox_message");
    let mut items = vec![quote_spanned! {span=>
        impl ::core::convert::From<#message> for #event {
            fn from(#value: #message) -> Self {
                Self::#ident { #(#members: #value.#members),* }
            }
        }
    }];
    items.extend(wrapped(variant).map(|ty| {
        quote_spanned! {span=>
            impl ::core::ops::Deref for #message {
                type Target = #ty;

                fn deref(&self) -> &#ty {
                    &self.0
                }
            }
        }
    }));
    items
}

fn checks(Event { krate, item, .. }: &Event, variant: &Variant, index: usize) -> Vec<TokenStream> {
    let function = |name: &'static str| {
        move |span| {
            let private = krate.private(span);
            let name = Ident::new(name, span);
            quote_spanned!(span=> #private::#name)
        }
    };
    let event = &item.ident;
    let private = krate.private(over(&item.ident));
    let own_topic = span::const_assert(
        &variant.ident,
        function("assert_own_topic"),
        quote!(&#private::Types::of::<#event>(), #index),
    );
    let is_plain = wrapped(variant).map(|ty| {
        span::const_assert(
            ty,
            function("assert_not_a_message"),
            lint::probe(unboxed(ty), "TYPES", krate),
        )
    });
    [own_topic].into_iter().chain(is_plain).collect()
}

/// The type in a tuple variant with one field.
fn wrapped(variant: &Variant) -> Option<&syn::Type> {
    match &variant.fields {
        Fields::Unnamed(fields) if fields.unnamed.len() == 1 => Some(&fields.unnamed[0].ty),
        _ => None,
    }
}
