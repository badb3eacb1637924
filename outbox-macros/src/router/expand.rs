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
    lint,
    span::{self, all, emitted, ours, over},
    unread,
};

const FALLBACK: &str = "outbox_fallback";
const PARTS: &str = "OUTBOX_PARTS";
const HANDLERS: &str = "OUTBOX_HANDLERS";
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
    let infos = ours(HANDLERS);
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
        .enumerate()
        .map(|(n, entry)| check_message(n, &entry.attrs, &entry.path, "require", krate));
    let received = receptions
        .iter()
        .enumerate()
        .map(|(n, Reception { entry, .. })| {
            check_message(n, &entry.attrs, &entry.message, "receive", krate)
        });
    let handlers = entries
        .iter()
        .zip(&lines)
        .filter(|(entry, _)| !entry.joined && entry.sink.is_none())
        .map(|(_, line)| &line.entry);
    let outbound = Vec::from_iter(lines.iter().filter_map(|line| line.outbound.as_ref()));
    let circles = check_circles(receptions, &outbound, krate).unwrap_or_else(|| quote!(|| ()));
    let others = entries
        .iter()
        .zip(&lines)
        .filter(|(entry, _)| entry.joined || entry.sink.is_some())
        .map(|(_, line)| &line.entry);
    let mut router = quote! {
        #private::Router::new(
            const { &[#(#handlers,)* #(#others),*] },
            const { &[#(#outbound),*] },
            #infos,
        )
    };
    if !receptions.is_empty() {
        let receptions = receptions
            .iter()
            .enumerate()
            .map(|(n, entry)| reception(n, entry, krate));
        router = quote!(const { #private::Router::receiving(#router, const { &[#(#receptions),*] }, #circles) });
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
            const #infos: &[#private::HandlerInfo] = &#private::flatten::<{ #private::count(#parts) }>(#parts);
            const #table: &#private::Table<{ #private::slots(#parts) }> = &#private::Table::new(#parts, #infos);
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
    /// The forwards of the entry, unless it is a handler.
    outbound: Option<TokenStream>,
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
            let outer = ours("outbox_outer");
            return Self {
                import: TokenStream::new(),
                fallback: TokenStream::new(),
                alias: TokenStream::new(),
                part: quote_spanned!(span=> #cfg #private::Part::joined(#n, &#path)),
                check,
                entry: quote_spanned!(span=> #cfg #private::Entry::joined(|#outer| #outer.join(&#path).outbox_contents())),
                outbound: Some(quote_spanned!(span=> #cfg #private::Outbound::joined(&#path))),
            };
        }
        if let Some(sink) = sink {
            return Self::forward(n, entry, sink, settings, krate, check);
        }
        let [imported, alias] =
            ["OutboxImported", "OutboxHandler"].map(|name| Ident::new(&format!("{name}{n}"), span));
        let item = span::item(path);
        let used = unread::used(&quote!(#imported), span, krate);
        Self {
            import: quote_spanned!(span=> #cfg use #item as #imported;),
            fallback: quote_spanned!(span=> #cfg pub(super) type #imported = #private::NotAHandler;),
            alias: quote_spanned!(span=> #cfg type #alias = <#imported as #private::Handler>::This;),
            part: quote_spanned!(span=> #cfg #private::Part::own(#n, #private::handler_info::<#alias>())),
            check: quote!(#check #cfg #used),
            entry: quote_spanned!(span=> #cfg #private::Entry::of::<#alias>()),
            outbound: None,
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
        let cfg = all(attrs);
        let span = over(path);
        let private = krate.private(span);
        let sink = &sink.path;
        let what = match topic {
            Some(topic) => topic.token().to_string(),
            None => span::text(path),
        };
        let name = format!("{what} => {}", span::text(sink));
        let at =
            quote_spanned!(path.span()=> ::core::concat!(::core::file!(), ":", ::core::line!()));
        let encoder = settings.encode.as_ref().map_or(quote_spanned!(span=> #private::None), |(encode, content_type)| {
            let [version, payload] = ["outbox_version", "outbox_payload"].map(ours);
            let sends = settings.sends.iter().map(|(sends, _)| quote_spanned!(span=> .map(|(_, #payload)| (#sends, #payload))));
            quote_spanned! {span=>
                #private::Some(#private::Encoder::new::<#sink>(
                    #content_type,
                    |#version, #payload| #private::encode_with::<#path, _>(#version, #payload, #encode) #(#sends)*,
                ))
            }
        });
        let mut policy = settings.policy.expand(krate, &private);
        policy.extend(
            settings
                .order_per_topic
                .then(|| quote!(.with_order_per_topic())),
        );
        let subscribed = settings.policy.info();
        let info = Ident::new(&format!("OUTBOX_FORWARD_{n}"), span);
        let (sends, can_send) = settings.sends.as_ref().map_or_default(|(version, arg)| {
            let function = |span| {
                let private = krate.private(span);
                quote_spanned!(span=> #private::assert_sends)
            };
            let is_encoded = settings.encode.is_some();
            let check = span::const_assert(arg, function, quote!(#info, #version, #is_encoded));
            (quote_spanned!(span=> .sends(#version)), quote!(#cfg #check))
        });
        let types = match topic {
            Some(topic) => quote_spanned!(span=> #private::Types::topic(#topic)),
            None => quote_spanned!(span=> #private::Types::of::<#path>()),
        };
        let used = match topic {
            Some(topic) => unread::topic_used(&quote!(#topic, 1), span, krate),
            None => unread::used(&quote!(#path), span, krate),
        };
        let of_sink = over(sink);
        let at_sink = krate.private(of_sink);
        Self {
            import: quote_spanned!(span=> #cfg const #info: &#private::EntryInfo = &#private::EntryInfo::new(#types, #name, #at) #subscribed #sends;),
            fallback: TokenStream::new(),
            alias: TokenStream::new(),
            part: quote_spanned!(span=> #cfg #private::Part::own(#n, *#info)),
            check: quote!(#check #can_send #cfg #used),
            entry: quote_spanned!(of_sink=> #cfg #at_sink::Entry::forward::<#sink>(#info, #policy, #encoder)),
            outbound: Some(
                quote_spanned!(of_sink=> #cfg #at_sink::Outbound::forward::<#sink>(#info)),
            ),
        }
    }
}

/// Checks that no received message is forwarded back.
///
/// A sink or a source can be a parameter of the surrounding function, so this can't be an item. `cargo check` skips most inline constants,
/// but evaluates the condition of a branch in an async block, whose layout depends on it. The router keeps the closure without calling it,
/// so that a build evaluates the condition for each instance of a generic router.
fn check_circles(
    receptions: &[Reception],
    outbound: &[&TokenStream],
    krate: &Krate,
) -> Option<TokenStream> {
    let span = emitted(Span::call_site());
    let private = krate.private(span);
    let forwards = ours("outbox_forwards");
    let checked = receptions
        .iter()
        .enumerate()
        .filter(|(_, reception)| !reception.forward_back);
    let checks = Vec::from_iter(checked.map(|(n, Reception { entry, name, .. })| {
        let cfg = all(&entry.attrs);
        let types = types_of("receive", n);
        let broker = lint::probe(&entry.source.path, "SOURCE_BROKER", krate);
        quote_spanned!(span=> #cfg #private::assert_not_forwarded_back(#types, #name, #broker, #forwards);)
    }));
    (!checks.is_empty() && !outbound.is_empty()).then(|| {
        quote_spanned! {span=>
            || {
                let _: &dyn ::core::future::Future<Output = ()> = &async {
                    if const {
                        let #forwards: &[#private::Outbound] = &[#(#outbound),*];
                        #(#checks)*
                        false
                    } {
                        ::core::unreachable!()
                    }
                };
            }
        }
    })
}

fn reception(n: usize, reception: &Reception, krate: &Krate) -> TokenStream {
    let Reception {
        entry,
        name,
        decode,
        forward_back,
    } = reception;
    let cfg = all(&entry.attrs);
    let message = &entry.message;
    let source = &entry.source.path;
    let span = over(source);
    let private = krate.private(span);
    let [version, body] = ["outbox_version", "outbox_body"].map(ours);
    let decode = match decode {
        None => quote_spanned!(span=> #private::None),
        Some(decode) => quote_spanned! {span=>
            #private::Some(|#version, #body| #private::decode_with::<#message, _>(#version, #body, #decode))
        },
    };
    let types = types_of("receive", n);
    quote_spanned!(span=> #cfg #private::reception::<#source, _>(*#types, #name, #forward_back, #decode))
}

/// Calls a method of the table that checks a message type against the handlers.
fn check_message(
    n: usize,
    attrs: &[Attribute],
    path: &Path,
    method: &str,
    krate: &Krate,
) -> TokenStream {
    let cfg = all(attrs);
    let span = over(path);
    let name = path
        .segments
        .last()
        .map(|last| span::unraw(&last.ident))
        .unwrap_or_default();
    let private = krate.private(span);
    let types = types_of(method, n);
    let table = ours(TABLE);
    let function = |span| {
        let private = krate.private(span);
        let method = Ident::new(method, span);
        quote_spanned!(span=> #private::Table::#method)
    };
    let require = span::const_assert(path, function, quote!(#table, #types, #name));
    let used = unread::used(&quote!(#path), span, krate);
    quote_spanned! {span=>
        #cfg const #types: &#private::Types = &#private::Types::of::<#path>();
        #cfg #require
        #cfg #used
    }
}

/// The constant that describes an entry after `requires` or `receives`.
fn types_of(method: &str, n: usize) -> Ident {
    ours(&format!("OUTBOX_{}_{n}", method.to_uppercase()))
}
