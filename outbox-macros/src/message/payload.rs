//! `#[outbox::payload]`: the derives of a type that is used within messages.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::{Data, DeriveInput, spanned::Spanned as _};

use super::{
    attribute::{serde_derives, split},
    schema,
};
use crate::{
    args::Args,
    errors::Errors,
    krate::Krate,
    span::{emitted, invocation},
};

pub(crate) const PAYLOAD_ARGUMENTS: &[&str] = &["serde", "crate"];

pub(crate) fn attribute(args: TokenStream, mut item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let input = syn::parse2::<DeriveInput>(item.clone()).ok();
    let Some(input) = input.filter(|input| !matches!(input.data, Data::Union(_))) else {
        errors.at_span(
            invocation(item.span()),
            "`#[outbox::payload]` can only be applied to a struct or an enum",
        );
        return quote!(#item #errors);
    };
    let mut parsed = Args::parse(
        args.clone(),
        "`#[outbox::payload]`",
        PAYLOAD_ARGUMENTS,
        &mut errors,
    );
    let krate = Krate::from_args(&mut parsed, &mut errors);
    let derives_serde = parsed
        .take("serde")
        .and_then(|arg| errors.ok(arg.flag("serde = false")))
        .unwrap_or(true);
    let span = emitted(Span::call_site());
    let serde = derives_serde.then(|| serde_derives(&input.attrs, &krate, span, &mut errors));
    let schema = if schema::is_enabled() {
        schema::derives(&mut item, &args, false, &krate, &mut errors)
    } else {
        let private = krate.private(span);
        quote_spanned!(span=> #[derive(#private::Declare)])
    };
    let (first, rest) = split(item, &input.attrs);
    quote!(#first #serde #schema #rest #errors)
}
