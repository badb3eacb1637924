//! Describes the parts of a message's contract that only its attributes show: the names of its key and tenant in payloads, and the
//! places where custom code runs.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens as _, quote_spanned};
use serde_derive_internals::{
    Ctxt, Derive,
    ast::{Container, Data, Field, Style},
    attr::TagType,
};
use serde_json::{Value, json};
use syn::{Attribute, DeriveInput};

use super::{
    check::Message,
    key::{Key, KeyField},
    validator::Validator,
};
use crate::span::{has_word, ours, over};

/// Generates the items of the `Message` impl.
pub(super) fn items(message: &Message, item: &DeriveInput) -> TokenStream {
    let context = Ctxt::new();
    let container =
        Container::from_ast(&context, item, Derive::Deserialize, &ours("outbox_private"));
    // serde's own derives report errors in its attributes.
    let (Some(container), Ok(())) = (container, context.check()) else {
        return TokenStream::new();
    };
    let (custom, nested) = custom(message, &container);
    let mut terms = json!({
        "key": key(&message.key, &container),
        "tenant": key(&message.tenant, &container),
        "custom": custom,
    });
    if !nested.is_empty() {
        terms["nested"] = json!(nested);
    }
    let terms = terms.to_string();
    let span = over(&message.ident);
    let krate = message.krate.at(span);
    let private = message.krate.private(span);
    let rules = message.garde.as_ref().map(|derive| {
        // The same span as in `validate`, so that rustc reports a missing feature only once.
        let private_of_derive = message.krate.private(over(derive));
        let check = quote_spanned!(over(derive)=> <Self as #private_of_derive::Rules>::check);
        quote_spanned! {span=>
            const OUTBOX_RULES: #private::Option<fn(&Self) -> #private::Result<(), #krate::Invalid>> = #private::Some(#check);
        }
    });
    quote_spanned! {span=>
        const OUTBOX_TERMS: &'static #private::str = #terms;
        #rules
    }
}

fn key(key: &Key, container: &Container<'_>) -> Vec<Value> {
    let describe = |variant: Option<&String>, fields: &[Field<'_>], key: &KeyField| {
        let field = fields.iter().find(|field| field.member == key.member)?;
        Some(
            json!({ "variant": variant, "field": field.attrs.name().serialize_name().value, "computed": key.with.is_some() }),
        )
    };
    match (key, &container.data) {
        (Key::Field(key), Data::Struct(_, fields)) => Vec::from_iter(describe(None, fields, key)),
        (Key::Function(_), _) => vec![json!({ "variant": null, "field": "", "computed": true })],
        (Key::Variants(keys), Data::Enum(variants)) => {
            let pairs = variants.iter().zip(keys);
            pairs
                .filter_map(|(variant, (_, key))| {
                    describe(
                        Some(&variant.attrs.name().serialize_name().value),
                        &variant.fields,
                        key,
                    )
                })
                .collect()
        }
        _ => Vec::new(),
    }
}

/// Lists custom code as earlier releases did, so that their files can still be checked. `declare.rs` has the current description.
///
/// Also returns the path and the name of each nested type that can't be inspected at run time. serde buffers the values of a tagged or
/// flattened type before it decodes them, and garde does not tell which rules `dive` runs.
fn custom(message: &Message, container: &Container<'_>) -> (Vec<Value>, Vec<(String, String)>) {
    let mut custom = Vec::new();
    let mut add = |is_custom: bool, kind: &str, field: &str| {
        custom.extend(is_custom.then(|| json!({ "kind": kind, "field": field })))
    };
    let attrs = &container.attrs;
    add(
        message.validate.is_some() || matches!(message.validator, Validator::On(_)),
        "validate",
        "",
    );
    add(has_custom_rule(&container.original.attrs), "rule", "");
    add(
        !message.serde || attrs.type_try_from().is_some() || attrs.remote().is_some(),
        "deserialize",
        "",
    );
    add(!message.serde || attrs.remote().is_some(), "serialize", "");
    let mut nested = Vec::new();
    let mut hides = |path: String, ty: &syn::Type| {
        nested.extend(
            unknown_types(ty.to_token_stream())
                .into_iter()
                .map(|name| (path.clone(), name)),
        )
    };
    if let Some(from) = attrs.type_from() {
        hides(String::new(), from);
    }
    let is_buffered = !matches!(attrs.tag(), TagType::External)
        || matches!(&container.data, Data::Enum(variants) if variants.iter().any(|variant| variant.attrs.untagged()));
    let mut parts = Vec::new();
    match &container.data {
        Data::Struct(style, fields) => parts.push((String::new(), style, fields)),
        Data::Enum(variants) => {
            for variant in variants {
                let path = match attrs.tag() {
                    _ if variant.attrs.untagged() => String::new(),
                    TagType::External => variant.attrs.name().deserialize_name().value.clone(),
                    TagType::Adjacent { content, .. } => content.clone(),
                    TagType::Internal { .. } | TagType::None => String::new(),
                };
                add(
                    variant.attrs.deserialize_with().is_some(),
                    "deserialize",
                    &path,
                );
                add(variant.attrs.serialize_with().is_some(), "serialize", &path);

                parts.push((path, &variant.style, &variant.fields));
            }
        }
    }
    for (whole, style, fields) in parts {
        for field in fields {
            let has_name =
                matches!(style, Style::Struct) && !field.attrs.flatten() && !attrs.transparent();
            let path = |name: &str| match (has_name, whole.as_str()) {
                (false, _) => whole.clone(),
                (true, "") => name.to_owned(),
                (true, _) => format!("{whole}.{name}"),
            };
            let names = field.attrs.name();
            let aliases = field.attrs.aliases();
            let own = path(&names.deserialize_name().value);
            let is_hidden = is_buffered
                || own.is_empty()
                || field.attrs.flatten()
                || has_rule(&field.original.attrs, &["dive"]);
            if is_hidden && !field.attrs.skip_deserializing() {
                hides(own, field.ty);
            }
            add(
                field.attrs.serialize_with().is_some(),
                "serialize",
                &path(&names.serialize_name().value),
            );
            add(
                has_custom_rule(&field.original.attrs),
                "rule",
                &path(&names.deserialize_name().value),
            );
            // The aliases include the field's own name. A schema lists no other.
            for alias in aliases {
                add(
                    field.attrs.deserialize_with().is_some() || aliases.len() > 1,
                    "deserialize",
                    &path(&alias.value),
                );
            }
        }
    }
    (custom, nested)
}

/// The names in a type, apart from modules and from well-known types without custom code.
fn unknown_types(tokens: TokenStream) -> Vec<String> {
    const KNOWN: &str = "bool char str f32 f64 i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize static Self \
        Arc BTreeMap BTreeSet Box Cow HashMap HashSet Option String Vec VecDeque NaiveDate Utc Uuid";
    let mut names = Vec::new();
    let mut tokens = tokens.into_iter().peekable();
    while let Some(token) = tokens.next() {
        let is_module =
            matches!(tokens.peek(), Some(TokenTree::Punct(next)) if next.as_char() == ':');
        match token {
            TokenTree::Group(group) => names.extend(unknown_types(group.stream())),
            TokenTree::Ident(name) if !is_module && KNOWN.split(' ').all(|known| name != known) => {
                names.push(name.to_string())
            }
            _ => {}
        }
    }
    names
}

/// Whether a garde attribute has a rule that probing may miss, because it can accept nearly every value.
pub(super) fn has_custom_rule(attrs: &[Attribute]) -> bool {
    has_rule(attrs, &["custom", "matches", "adapt", "if"])
}

pub(super) fn has_rule(attrs: &[Attribute], rules: &[&str]) -> bool {
    let lists = attrs.iter().filter(|attr| attr.path().is_ident("garde"));
    lists
        .filter_map(|attr| attr.meta.require_list().ok())
        .any(|list| has_word(&list.tokens, rules))
}
