//! The line that begins a message's page and its tooltip: topic, version, key and order.

use proc_macro2::TokenStream;
use quote::{ToTokens as _, quote};
use syn::{
    Attribute, Data, DeriveInput, Fields, LitStr, Member, Meta, Token, Variant, parse::Parser as _,
    parse_quote, punctuated::Punctuated,
};

use super::mentions::is_punct;
use crate::{
    args::{Args, ORDERED},
    errors::Errors,
    handler::Handler,
    message::{ARGUMENTS, Order},
    span::{text, unraw},
};

/// A field with `#[outbox(key)]`. An attribute macro sees the fields before `cfg` and `cfg_attr` apply, so the
/// summary repeats their conditions.
struct Mark {
    field: String,
    condition: TokenStream,
}

pub(super) fn of_message(args: &TokenStream, item: &DeriveInput) -> Vec<Attribute> {
    let marks = match &item.data {
        Data::Struct(data) => marks(&data.fields),
        Data::Enum(data) => {
            let all = Vec::from_iter(
                data.variants
                    .iter()
                    .flat_map(|variant| marks(&variant.fields)),
            );
            let mut fields = Vec::from_iter(all.iter().map(|mark| &*mark.field));
            fields.sort_unstable();
            fields.dedup();
            vec![Mark {
                field: fields.join(" or "),
                condition: any(&all),
            }]
        }
        Data::Union(_) => Vec::new(),
    };
    summary(args, marks, line_break(&item.attrs))
}

pub(super) fn of_variant(args: &TokenStream, variant: &Variant, note: &str) -> Vec<Attribute> {
    let marks = marks(&variant.fields);
    summary(args, marks, &format!("{note}\n\n"))
}

/// The tooltip of the type that a handler's argument `name` declares.
pub(super) fn of_marker(handler: &Handler) -> TokenStream {
    let message = text(&handler.arguments.first().map(|message| &message.ty));
    let line = format!(
        " The handler `{}`, which takes `{message}`.\n\n",
        unraw(&handler.function)
    );
    let docs = handler.attrs.iter().filter_map(doc_text);
    quote!(#[doc = #line] #(#[doc = #docs])*)
}

pub(super) fn doc_text(attr: &Attribute) -> Option<String> {
    let doc = attr.meta.require_name_value().ok()?;
    let text: LitStr = syn::parse2(doc.value.to_token_stream()).ok()?;
    doc.path.is_ident("doc").then(|| text.value())
}

/// A module's page lists the first paragraph of each item. So the summary joins the user's first paragraph, if that is prose.
fn line_break(attrs: &[Attribute]) -> &'static str {
    let first = attrs.iter().find(|attr| attr.path().is_ident("doc"));
    let first = first.and_then(doc_text).unwrap_or_default();
    let first = first.trim_prefix(' ');
    if first.starts_with(|c: char| c.is_alphabetic() || c == '`') {
        "  "
    } else {
        "\n\n"
    }
}

/// Returns one line for each possible key, of which the conditions leave one.
fn summary(args: &TokenStream, mut keys: Vec<Mark>, end: &str) -> Vec<Attribute> {
    // The derive reports invalid arguments.
    let mut args = Args::parse(args.clone(), "", ARGUMENTS, &mut Errors::default());
    let order = declared_order(&mut args);
    let value = |name| args.get(name).and_then(|arg| arg.value.as_ref()).map(text);
    let literal = |name| Some(args.get(name)?.text("").ok()?.value());
    let topic = match (literal("topic"), value("topic")) {
        (Some(topic), _) => format!("`{topic}`"),
        (None, Some(constant)) => format!("given by `{constant}`"),
        (None, None) => return Vec::new(),
    };
    let version = args
        .get("version")
        .and_then(|arg| arg.count("").ok())
        .unwrap_or(1);
    let expiry =
        literal("expires").map_or(String::new(), |after| format!(", expires after {after}"));
    if let Some(function) = value("key") {
        keys = vec![Mark {
            field: format!("from `{function}`"),
            condition: quote!(all()),
        }];
    }
    let order = order.as_deref().unwrap_or("unordered");
    let line = |condition: TokenStream, key: &str| {
        let text = format!(" Topic {topic}, version {version}, {key}, {order}{expiry}.{end}");
        parse_quote!(#[cfg_attr(#condition, doc = #text)])
    };
    let has_key = any(&keys);
    let mut lines = vec![line(quote!(not(#has_key)), "no key")];
    for Mark { field, condition } in keys {
        lines.push(line(condition, &format!("key {field}")));
    }
    lines
}

fn declared_order(args: &mut Args) -> Option<String> {
    let arg = args.take(ORDERED)?;
    if matches!(arg.flag(""), Ok(false)) {
        return Some("unordered".to_owned());
    }
    let Order { passes, group, .. } = Order::parse(arg, &mut Errors::default());
    let group = group.map_or(String::new(), |group| {
        format!(" in the group `{}`", group.value())
    });
    let passes = if passes {
        " (dead letters do not block)"
    } else {
        ""
    };
    Some(format!("ordered{group}{passes}"))
}

fn marks(fields: &Fields) -> Vec<Mark> {
    let marks = fields.members().zip(fields).filter_map(|(member, field)| {
        let marked = Vec::from_iter(
            field
                .attrs
                .iter()
                .filter_map(|attr| condition(&attr.meta, "key")),
        );
        let cfgs = field
            .attrs
            .iter()
            .filter(|attr| attr.path().is_ident("cfg"));
        let cfgs = cfgs.filter_map(|attr| Some(&attr.meta.require_list().ok()?.tokens));
        (!marked.is_empty()).then(|| Mark {
            field: match member {
                Member::Named(name) => format!("`{}`", unraw(&name)),
                Member::Unnamed(index) => format!("`self.{}`", index.index),
            },
            condition: quote!(all(#(all(#cfgs),)* any(#(#marked),*))),
        })
    });
    marks.collect()
}

/// The condition under which an attribute amounts to `#[outbox(name)]`, if there is one.
fn condition(attr: &Meta, name: &str) -> Option<TokenStream> {
    let list = attr.require_list().ok()?;
    if list.path.is_ident("outbox") {
        let args = Args::parse(list.tokens.clone(), "", &[name], &mut Errors::default());
        return args.get(name).map(|_| quote!(all()));
    }
    if !list.path.is_ident("cfg_attr") {
        return None;
    }
    let mut tokens = list.tokens.clone().into_iter();
    let outer = TokenStream::from_iter(tokens.by_ref().take_while(|token| !is_punct(token, ',')));
    let attrs = Punctuated::<Meta, Token![,]>::parse_terminated
        .parse2(tokens.collect())
        .ok()?;
    let inner = attrs.iter().find_map(|attr| condition(attr, name))?;
    Some(quote!(all(#outer, #inner)))
}

fn any(marks: &[Mark]) -> TokenStream {
    let conditions = marks.iter().map(|mark| &mark.condition);
    quote!(any(#(#conditions),*))
}
