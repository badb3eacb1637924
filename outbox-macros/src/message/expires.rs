//! `expires = "10m", then = "delete"`: how long a message can be attempted.

use std::time::Duration;

use proc_macro2::{Ident, TokenStream};
use quote::quote_spanned;

use crate::{
    args::{Arg, Args},
    errors::Errors,
    krate::Krate,
    span::over,
    units,
};

pub(super) struct Expires {
    /// The argument's name.
    pub(super) at: Ident,
    after: Duration,
    /// Whether an expired message is deleted instead of dead-lettered.
    deletes: bool,
}

impl Expires {
    pub(super) fn parse(args: &mut Args, errors: &mut Errors) -> Option<Self> {
        let expires = args.take("expires");
        let then = args.take("then");
        let deletes = then.as_ref().map(|then| errors.ok(deletes(then)));
        let Some(expires) = expires else {
            if let Some(then) = then.filter(|_| !args.saw_wrong()) {
                errors.at(
                    &then.name,
                    "`then` applies only to a message that expires; add `expires = \"10m\"`",
                );
            }
            return None;
        };
        let after = errors.ok(after(&expires))?;
        Some(Self {
            at: expires.name,
            after,
            deletes: deletes.flatten().is_some(),
        })
    }

    /// Generates the `EXPIRES` constant of the `Message` impl.
    pub(super) fn item(&self, krate: &Krate) -> TokenStream {
        let Self { at, after, deletes } = self;
        let span = over(at);
        let private = krate.private(span);
        let seconds = after.as_secs();
        let nanos = after.subsec_nanos();
        quote_spanned! {span=>
            const EXPIRES: #private::Option<#private::Expires> =
                #private::Some(#private::Expires::new(::core::time::Duration::new(#seconds, #nanos), #deletes));
        }
    }
}

fn after(arg: &Arg) -> syn::Result<Duration> {
    units::duration(arg.text("expires = \"10m\"")?)
}

/// Checks the value of `then`. Only `"delete"` is valid.
fn deletes(arg: &Arg) -> syn::Result<()> {
    let text = arg.text("then = \"delete\"")?;
    match text.value().as_str() {
        "delete" => Ok(()),
        _ => Err(syn::Error::new_spanned(
            text,
            "write `then = \"delete\"`, or remove `then` to dead-letter expired messages",
        )),
    }
}
