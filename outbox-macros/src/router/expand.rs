//! Generates the router's expression: first the compile-time checks, then the tables.
//!
//! The checks don't depend on the state's type, which is inferred where the router is used. They can therefore be `const _`
//! items, which `cargo check` evaluates. It does not evaluate an inline `const` in a generic function.
//!
//! Handlers are imported instead of named directly, to get a better error. A plain function, or a router without its `..`,
//! is a value, so naming it as a type would only make rustc say "expected type". An import accepts a value too. In that case
//! the name resolves in the type namespace to a lower-priority glob import of `NotAHandler`, whose error explains the fix.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::spanned::Spanned as _;

use super::{
    check::Router,
    parse::{Entry, Sink},
};
use crate::{
    krate::Krate,
    policy::Policy,
    span::{self, all, emitted, ours, over},
};

const FALLBACK: &str = "outbox_fallback";
const PARTS: &str = "OUTBOX_PARTS";
const TABLE: &str = "OUTBOX_TABLE";

/// Generates the expression. The `errors` go inside it, because a macro in expression position must expand to one
/// expression.
pub(super) fn expand(router: &Router, errors: &TokenStream) -> TokenStream {
    let Router {
        krate,
        entries,
        policies,
        required,
    } = router;
    let private = krate.private(emitted(Span::call_site()));
    let parts = ours(PARTS);
    let table = ours(TABLE);
    let lines: Vec<_> = entries
        .iter()
        .zip(policies)
        .enumerate()
        .map(|(n, (entry, policy))| Line::new(n, entry, policy, krate))
        .collect();
    let imports = lines.iter().map(|line| &line.import);
    let aliases = lines.iter().map(|line| &line.alias);
    let fallbacks = lines.iter().map(|line| &line.fallback);
    let fallback = ours(FALLBACK);
    let part = lines.iter().map(|line| &line.part);
    let checks = lines.iter().map(|line| &line.check);
    let required = required.iter().map(|entry| self::required(entry, krate));
    let handlers = entries
        .iter()
        .zip(&lines)
        .filter(|(entry, _)| !entry.joined && entry.sink.is_none())
        .map(|(_, line)| &line.entry);
    let joined = entries
        .iter()
        .zip(&lines)
        .filter(|(entry, _)| entry.joined || entry.sink.is_some())
        .map(|(_, line)| &line.entry);
    quote! {
        {
            #errors
            mod #fallback {
                pub(super) type OutboxUsed = ();
                #(#fallbacks)*
            }
            use #fallback::*;
            const _: OutboxUsed = ();
            #(#imports)*
            #(#aliases)*
            const #parts: &[#private::Part] = &[#(#part),*];
            const #table: &#private::Table<{ #private::slots(#parts) }> = &#private::Table::new(#parts);
            #(#checks)*
            #(#required)*
            #private::Router::new(
                const { &[#(#handlers),*] },
                const { &[#(#joined),*] },
                const { &#private::flatten::<{ #private::count(#parts) }>(#parts) },
            )
        }
    }
}

/// The parts of the expression that one entry adds.
struct Line {
    /// Imports the handler, so that the expansion contains its path once.
    import: TokenStream,
    /// The type that the imported name resolves to if the handler's path is not a type.
    fallback: TokenStream,
    /// An alias through the `Handler` trait. If the type is not a handler, all its uses produce a single error.
    alias: TokenStream,
    part: TokenStream,
    check: TokenStream,
    entry: TokenStream,
}

impl Line {
    fn new(n: usize, entry: &Entry, policy: &Policy, krate: &Krate) -> Self {
        let Entry {
            attrs,
            joined,
            path,
            sink,
            ..
        } = entry;
        let cfg = all(attrs);
        let span = over(path);
        let private = krate.private(span);
        let table = ours(TABLE);
        let function = |span| {
            let private = krate.private(span);
            quote_spanned!(span=> #private::Table::check)
        };
        let check = span::const_assert(path, function, quote!(#table, #n));
        let check = quote!(#cfg #check);
        if *joined {
            return Self {
                import: TokenStream::new(),
                fallback: TokenStream::new(),
                alias: TokenStream::new(),
                part: quote_spanned!(span=> #cfg #private::Part::joined(#n, &#path)),
                check,
                entry: quote_spanned!(span=> #cfg #path),
            };
        }
        if let Some(sink) = sink {
            return Self::forward(n, entry, sink, policy, krate, check);
        }
        let [imported, alias] =
            ["OutboxImported", "OutboxHandler"].map(|name| Ident::new(&format!("{name}{n}"), span));
        let item = span::item(path);
        Self {
            import: quote_spanned!(span=> #cfg use #item as #imported;),
            fallback: quote_spanned!(span=> #cfg pub(super) type #imported = #private::NotAHandler;),
            alias: quote_spanned!(span=> #cfg type #alias = <#imported as #private::Handler>::This;),
            part: quote_spanned!(span=> #cfg #private::Part::handler(#n, #private::handler_info::<#alias>())),
            check,
            entry: quote_spanned!(span=> #cfg #private::Entry::of::<#alias>()),
        }
    }

    /// Builds the entry that forwards a message, an event or a topic to a sink.
    fn forward(
        n: usize,
        entry: &Entry,
        sink: &Sink,
        policy: &Policy,
        krate: &Krate,
        check: TokenStream,
    ) -> Self {
        let Entry {
            attrs, path, topic, ..
        } = entry;
        let (cfg, span) = (all(attrs), over(path));
        let private = krate.private(span);
        let sink = &sink.path;
        let what = match topic {
            Some(topic) => topic.token().to_string(),
            None => span::text(path),
        };
        let name = format!("{what} => {}", span::text(sink));
        let at =
            quote_spanned!(path.span()=> ::core::concat!(::core::file!(), ":", ::core::line!()));
        let subscriber = policy.subscriber().map(|subscriber| {
            quote_spanned! {span=>
                const SUBSCRIBER: #private::Option<&'static #private::str> = #private::Some(#subscriber);
            }
        });
        let policy = policy.expand(&private);
        // The forward's settings are stored in a type, because a constant can't take arguments.
        let way = Ident::new(&format!("OutboxWay{n}"), span);
        let leaving = match topic {
            Some(_) => quote_spanned!(span=> #private::Topic<#way>),
            None => quote_spanned!(span=> #path),
        };
        let literal = topic.as_ref().map_or_else(
            || quote_spanned!(span=> ""),
            quote::ToTokens::to_token_stream,
        );
        let of_sink = over(sink);
        let at_sink = krate.private(of_sink);
        Self {
            import: quote_spanned! {span=>
                #cfg enum #way {}
                #cfg impl #private::Way for #way {
                    const NAME: &'static #private::str = #name;
                    const AT: &'static #private::str = #at;
                    const TOPIC: &'static #private::str = #literal;
                    const POLICY: #private::Policy = #policy;
                    #subscriber
                }
            },
            fallback: TokenStream::new(),
            alias: TokenStream::new(),
            part: quote_spanned!(span=> #cfg #private::Part::forwards(#n, <#leaving as #private::Leaves<#way>>::INFOS)),
            check,
            entry: quote_spanned!(of_sink=> #cfg #at_sink::forwards::<#leaving, #sink, _, #way>()),
        }
    }
}

fn required(entry: &Entry, krate: &Krate) -> TokenStream {
    let Entry { attrs, path, .. } = entry;
    let cfg = all(attrs);
    let span = over(path);
    let name = path
        .segments
        .last()
        .map(|last| span::unraw(&last.ident))
        .unwrap_or_default();
    let private = krate.private(span);
    let topic = quote_spanned!(span=> #private::Required::of::<#path>());
    let table = ours(TABLE);
    let function = |span| {
        let private = krate.private(span);
        quote_spanned!(span=> #private::Table::require)
    };
    let require = span::const_assert(path, function, quote!(#table, #topic, #name));
    quote!(#cfg #require)
}
