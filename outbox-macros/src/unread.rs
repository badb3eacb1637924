//! The warning about a message that no router reads. It comes from rustc's dead-code analysis, which sees the whole crate.
//!
//! Messages, enums and handlers each get a hidden function, `__outbox_read`, which uses those of the types that they read. A router uses
//! those of its entries. A message's function also uses a constant whose name is the text of the warning. Only that constant has the user's
//! context, so rustc reports nothing else.
//!
//! `#[warn(dead_code, reason = "...")]` would give a better text, but it does not compile under `forbid(dead_code)`.

use std::{env, iter};

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens as _, format_ident, quote, quote_spanned};
use syn::Generics;

use crate::{
    krate::Krate,
    manifest::{self, Readers},
    span::{over, unraw},
    tools,
};

/// How many type arguments of a generic enum `reads!` follows.
const ARGUMENTS: usize = 4;

/// A type on the way from a router to a message.
pub(crate) struct Link<'a> {
    pub(crate) krate: &'a Krate,
    pub(crate) ident: &'a Ident,
    pub(crate) generics: &'a Generics,
    /// The `#[allow]` attribute for its impls.
    pub(crate) allow: &'a Option<TokenStream>,
    /// The types that are read if this one is.
    pub(crate) reads: Vec<TokenStream>,
}

impl Link<'_> {
    pub(crate) fn expand(&self) -> TokenStream {
        self.function(None).unwrap_or_default()
    }

    /// Also warns at the type's name if it is not read. `context` is the span of any of the user's tokens.
    pub(crate) fn with_warning(&self, context: Span) -> TokenStream {
        let span = over(self.ident);
        let name = format_ident!(
            "no_router_reads_{}__list_a_handler_or_declare_it_read_elsewhere",
            unraw(self.ident),
            span = span
        );
        let Some(function) = self.function(Some(quote_spanned!(span=> let () = #name;))) else {
            return TokenStream::new();
        };
        let constant = quote_spanned!(span.resolved_at(context)=> const #name: () = (););
        // A build of the tests may lack the router, and tests define messages that they only publish.
        quote_spanned!(span=> #[cfg(not(test))] const _: () = { #constant #function };)
    }

    /// For a type that counts as read without a router.
    pub(crate) fn always_used(&self) -> TokenStream {
        match &self.reads[..] {
            [read] if visibility(over(self.ident)).is_some() => {
                let (allow, item) = (self.allow, used(read, over(self.ident), self.krate));
                quote!(#allow #item)
            }
            _ => TokenStream::new(),
        }
    }

    fn function(&self, statement: Option<TokenStream>) -> Option<TokenStream> {
        let Self {
            krate,
            ident,
            generics,
            allow,
            reads,
        } = self;
        let span = over(ident);
        let (vis, private) = (visibility(span)?, krate.private(span));
        let (impl_generics, type_generics, where_clause) = generics.split_for_impl();
        let reads =
            (!reads.is_empty()).then(|| quote_spanned!(span=> #private::reads!(#(#reads),*)));
        let arguments = generics.type_params().next().map(|_| {
            let given = generics.type_params().map(|it| it.ident.to_token_stream());
            let types = given.chain(iter::repeat(quote!(()))).take(ARGUMENTS);
            quote_spanned! {span=>
                #[doc(hidden)]
                pub fn __outbox_arguments(&self) -> ::core::option::Option<(#(&#types),*)> { ::core::option::Option::None }
            }
        });
        Some(quote_spanned! {span=>
            #allow
            impl #impl_generics #ident #type_generics #where_clause {
                #[doc(hidden)]
                #vis fn __outbox_read(&self) { #statement #reads }
                #arguments
            }
        })
    }
}

/// Generates an item that makes the type count as read.
pub(crate) fn used(ty: &TokenStream, span: Span, krate: &Krate) -> TokenStream {
    let private = krate.private(span);
    quote_spanned!(span=> const _: () = #private::reads!(#ty);)
}

/// The visibility of the functions, or `None` if the crate has none. rustc counts a public function of an exported type as used.
fn visibility(span: Span) -> Option<TokenStream> {
    match manifest::settings().readers {
        _ if !tools::reports_dead_code() => None,
        Some(Readers::Elsewhere) => None,
        None if env::var_os("CARGO_BIN_NAME").is_none() => Some(quote_spanned!(span=> pub)),
        None | Some(Readers::Here) => Some(quote_spanned!(span=> pub(crate))),
    }
}
