//! The hidden derive that lists a type's fields and the custom code that its attributes name. `outbox_contracts::schema::Declaration`
//! reads the result.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use serde_derive_internals::{
    Ctxt, Derive,
    ast::{Container, Data, Field, Style},
    attr::TagType,
    name::Name,
};
use serde_json::{Value, json};
use syn::{Attribute, DeriveInput, ExprPath, Type};

use super::{
    ARGUMENTS,
    annotate::{described_fields, mentions, require_schema},
    attribute::derives,
    parse::attributes,
    terms::{has_custom_rule, has_rule},
};
use crate::{
    args::Args,
    errors::Errors,
    krate::Krate,
    span::{has_word, ours, over},
};

/// The helper attribute that carries the arguments of `message` or `payload`. A type without a schema has none.
pub(super) const CARRIER: &str = "outbox_declare";

pub(crate) fn derive(item: TokenStream) -> TokenStream {
    let Ok(mut input) = syn::parse2::<DeriveInput>(item) else {
        return TokenStream::new();
    };
    let tracked = (!super::is_message(&input.attrs)).then(crate::manifest::tracked);
    let carrier = input
        .attrs
        .iter()
        .find(|attr| attr.path().is_ident(CARRIER));
    let Some(carrier) = carrier.and_then(|attr| attr.meta.require_list().ok()) else {
        return quote!(#tracked);
    };
    // Other macros report invalid arguments and attributes.
    let mut silent = Errors::default();
    let mut args = Args::parse(carrier.tokens.clone(), "", ARGUMENTS, &mut silent);
    let krate = Krate::from_args(&mut args, &mut silent);
    let span = over(&input.ident);
    let is_generic = !input.generics.params.is_empty();
    let private = krate.private(span);
    let mut declaration = Declaration {
        krate: &krate,
        is_generic,
        has_default: false,
        parts: Vec::new(),
        names: Vec::new(),
    };
    let context = Ctxt::new();
    let container = Container::from_ast(
        &context,
        &input,
        Derive::Deserialize,
        &ours("outbox_private"),
    );
    let mut nesting = TokenStream::new();
    if let (Some(container), Ok(())) = (container, context.check()) {
        nesting = super::nested::for_schema_test(&container, &args, &krate);
        if let (TagType::Internal { tag }, Data::Struct(..)) =
            (container.attrs.tag(), &container.data)
        {
            let name = &container.attrs.name().serialize_name().value;
            nesting.extend(quote_spanned!(span=> const TAG: #private::Option<[&'static #private::str; 2]> = #private::Some([#tag, #name]);));
        }
        declaration.has_default = !container.attrs.default().is_none();
        declaration.whole(&container, &args);
        declaration.contents(&container);
    }
    let fields = described_fields(&mut input);
    let mut errors = Errors::default();
    for field in &fields {
        require_schema(field, &mut errors);
    }
    let fields = fields
        .into_iter()
        .filter(|field| !is_generic && !mentions(&field.attrs, &["with"]));
    let assertions = TokenStream::from_iter(fields.map(|field| {
        let ty = &field.ty;
        let private = krate.private(over(&field.ty));
        quote_spanned!(over(ty)=> #private::assert_schema::<#ty>();)
    }));
    let parts = json!(declaration.parts).to_string();
    let names = declaration.names;
    let allow =
        has_word(&input, &["deprecated"]).then(|| quote_spanned!(span=> #[allow(deprecated)]));
    let ident = &input.ident;
    let (impl_generics, type_generics, bounds) = input.generics.split_for_impl();
    quote_spanned! {span=>
        #errors
        #tracked
        #allow
        #[automatically_derived]
        impl #impl_generics #private::Declared for #ident #type_generics #bounds {
            fn declaration() -> #private::Declaration {
                #assertions
                #private::Declaration::new(#parts, &[::core::any::type_name::<Self>(), #(#names),*])
            }

            #nesting
        }
    }
}

struct Declaration<'k> {
    krate: &'k Krate,
    is_generic: bool,
    /// Whether the whole struct has `#[serde(default)]`.
    has_default: bool,
    parts: Vec<Value>,
    /// Expressions for the compiler's names of types and functions. Unlike the source text, those names see through imports.
    names: Vec<TokenStream>,
}

impl Declaration<'_> {
    fn whole(&mut self, container: &Container<'_>, args: &Args) {
        let attrs = &container.attrs;
        let ident = &container.ident;
        let mut functions = Vec::new();
        let mut add =
            |kind: &str, text: String| functions.push(json!({ "kind": kind, "text": text }));
        let is_derived = |name: &str| {
            derives(&container.original.attrs)
                .iter()
                .any(|path| path.segments.last().is_some_and(|last| last.ident == name))
        };
        let is_manual = args
            .get("serde")
            .is_some_and(|arg| matches!(arg.flag(""), Ok(false)));
        for name in ["Deserialize", "Serialize"] {
            if is_manual && !is_derived(name) || attrs.remote().is_some() {
                add(&name.to_lowercase(), format!("impl {name}"));
            }
        }
        if let Some(path) = args.get("validate").and_then(|arg| arg.value.as_ref()) {
            add("validate", compact(path));
        }
        if args
            .get("validator")
            .is_some_and(|arg| !matches!(arg.flag(""), Ok(false)))
        {
            let rules =
                attributes(container.original).filter(|attr| attr.path().is_ident("validate"));
            add(
                "validate",
                format!("validator{}", String::from_iter(rules.map(compact))),
            );
        }
        let keys = Vec::from_iter(
            args.get("key")
                .and_then(|arg| Some(format!("key = {}", compact(arg.value.as_ref()?)))),
        );
        let rules = rules(&container.original.attrs);
        if has_custom_rule(&container.original.attrs) {
            add("rule", rules.clone());
        } else if !is_derived("Validate") {
            add("rule", "impl Validate".to_owned());
        }
        self.parts
            .push(json!({ "functions": functions, "rules": rules, "keys": keys, "is_closed": attrs.deny_unknown_fields() }));
        for (kind, name, ty) in [
            ("deserialize", "From", attrs.type_from()),
            ("deserialize", "TryFrom", attrs.type_try_from()),
            ("serialize", "Into", attrs.type_into()),
        ] {
            if let Some(ty) = ty {
                let function = json!({ "kind": kind, "text": format!("{name}<{}> for {ident}", compact(ty)), "converts": true });
                let ty = self.type_name(ty);
                self.parts
                    .push(json!({ "ty": ty, "functions": [function] }));
            }
        }
    }

    fn contents(&mut self, container: &Container<'_>) {
        let attrs = &container.attrs;
        if attrs.type_into().is_some() && attrs.type_from().or(attrs.type_try_from()).is_some() {
            // The fields are not in the payload, but their rules still run.
            let ruled = container
                .data
                .all_fields()
                .map(|field| rules(&field.original.attrs))
                .filter(|rules| !rules.is_empty());
            return self.parts.extend(ruled.map(
                |rules| json!({ "rules": rules, "functions": [{ "kind": "rule", "text": rules }] }),
            ));
        }
        let variants = match &container.data {
            Data::Struct(_, fields) if attrs.transparent() => {
                return self.fields(Style::Newtype, fields, &json!({}));
            }
            Data::Struct(style, fields) => return self.fields(*style, fields, &json!({})),
            Data::Enum(variants) => variants,
        };
        let is_buffered = !matches!(attrs.tag(), TagType::External)
            || variants.iter().any(|variant| variant.attrs.untagged());
        for variant in variants.iter().filter(|variant| {
            !variant.attrs.skip_serializing() || !variant.attrs.skip_deserializing()
        }) {
            let name = &variant.attrs.name().deserialize_name().value;
            let (path, tag) = match attrs.tag() {
                _ if variant.attrs.untagged() => ("", None),
                TagType::None => ("", None),
                TagType::External => (name.as_str(), None),
                TagType::Internal { tag } => ("", Some([tag, name])),
                TagType::Adjacent { tag, content } => (content.as_str(), Some([tag, name])),
            };
            let own = &variant.attrs;
            let mut whole = json!({ "path": path, "tag": tag, "is_buffered": is_buffered });
            whole["variant"] = json!({
                "written": (!own.skip_serializing()).then(|| &own.name().serialize_name().value),
                "read": (!own.skip_deserializing()).then_some(name),
                "is_untagged": own.untagged() || matches!(attrs.tag(), TagType::None),
            });
            whole["content"] = json!(tag.and(Some(path)).filter(|path| !path.is_empty()));
            self.fields(variant.style, &variant.fields, &whole);
            whole["is_other"] = own.other().into();
            let functions = [
                ("deserialize", variant.attrs.deserialize_with()),
                ("serialize", variant.attrs.serialize_with()),
            ];
            whole["functions"] = functions
                .into_iter()
                .filter_map(|(kind, path)| Some(json!({ "kind": kind, "text": compact(path?) })))
                .collect();
            self.parts.push(whole);
        }
    }

    /// `whole` is the part that has the fields.
    fn fields(&mut self, style: Style, fields: &[Field<'_>], whole: &Value) {
        let prefix = whole["path"].as_str().unwrap_or_default();
        let mut index = 0;
        for field in fields {
            let attrs = &field.attrs;
            let original = &field.original.attrs;
            let is_skipped = attrs.skip_serializing() && attrs.skip_deserializing();
            let mut part = whole.clone();
            let mut functions = Vec::new();
            if !is_skipped {
                part["ty"] = self.type_name(field.ty).into();
                functions.extend(
                    attrs
                        .deserialize_with()
                        .filter(|_| !attrs.skip_deserializing())
                        .map(|path| self.function("deserialize", path, field.ty)),
                );
                functions.extend(
                    attrs
                        .serialize_with()
                        .filter(|_| !attrs.skip_serializing())
                        .map(|path| self.function("serialize", path, field.ty)),
                );
            }
            functions.extend(
                has_custom_rule(original)
                    .then(|| json!({ "kind": "rule", "text": rules(original) })),
            );
            part["functions"] = functions.into();
            part["rules"] = rules(original).into();
            part["dives"] = has_rule(original, &["dive"]).into();
            part["is_buffered"] = (attrs.flatten() || whole["is_buffered"] == true).into();
            // The aliases include the field's own name.
            let mut names =
                Vec::from_iter(attrs.aliases().iter().map(|alias| alias.value.as_str()));
            if names.len() > 1 {
                part["aliases"] = names.join(", ").into();
            }
            let written = attrs.name().serialize_name().value.as_str();
            names.extend((!names.contains(&written)).then_some(written));
            let mut member = Some(self.member(style, field, index));
            for name in names {
                part["field"] = json!(member.take());
                part["keys"] = json!(if name == written {
                    key_functions(original)
                } else {
                    Vec::new()
                });
                part["path"] = match style {
                    Style::Tuple => format!("{prefix}[{index}]"),
                    Style::Struct if !attrs.flatten() && prefix.is_empty() => name.to_owned(),
                    Style::Struct if !attrs.flatten() => format!("{prefix}.{name}"),
                    _ => prefix.to_owned(),
                }
                .into();
                self.parts.push(part.clone());
            }
            index += usize::from(!is_skipped);
        }
    }

    /// Describes how serde names a field, and whether it requires a value.
    fn member(&self, style: Style, field: &Field<'_>, index: usize) -> Value {
        let attrs = &field.attrs;
        let has_name = matches!(style, Style::Struct);
        let name = |name: &Name| {
            if has_name {
                name.value.clone()
            } else {
                String::new()
            }
        };
        let read = attrs.name().deserialize_name();
        let aliases = attrs.aliases().iter().filter(|alias| *alias != read);
        let has_default = self.has_default || !attrs.default().is_none();
        json!({
            "written": (!attrs.skip_serializing()).then(|| name(attrs.name().serialize_name())),
            "read": (!attrs.skip_deserializing()).then(|| name(read)),
            "aliases": Vec::from_iter(aliases.map(name)),
            "index": matches!(style, Style::Tuple).then_some(index),
            "is_flattened": attrs.flatten(),
            "needs_value": has_name && !has_default && attrs.deserialize_with().is_some(),
        })
    }

    fn function(&mut self, kind: &str, path: &ExprPath, ty: &Type) -> Value {
        let span = over(ty);
        let private = self.krate.private(span);
        let [function, value] = ["outbox_function", "outbox_value"].map(ours);
        // The call is never made. It only lets the compiler infer the function's type arguments.
        let call = match kind {
            "serialize" => {
                quote_spanned!(span=> |#value: &#ty| #function(#value, #private::JsonSerializer))
            }
            _ => {
                quote_spanned!(span=> |#value: #private::Json| -> #private::Result<#ty, _> { #function(#value) })
            }
        };
        // In a generic type, the call may need bounds that only serde's impls have.
        let name = (!self.is_generic).then(|| {
            self.name(quote_spanned!(span=> {
                let #function = #path;
                let _ = #call;
                ::core::any::type_name_of_val(&#function)
            }))
        });
        json!({ "kind": kind, "text": compact(path), "name": name })
    }

    fn type_name(&mut self, ty: &Type) -> usize {
        self.name(quote_spanned!(over(ty)=> ::core::any::type_name::<#ty>()))
    }

    /// Returns the name's index. The type's own name comes first.
    fn name(&mut self, expression: TokenStream) -> usize {
        self.names.push(expression);
        self.names.len()
    }
}

fn key_functions(attrs: &[Attribute]) -> Vec<String> {
    const NAMES: &[&str] = &["key", "tenant"];
    let args = Args::of_attributes(attrs, "outbox", "", NAMES, &mut Errors::default());
    NAMES
        .iter()
        .filter_map(|name| {
            Some(format!(
                "{name} = {}",
                compact(args.get(name)?.value.as_ref()?)
            ))
        })
        .collect()
}

fn rules(attrs: &[Attribute]) -> String {
    let lists = attrs
        .iter()
        .filter(|attr| attr.path().is_ident("garde"))
        .filter_map(|attr| attr.meta.require_list().ok());
    Vec::from_iter(
        lists
            .map(|list| compact(&list.tokens))
            .filter(|rules| rules != "skip"),
    )
    .join(",")
}

/// Formats tokens for a file. The compiler's spacing may change between its versions.
fn compact(tokens: &impl ToTokens) -> String {
    tokens
        .to_token_stream()
        .to_string()
        .split_whitespace()
        .collect()
}
