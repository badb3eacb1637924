//! Parser for `[crate = ::path;] entry, Message => Sink, ..module::ROUTES, … [; receives Message from Source, …] [; requires Message, …]`.

use proc_macro2::TokenStream;
use syn::{
    Attribute, Ident, LitStr, Path, Token,
    ext::IdentExt as _,
    parse::{Parse, ParseStream, Parser as _},
};

use crate::{errors::Errors, krate::Krate};

/// A router, as written.
pub(super) struct Parsed {
    pub(super) krate: Krate,
    pub(super) entries: Vec<Entry>,
    pub(super) required: Vec<Entry>,
    pub(super) received: Vec<Received>,
}

/// One element of a list.
pub(super) struct Entry {
    /// Its `#[cfg]`s.
    pub(super) attrs: Vec<Attribute>,
    /// Whether the entry starts with `..`, so that the path names another router.
    pub(super) joined: bool,
    pub(super) path: Path,
    /// The sink, if the entry is a forward: `=> Sink(..)`.
    pub(super) sink: Option<Endpoint>,
    /// A topic literal given instead of a path, for messages that have no Rust type.
    pub(super) topic: Option<LitStr>,
}

/// An entry after `receives`.
pub(super) struct Received {
    pub(super) attrs: Vec<Attribute>,
    pub(super) message: Path,
    pub(super) source: Endpoint,
}

/// The sink of a forward, or the source of a received message.
pub(super) struct Endpoint {
    pub(super) path: Path,
    /// The arguments in the parentheses after the path.
    pub(super) args: TokenStream,
}

/// Parses the list up to the first error.
pub(super) fn parse(input: TokenStream, errors: &mut Errors) -> Parsed {
    let mut parsed = Parsed {
        krate: Krate::default(),
        entries: Vec::new(),
        required: Vec::new(),
        received: Vec::new(),
    };
    let parser = |input: ParseStream<'_>| {
        if input.peek(Token![crate]) && input.peek2(Token![=]) {
            input.parse::<Token![crate]>()?;
            input.parse::<Token![=]>()?;
            parsed.krate = crate_path(input)?;
            input.parse::<Token![;]>()?;
        }
        list(input, &mut parsed.entries)?;
        while input.peek(Token![;]) {
            input.parse::<Token![;]>()?;
            if section(input)? == "receives" {
                list(input, &mut parsed.received)?
            } else {
                list(input, &mut parsed.required)?
            }
        }
        if input.is_empty() {
            Ok(())
        } else if let Some(word) = parsed.entries.pop_if(|last| last.path.is_ident("requires")) {
            Err(syn::Error::new_spanned(
                word.path,
                "write `;` before `requires`: `router![handler; requires Message]`",
            ))
        } else if let Some(word) = parsed.entries.pop_if(|last| last.path.is_ident("receives")) {
            Err(syn::Error::new_spanned(
                word.path,
                "write `;` before `receives`: `router![handler; receives Message from Source]`",
            ))
        } else {
            Err(input.error(
                "expected `,` between two entries, or `; requires Message`; an entry is the name of a handler \
                 (`send_invoice`), another router (`..billing::ROUTES`) or a forward (`PaymentSettled => Sns`)",
            ))
        }
    };
    errors.ok(parser.parse2(input));
    parsed.required.retain(|entry| {
        if let Some(sink) = &entry.sink {
            errors.at(
                &sink.path,
                "`requires` takes message types; forward a message before the `;`",
            );
        }
        if entry.joined {
            errors.at(
                &entry.path,
                "`requires` takes message types; join a router before the `;`",
            );
        }
        !entry.joined
    });
    parsed
}

fn crate_path(input: ParseStream<'_>) -> syn::Result<Krate> {
    if let Ok(quoted) = input.fork().parse::<LitStr>() {
        return Err(syn::Error::new_spanned(
            quoted,
            "write the path without quotes: `crate = ::outbox`",
        ));
    }
    Krate::absolute(&input.call(Path::parse_mod_style)?)
}

fn section(input: ParseStream<'_>) -> syn::Result<Ident> {
    const EXPECTED: &str =
        "expected `requires OrderPlaced` or `receives OrderPlaced from KafkaSource` after `;`";
    if input.peek(Ident::peek_any) {
        let word = Ident::parse_any(input)?;
        return if word == "requires" || word == "receives" {
            Ok(word)
        } else {
            Err(syn::Error::new_spanned(word, EXPECTED))
        };
    }
    Err(input.error(EXPECTED))
}

fn list<T: Parse>(input: ParseStream<'_>, entries: &mut Vec<T>) -> syn::Result<()> {
    while !input.is_empty() && !input.peek(Token![;]) {
        entries.push(input.parse()?);
        if !input.peek(Token![,]) {
            break;
        }
        input.parse::<Token![,]>()?;
    }
    Ok(())
}

impl Parse for Entry {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let attrs = input.call(Attribute::parse_outer)?;
        let joined = input.peek(Token![..]);
        if joined {
            input.parse::<Token![..]>()?;
        }
        let topic: Option<LitStr> = if input.peek(LitStr) {
            Some(input.parse()?)
        } else {
            None
        };
        let path = match &topic {
            // A topic has no path, so use a placeholder that gives errors the literal's span.
            Some(topic) => Ident::new("topic", topic.span()).into(),
            None => input.call(Path::parse_mod_style)?,
        };
        if let Some(topic) = &topic
            && !input.peek(Token![=>])
        {
            return Err(syn::Error::new_spanned(
                topic,
                format!("a topic can only be forwarded: `{} => Sns`", topic.token()),
            ));
        }
        let sink = if !joined && input.peek(Token![=>]) {
            let arrow: Token![=>] = input.parse()?;
            let sink = input.parse().map_err(|_| {
                syn::Error::new_spanned(
                    arrow,
                    "expected the type of a sink after `=>`: `PaymentSettled => Sns`",
                )
            });
            Some(sink?)
        } else {
            None
        };
        Ok(Self {
            attrs,
            joined,
            path,
            sink,
            topic,
        })
    }
}

impl Parse for Received {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        const EXPECTED: &str =
            "expected a message type and its source: `OrderPlaced from KafkaSource`";
        let attrs = input.call(Attribute::parse_outer)?;
        let message = input
            .call(Path::parse_mod_style)
            .map_err(|error| syn::Error::new(error.span(), EXPECTED))?;
        let has_from = input.parse::<Ident>().is_ok_and(|word| word == "from");
        match input.parse() {
            Ok(source) if has_from => Ok(Self {
                attrs,
                message,
                source,
            }),
            _ => Err(syn::Error::new_spanned(message, EXPECTED)),
        }
    }
}

impl Parse for Endpoint {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let path = input.call(Path::parse_mod_style)?;
        let mut args = TokenStream::new();
        if input.peek(syn::token::Paren) {
            let inside;
            syn::parenthesized!(inside in input);
            args = inside.parse()?;
        }
        Ok(Self { path, args })
    }
}
