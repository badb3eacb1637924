//! Parser for the attribute's arguments and the function's signature. It never reads the body.

use proc_macro2::{Ident, TokenStream};
use syn::{
    Attribute, ExprPath, Signature, Visibility,
    parse::{ParseStream, Parser as _},
    spanned::Spanned as _,
};

use super::batch;
use crate::{
    args::{Arg, Args},
    errors::Errors,
    krate::Krate,
    policy::Policy,
    span::{invocation, is_keyword},
    topic_arg::Topic,
};

pub(crate) const ARGUMENTS: &[&str] = &[
    "topic",
    "timeout",
    "max_attempts",
    "backoff",
    "concurrency",
    "rate",
    "subscriber",
    "version",
    "batch",
    "batch_bytes",
    "linger",
    "max_unavailable",
    "on_error",
    "name",
    "crate",
];

/// A function annotated with `#[outbox::handler]`, as written.
pub(super) struct Parsed {
    pub(super) krate: Krate,
    pub(super) attrs: Vec<Attribute>,
    pub(super) vis: Visibility,
    pub(super) signature: Signature,
    pub(super) topic: Option<Topic>,
    pub(super) policy: Policy,
    pub(super) on_error: Option<ExprPath>,
    /// The marker type's name, if it differs from the function's.
    pub(super) name: Option<Ident>,
}

/// Parses the function. Returns `None` if the item is not a function.
pub(super) fn parse(args: TokenStream, item: TokenStream, errors: &mut Errors) -> Option<Parsed> {
    let head = |input: ParseStream<'_>| {
        let attrs = input.call(Attribute::parse_outer)?;
        let vis = input.parse()?;
        let signature: Signature = input.parse()?;
        // rustc itself reports a `;` instead of a body.
        let _body: TokenStream = input.parse()?;
        Ok((attrs, vis, signature))
    };
    let near = item.span();
    let Ok((attrs, vis, signature)) = head.parse2(item) else {
        errors.at_span(
            invocation(near),
            "`#[outbox::handler]` can only be applied to an `async fn`",
        );
        return None;
    };

    let mut args = Args::parse(args, "`#[outbox::handler]`", ARGUMENTS, errors);
    batch::check(&args, &signature, errors);
    Some(Parsed {
        krate: Krate::from_args(&mut args, errors),
        attrs,
        vis,
        signature,
        topic: args
            .take("topic")
            .and_then(|arg| errors.ok(Topic::parse(&arg))),
        policy: Policy::take(&mut args, errors),
        on_error: args
            .take("on_error")
            .and_then(|arg| errors.ok(arg.path("on_error = path::to_fn").cloned())),
        name: args.take("name").and_then(|arg| errors.ok(name(&arg))),
    })
}

fn name(arg: &Arg) -> syn::Result<Ident> {
    const FORM: &str = "name = SendReceipt";
    let path = arg.path(FORM)?;
    path.path
        .get_ident()
        .filter(|name| !is_keyword(name))
        .cloned()
        .ok_or_else(|| {
            syn::Error::new_spanned(path, format!("`name` takes a single identifier: `{FORM}`"))
        })
}
