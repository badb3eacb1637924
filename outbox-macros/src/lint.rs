//! Compile-time warnings. The library's `router/check/lint.rs` has their texts, and explains the mechanism.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens, quote_spanned};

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
    let (private, warning) = (krate.private(first), Ident::new("WARNING", last));
    tools::warning(
        quote_spanned!(emitted(first)=> const _: () = #private::Lint::<{ #code }>::#warning;),
    )
}

/// The code of the warning with this name.
pub(crate) fn code(name: &str, krate: &Krate) -> TokenStream {
    let span = Span::mixed_site();
    let (private, name) = (krate.private(span), Ident::new(name, span));
    quote_spanned!(span=> #private::lint::#name)
}

/// Generates the expression that asks the library's `Probe` about a type.
pub(crate) fn probe(ty: &impl ToTokens, question: &str, krate: &Krate) -> TokenStream {
    let span = Span::mixed_site();
    let (private, question) = (krate.private(span), Ident::new(question, span));
    quote_spanned!(span=> #private::probe!(#question, #ty)[0])
}
