//! Converts an SQS message, or the SNS notification inside it, for the relay.

use std::collections::BTreeMap;

use aws_sdk_sqs::types::{Message, MessageSystemAttributeName};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use outbox::source::Record;
use serde_json::Value;

use super::queue::Queue;
use crate::{
    attributes::{BASE64, ENCODING, MESSAGE_ID, PACKED, TOPIC},
    entry::EMPTY_BODY,
};

type Attributes = BTreeMap<String, Vec<u8>>;

/// A message as its producer sent it.
struct Sent {
    /// The id that SNS or SQS assigned.
    position: Option<String>,
    attributes: Attributes,
    body: String,
    /// The metadata in the envelope of a notification.
    properties: Vec<(&'static str, String)>,
}

pub(super) fn of(mut message: Message, queue: &Queue, bare_headers: bool) -> Record {
    // On a standard queue, a group names a tenant and says nothing about order.
    let system = message.attributes.take().filter(|_| queue.is_fifo());
    let group =
        system.and_then(|mut system| system.remove(&MessageSystemAttributeName::MessageGroupId));
    let group = group.map(String::into_bytes);
    let sent = Sent::of(message);
    let Sent {
        position,
        mut attributes,
        body,
        properties,
    } = sent.notification().unwrap_or(sent);

    let mut record = Record::new(decoded(body, &attributes)).channel(queue.name());
    if let Some(position) = position {
        record = record.position(position);
    }
    for (name, value) in properties {
        record = record.property(name, value);
    }
    let mut key = attributes.get("key").cloned();
    if let Some((id, version)) = sent_by_sink(&attributes, bare_headers) {
        // The group of a message without a key is its id. An attribute `key` is then a header of the publisher.
        key = key.filter(|key| *key == id || group.as_ref() != Some(&id));
        attributes = unpacked(attributes);
        // Another producer may use the same two attributes.
        if !attributes.contains_key(MESSAGE_ID) {
            key = key.or(group.filter(|group| *group != id));
            record = record.guessed_id(id);
        }
        if attributes.contains_key(TOPIC) {
            record = record.version(version);
        }
        // An empty key stops the relay from looking for one in the publisher's headers.
        key.get_or_insert_default();
    } else {
        key = key.filter(|_| bare_headers).or(group);
    }
    if let Some(key) = key {
        record = record.key(key);
    }
    attributes
        .into_iter()
        .fold(record, |record, (name, value)| record.header(name, value))
}

impl Sent {
    fn of(message: Message) -> Self {
        let attributes = message.message_attributes.into_iter().flatten();
        let attributes = attributes.filter_map(|(name, value)| match value.string_value {
            Some(text) => Some((name, text.into_bytes())),
            None => Some((name, value.binary_value?.into_inner())),
        });
        Self {
            position: message.message_id,
            attributes: attributes.collect(),
            body: message.body.unwrap_or_default(),
            properties: Vec::new(),
        }
    }

    /// Unwraps the envelope of a subscription without raw message delivery. Our sinks always set the attribute `id`, so their payloads
    /// are never mistaken for an envelope.
    fn notification(&self) -> Option<Self> {
        if self.attributes.contains_key("id") || !self.body.contains("\"TopicArn\"") {
            return None;
        }
        let envelope: Value = serde_json::from_str(&self.body).ok()?;
        if envelope["Type"] != "Notification" || !envelope["TopicArn"].is_string() {
            return None;
        }
        let attributes = envelope["MessageAttributes"]
            .as_object()
            .into_iter()
            .flatten();
        let attributes = attributes.filter_map(|(name, attribute)| {
            let value = attribute["Value"].as_str()?;
            let binary = (attribute["Type"] == "Binary").then(|| STANDARD.decode(value).ok());
            Some((
                name.clone(),
                binary.flatten().unwrap_or_else(|| value.into()),
            ))
        });
        let properties = [
            ("sns-subject", "Subject"),
            ("sns-timestamp", "Timestamp"),
            ("sns-topic-arn", "TopicArn"),
        ];
        let properties = properties
            .into_iter()
            .filter_map(|(name, field)| Some((name, envelope[field].as_str()?.to_owned())));
        Some(Self {
            properties: properties.collect(),
            position: Some(envelope["MessageId"].as_str()?.to_owned()),
            attributes: attributes.collect(),
            body: envelope["Message"].as_str()?.to_owned(),
        })
    }
}

/// Invalid base64 is left as it is, so that the dead letter shows it.
fn decoded(body: String, attributes: &Attributes) -> Vec<u8> {
    let encoding = attributes.get(ENCODING);
    if encoding.is_none_or(|encoding| encoding != BASE64.as_bytes()) {
        body.into_bytes()
    } else if body == EMPTY_BODY {
        Vec::new()
    } else {
        STANDARD.decode(&body).unwrap_or_else(|_| body.into_bytes())
    }
}

/// Returns the id and the version if both are present, as in every message of our sinks.
fn sent_by_sink(attributes: &Attributes, bare_headers: bool) -> Option<(Vec<u8>, Vec<u8>)> {
    if !bare_headers && !attributes.contains_key(MESSAGE_ID) && !attributes.contains_key(TOPIC) {
        return None;
    }
    attributes
        .get("id")
        .cloned()
        .zip(attributes.get("version").cloned())
}

/// Unpacks the attribute `headers`. A publisher's header never replaces an attribute, and is never used as the topic.
fn unpacked(mut attributes: Attributes) -> Attributes {
    let packed = attributes
        .get(PACKED)
        .map(|json| serde_json::from_slice::<BTreeMap<String, String>>(json));
    if let Some(Ok(packed)) = packed {
        for (name, value) in packed.into_iter().filter(|(name, _)| name != TOPIC) {
            attributes.entry(name).or_insert(value.into_bytes());
        }
        attributes.remove(PACKED);
    }
    attributes.retain(|name, _| name == TOPIC || !name.eq_ignore_ascii_case(TOPIC));
    attributes
}
