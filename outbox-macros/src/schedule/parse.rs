//! Parser for `[crate = ::path;] Message at "0 6 * * *" in "Europe/Berlin" [catch_up = "all"], …`.

use proc_macro2::TokenStream;
use syn::{
    Attribute, Ident, LitStr, Path, Token,
    parse::{Parse, ParseStream, Parser as _},
};

use crate::{errors::Errors, krate::Krate};

/// A schedule, as written.
pub(super) struct Parsed {
    pub(super) krate: Krate,
    pub(super) entries: Vec<Entry>,
}

/// One recurring message and its schedule.
pub(super) struct Entry {
    /// Its `#[cfg]`s.
    pub(super) attrs: Vec<Attribute>,
    pub(super) what: Subject,
    pub(super) pattern: LitStr,
    pub(super) zone: LitStr,
    pub(super) catch_up: Option<LitStr>,
}

/// The message type that an entry publishes. A topic is parsed only for the sake of its error.
pub(super) enum Subject {
    Topic(LitStr),
    Message(Path),
}

/// Parses the list up to the first error.
pub(super) fn parse(input: TokenStream, errors: &mut Errors) -> Parsed {
    let mut parsed = Parsed {
        krate: Krate::default(),
        entries: Vec::new(),
    };
    let parser = |input: ParseStream<'_>| {
        if input.peek(Token![crate]) && input.peek2(Token![=]) {
            input.parse::<Token![crate]>()?;
            input.parse::<Token![=]>()?;
            parsed.krate = Krate::absolute(&input.call(Path::parse_mod_style)?)?;
            input.parse::<Token![;]>()?;
        }
        while !input.is_empty() {
            parsed.entries.push(input.parse()?);
            if !input.is_empty() && !input.peek(Token![,]) {
                return Err(
                    input.error("expected `,` between two entries, or `catch_up = \"all\"`")
                );
            }
            input.parse::<Option<Token![,]>>()?;
        }
        Ok(())
    };
    errors.ok(parser.parse2(input));
    parsed
}

impl Parse for Entry {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let attrs = input.call(Attribute::parse_outer)?;
        let what =
            if input.peek(LitStr) {
                Subject::Topic(input.parse()?)
            } else {
                Subject::Message(input.call(Path::parse_mod_style).map_err(|error| {
                    syn::Error::new(error.span(), "expected the type of a message")
                })?)
            };
        word(input, "at")?;
        let pattern = text(input, "a cron pattern: `at \"0 6 * * *\"`")?;
        if !input.peek(Token![in]) {
            return Err(
                input.error("expected a time zone: `in \"Europe/Berlin\"`, or `in \"UTC\"`")
            );
        }
        input.parse::<Token![in]>()?;
        let zone = text(
            input,
            "a time zone: `in \"Europe/Berlin\"`, or `in \"UTC\"`",
        )?;
        let catch_up = if input.peek(Ident) && !input.peek2(Ident) && !input.peek2(Token![::]) {
            word(input, "catch_up")?;
            input.parse::<Token![=]>()?;
            Some(text(input, "`catch_up = \"all\"`")?)
        } else {
            None
        };
        Ok(Self {
            attrs,
            what,
            pattern,
            zone,
            catch_up,
        })
    }
}

fn word(input: ParseStream<'_>, expected: &str) -> syn::Result<()> {
    match input.fork().parse::<Ident>() {
        Ok(word) if word == expected => input.parse::<Ident>().map(drop),
        _ => Err(input.error(format!(
            "expected `{expected}`; an entry is `DailyReport at \"0 6 * * *\" in \"Europe/Berlin\"`, optionally followed by `catch_up = \"all\"`"
        ))),
    }
}

fn text(input: ParseStream<'_>, expected: &str) -> syn::Result<LitStr> {
    let text = input.parse::<LitStr>();
    text.map_err(|error| syn::Error::new(error.span(), format!("expected {expected}")))
}
