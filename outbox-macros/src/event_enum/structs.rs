//! Generates the message struct of a variant, with the attributes that it takes over.

use proc_macro2::TokenStream;
use quote::{ToTokens as _, quote, quote_spanned};
use syn::{Attribute, Field, Fields, Meta, Variant};

use super::check::{Event, Message, options};
use crate::{
    message::{NESTED, VARIANT_OF, derives},
    span::{self, ours, over, unraw},
};

/// The derives of the enum that its messages get too. They always derive `Clone`.
const DERIVES: [&str; 3] = ["Debug", "PartialEq", "Eq"];

pub(super) fn expand(event: &Event, variant: &Variant, message: &Message) -> TokenStream {
    let Message { ident, args, .. } = message;
    let span = over(&variant.ident);
    let krate = event.krate.at(span);
    let vis = span::visibility(&event.item.vis);
    let of_enum = &event.item.attrs;
    let is_tuple = matches!(variant.fields, Fields::Unnamed(_));
    let event_name = &event.item.ident;
    let variant_of = ours(VARIANT_OF);
    let has = |name| {
        variant
            .fields
            .iter()
            .flat_map(|field| &field.attrs)
            .chain(&variant.attrs)
            .any(|attr| attr.path().is_ident(name))
    };

    let mut copied = vec!["doc", "allow", "deprecated", "schemars", "garde"];
    let mut derived = derives(of_enum);
    derived.retain(|path| {
        path.segments
            .last()
            .is_some_and(|last| DERIVES.iter().any(|name| last.ident == name))
    });
    let garde = has("garde").then(|| {
        let of_enum = named(of_enum, &["garde"]);
        quote_spanned!(span=> #[derive(::garde::Validate)] #of_enum)
    });
    let derives_validator = !is_tuple && has("validate") && message.validator != Some(false);
    copied.extend(derives_validator.then_some("validate"));
    let validator =
        derives_validator.then(|| quote_spanned!(span=> #[derive(::validator::Validate)]));
    let nested = is_tuple.then(|| nested_rules(variant, message)).flatten();
    let runs_validator = match message.validator {
        Some(false) => Some(quote_spanned!(span=> validator = false,)),
        _ => (derives_validator || nested.is_some()).then(|| quote_spanned!(span=> validator,)),
    };

    let allows = named(of_enum, &["allow"]);
    let own = named(&variant.attrs, &copied);
    let docs = (!variant.attrs.iter().any(|attr| attr.path().is_ident("doc"))).then(|| {
        let text = format!(
            "The message of `{}::{}`.",
            unraw(event_name),
            unraw(&variant.ident)
        );
        quote_spanned!(span=> #[doc = #text])
    });
    // In a copied comment, a link that begins with `Self` no longer refers to the enum.
    let links = variant
        .to_token_stream()
        .to_string()
        .contains("Self::")
        .then(|| quote_spanned!(span=> #[allow(rustdoc::broken_intra_doc_links)]));
    let serde = serde(of_enum, variant);
    copied.extend(["serde", "outbox"]);
    let fields = variant.fields.iter().map(|field| {
        let attrs = named(&field.attrs, &copied);
        let name = &field.ident;
        let colon = field.colon_token;
        let ty = &field.ty;
        let nested = (is_tuple && is_nested(field, variant, message)).then(|| {
            let nested = ours(NESTED);
            quote_spanned!(span=> #[outbox(#nested)])
        });
        quote!(#attrs #nested #vis #name #colon #ty)
    });
    // A unit variant has the payload `{}`, so that it can gain optional fields.
    let fields = if is_tuple {
        quote_spanned!(span=> (#(#fields),*);)
    } else {
        quote_spanned!(span=> { #(#fields),* })
    };
    quote_spanned! {span=>
        #[#krate::message(#args #runs_validator #variant_of = #event_name)]
        #[derive(::core::clone::Clone, #(#derived),*)]
        #garde #validator #allows #links #docs #own #serde
        #vis struct #ident #fields

        #nested
    }
}

fn named(attrs: &[Attribute], names: &[&str]) -> TokenStream {
    let copy = |attr: &Attribute| match names.iter().find(|name| {
        attr.path().is_ident(name) || attr.path().is_ident("expect") && **name == "allow"
    }) {
        Some(&"allow") => crate::lint::allows(std::slice::from_ref(attr)),
        Some(_) => attr.to_token_stream(),
        None => TokenStream::new(),
    };
    attrs.iter().map(copy).collect()
}

/// Returns the serde attributes that concern the variant's fields. Those for the tag are not needed, because the topic names the variant.
fn serde(of_enum: &[Attribute], variant: &Variant) -> TokenStream {
    let find = |attrs, name| {
        options(attrs, "serde")
            .into_iter()
            .find(|option| option.path().is_ident(name))
    };
    let mut renamed =
        find(&variant.attrs, "rename_all").or_else(|| find(of_enum, "rename_all_fields"));
    if let Some(
        Meta::NameValue(syn::MetaNameValue { path, .. }) | Meta::List(syn::MetaList { path, .. }),
    ) = &mut renamed
    {
        *path = ours("rename_all").into();
    }
    let all = renamed
        .into_iter()
        .chain(find(of_enum, "deny_unknown_fields"));
    quote!(#(#[serde(#all)])*)
}

/// Whether a field of a tuple variant asks for the rules of `validator` in its type.
fn is_nested(field: &Field, variant: &Variant, message: &Message) -> bool {
    let is_implied = message.validator == Some(true) && variant.fields.len() == 1;
    is_implied
        || field
            .attrs
            .iter()
            .any(|attr| attr.path().is_ident("validate"))
}

/// Implements `validator::Validate` for a tuple variant, for which its derive does not work.
fn nested_rules(variant: &Variant, message: &Message) -> Option<TokenStream> {
    let mut calls = Vec::new();
    for (member, field) in variant.fields.members().zip(&variant.fields) {
        let rules = options(&field.attrs, "validate");
        if let Some(rule) = rules.iter().find(|rule| !rule.path().is_ident("nested")) {
            let error = syn::Error::new_spanned(
                rule,
                "the rules of `validator` need a named field; write the variant with braces, or move the rule into the field's type and write `#[validate(nested)]`",
            );
            calls.push(error.into_compile_error());
        } else if is_nested(field, variant, message) {
            let ty = crate::event::unboxed(&field.ty);
            calls.push(quote_spanned!(over(ty)=> <#ty as OutboxRules>::run(&self.#member)?;));
        }
    }
    let ident = &message.ident;
    (!calls.is_empty() && message.validator != Some(false)).then(|| {
        quote_spanned! {over(ident)=>
            impl ::validator::Validate for #ident {
                fn validate(&self) -> ::core::result::Result<(), ::validator::ValidationErrors> {
                    #[diagnostic::on_unimplemented(
                        message = "`{Self}` has no rules of `validator`",
                        note = "derive `validator::Validate` for it, or write `#[outbox(validator = false)]` on this variant"
                    )]
                    trait OutboxRules {
                        fn run(&self) -> ::core::result::Result<(), ::validator::ValidationErrors>;
                    }
                    #[diagnostic::do_not_recommend]
                    impl<OutboxType: ::validator::Validate> OutboxRules for OutboxType {
                        fn run(&self) -> ::core::result::Result<(), ::validator::ValidationErrors> {
                            ::validator::Validate::validate(self)
                        }
                    }
                    #(#calls)*
                    ::core::result::Result::Ok(())
                }
            }
        }
    })
}
