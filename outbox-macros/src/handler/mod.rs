//! `#[outbox::handler]`: generates a marker type with the function's name, which a router lists.

mod batch;
mod check;
mod expand;
mod parse;

use proc_macro2::TokenStream;
use quote::{ToTokens as _, quote};

pub(crate) use self::{check::Handler, parse::ARGUMENTS};
use crate::errors::Errors;

pub(crate) fn attribute(args: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let Some(handler) = checked(args, item.clone(), &mut errors) else {
        return quote!(#item #errors);
    };
    // The function comes first and unchanged, because editors and other tools look for it there.
    let mut tokens = item;
    tokens.extend(expand::expand(&handler, errors.is_empty()));
    errors.to_tokens(&mut tokens);
    tokens
}

pub(crate) fn checked(
    args: TokenStream,
    item: TokenStream,
    errors: &mut Errors,
) -> Option<Handler> {
    check::check(parse::parse(args, item, errors)?, errors)
}
