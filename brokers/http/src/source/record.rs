//! Converts a verified request for the relay, without its credentials and transport headers.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use outbox::source::Record;
use percent_encoding::percent_decode;

use super::{request::Endpoint, scheme::Event};
use crate::{
    headers::{ENCODED, Encoding, encoded, is_login},
    private::{is_metadata, is_private},
};

pub(super) fn of(event: Event, headers: &HeaderMap, body: Vec<u8>, endpoint: &Endpoint) -> Record {
    let mut record = Record::new(event.body.unwrap_or(body));
    // Only the scheme's id counts. With `outbox-message-id` or `ce-id`, a replay could pass as a new message.
    record = match event.id {
        Some(id) if event.is_id_signed => record.id(&*id).position(id),
        Some(id) => record.guessed_id(id),
        None => record,
    };
    if let Some(id) = event.common_id {
        record = record.event_id(id);
    }
    if let Some(topic) = event.topic {
        record = record.topic(topic);
    }
    if endpoint.is_standard {
        return with_standard_headers(record, headers, &endpoint.stored_headers);
    }
    // No signature covers the headers, so those that this sender does not use must not change the message.
    let stored = headers.iter().filter(|(name, _)| {
        is_stored(name, &endpoint.stored_headers)
            && !is_metadata(name.as_str())
            && !is_interpreted(name.as_str())
    });
    stored.fold(record, |record, (name, value)| {
        record.header(name.as_str(), value.as_bytes())
    })
}

fn is_interpreted(name: &str) -> bool {
    ["headers", "id", "key", "version"].contains(&name)
        || name.starts_with("ce_")
        || name.starts_with("cloudevents_")
}

fn with_standard_headers(
    mut record: Record,
    headers: &HeaderMap,
    overrides: &BTreeMap<String, bool>,
) -> Record {
    // The content type tells a structured CloudEvent from a binary one.
    if let Some(kind) = headers.get("content-type") {
        record = record.header("content-type", kind.as_bytes());
    }
    let is_from_sink = headers.contains_key("outbox-message-id");
    let either = |plain, cloud_event| {
        headers
            .get(plain)
            .or_else(|| headers.get(cloud_event))
            .map(percent_decoded)
    };
    // An empty key stops the relay from looking for one in the publisher's headers.
    if let Some(key) = either("outbox-key", "ce-partitionkey").or(is_from_sink.then(Vec::new)) {
        record = record.key(key);
    }
    if let Some(version) = either("outbox-version", "ce-dataversion") {
        record = record.version(version);
    }
    let listed = headers.get(ENCODED).and_then(|list| list.to_str().ok());
    let listed = listed.map(|list| BTreeSet::from_iter(list.split(['(', ' ', ')'])));
    for (name, value) in headers
        .iter()
        .filter(|(name, _)| *name != ENCODED && is_stored(name, overrides))
    {
        let value = match name.as_str() {
            name if is_metadata(name) => percent_decoded(value),
            _ if !is_from_sink => value.as_bytes().to_vec(),
            name if let Some(listed) = &listed => {
                if listed.contains(name) {
                    percent_decoded(value)
                } else {
                    value.as_bytes().to_vec()
                }
            }
            // These have their own encoding.
            "baggage" | "tracestate" => value.as_bytes().to_vec(),
            _ => as_published(value),
        };
        record = record.header(name.as_str(), value);
    }
    record
}

fn is_stored(header: &HeaderName, overrides: &BTreeMap<String, bool>) -> bool {
    let name = header.as_str();
    if is_login(header) || ["webhook-signature", "svix-signature"].contains(&name) {
        return false;
    }
    overrides
        .get(name)
        .copied()
        .unwrap_or_else(|| !is_private(header))
}

/// Sinks up to 0.2.0 do not list what they have encoded. They leave printable values unchanged, so decode only a value that their encoding
/// can have produced.
fn as_published(value: &HeaderValue) -> Vec<u8> {
    match String::from_utf8(percent_decoded(value)) {
        Ok(text) if encoded(&text, Encoding::Publisher).as_ref() == Some(value) => {
            text.into_bytes()
        }
        _ => value.as_bytes().to_vec(),
    }
}

/// A `%` that is not followed by two hexadecimal digits stays as it is.
fn percent_decoded(value: &HeaderValue) -> Vec<u8> {
    percent_decode(value.as_bytes()).collect()
}
