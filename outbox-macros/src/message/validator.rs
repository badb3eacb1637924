//! The argument `validator`, which runs the rules of the crate of that name.

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens as _, quote_spanned};
use syn::{DeriveInput, ExprPath};

use super::{attribute::derives, check::Message, parse::attributes};
use crate::{args::Args, errors::Errors, lint, span::over};

pub(super) enum Validator {
    /// The item has no rules, or `validator = false`.
    Off,
    /// The argument's name.
    On(Ident),
    /// The item has rules, but no argument. Stored messages were never checked against them, so running them could refuse those.
    Ignored(TokenStream),
}

impl Validator {
    /// `validate` is the message's own function.
    pub(super) fn parse(
        args: &mut Args,
        item: &DeriveInput,
        validate: Option<&ExprPath>,
        errors: &mut Errors,
    ) -> Self {
        if let Some(arg) = args.take("validator") {
            let is_on =
                arg.value.is_none() || errors.ok(arg.flag("validator = false")) == Some(true);
            return if is_on { Self::On(arg.name) } else { Self::Off };
        }
        // `validate = Validate::validate` and `validate = Self::validate` run the rules too.
        let names = Vec::from_iter(
            validate
                .iter()
                .flat_map(|function| &function.path.segments)
                .map(|part| &part.ident),
        );
        if matches!(names[..], [.., owner, last] if last == "validate" && (owner == "Validate" || owner == "Self" || *owner == item.ident))
        {
            return Self::Off;
        }
        let rule = attributes(item)
            .map(|attr| attr.path().clone())
            .find(|path| path.is_ident("validate"));
        let derive = || {
            derives(&item.attrs)
                .into_iter()
                .find(|path| path.segments.iter().any(|part| part.ident == "validator"))
        };
        rule.or_else(derive)
            .map_or(Self::Off, |at| Self::Ignored(at.into_token_stream()))
    }
}

/// Generates the statement that runs the rules on `this`.
pub(super) fn statement(message: &Message, this: &Ident) -> Option<TokenStream> {
    let Validator::On(at) = &message.validator else {
        return None;
    };
    let span = over(at);
    let private = message.krate.private(over(at));
    Some(
        quote_spanned!(span=> #private::from_validator(<Self as ::validator::Validate>::validate(#this))?;),
    )
}

/// Generates the warning about rules that don't run.
pub(super) fn warning(
    Message {
        validator,
        krate,
        allows,
        ..
    }: &Message,
) -> Option<TokenStream> {
    let Validator::Ignored(at) = validator else {
        return None;
    };
    Some(TokenStream::from_iter([
        allows.clone(),
        lint::warn(at, krate, &lint::code("VALIDATOR", krate)),
    ]))
}
