//! Checks the entries' arguments, and that no entry is listed twice.

use std::collections::{HashMap, HashSet};

use syn::ExprPath;

use super::parse::{Entry, Parsed, Received};
use crate::{
    args::{Arg, Args},
    errors::Errors,
    krate::Krate,
    policy::{self, Policy},
    span::text,
    topic_arg,
};

pub(crate) const SOURCE_ARGUMENTS: &[&str] = &["decode", "forward_back"];

pub(crate) fn forward_arguments() -> Vec<&'static str> {
    [
        &policy::ARGUMENTS[..],
        &["encode", "content_type", "order_per_topic", "sends"],
    ]
    .concat()
}

/// A checked router: no path is listed twice.
pub(crate) struct Router {
    pub(crate) krate: Krate,
    pub(super) entries: Vec<Entry>,
    /// The settings of each entry that forwards.
    pub(super) settings: Vec<Settings>,
    pub(super) required: Vec<Entry>,
    pub(super) receptions: Vec<Reception>,
}

/// The arguments of a forward.
pub(super) struct Settings {
    pub(super) policy: Policy,
    /// The `encode` function and the content type.
    pub(super) encode: Option<(ExprPath, String)>,
    pub(super) order_per_topic: bool,
    /// The pinned version, and its argument.
    pub(super) sends: Option<(u32, Arg)>,
}

/// A received message with its arguments.
pub(super) struct Reception {
    pub(super) entry: Received,
    pub(super) name: String,
    pub(super) decode: Option<ExprPath>,
    pub(super) forward_back: bool,
}

pub(super) fn check(parsed: Parsed, errors: &mut Errors) -> Router {
    let Parsed {
        krate,
        entries,
        required,
        received,
    } = parsed;
    for topic in entries.iter().filter_map(|entry| entry.topic.as_ref()) {
        errors.ok(topic_arg::checked(topic));
    }
    let attrs = entries
        .iter()
        .chain(&required)
        .flat_map(|entry| &entry.attrs);
    let attrs = attrs.chain(received.iter().flat_map(|entry| &entry.attrs));
    for attr in attrs.filter(|attr| !attr.path().is_ident("cfg")) {
        errors.at(attr, "only `#[cfg(..)]` is allowed on a router entry");
    }
    let entries = once(entries, errors);
    Router {
        krate,
        settings: entries
            .iter()
            .map(|entry| settings(entry, errors))
            .collect(),
        entries,
        required: once(required, errors),
        receptions: receptions(received, errors),
    }
}

fn settings(entry: &Entry, errors: &mut Errors) -> Settings {
    const CONTENT_TYPE: &str = "content_type = \"application/x-protobuf\"";
    let args = entry.sink.as_ref().map(|sink| sink.args.clone());
    let valid = forward_arguments();
    let mut args = Args::parse(args.unwrap_or_default(), "a forward", &valid, errors);
    let encode = args.take("encode");
    let mut content_type = "application/octet-stream".to_owned();
    if let Some(arg) = args.take("content_type")
        && let Some(text) = errors.ok(arg.text(CONTENT_TYPE))
    {
        content_type = text.value();
        if encode.is_none() {
            errors.at(
                &arg.name,
                "`content_type` describes the result of `encode`; add `encode = path::to_fn`",
            );
        } else if !content_type.contains('/')
            || content_type.len() > 255
            || content_type.contains(|c| !matches!(c, ' '..='~'))
        {
            errors.at(
                text,
                format!("`content_type` takes a media type: `{CONTENT_TYPE}`"),
            );
        }
    }
    let encode = encode.and_then(|arg| {
        if entry.topic.is_some() {
            errors.at(
                &arg.name,
                "`encode` needs a message type; forward the type instead of its topic",
            );
            return None;
        }
        Some((
            errors.ok(arg.path("encode = path::to_fn"))?.clone(),
            content_type,
        ))
    });
    let sends = args.take("sends").and_then(|arg| {
        if entry.topic.is_some() {
            errors.at(
                &arg.name,
                "`sends` needs the steps of a message type; forward the type instead of its topic",
            );
            return None;
        }
        Some((errors.ok(arg.count("sends = 1"))?, arg))
    });
    Settings {
        sends,
        order_per_topic: switch(&mut args, "order_per_topic", errors),
        policy: Policy::take(&mut args, errors),
        encode,
    }
}

/// Whether an argument that takes no value is present.
fn switch(args: &mut Args, name: &str, errors: &mut Errors) -> bool {
    let arg = args.take(name);
    if let Some(value) = arg.as_ref().and_then(|arg| arg.value.as_ref()) {
        errors.at(
            value,
            format!("`{name}` takes no value; write it alone, or leave it out"),
        );
    }
    arg.is_some()
}

fn receptions(received: Vec<Received>, errors: &mut Errors) -> Vec<Reception> {
    let mut receptions = Vec::new();
    let mut names = HashSet::new();
    for entry in received {
        let name = format!("{} from {}", text(&entry.message), text(&entry.source.path));
        if entry.attrs.is_empty() && !names.insert(name.clone()) {
            errors.at(&entry.message, format!("`{name}` is listed twice"));
            continue;
        }
        let mut args = Args::parse(
            entry.source.args.clone(),
            "a source",
            SOURCE_ARGUMENTS,
            errors,
        );
        let decode = args
            .take("decode")
            .and_then(|arg| errors.ok(arg.path("decode = path::to_fn")).cloned());
        receptions.push(Reception {
            entry,
            name,
            decode,
            forward_back: switch(&mut args, "forward_back", errors),
        });
    }
    receptions
}

/// Removes and reports duplicates. Two entries with the same path and different `#[cfg]`s may
/// exclude each other; if they don't, the compiler finds two handlers for one topic.
fn once(entries: Vec<Entry>, errors: &mut Errors) -> Vec<Entry> {
    let mut kept: Vec<Entry> = Vec::new();
    // The index in `kept` of each path without a `#[cfg]`. This is a map because a router may have a thousand entries.
    let mut places: HashMap<String, usize> = HashMap::new();
    for entry in entries {
        if entry.attrs.is_empty() {
            let name = match &entry.topic {
                Some(topic) => topic.token().to_string(),
                None => text(&entry.path),
            };
            if let Some(first) = places.get(&name) {
                errors.at(&entry.path, format!("`{name}` is listed twice"));
                errors.at(&kept[*first].path, "first listed here");
                continue;
            }
            places.insert(name, kept.len());
        }
        kept.push(entry);
    }
    kept
}
