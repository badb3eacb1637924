//! Adds the derives that make an item a message.

use proc_macro2::{Span, TokenStream, TokenTree};
use quote::{quote, quote_spanned};
use syn::{Attribute, DeriveInput, Path, Token, punctuated::Punctuated, spanned::Spanned as _};

use super::{ARGUMENTS, CARRIER, schema::Schema};
use crate::{
    args::Args,
    errors::Errors,
    krate::Krate,
    span::{emitted, invocation, ours, text},
};

pub(super) fn attach(args: TokenStream, mut item: TokenStream) -> TokenStream {
    let Ok(input) = syn::parse2::<DeriveInput>(item.clone()) else {
        return refuse(item);
    };
    if matches!(input.data, syn::Data::Union(_)) {
        return refuse(item);
    }

    // The derive reports invalid arguments. This attribute reads only those that change the
    // derives.
    let mut silent = Errors::default();
    let mut parsed = Args::parse(args.clone(), "", ARGUMENTS, &mut silent);
    let krate = Krate::from_args(&mut parsed, &mut silent);
    let schema = Schema::is_derived(&mut parsed);
    let serde = parsed
        .take("serde")
        .and_then(|arg| arg.flag("").ok())
        .unwrap_or(true);

    let span = emitted(Span::call_site());
    let mut errors = Errors::default();
    let serde = if serde {
        serde_derives(&input.attrs, &krate, span, &mut errors)
    } else {
        TokenStream::new()
    };
    let written = item.clone();
    let schema = if schema {
        super::schema::derives(&mut item, &args, true, &krate, &mut errors)
    } else {
        TokenStream::new()
    };
    if !errors.is_empty() {
        return quote!(#written #errors);
    }
    let carrier = ours(CARRIER);
    let private = krate.private(span);
    let (first, rest) = split(item, &input.attrs);
    let ours = quote_spanned! {span=>
        #serde
        #schema
        #[derive(#private::Message)]
        #[outbox(#carrier(#args))]
    };
    quote!(#first #ours #rest)
}

/// Attributes that are not macros, or that must come after our derives.
const INERT: &[&str] = &[
    "allow",
    "cfg",
    "cfg_attr",
    "deny",
    "deprecated",
    "derive",
    "doc",
    "expect",
    "forbid",
    "garde",
    "must_use",
    "non_exhaustive",
    "outbox",
    "repr",
    "schemars",
    "serde",
    "validate",
    "warn",
];

/// Splits the item after its last attribute that may be a macro. A macro such as `serde_as` changes
/// the fields that our derives see, so it has to expand before them.
pub(crate) fn split(item: TokenStream, attrs: &[Attribute]) -> (TokenStream, TokenStream) {
    let inert = |attr: &Attribute| INERT.iter().any(|known| attr.path().is_ident(known));
    let macros = attrs
        .iter()
        .rposition(|attr| !inert(attr))
        .map_or(0, |at| at + 1);
    // Each attribute is a `#` and its brackets.
    let mut tokens = item.into_iter();
    let first = tokens.by_ref().take(2 * macros).collect();
    (first, tokens.collect())
}

/// Generates the serde derives that the item lacks. Derives above our attribute can't be detected, because rustc has already
/// removed them from the item. That case needs `serde = false`.
pub(super) fn serde_derives(
    attrs: &[Attribute],
    krate: &Krate,
    span: Span,
    errors: &mut Errors,
) -> TokenStream {
    let derives = derives(attrs);
    // rkyv has derives with the same names for its own traits.
    let has = |name: &str| {
        derives.iter().any(|path| {
            path.segments.last().is_some_and(|last| last.ident == name)
                && path
                    .segments
                    .first()
                    .is_none_or(|first| first.ident != "rkyv")
        })
    };
    let missing: Vec<_> = ["Serialize", "Deserialize"]
        .into_iter()
        .filter(|name| !has(name))
        .map(ours)
        .collect();
    if missing.is_empty() {
        return TokenStream::new();
    }
    if let Some(of_macro) = krate.of_macro() {
        // serde takes the path as a string, in which `$crate` does not resolve.
        errors.at(
            &of_macro,
            "serde can't resolve a path that starts with `$crate`; derive `Serialize` and `Deserialize` below \
             `#[outbox::message]`, or write `crate = ::path`",
        );
    }
    let private = krate.private(span);
    let serde = quote_spanned!(span=> #private::serde);
    let path = serde.to_string();
    let at = (!names_crate(attrs, "serde")).then(|| quote_spanned!(span=> #[serde(crate = #path)]));
    quote_spanned!(span=> #[derive(#(#private::if_this_conflicts_move_your_derive_below_the_attribute::#missing),*)] #at)
}

/// The paths of all derives among these attributes.
pub(crate) fn derives(attrs: &[Attribute]) -> Vec<Path> {
    let lists = attrs.iter().filter(|attr| attr.path().is_ident("derive"));
    // rustc reports a malformed derive.
    lists
        .filter_map(|attr| {
            attr.parse_args_with(Punctuated::<Path, Token![,]>::parse_terminated)
                .ok()
        })
        .flatten()
        .collect()
}

/// Generates the `JsonSchema` derive, unless the item already has it.
#[cfg(feature = "contracts")]
pub(super) fn schema_derive(
    attrs: &[Attribute],
    krate: &Krate,
    span: Span,
    errors: &mut Errors,
) -> TokenStream {
    let derived = |path: &Path| {
        path.segments
            .last()
            .is_some_and(|last| last.ident == "JsonSchema")
    };
    if derives(attrs).iter().any(derived) {
        return TokenStream::new();
    }
    if let Some(of_macro) = krate.of_macro() {
        errors.at(
            &of_macro,
            "schemars can't resolve a path that starts with `$crate`; derive `JsonSchema` below `#[outbox::message]`, \
             or write `crate = ::path` or `schema = false`",
        );
    }
    let private = krate.private(span);
    let schemars = quote_spanned!(span=> #private::schemars);
    let path = schemars.to_string();
    let derive = ours("JsonSchema");
    let at = (!names_crate(attrs, "schemars"))
        .then(|| quote_spanned!(span=> #[schemars(crate = #path)]));
    quote_spanned!(span=> #[derive(#schemars::#derive)] #at)
}

/// Whether the item already sets the crate's path, as in `#[serde(crate = "...")]`.
fn names_crate(attrs: &[Attribute], attribute: &str) -> bool {
    attrs
        .iter()
        .filter(|attr| attr.path().is_ident(attribute))
        .any(|attr| {
            let args = attr
                .meta
                .require_list()
                .map(|list| list.tokens.clone())
                .unwrap_or_default();
            args.into_iter()
                .any(|token| matches!(token, TokenTree::Ident(ident) if ident == "crate"))
        })
}

/// Reports an item that is neither a struct nor an enum.
fn refuse(item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let text = match syn::parse2::<syn::ItemType>(item.clone()) {
        Ok(syn::ItemType { ident, ty, .. }) => format!(
            "a type alias can't have a topic of its own; wrap the type: `struct {ident}({});`",
            text(&ty)
        ),
        Err(_) => "`#[outbox::message]` can only be applied to a struct or an enum".to_owned(),
    };
    errors.at_span(invocation(item.span()), text);
    quote!(#item #errors)
}
