//! The delivery settings that a handler or a forward takes as arguments.

use std::time::Duration;

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::{Expr, LitStr};

use crate::{
    args::{Arg, Args},
    errors::Errors,
    krate::Krate,
    span, topic, units,
};

/// The arguments that a forward accepts.
pub(crate) const ARGUMENTS: [&str; 8] = [
    "timeout",
    "max_attempts",
    "backoff",
    "concurrency",
    "rate",
    "batch",
    "subscriber",
    "version",
];

/// The parsed settings. A field is `None` if its argument is absent, so that the relay's setting or the default applies.
#[derive(Default)]
pub(crate) struct Policy {
    /// `Some(None)` is `timeout = none`.
    timeout: Option<Option<Duration>>,
    max_attempts: Option<Limit>,
    backoff: Option<(Duration, Duration)>,
    concurrency: Option<Limit>,
    /// The number of starts, and the time over which they are spread.
    rate: Option<(u32, Duration)>,
    /// Maximum number of messages per call.
    batch: Option<Limit>,
    /// The subscriber name, under which the handler or forward gets its own copy of each message.
    subscriber: Option<LitStr>,
    /// The version that the subscriber takes on purpose.
    version: Option<u32>,
    /// Maximum total payload size per call, in bytes. Handlers only.
    batch_bytes: Option<usize>,
    /// How long the first message of a batch waits for more. Handlers only.
    linger: Option<Duration>,
    /// Upper limit on how long relays wait for an unavailable dependency. Handlers only.
    max_unavailable: Option<Duration>,
}

impl Policy {
    /// Removes the delivery settings from `args` and parses them.
    pub(crate) fn take(args: &mut Args, errors: &mut Errors) -> Self {
        Self {
            timeout: args
                .take("timeout")
                .and_then(|arg| errors.ok(timeout(&arg))),
            max_attempts: args
                .take("max_attempts")
                .and_then(|arg| errors.ok(Limit::parse(&arg, "max_attempts = 5"))),
            backoff: args
                .take("backoff")
                .and_then(|arg| errors.ok(backoff(&arg))),
            concurrency: args
                .take("concurrency")
                .and_then(|arg| errors.ok(Limit::parse(&arg, "concurrency = 4"))),
            rate: args.take("rate").and_then(|arg| errors.ok(rate(&arg))),
            batch: args
                .take("batch")
                .and_then(|arg| errors.ok(Limit::parse(&arg, "batch = 100"))),
            subscriber: args
                .take("subscriber")
                .and_then(|arg| errors.ok(subscriber(&arg))),
            version: args
                .take("version")
                .and_then(|arg| errors.ok(arg.count("version = 1"))),
            batch_bytes: args
                .take("batch_bytes")
                .and_then(|arg| errors.ok(batch_bytes(&arg))),
            linger: args.take("linger").and_then(|arg| errors.ok(linger(&arg))),
            max_unavailable: args
                .take("max_unavailable")
                .and_then(|arg| errors.ok(max_unavailable(&arg))),
        }
    }

    /// Whether a call takes a batch of messages.
    pub(crate) fn has_batch(&self) -> bool {
        self.batch.is_some()
    }

    /// The settings as a constant expression.
    pub(crate) fn expand(&self, krate: &Krate, private: &TokenStream) -> TokenStream {
        let Policy {
            timeout,
            max_attempts,
            backoff,
            concurrency,
            rate,
            batch,
            subscriber: _,
            version: _,
            batch_bytes,
            linger,
            max_unavailable,
        } = self;
        let timeout = timeout.map(|timeout| {
            let timeout = match timeout {
                Some(timeout) => {
                    let timeout = literal(timeout);
                    quote!(#private::Some(#timeout))
                }
                None => quote!(#private::None),
            };
            quote!(.with_timeout(#timeout))
        });
        let max_attempts = max_attempts
            .as_ref()
            .map(|limit| limit.expand(1 + u32::from(self.has_batch()), krate))
            .map(|attempts| quote!(.with_max_attempts(#attempts)));
        let backoff = backoff.map(|(base, cap)| {
            let base = literal(base);
            let cap = literal(cap);
            quote!(.with_backoff(#base, #cap))
        });
        let concurrency = concurrency
            .as_ref()
            .map(|limit| limit.expand(1, krate))
            .map(|handlers| quote!(.with_concurrency(#handlers)));
        let rate = rate.map(|(starts, per)| {
            let per = literal(per);
            quote!(.with_rate(#starts, #per))
        });
        let batch = batch
            .as_ref()
            .map(|limit| limit.expand(1, krate))
            .map(|messages| quote!(.with_batch(#messages)));
        let batch_bytes = batch_bytes.map(|bytes| quote!(.with_batch_bytes(#bytes)));
        let linger = linger.map(|linger| {
            let linger = literal(linger);
            quote!(.with_linger(#linger))
        });
        let max_unavailable = max_unavailable.map(|longest| {
            let longest = literal(longest);
            quote!(.with_max_unavailable(#longest))
        });
        quote! {
            #private::Policy::DEFAULT
                #timeout #max_attempts #backoff #concurrency #rate #batch #batch_bytes #linger
                #max_unavailable
        }
    }

    /// The calls that complete the library's `EntryInfo`.
    pub(crate) fn info(&self) -> TokenStream {
        let subscriber = self.subscriber.iter();
        let version = self.version.iter();
        quote!(#(.subscriber(#subscriber))* #(.version(#version))*)
    }
}

/// A positive number.
enum Limit {
    Literal(u32),
    /// The argument's name, and a constant of any integer type.
    Constant(String, Box<Expr>),
}

impl Limit {
    fn parse(arg: &Arg, form: &str) -> syn::Result<Self> {
        match arg.value(form)? {
            Expr::Lit(_) | Expr::Unary(_) => arg.count(form).map(Self::Literal),
            constant => Ok(Self::Constant(
                arg.name.to_string(),
                Box::new(constant.clone()),
            )),
        }
    }

    /// A constant gets an item of its own, which `cargo check` evaluates.
    fn expand(&self, least: u32, krate: &Krate) -> TokenStream {
        let (name, value) = match self {
            Self::Literal(number) => return quote!(#number),
            Self::Constant(name, value) => (name, value),
        };
        let at = span::ends(value).0;
        let span = span::over(value);
        let private = krate.private(span);
        let at_value = krate.private(at);
        // The shift compiles only for an integer.
        let value = quote_spanned!(span=> ((#value) << 0) as #private::i128);
        let checked = quote_spanned!(at=> #at_value::limit(#name, #least, #value));
        quote_spanned!(span=> { const OUTBOX_LIMIT: #private::u32 = #checked; OUTBOX_LIMIT })
    }
}

fn subscriber(arg: &Arg) -> syn::Result<LitStr> {
    let text = arg.text("subscriber = \"mailer\"")?;
    topic::check(&text.value()).map_err(|_| {
        syn::Error::new_spanned(
            text,
            "a subscriber's name is 1 to 253 lowercase ASCII letters, digits, `-`, `_` and `.`",
        )
    })?;
    Ok(text.clone())
}

fn literal(duration: Duration) -> TokenStream {
    let seconds = duration.as_secs();
    let nanos = duration.subsec_nanos();
    quote!(::core::time::Duration::new(#seconds, #nanos))
}

fn timeout(arg: &Arg) -> syn::Result<Option<Duration>> {
    const FORM: &str = "timeout = \"30s\"` or `timeout = none";
    if let Expr::Path(path) = arg.value(FORM)?
        && path.path.is_ident("none")
    {
        return Ok(None);
    }
    units::duration(arg.text(FORM)?).map(Some)
}

fn backoff(arg: &Arg) -> syn::Result<(Duration, Duration)> {
    units::backoff(arg.text("backoff = \"1s..5m\"")?)
}

fn batch_bytes(arg: &Arg) -> syn::Result<usize> {
    units::size(arg.text("batch_bytes = \"256KB\"")?)
}

fn linger(arg: &Arg) -> syn::Result<Duration> {
    units::duration(arg.text("linger = \"50ms\"")?)
}

fn max_unavailable(arg: &Arg) -> syn::Result<Duration> {
    units::duration(arg.text("max_unavailable = \"2h\"")?)
}

fn rate(arg: &Arg) -> syn::Result<(u32, Duration)> {
    units::rate(arg.text("rate = \"100/s\"")?)
}
