//! Checks that no entry is listed twice.

use std::collections::HashMap;

use super::parse::{Entry, Parsed};
use crate::{
    args::Args,
    errors::Errors,
    krate::Krate,
    policy::{self, Policy},
    span::text,
    topic_arg,
};

/// A checked router: no path is listed twice.
pub(super) struct Router {
    pub(super) krate: Krate,
    pub(super) entries: Vec<Entry>,
    /// The settings of each entry that forwards.
    pub(super) policies: Vec<Policy>,
    pub(super) required: Vec<Entry>,
}

pub(super) fn check(parsed: Parsed, errors: &mut Errors) -> Router {
    let Parsed {
        krate,
        entries,
        required,
    } = parsed;
    for topic in entries.iter().filter_map(|entry| entry.topic.as_ref()) {
        errors.ok(topic_arg::checked(topic));
    }
    for entry in entries.iter().chain(&required) {
        for attr in entry
            .attrs
            .iter()
            .filter(|attr| !attr.path().is_ident("cfg"))
        {
            errors.at(attr, "only `#[cfg(..)]` is allowed on a router entry");
        }
    }
    let entries = once(entries, errors);
    let policies = entries.iter().map(|entry| {
        let args = entry.sink.as_ref().map(|sink| sink.args.clone());
        let args = args.unwrap_or_default();
        let mut args = Args::parse(args, "a forward", &policy::ARGUMENTS, errors);
        Policy::take(&mut args, errors)
    });
    Router {
        krate,
        policies: policies.collect(),
        entries,
        required: once(required, errors),
    }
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
