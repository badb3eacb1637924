//! `#[outbox::message]`: an attribute that adds derives to the item, and a hidden derive that
//! implements the message.
//!
//! There are two macros because an attribute sees the fields before `#[cfg]` and `#[cfg_attr]`
//! apply, and a derive sees them after.

#[cfg(feature = "contracts")]
mod annotate;
mod announces;
mod attribute;
mod check;
#[cfg(feature = "contracts")]
mod contract;
#[cfg(feature = "contracts")]
mod declare;
mod edit;
mod expand;
mod expires;
mod field;
mod key;
mod nested;
mod order;
mod parse;
pub(crate) mod payload;
mod read_back;
mod role;
mod schema;
mod step;
#[cfg(feature = "contracts")]
mod terms;
#[cfg(feature = "schedule")]
mod tick;
mod types;
mod validator;

use proc_macro2::TokenStream;
use quote::ToTokens as _;
use syn::DeriveInput;

pub(crate) use self::schema::declaration;
pub(crate) use self::{
    announces::OPTIONS as ANNOUNCES_OPTIONS,
    attribute::{derives, split},
    order::Order,
    parse::carried_by,
};
use crate::{errors::Errors, manifest};

/// The arguments of the attribute.
pub(crate) const ARGUMENTS: &[&str] = &[
    "topic",
    "version",
    "from",
    "step",
    "ordered",
    "key",
    "subscribers",
    "sealed",
    "expires",
    "then",
    "announces",
    "validate",
    "validator",
    "schema",
    "role",
    "read_elsewhere",
    "serde",
    "methods",
    "crate",
    VARIANT_OF,
    CONDITIONAL,
];

/// The arguments of `#[outbox(..)]` on a field.
pub(crate) const FIELD_ARGUMENTS: &[&str] = &["key", "tenant", "validate", NESTED];

/// The argument by which `#[outbox::event]` marks a field of a tuple variant whose rules of `validator` it runs.
pub(crate) const NESTED: &str = "__nested";

/// The argument by which `#[outbox::event]` names the enum of a message that it generates.
pub(crate) const VARIANT_OF: &str = "__variant_of";

/// The argument by which `#[outbox::event]` names the messages of its variants with a `#[cfg]`, for the schema test.
pub(crate) const CONDITIONAL: &str = "__conditional";

/// The helper attribute that carries the attribute's arguments to the derive.
const CARRIER: &str = "__message";

pub(crate) fn attribute(args: TokenStream, item: TokenStream) -> TokenStream {
    attribute::attach(args, item)
}

/// Whether an item with these attributes is a message, as seen by a derive below the attribute.
pub(crate) fn is_message(attrs: &[syn::Attribute]) -> bool {
    attrs.iter().any(|attr| parse::carried(attr).is_some())
}

pub(crate) fn derive(item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let input = errors.ok(syn::parse2::<DeriveInput>(item));
    let Some((input, parsed)) = input
        .as_ref()
        .and_then(|input| Some((input, parse::parse(input, &mut errors)?)))
    else {
        return errors.into_token_stream();
    };
    let mut tokens = TokenStream::new();
    if let Some(message) = check::check(parsed, &mut errors) {
        let (terms, contract) = contract(&message, input, &mut errors);
        let is_sound = errors.is_empty();
        tokens.extend(expand::expand(&message, is_sound, &terms));
        tokens.extend(contract);
        tokens.extend(manifest::tracked());
        if is_sound {
            let owner = field::Owner::of_message(&message, input);
            tokens.extend(field::check(&owner, &mut errors));
            #[cfg(feature = "schedule")]
            tokens.extend(tick::expand(&message, input));
            tokens.extend(expand::unread_warning(&message));
            for text in manifest::ignored_settings() {
                errors.at(&message.ident, text);
            }
        }
    }
    errors.to_tokens(&mut tokens);
    tokens
}

/// Returns the items for the `Message` impl, and the checks against another team's schema.
#[cfg(feature = "contracts")]
fn contract(
    message: &check::Message,
    item: &DeriveInput,
    errors: &mut Errors,
) -> (TokenStream, TokenStream) {
    (
        terms::items(message, item),
        contract::expand(message, item, errors),
    )
}

#[cfg(not(feature = "contracts"))]
fn contract(_: &check::Message, _: &DeriveInput, _: &mut Errors) -> (TokenStream, TokenStream) {
    Default::default()
}
