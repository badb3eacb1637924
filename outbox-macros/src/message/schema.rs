//! The arguments `schema` and `role`, and the generated code that builds and tests the schema.

use heck::ToSnakeCase as _;
use proc_macro2::{Ident, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::{Expr, ExprLit, ExprPath, Lit, LitStr};

#[cfg(feature = "contracts")]
pub(super) use super::annotate::derives;
#[cfg(feature = "contracts")]
pub(crate) use super::declare::derive as declaration;
use super::{
    check::Message,
    key::{Key, KeyField},
};
use crate::{
    args::{Arg, Args},
    errors::Errors,
    manifest,
    span::{over, unraw},
};

/// `schema = …` and `role = …`.
#[derive(Default)]
pub(super) enum Schema {
    /// The message has its own schema, which a generated test compares with the committed file.
    #[default]
    Own,
    /// `schema = false`
    None,
    /// The package has asked for schemas, but the feature `contracts` is off.
    Untested,
    /// `schema = "schemas/orders.placed/v1.json"`: the schema of another team, which the message
    /// has to match.
    Contract(Contract),
}

pub(super) struct Contract {
    pub(super) file: LitStr,
    pub(super) role: Role,
}

/// How a program uses another team's message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// The default: the program may both read and publish the message.
    Both,
    Reader,
    Publisher,
}

const SCHEMA: &str = "schema = \"schemas/orders.placed/v1.json\"";
const ROLE: &str = "role = reader";

impl Schema {
    pub(super) fn parse(args: &mut Args, errors: &mut Errors) -> Self {
        let role = args.take("role");
        let schema = args.take("schema");
        let Some(schema) = schema else {
            return match manifest::settings().schema {
                Some(true) if cfg!(feature = "contracts") => Self::Own,
                Some(true) => Self::Untested,
                _ => Self::None,
            };
        };
        let role = match role {
            None => Role::Both,
            // Fall back to the role with the fewest requirements, so that this error causes no others.
            Some(arg) => errors.ok(self::role(&arg)).unwrap_or(Role::Reader),
        };
        match errors.ok(value(&schema)) {
            None => Self::None,
            Some(Value::Off) => Self::None,
            Some(Value::File(file)) if cfg!(feature = "contracts") => {
                Self::Contract(Contract { file, role })
            }
            Some(Value::File(file)) => {
                errors.at(
                    &file,
                    "comparing a message with a schema needs outbox's feature `contracts`: add it to the dependency on `outbox`",
                );
                Self::None
            }
        }
    }

    /// Whether the item should derive `JsonSchema`. Invalid arguments are ignored here, because the derive reports them.
    pub(super) fn is_derived(args: &mut Args) -> bool {
        match args.take("schema").and_then(|arg| value(&arg).ok()) {
            Some(Value::Off) => false,
            Some(Value::File(_)) => cfg!(feature = "contracts"),
            None => is_enabled(),
        }
    }
}

/// Whether the types of the crate that is being compiled have schemas.
pub(super) fn is_enabled() -> bool {
    cfg_select! {
        feature = "contracts" => manifest::settings().schema == Some(true),
        _ => false,
    }
}

#[cfg(not(feature = "contracts"))]
pub(super) fn derives(
    _: &mut TokenStream,
    _: &TokenStream,
    _: bool,
    _: &crate::krate::Krate,
    _: &mut Errors,
) -> TokenStream {
    TokenStream::new()
}

#[cfg(not(feature = "contracts"))]
pub(crate) fn declaration(_: TokenStream) -> TokenStream {
    TokenStream::new()
}

enum Value {
    Off,
    File(LitStr),
}

fn value(arg: &Arg) -> syn::Result<Value> {
    match arg.value(SCHEMA)? {
        Expr::Lit(ExprLit {
            lit: Lit::Str(file),
            ..
        }) => Ok(Value::File(file.clone())),
        Expr::Lit(ExprLit {
            lit: Lit::Bool(on), ..
        }) if !on.value => Ok(Value::Off),
        other => Err(arg.wrong(other, "the path of a schema's file, or `false`", SCHEMA)),
    }
}

pub(super) fn role(arg: &Arg) -> syn::Result<Role> {
    let path: &ExprPath = arg.path(ROLE)?;
    let name = path.path.get_ident().map(unraw).unwrap_or_default();
    match name.as_str() {
        "reader" => Ok(Role::Reader),
        "publisher" => Ok(Role::Publisher),
        _ => Err(arg.wrong(
            arg.value(ROLE)?,
            "`reader`, for a program that only handles the message, or `publisher`, for one that only publishes it",
            ROLE,
        )),
    }
}

impl Role {
    /// Returns the path of the library's matching `Role` variant.
    fn tokens(self, private: &TokenStream) -> TokenStream {
        match self {
            Self::Both => quote!(#private::Role::Both),
            Self::Reader => quote!(#private::Role::Reader),
            Self::Publisher => quote!(#private::Role::Publisher),
        }
    }

    pub(super) fn publishes(self) -> bool {
        self != Self::Reader
    }
}

/// Generates the schema-related items of the `Message` impl.
pub(super) fn items(message: &Message) -> Option<TokenStream> {
    if !cfg!(feature = "contracts") || matches!(message.schema, Schema::None | Schema::Untested) {
        return None;
    }
    let span = over(&message.ident);
    let private = message.krate.private(span);
    let key = key(&message.key);
    let generator = crate::span::ours("outbox_generator");
    let role = match &message.schema {
        Schema::Contract(contract) if !contract.role.publishes() => Some(quote_spanned! {span=>
            const IS_PUBLISHED: #private::bool = false;
        }),
        Schema::Contract(contract) if matches!(contract.role, Role::Publisher) => {
            Some(quote_spanned! {span=>
                const IS_READ: #private::bool = false;
            })
        }
        _ => None,
    };
    let of_owner = match &message.schema {
        Schema::Contract(contract) => contract.file.value(),
        _ => String::new(),
    };
    Some(quote_spanned! {span=>
        const KEY: &'static #private::str = #key;
        const OUTBOX_SCHEMA_FILES: #private::Option<#private::SchemaFiles> = #private::Some(#private::SchemaFiles {
            folder: ::core::env!("CARGO_MANIFEST_DIR"),
            package: ::core::option_env!("CARGO_PKG_NAME"),
            of_owner: #of_owner,
        });
        #role

        fn json_schema(#generator: #private::schemars::SchemaGenerator)
            -> #private::Option<#private::schemars::Schema>
        {
            #private::Some(#private::root_schema::<Self>(#generator))
        }
    })
}

/// The names of the fields that the key is made of.
fn key(key: &Key) -> String {
    let name = |field: &KeyField| match &field.member {
        syn::Member::Named(name) => unraw(name),
        syn::Member::Unnamed(index) => index.index.to_string(),
    };
    let mut names: Vec<_> = match key {
        Key::None => Vec::new(),
        Key::Function(path) => vec![format!(
            "{}()",
            crate::span::text(&path.path.segments.last())
        )],
        Key::Field(field) => vec![name(field)],
        Key::Variants(variants) => variants.iter().map(|(_, field)| name(field)).collect(),
    };
    names.sort_unstable();
    names.dedup();
    names.join(", ")
}

/// Generates the message's schema test.
pub(super) fn test(message: &Message) -> Option<TokenStream> {
    let ident = &message.ident;
    let span = over(ident);
    let private = message.krate.private(span);
    let folder = quote_spanned!(span=> &#private::package_folder(::core::env!("CARGO_MANIFEST_DIR"), ::core::option_env!("CARGO_PKG_NAME")));
    let (name, check) = match &message.schema {
        Schema::None => return None,
        Schema::Untested => return Some(missing_test(ident)),
        Schema::Own if message.event.is_some() => {
            let event = crate::span::text(&message.event);
            let conditional = message
                .conditional
                .as_ref()
                .map_or(quote!(""), |names| quote!(#names));
            (
                "schema",
                quote_spanned!(span=> #private::check_schema_of_variant::<#ident>(#folder, #event, #conditional)),
            )
        }
        Schema::Own => (
            "schema",
            quote_spanned!(span=> #private::check_schema::<#ident>(#folder)),
        ),
        Schema::Contract(Contract { file, role }) => {
            let role = role.tokens(&private);
            (
                "contract",
                quote_spanned!(span=> #private::check_contract::<#ident>(#folder, #file, #role)),
            )
        }
    };
    let name = format_ident!(
        "outbox_{name}_of_{}",
        unraw(ident).to_snake_case(),
        span = span
    );
    let allow = super::expand::allow(message);
    Some(quote_spanned! {span=>
        #allow
        #[::core::prelude::v1::test]
        fn #name() {
            #check
        }
    })
}

/// Fails a build of the tests, which would lack the message's schema test. Other builds need no test.
fn missing_test(ident: &Ident) -> TokenStream {
    const TEXT: &str = "this package has `schema = true`, but no schema is tested; add `outbox = { …, features = [\"contracts\"] }` under \
        `[dev-dependencies]`, or write `schema = false` under `[package.metadata.outbox]`";
    let error = syn::Error::new(ident.span(), TEXT).into_compile_error();
    quote_spanned!(over(ident)=> #[cfg(test)] #error)
}
