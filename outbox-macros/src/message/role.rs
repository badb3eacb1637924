//! The argument `role` of a message that names no schema file. `schema.rs` handles it together with a file.

use proc_macro2::TokenStream;
use quote::quote_spanned;

use super::{
    check::Message,
    schema::{self, Role},
};
use crate::{args::Args, errors::Errors, span::over};

/// Returns the role, and removes the argument unless it belongs to a `schema`. In that case the result is `Role::Both`, because `schema`
/// decides what the role restricts.
pub(super) fn parse(args: &mut Args, errors: &mut Errors) -> Option<Role> {
    if args
        .get("schema")
        .is_some_and(|schema| schema.value.is_some())
    {
        return args.get("role").map(|_| Role::Both);
    }
    errors.ok(schema::role(&args.take("role")?))
}

/// Generates the constants of the `Message` impl.
pub(super) fn items(message: &Message) -> Option<TokenStream> {
    let span = over(&message.ident);
    let private = message.krate.private(span);
    let restriction = match message.role? {
        Role::Both => None,
        Role::Reader => Some(quote_spanned!(span=> const IS_PUBLISHED: #private::bool = false;)),
        Role::Publisher => Some(quote_spanned!(span=> const IS_READ: #private::bool = false;)),
    };
    Some(quote_spanned!(span=> const OUTBOX_HAS_ROLE: #private::bool = true; #restriction))
}
