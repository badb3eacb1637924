//! Checks an item annotated with `#[outbox::message]`: its fields, its version and its validation rules.

use proc_macro2::Ident;
use syn::{Expr, ExprPath, Generics, Path, Type, Visibility, spanned::Spanned as _};

use super::{
    announces::Announces,
    expires::Expires,
    key::{Key, check_order},
    order::Order,
    parse::{Field, From, Garde, Parsed, Shape, Version},
    schema::{Role, Schema},
    step::{self, Step},
    validator::Validator,
};
use crate::{errors::Errors, krate::Krate, topic_arg::Topic};

/// A checked message. Invalid parts have been reported and are left out.
pub(super) struct Message {
    pub(super) krate: Krate,
    pub(super) ident: Ident,
    pub(super) vis: Visibility,
    /// Empty, unless an error has been reported.
    pub(super) generics: Generics,
    pub(super) topic: Option<Topic>,
    pub(super) version: u32,
    /// The message type of the previous version.
    pub(super) from: Option<ExprPath>,
    /// Oldest first. They follow the version of `from`.
    pub(super) steps: Vec<Step>,
    pub(super) order: Option<Order>,
    /// `ordered = false`
    pub(super) is_unordered: bool,
    pub(super) subscribers: bool,
    pub(super) sealed: bool,
    /// `read_elsewhere`: no router of this crate has to read the message.
    pub(super) is_read_elsewhere: bool,
    pub(super) announces: Vec<Announces>,
    pub(super) expires: Option<Expires>,
    pub(super) schema: Schema,
    pub(super) methods: bool,
    /// False if the serde impls may be written by hand.
    pub(super) serde: bool,
    /// The derive whose rules run.
    pub(super) garde: Option<Path>,
    pub(super) validate: Option<ExprPath>,
    pub(super) validator: Validator,
    pub(super) role: Option<Role>,
    /// The enum for whose variant the message was generated. Its `key` and `validate` functions take that enum.
    pub(super) event: Option<Expr>,
    /// See [`CONDITIONAL`](super::CONDITIONAL).
    pub(super) conditional: Option<Expr>,
    pub(super) key: Key,
    pub(super) tenant: Key,
    pub(super) deprecated: bool,
    pub(super) allows: proc_macro2::TokenStream,
}

/// Checks the item. Returns `None` if serde's derives would fail on it, because then not even a stub compiles.
pub(super) fn check(parsed: Parsed, errors: &mut Errors) -> Option<Message> {
    let Parsed {
        krate,
        ident,
        vis,
        generics,
        shape,
        topic,
        version,
        order,
        is_unordered,
        subscribers,
        sealed,
        is_read_elsewhere,
        announces,
        expires,
        schema,
        validate,
        validator,
        role,
        event,
        conditional,
        key: key_function,
        methods,
        serde,
        garde,
        deprecated,
        allows,
    } = parsed;
    refuse_generics(&generics, errors);
    let unreadable = serde && refuse_borrows(&shape, errors);
    let [mut key, tenant] = ["key", "tenant"].map(|name| Key::of(&shape, name, errors));
    if let Some(function) = key_function {
        if !matches!(key, Key::None) {
            errors.at(&function, "a message can have only one key; remove this argument, or `#[outbox(key)]` from the fields");
        }
        key = Key::Function(function);
    }
    if let Some(order) = &order {
        check_order(order, &key, &tenant, errors);
    }
    if let (Some(announces), Key::None) = (announces.first(), &key) {
        errors.at(
            &announces.at,
            "a message that announces changes needs a key, which says which row has changed; mark a field with `#[outbox(key)]`",
        );
    }
    let garde = rules(garde, errors);
    let has_valid_version = !version.saw_wrong;
    let (version, from, steps) = lineage(version, errors);
    if has_valid_version {
        let is_tested = !matches!(schema, Schema::None) && role != Some(Role::Reader);
        step::check(&steps, version, is_tested, errors);
        step::check_files(&steps, &schema, topic.as_ref(), version, errors);
    }
    // A message that is only read may lack fields that other readers need, so it must not be
    // published.
    let is_read_only = role == Some(Role::Reader)
        || matches!(&schema, Schema::Contract(contract) if !contract.role.publishes());
    let methods = methods && !is_read_only;
    if let Some(expires) = expires.as_ref().filter(|_| is_read_only) {
        errors.at(
            &expires.at,
            "the publisher sets a message's expiry, and this program only reads the message; remove `expires`",
        );
    }
    let message = Message {
        krate,
        ident,
        vis,
        generics,
        topic,
        version,
        from,
        steps,
        order,
        is_unordered,
        subscribers,
        sealed,
        is_read_elsewhere,
        announces,
        expires,
        schema,
        methods,
        serde,
        garde,
        validate,
        validator,
        role,
        event,
        conditional,
        key,
        tenant,
        deprecated,
        allows,
    };
    (!unreadable).then_some(message)
}

fn refuse_generics(generics: &Generics, errors: &mut Errors) {
    if let Some(lifetime) = generics.lifetimes().next() {
        errors.at(
            lifetime,
            "a message can't borrow: it outlives its publisher; own the data (`String` for `&str`, `Vec<T>` for `&[T]`)",
        );
    }
    if let Some(param) = generics
        .params
        .iter()
        .find(|param| !matches!(param, syn::GenericParam::Lifetime(_)))
    {
        errors.at(
            param,
            "a message can't be generic: its topic would be shared by several types; use a concrete type here, \
             or one message for each type",
        );
    }
}

/// Reports each field that borrows and has no `#[serde(..)]` attribute to deserialize it. Returns whether there was one.
fn refuse_borrows(shape: &Shape, errors: &mut Errors) -> bool {
    let mut borrows = false;
    let fields: Vec<&Field> = match shape {
        Shape::Struct(fields) => fields.iter().collect(),
        Shape::Enum(variants) => variants
            .iter()
            .flat_map(|variant| &variant.fields)
            .collect(),
    };
    for field in fields.into_iter().filter(|field| !field.has_serde) {
        if let Type::Reference(reference) = &field.ty
            && reference
                .lifetime
                .as_ref()
                .is_some_and(|lifetime| lifetime.ident == "static")
        {
            borrows = true;
            errors.at(
                &field.ty,
                "a message can't borrow: it is deserialized from the database for delivery; \
                 own the data (`String` for `&str`, `Vec<T>` for `&[T]`)",
            );
        }
    }
    borrows
}

/// Returns the version, and the message type of the previous version. Dropping support for stored messages of earlier
/// versions must be explicit, with `from = none`.
fn lineage(version: Version, errors: &mut Errors) -> (u32, Option<ExprPath>, Vec<Step>) {
    let Version {
        number,
        from,
        steps,
        saw_wrong,
    } = version;
    let (number, at) = match number {
        Some((number, at)) => (number, Some(at)),
        None => (1, None),
    };
    let (number, from) = match (number, from) {
        (1, None) => (1, None),
        (_, None) if let Some(first) = steps.first() => {
            if (2..number).contains(&first.from) && !saw_wrong {
                let before = first.from - 1;
                errors.at(
                    &first.at,
                    format!(
                        "stored messages of version {before} could not be read; keep `step(from = {before}, …)` beside this step, or write \
                         `from = none` if no such messages remain"
                    ),
                );
            }
            (number, None)
        }
        (1, Some(_)) if saw_wrong => (1, None),
        (1, Some(From::None(at))) => {
            errors.at(&at, "version 1 has no previous version; remove `from`");
            (1, None)
        }
        (1, Some(From::Message(path))) => {
            errors.at(
                &path,
                "`from` requires a version above 1; add `version = 2`",
            );
            (1, None)
        }
        (_, None) => {
            if let Some(at) = at.filter(|_| !saw_wrong) {
                let before = number - 1;
                errors.at(
                    &at,
                    format!(
                        "version {number} must declare how to read stored messages of version {before}; \
                         write `step(from = {before})` with what has changed, or `from = Type`, where `Type` is version {before} of the topic and converts into this message \
                         with `From`, or `from = none` if no such messages remain"
                    ),
                );
            }
            (number, None)
        }
        (_, Some(From::None(_))) => (number, None),
        (_, Some(From::Message(path))) => (number, Some(path)),
    };
    (number, from, steps)
}

/// Returns the derive whose rules run. Rules that would not run are an error, because the omission would go unnoticed.
fn rules(garde: Garde, errors: &mut Errors) -> Option<Path> {
    let Garde {
        derive,
        bare,
        rule,
        context,
    } = garde;
    if let Some(context) = context {
        errors.at(
            &context,
            "outbox can't pass a context to garde's rules; check those that need one in `#[outbox::message(validate = path)]`",
        );
        return None;
    }
    let bare = bare.filter(|_| rule.is_some());
    match (derive.or(bare), rule) {
        (None, Some(rule)) => {
            errors.at_span(
                rule.path().span(),
                "this rule would not run: `#[outbox::message]` sees only the derives below it, and \
                 `garde::Validate` is not among them; write `#[derive(garde::Validate)]` there, or move it down",
            );
            None
        }
        (derive, _) => derive,
    }
}
