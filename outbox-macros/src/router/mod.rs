//! `outbox::router!`: the table of handlers, and the rules that the compiler checks.

mod check;
mod expand;
mod parse;

use proc_macro2::TokenStream;
use quote::ToTokens as _;

pub(crate) use self::check::{SOURCE_ARGUMENTS, forward_arguments};
use crate::errors::Errors;

pub(crate) fn router(input: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let router = checked(input, &mut errors);
    expand::expand(&router, &errors.into_token_stream())
}

pub(crate) fn checked(input: TokenStream, errors: &mut Errors) -> check::Router {
    check::check(parse::parse(input, errors), errors)
}
