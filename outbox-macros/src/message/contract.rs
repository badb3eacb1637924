//! Compares a message with the schema file of the team that owns it. The macro compares names;
//! generated checks compare types.

use std::{io::ErrorKind, path::Path};

use outbox_contracts::{
    document::{Document, resolve},
    file,
};
use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use serde_derive_internals::{
    Ctxt, Derive,
    ast::{self, Style},
    attr,
};
use serde_json::Value;
use syn::{DeriveInput, LitStr};

use super::{
    check::Message,
    schema::{Contract, Role, Schema},
};
use crate::{
    errors::Errors,
    krate::Krate,
    span::{const_assert, ours, over},
    suggest::repair,
    topic_arg::Topic,
};

/// The parts of the schema file that are checked at compile time.
struct File {
    /// The schema of the payloads that the owner writes.
    writes: Value,
    /// The schema of the payloads that the owner can read.
    reads: Value,
    /// `orders.placed v1`.
    name: String,
    /// The paths of the file and of those that it refers to.
    sources: Vec<String>,
}

impl Role {
    fn reads(self) -> bool {
        self != Self::Publisher
    }
}

/// Checks the fields against the file, and makes cargo rebuild when the file changes.
pub(super) fn expand(message: &Message, item: &DeriveInput, errors: &mut Errors) -> TokenStream {
    let Schema::Contract(Contract { file, role }) = &message.schema else {
        return TokenStream::new();
    };
    let Some(schema) = errors.ok(File::read(file, message)) else {
        // cargo can't track a missing file.
        return TokenStream::new();
    };
    let tracked = tracked(file, &schema.sources, &message.krate);
    let kinds = fields(&schema, *role, message, item, errors);
    quote!(#tracked #kinds)
}

fn tracked(file: &LitStr, sources: &[String], krate: &Krate) -> TokenStream {
    let span = over(file);
    let private = krate.private(span);
    quote_spanned! {span=>
        #(const _: &[#private::u8] = ::core::include_bytes!(#sources);)*
    }
}

impl File {
    fn read(at: &LitStr, message: &Message) -> syn::Result<Self> {
        let wrong = |text: String| syn::Error::new_spanned(at, text);
        let name = at.value();
        // cargo runs rustc in the workspace's directory, but the path is relative to the package's own Cargo.toml.
        let folder = std::env::var("CARGO_MANIFEST_DIR").unwrap_or_default();
        let folder = Path::new(&folder);
        if let Err(error) = file::read(folder.join(&name))
            && error.kind() == ErrorKind::NotFound
        {
            return Err(wrong(format!(
                "the schema `{name}` can't be read: {error}; the path is relative to this crate's Cargo.toml"
            )));
        }
        let Document {
            schema, sources, ..
        } = outbox_contracts::schema::Schema::load(folder, &name, file::text).map_err(wrong)?;
        let topic = schema.topic;
        let version = schema.version;
        let other_topic = match &message.topic {
            Some(Topic::Literal(literal)) => literal.value() != topic,
            // The generated test compares the value of a constant.
            _ => false,
        };
        if other_topic || message.version != version {
            return Err(wrong(format!(
                "`{name}` is the schema of {topic} version {version}, which does not match this message; correct the \
                 message's `topic` or `version`, or use a different file"
            )));
        }
        Ok(Self {
            writes: schema.writes,
            reads: schema.reads,
            sources,
            name: format!("{topic} v{version}"),
        })
    }

    /// The named fields of the message, and whether each is required.
    fn fields(schema: &Value) -> Option<Vec<(&str, bool)>> {
        // The generated test compares schemas that are composed of several parts.
        let plain = schema["type"] == "object"
            && ["$ref", "allOf", "anyOf", "oneOf"]
                .iter()
                .all(|part| schema.get(part).is_none());
        let properties = schema
            .get("properties")
            .and_then(Value::as_object)
            .filter(|_| plain)?;
        let required = schema["required"].as_array();
        let is_required =
            |name: &str| required.is_some_and(|all| all.iter().any(|one| one == name));
        Some(
            properties
                .keys()
                .map(|name| (name.as_str(), is_required(name)))
                .collect(),
        )
    }
}

fn fields(
    file: &File,
    role: Role,
    message: &Message,
    item: &DeriveInput,
    errors: &mut Errors,
) -> TokenStream {
    let context = Ctxt::new();
    let private = ours("outbox_private");
    let container = ast::Container::from_ast(&context, item, Derive::Deserialize, &private);
    // serde's own derives report errors in its attributes.
    let (Some(container), Ok(())) = (container, context.check()) else {
        return TokenStream::new();
    };
    let (Some(written), Some(read)) = (File::fields(&file.writes), File::fields(&file.reads))
    else {
        return TokenStream::new();
    };
    let converted = container.attrs.type_from().is_some()
        || container.attrs.type_try_from().is_some()
        || container.attrs.type_into().is_some()
        || container.attrs.transparent();
    let ast::Data::Struct(Style::Struct, fields) = &container.data else {
        return TokenStream::new();
    };
    if converted {
        return TokenStream::new();
    }

    let valid: Vec<_> = written.iter().map(|(name, _)| *name).collect();
    let mut tokens = TokenStream::new();
    let mut covered = Vec::new();
    let mut flattens = false;
    for field in fields {
        if field.attrs.flatten() {
            flattens = true;
            continue;
        }
        let Some(name) = known(field, role, &valid, &mut covered) else {
            if !field.attrs.skip_deserializing() || !field.attrs.skip_serializing() {
                let name = field.attrs.name().deserialize_name().value.clone();
                errors.at(
                    &field.member,
                    format!(
                        "`{name}` is not a field of {}; {}",
                        file.name,
                        repair(&name, &valid)
                    ),
                );
            }
            continue;
        };
        tokens.extend(kind(file, role, message, field, &container.attrs, &name));
    }
    if role.publishes() && !flattens {
        for (name, _) in read
            .iter()
            .filter(|(name, required)| *required && !covered.contains(name))
        {
            errors.at(
                &message.ident,
                format!(
                    "{} requires `{name}`, which this message lacks; add it, or write `role = reader` if this program only \
                     handles the message",
                    file.name
                ),
            );
        }
    }
    tokens
}

/// Returns the field's name in the schema file. If the field is serialized, also adds its name to `covered`.
fn known<'f>(
    field: &ast::Field<'_>,
    role: Role,
    valid: &[&'f str],
    covered: &mut Vec<&'f str>,
) -> Option<String> {
    let names = field.attrs.name();
    let find = |name: &str| valid.iter().copied().find(|valid| *valid == name);
    let written = find(&names.serialize_name().value).filter(|_| !field.attrs.skip_serializing());
    let aliases = field
        .attrs
        .aliases()
        .iter()
        .map(|alias| alias.value.as_str());
    let read = aliases
        .chain([names.deserialize_name().value.as_str()])
        .find_map(find)
        .filter(|_| !field.attrs.skip_deserializing());
    covered.extend(written);
    let written = written.filter(|_| role.publishes());
    let read = read.filter(|_| role.reads());
    match role {
        Role::Reader => read,
        Role::Publisher => written,
        Role::Both => written.or(read),
    }
    .map(str::to_owned)
}

/// Generates the check of a field's type. The check uses a trait, because a macro can't resolve type names.
fn kind(
    file: &File,
    role: Role,
    message: &Message,
    field: &ast::Field<'_>,
    container: &attr::Container,
    name: &str,
) -> TokenStream {
    // A custom serde function determines the field's JSON type, so it can't be checked here.
    if field.attrs.deserialize_with().is_some() || field.attrs.serialize_with().is_some() {
        return TokenStream::new();
    }
    let ty = field.ty;
    let has_default = !field.attrs.default().is_none() || !container.default().is_none();
    let property = |schema: &Value| {
        let required = File::fields(schema)
            .unwrap_or_default()
            .iter()
            .any(|(field, required)| *field == name && *required);
        (kinds(&schema["properties"][name], schema, 0), required)
    };
    let (written, always) = property(&file.writes);
    let (read, wanted) = property(&file.reads);
    let of_file = &file.name;
    let role_reads = role.reads();
    let role_publishes = role.publishes();
    let krate = &message.krate;
    let span = over(ty);
    let private = krate.private(span);
    let field_type = ours("OutboxFieldType");
    let function = |span| {
        let private = krate.private(span);
        quote_spanned!(span=> #private::assert_field_kind)
    };
    let may_be_absent = !always && !has_default;
    let args = quote_spanned! {span=>
        #private::Field {
            name: #name,
            of: #of_file,
            written: #written,
            may_be_absent: #may_be_absent,
            read: #read,
            wanted: #wanted,
            reads: #role_reads,
            publishes: #role_publishes,
            kinds: <#private::KindsOf<#field_type>>::KINDS,
            is_option: <#private::Optional<#field_type>>::IS_OPTION,
        }
    };
    let agrees = const_assert(ty, function, args);
    quote_spanned! {span=>
        const _: () = {
            use #private::{UnknownKinds as _, UnknownOption as _};
            type #field_type = #ty;
            #agrees
        };
    }
}

/// The kinds of JSON that a schema accepts, as bits that the library defines.
fn kinds(schema: &Value, root: &Value, depth: u32) -> u8 {
    const ANY: u8 = 0x7f;
    let Some(map) = schema.as_object().filter(|_| depth < 16) else {
        return ANY;
    };
    let each = |schema: &Value| kinds(schema, root, depth + 1);
    let mut found = ANY;
    if let Some(target) = map.get("$ref").and_then(Value::as_str) {
        found &= resolve(target, root).map_or(ANY, each);
    }
    for part in ["anyOf", "oneOf"] {
        if let Some(parts) = map.get(part).and_then(Value::as_array) {
            found &= parts.iter().map(each).fold(0, |all, one| all | one);
        }
    }
    for part in map
        .get("allOf")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
    {
        found &= each(part);
    }
    match map.get("type") {
        Some(Value::String(word)) => found &= kind_of(word),
        Some(Value::Array(words)) => {
            let all = words.iter().filter_map(Value::as_str).map(kind_of);
            found &= all.fold(0, |all, one| all | one);
        }
        _ => {}
    }
    found
}

fn kind_of(word: &str) -> u8 {
    match word {
        "null" => 1,
        "boolean" => 2,
        "integer" => 4,
        "number" => 4 | 8,
        "string" => 16,
        "array" => 32,
        "object" => 64,
        _ => 0x7f,
    }
}
