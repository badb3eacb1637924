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
use syn::{Attribute, Path, spanned::Spanned as _};

use super::{
    check::{Reception, Router, Settings},
    parse::{Endpoint, Entry},
};
use crate::{
    krate::Krate,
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
        settings,
        receptions,
        required,
    } = router;
    let private = krate.private(emitted(Span::call_site()));
    let parts = ours(PARTS);
    let table = ours(TABLE);
    let lines: Vec<_> = entries
        .iter()
        .zip(settings)
        .enumerate()
        .map(|(n, (entry, settings))| Line::new(n, entry, settings, krate))
        .collect();
    let imports = lines.iter().map(|line| &line.import);
    let aliases = lines.iter().map(|line| &line.alias);
    let fallbacks = lines.iter().map(|line| &line.fallback);
    let fallback = ours(FALLBACK);
    let part = lines.iter().map(|line| &line.part);
    let checks = lines.iter().map(|line| &line.check);
    let required = required
        .iter()
        .map(|entry| check_message(&entry.attrs, &entry.path, "require", krate));
    let received = receptions.iter().map(|Reception { entry, .. }| {
        check_message(&entry.attrs, &entry.message, "receive", krate)
    });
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
    let mut router = quote! {
        #private::Router::new(
            const { &[#(#handlers),*] },
            const { &[#(#joined),*] },
            const { &#private::flatten::<{ #private::count(#parts) }>(#parts) },
        )
    };
    if !receptions.is_empty() {
        let receptions = receptions.iter().map(|entry| reception(entry, krate));
        // `receiving` checks the sinks, which are known only together with the state's type.
        router =
            quote!(const { #private::Router::receiving(#router, const { &[#(#receptions),*] }) });
    }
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
            #(#received)*
            #router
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
    fn new(n: usize, entry: &Entry, settings: &Settings, krate: &Krate) -> Self {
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
            return Self::forward(n, entry, sink, settings, krate, check);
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
        sink: &Endpoint,
        settings: &Settings,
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
        let subscriber = settings.policy.subscriber().map(|subscriber| {
            quote_spanned! {span=>
                const SUBSCRIBER: #private::Option<&'static #private::str> = #private::Some(#subscriber);
            }
        });
        let encoder = settings.encode.as_ref().map(|(encode, content_type)| {
            let [version, payload] = ["outbox_version", "outbox_payload"].map(ours);
            quote_spanned! {span=>
                const ENCODER: #private::Option<#private::Encoder> = #private::Some(#private::Encoder::new::<#sink>(
                    #content_type,
                    |#version, #payload| #private::encode_with::<#path, _>(#version, #payload, #encode),
                ));
            }
        });
        let policy = settings.policy.expand(&private);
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
                    #encoder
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

fn reception(reception: &Reception, krate: &Krate) -> TokenStream {
    let Reception {
        entry,
        name,
        decode,
        forward_back,
    } = reception;
    let (cfg, message, source) = (all(&entry.attrs), &entry.message, &entry.source.path);
    let span = over(source);
    let private = krate.private(span);
    let [version, body] = ["outbox_version", "outbox_body"].map(ours);
    let decode = match decode {
        None => quote_spanned!(span=> #private::None),
        Some(decode) => quote_spanned! {span=>
            #private::Some(|#version, #body| #private::decode_with::<#message, _>(#version, #body, #decode))
        },
    };
    quote_spanned!(span=> #cfg #private::reception::<#message, #source, _>(#name, #forward_back, #decode))
}

/// Calls a method of the table that checks a message type against the handlers.
fn check_message(attrs: &[Attribute], path: &Path, method: &str, krate: &Krate) -> TokenStream {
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
        let method = Ident::new(method, span);
        quote_spanned!(span=> #private::Table::#method)
    };
    let require = span::const_assert(path, function, quote!(#table, #topic, #name));
    quote!(#cfg #require)
}
