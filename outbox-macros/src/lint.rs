//! Compile-time warnings, and the lint attributes of generated items.
//!
//! The library's `router/check/lint.rs` has the texts of the warnings, and explains the mechanism.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens, quote_spanned};
use syn::Attribute;

use crate::{
    krate::Krate,
    span::{emitted, ends},
    tools,
};

/// Generates an item that warns at `tokens` if the constant expression `code` names a warning.
///
/// The path keeps the user's context, because rustc reports no deprecation in the output of a derive.
pub(crate) fn warn(tokens: &impl ToTokens, krate: &Krate, code: &TokenStream) -> TokenStream {
    let (first, last) = ends(tokens);
    let private = krate.private(first);
    let warning = Ident::new("WARNING", last);
    tools::warning(
        quote_spanned!(emitted(first)=> const _: () = #private::Lint::<{ #code }>::#warning;),
    )
}

/// Generates an item that warns about the package's set-up. `-D warnings` does not make it an error, because such a package used to build.
pub(crate) fn warn_about_setup(at: &Ident, text: &str) -> TokenStream {
    let name = Ident::new("OUTBOX_SETUP", at.span());
    tools::warning(quote_spanned! {emitted(at.span())=>
        #[warn(warnings, deprecated)]
        const _: () = { #[deprecated = #text] const #name: () = (); #name };
    })
}

/// Repeats an item's `#[allow]` and `#[expect]` attributes for the items that are generated from it. An expectation becomes an `allow`,
/// because its lint need not fire in each of them.
pub(crate) fn allows(attrs: &[Attribute]) -> TokenStream {
    let lists = attrs
        .iter()
        .filter(|attr| attr.path().is_ident("allow") || attr.path().is_ident("expect"));
    let allows = lists
        .filter_map(|attr| attr.meta.require_list().ok())
        .map(|list| {
            let lints = &list.tokens;
            quote_spanned!(emitted(ends(list).0)=> #[allow(#lints)])
        });
    allows.collect()
}

/// The code of the warning with this name.
pub(crate) fn code(name: &str, krate: &Krate) -> TokenStream {
    let span = Span::mixed_site();
    let private = krate.private(span);
    let name = Ident::new(name, span);
    quote_spanned!(span=> #private::lint::#name)
}

/// Generates the expression that asks the library's `Probe` about a type.
pub(crate) fn probe(ty: &impl ToTokens, question: &str, krate: &Krate) -> TokenStream {
    let span = Span::mixed_site();
    let private = krate.private(span);
    let question = Ident::new(question, span);
    quote_spanned!(span=> #private::probe!(#question, #ty)[0])
}
