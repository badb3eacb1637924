//! The warning about a message that no router reads. It comes from rustc's dead-code analysis, which sees the whole crate.
//!
//! Messages, enums and handlers each get a hidden function, `__outbox_read`, which uses those of the types that they read. A router uses
//! those of its entries. A message's function also uses a constant whose name is the text of the warning. Only that constant has the user's
//! context, so rustc reports nothing else. `router/check/unread.rs` of the library covers the readers that do not name a type.
//!
//! rustc counts all code under `allow(dead_code)` or `expect(dead_code)` as used. The functions deny that lint, so that such an attribute on a
//! module of handlers does not hide their messages. rustc never reports the functions themselves, because of the underscore.
//!
//! `#[warn(dead_code, reason = "...")]` would give a better text, but it does not compile under `forbid(dead_code)`.

use std::env;

use proc_macro2::{Ident, Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::Generics;

use crate::{
    krate::Krate,
    manifest::{self, Readers},
    span::{over, unraw},
    tools,
};

/// A type on the way from a router to a message.
pub(crate) struct Link<'a> {
    pub(crate) krate: &'a Krate,
    pub(crate) ident: &'a Ident,
    pub(crate) generics: &'a Generics,
    /// The `#[allow]` attributes for its impls.
    pub(crate) allow: &'a TokenStream,
    /// The types that are read if this one is.
    pub(crate) reads: Vec<TokenStream>,
}

impl Link<'_> {
    pub(crate) fn expand(&self) -> TokenStream {
        // A generic function cannot name the inherent functions of its type arguments, which may be any messages.
        match self.generics.type_params().next() {
            Some(_) => topic_used(&quote!(*), over(self.ident), self.krate),
            None => self.function(None).unwrap_or_default(),
        }
    }

    /// Also warns at the type's name if it is not read. `context` is the span of any of the user's tokens.
    pub(crate) fn with_warning(&self, version: u32, context: Span) -> TokenStream {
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
        let Self { ident, allow, .. } = self;
        let private = self.krate.private(span);
        // A build of the tests may lack the router, and tests define messages that they only publish.
        quote_spanned!(span=> #[cfg(not(test))] #allow const _: () = { #constant #function const _: () = #private::reads!(if #ident, #version); };)
    }

    /// For a type that counts as read without a router.
    pub(crate) fn always_used(&self) -> TokenStream {
        match &self.reads[..] {
            [read] if visibility(over(self.ident)).is_some() => {
                let allow = self.allow;
                let item = used(read, over(self.ident), self.krate);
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
        let vis = visibility(span)?;
        let private = krate.private(span);
        let (impl_generics, type_generics, where_clause) = generics.split_for_impl();
        let reads =
            (!reads.is_empty()).then(|| quote_spanned!(span=> #private::reads!(#(#reads),*)));
        Some(quote_spanned! {span=>
            #allow
            impl #impl_generics #ident #type_generics #where_clause {
                #[doc(hidden)]
                #[deny(dead_code)]
                #vis fn __outbox_read(&self) { #statement #reads }
            }
        })
    }
}

/// Generates an item that makes the type count as read.
pub(crate) fn used(ty: &TokenStream, span: Span, krate: &Krate) -> TokenStream {
    let private = krate.private(span);
    quote_spanned!(span=> const _: () = #private::reads!(#ty);)
}

/// Generates an item that makes all types of a topic count as read. `which` has the arguments of `reads_topic!`.
pub(crate) fn topic_used(which: &TokenStream, span: Span, krate: &Krate) -> TokenStream {
    let private = krate.private(span);
    quote_spanned!(span=> const _: () = { #private::reads_topic!(#which); };)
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
