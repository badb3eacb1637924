//! Parser for the item and its attributes. It checks only their syntax.

use proc_macro2::{Ident, Span, TokenStream, TokenTree};
use syn::{
    Attribute, Data, DeriveInput, Expr, ExprPath, Fields, Generics, Member, Path, Type, Visibility,
};

use super::{
    ARGUMENTS, CARRIER, CONDITIONAL, FIELD_ARGUMENTS, VARIANT_OF,
    announces::Announces,
    attribute::derives,
    expires::Expires,
    order::Order,
    role,
    schema::{Role, Schema},
    step::{self, Step},
    validator::Validator,
};
use crate::{
    args::{Arg, Args, ORDERED},
    errors::Errors,
    krate::Krate,
    span::invocation,
    topic_arg::Topic,
};

/// An item annotated with `#[outbox::message]`, as written.
pub(super) struct Parsed {
    pub(super) krate: Krate,
    pub(super) ident: Ident,
    pub(super) vis: Visibility,
    pub(super) generics: Generics,
    pub(super) shape: Shape,
    /// `None` if the topic is missing or invalid, which has been reported.
    pub(super) topic: Option<Topic>,
    pub(super) version: Version,
    pub(super) order: Option<Order>,
    /// `ordered = false`: the message gives up the order of its previous version.
    pub(super) is_unordered: bool,
    /// `subscribers`: every handler of the topic must have a name.
    pub(super) subscribers: bool,
    /// `sealed`: only an outbox with a seal may store the message.
    pub(super) sealed: bool,
    pub(super) is_read_elsewhere: bool,
    pub(super) announces: Vec<Announces>,
    pub(super) expires: Option<Expires>,
    pub(super) schema: Schema,
    pub(super) validate: Option<ExprPath>,
    pub(super) validator: Validator,
    pub(super) role: Option<Role>,
    /// The enum for whose variant the message was generated. Its `key` and `validate` functions take that enum.
    pub(super) event: Option<Expr>,
    /// See [`CONDITIONAL`].
    pub(super) conditional: Option<Expr>,
    /// `key = Self::order_id`
    pub(super) key: Option<ExprPath>,
    pub(super) methods: bool,
    pub(super) serde: bool,
    pub(super) garde: Garde,
    /// Whether the item or a part of it is `#[deprecated]`.
    pub(super) deprecated: bool,
    /// The user's `#[allow]`s on the item, which are repeated on the generated items.
    pub(super) allows: TokenStream,
}

/// `version = 2, from = …`
#[derive(Default)]
pub(super) struct Version {
    /// The number and its tokens. `None` if `version` is absent or invalid.
    pub(super) number: Option<(u32, Expr)>,
    pub(super) from: Option<From>,
    pub(super) steps: Vec<Step>,
    /// Whether any argument was invalid. If so, a missing argument is not reported as a separate error.
    pub(super) saw_wrong: bool,
}

pub(super) enum From {
    /// `from = none`
    None(Expr),
    /// `from = OrderPlacedV1`
    Message(ExprPath),
}

pub(super) enum Shape {
    Struct(Vec<Field>),
    Enum(Vec<Variant>),
}

pub(super) struct Variant {
    pub(super) ident: Ident,
    pub(super) fields: Vec<Field>,
}

pub(super) struct Field {
    pub(super) member: Member,
    pub(super) ty: Type,
    /// Each `#[outbox(key)]` and `#[outbox(tenant)]` on the field.
    pub(super) keys: Vec<Key>,
    /// Whether the field has a `#[serde(..)]` attribute.
    pub(super) has_serde: bool,
}

pub(super) struct Key {
    /// `key` or `tenant`.
    pub(super) name: &'static str,
    pub(super) at: Ident,
    pub(super) with: Option<ExprPath>,
}

/// The item's garde derives and attributes.
#[derive(Default)]
pub(super) struct Garde {
    /// A derive of `garde::Validate`, or of a bare `Validate`, below our attribute.
    pub(super) derive: Option<Path>,
    /// A derive of `Validate` whose path does not name garde.
    pub(super) bare: Option<Path>,
    /// The first `#[garde(..)]` on the item, a field or a variant.
    pub(super) rule: Option<Attribute>,
    /// `#[garde(context(..))]`.
    pub(super) context: Option<Attribute>,
}

/// Parses the item. Returns `None` if `#[outbox::message]` did not produce it.
pub(super) fn parse(item: &DeriveInput, errors: &mut Errors) -> Option<Parsed> {
    let Some(tokens) = item.attrs.iter().find_map(carried) else {
        errors.at(
            &item.ident,
            "write `#[outbox::message(topic = \"...\")]` instead of using its internal derive",
        );
        return None;
    };
    for attr in item
        .attrs
        .iter()
        .filter(|attr| attr.path().is_ident("outbox") && carried(attr).is_none())
    {
        errors.at(
            attr,
            "`#[outbox(..)]` goes on a field; write the message's own arguments in `#[outbox::message(..)]`",
        );
    }

    let mut args = Args::parse(tokens, "`#[outbox::message]`", ARGUMENTS, errors);
    let krate = Krate::from_args(&mut args, errors);
    let topic = topic(&mut args, item.ident.span(), errors);
    let validate = args
        .take("validate")
        .and_then(|arg| errors.ok(arg.path("validate = path::to_fn").cloned()));
    let validator = Validator::parse(&mut args, item, validate.as_ref(), errors);
    let key = args
        .take("key")
        .and_then(|arg| errors.ok(super::key::function(&arg, &item.data)));
    let event = args.take(VARIANT_OF).and_then(|arg| arg.value);
    let conditional = args.take(CONDITIONAL).and_then(|arg| arg.value);
    let role = role::parse(&mut args, errors);
    let methods = args
        .take("methods")
        .and_then(|arg| errors.ok(arg.flag("methods = false")))
        .unwrap_or(true);
    let serde = args
        .take("serde")
        .and_then(|arg| errors.ok(arg.flag("serde = false")))
        .unwrap_or(true);
    let version = Version::parse(&mut args, errors);
    let ordered = args.take(ORDERED);
    let is_unordered =
        matches!(&ordered, Some(arg) if arg.value.is_some() && matches!(arg.flag(""), Ok(false)));
    let order = ordered
        .filter(|_| !is_unordered)
        .map(|arg| Order::parse(arg, errors));
    let subscribers = switch(
        args.take("subscribers"),
        "write `subscribers` without a value: each handler declares its own name",
        errors,
    );
    let sealed = switch(
        args.take("sealed"),
        "write `sealed` without a value: the cipher belongs to the outbox, as in `Outbox::builder().seal(..)`",
        errors,
    );
    let is_read_elsewhere = switch(
        args.take("read_elsewhere"),
        "write `read_elsewhere` without a value",
        errors,
    );
    let announces = Announces::parse_all(&mut args, errors);
    let expires = Expires::parse(&mut args, errors);
    let schema = Schema::parse(&mut args, errors);

    let garde = Garde::of(item);
    let deprecated = attributes(item).any(|attr| attr.path().is_ident("deprecated"));
    let allows = crate::lint::allows(&item.attrs);
    let shape = match &item.data {
        Data::Struct(data) => Shape::Struct(fields(&data.fields, errors)),
        Data::Enum(data) => Shape::Enum(
            data.variants
                .iter()
                .map(|variant| self::variant(variant, errors))
                .collect(),
        ),
        // The attribute has already rejected unions.
        Data::Union(_) => return None,
    };
    Some(Parsed {
        krate,
        ident: item.ident.clone(),
        vis: item.vis.clone(),
        generics: item.generics.clone(),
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
        key,
        methods,
        serde,
        garde,
        deprecated,
        allows,
    })
}

/// Whether an argument that takes no value is present. Reports `wrong` if it has a value.
fn switch(arg: Option<Arg>, wrong: &str, errors: &mut Errors) -> bool {
    match arg {
        Some(Arg { value: None, .. }) => true,
        Some(arg) => {
            errors.at(&arg.name, wrong);
            false
        }
        None => false,
    }
}

/// The arguments of `#[outbox::message]`, if this is the attribute that carries them.
pub(super) fn carried(attr: &Attribute) -> Option<TokenStream> {
    carried_by(attr, CARRIER)
}

/// The tokens in `#[outbox(carrier(..))]`.
pub(crate) fn carried_by(attr: &Attribute, carrier: &str) -> Option<TokenStream> {
    let list = attr
        .path()
        .is_ident("outbox")
        .then(|| attr.meta.require_list().ok())
        .flatten()?;
    let mut tokens = list.tokens.clone().into_iter();
    match (tokens.next(), tokens.next()) {
        (Some(TokenTree::Ident(name)), Some(TokenTree::Group(args))) if name == carrier => {
            Some(args.stream())
        }
        _ => None,
    }
}

fn topic(args: &mut Args, near: Span, errors: &mut Errors) -> Option<Topic> {
    if let Some(arg) = args.take("topic") {
        return errors.ok(Topic::parse(&arg));
    }
    // A misspelled `topic` has already been reported, and a second error for the missing argument would be noise.
    if !args.saw_wrong() {
        errors.at_span(
            invocation(near),
            "the message has no topic; write `#[outbox::message(topic = \"...\")]`",
        );
    }
    None
}

impl Version {
    fn parse(args: &mut Args, errors: &mut Errors) -> Self {
        let mut version = Self {
            saw_wrong: args.saw_wrong(),
            ..Self::default()
        };
        if let Some(arg) = args.take("version") {
            let number = errors.ok(arg.count("version = 2"));
            version.saw_wrong |= number.is_none();
            version.number = number.zip(arg.value);
        }
        let steps = step::parse_all(args, errors);
        version.saw_wrong |= steps.is_none();
        version.steps = steps.unwrap_or_default();
        if let Some(arg) = args.take("from") {
            let path = errors.ok(arg.path("from = OrderPlacedV1").cloned());
            version.saw_wrong |= path.is_none();
            version.from = path.map(|path| {
                if path.path.is_ident("none") {
                    From::None(Expr::Path(path))
                } else {
                    From::Message(path)
                }
            });
        }
        version
    }
}

fn variant(variant: &syn::Variant, errors: &mut Errors) -> Variant {
    for attr in variant
        .attrs
        .iter()
        .filter(|attr| attr.path().is_ident("outbox"))
    {
        errors.at(attr, "a variant of a message takes no arguments; write `#[outbox(key)]` on one of its fields, or, to give each variant a topic, \
             replace `#[outbox::message]` with `#[outbox::event(prefix = \"...\")]`");
    }
    Variant {
        ident: variant.ident.clone(),
        fields: fields(&variant.fields, errors),
    }
}

fn fields(fields: &Fields, errors: &mut Errors) -> Vec<Field> {
    let members: Vec<_> = fields.members().collect();
    let field = |(member, field): (Member, &syn::Field)| Field {
        member,
        keys: field
            .attrs
            .iter()
            .flat_map(|attr| keys(attr, errors))
            .collect(),
        has_serde: field.attrs.iter().any(|attr| attr.path().is_ident("serde")),
        ty: field.ty.clone(),
    };
    members.into_iter().zip(fields).map(field).collect()
}

fn keys(attr: &Attribute, errors: &mut Errors) -> Vec<Key> {
    if !attr.path().is_ident("outbox") {
        return Vec::new();
    }
    let Some(list) = errors.ok(attr.meta.require_list()) else {
        return Vec::new();
    };
    if list.tokens.is_empty() {
        errors.at(attr, "`#[outbox()]` is empty; write `#[outbox(key)]`");
    }
    let mut args = Args::parse(
        list.tokens.clone(),
        "`#[outbox(..)]` on a field",
        FIELD_ARGUMENTS,
        errors,
    );
    super::nested::check_argument(&args, errors);
    let keys = ["key", "tenant"].into_iter().filter_map(|name| {
        let arg = args.take(name)?;
        let with = match &arg.value {
            Some(_) => Some(errors.ok(arg.path(&format!("{name} = path::to_fn")).cloned())?),
            None => None,
        };
        Some(Key {
            name,
            at: arg.name,
            with,
        })
    });
    keys.collect()
}

impl Garde {
    fn of(item: &DeriveInput) -> Self {
        let mut garde = Self::default();
        for path in derives(&item.attrs) {
            let names: Vec<_> = path
                .segments
                .iter()
                .map(|segment| segment.ident.to_string())
                .collect();
            match names
                .iter()
                .map(String::as_str)
                .collect::<Vec<_>>()
                .as_slice()
            {
                ["Validate"] => garde.bare = Some(path),
                [.., "garde", "Validate"] => garde.derive = Some(path),
                _ => {}
            }
        }
        garde.context = item.attrs.iter().find(|attr| has_context(attr)).cloned();
        garde.rule = attributes(item)
            .find(|attr| attr.path().is_ident("garde"))
            .cloned();
        garde
    }
}

/// Returns all attributes of the item, its variants and all their fields.
pub(super) fn attributes(item: &DeriveInput) -> impl Iterator<Item = &Attribute> {
    let (fields, variants): (Vec<_>, Vec<_>) = match &item.data {
        Data::Struct(data) => (data.fields.iter().collect(), Vec::new()),
        Data::Enum(data) => (
            data.variants
                .iter()
                .flat_map(|variant| &variant.fields)
                .collect(),
            data.variants.iter().collect(),
        ),
        Data::Union(_) => (Vec::new(), Vec::new()),
    };
    let of_fields = fields.into_iter().flat_map(|field| &field.attrs);
    let of_variants = variants.into_iter().flat_map(|variant| &variant.attrs);
    item.attrs.iter().chain(of_fields).chain(of_variants)
}

fn has_context(attr: &Attribute) -> bool {
    let Ok(list) = attr.meta.require_list() else {
        return false;
    };
    attr.path().is_ident("garde")
        && list
            .tokens
            .clone()
            .into_iter()
            .any(|token| matches!(token, TokenTree::Ident(name) if name == "context"))
}
