//! `#[derive(outbox::Event)]`: publishes an enum as the message that its variant wraps.

mod check;
mod expand;
mod messages;
mod parse;

use proc_macro2::TokenStream;
use quote::ToTokens as _;

pub(crate) use self::{expand::unboxed, messages::Messages, parse::ARGUMENTS};
use crate::errors::Errors;

pub(crate) fn derive(item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let Some(parsed) = parse::parse(item, &mut errors) else {
        return errors.into_token_stream();
    };
    let event = check::check(parsed, &mut errors);
    let mut tokens = expand::expand(&event, errors.is_empty());
    errors.to_tokens(&mut tokens);
    tokens
}
