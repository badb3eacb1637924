//! Converts a message to a Kafka record.

use outbox::sink::Outgoing;
use rdkafka::{
    message::{Header, OwnedHeaders},
    producer::FutureRecord,
};

pub(crate) fn of<'m>(
    message: &'m Outgoing,
    topic: &'m str,
    headers: OwnedHeaders,
) -> FutureRecord<'m, str, [u8]> {
    let record = FutureRecord::to(topic)
        .payload(message.body())
        .headers(headers);
    match message.key() {
        Some(key) => record.key(key),
        None => record,
    }
}

/// Builds the record's headers: the message's id, topic and version (or the CloudEvents headers, if `source` is set), followed by
/// the publisher's headers.
pub(crate) fn headers(message: &Outgoing, source: Option<&str>) -> OwnedHeaders {
    let id = message.id().to_string();
    let version = message.version().to_string();
    let mut own = match source {
        None => vec![
            ("id", id),
            ("outbox-topic", message.topic().to_owned()),
            ("version", version),
        ],
        Some(source) => {
            let created_at = humantime::format_rfc3339_micros(message.created_at());
            vec![
                ("ce_specversion", "1.0".to_owned()),
                ("ce_id", id),
                ("ce_source", source.to_owned()),
                ("ce_type", message.topic().to_owned()),
                ("ce_time", created_at.to_string()),
                ("ce_dataversion", version),
            ]
        }
    };
    if let Some(content_type) = message
        .content_type()
        .or(source.and(Some("application/json")))
    {
        own.push(("content-type", content_type.to_owned()));
    }
    own.push(("outbox-message-id", message.message_id().to_string()));
    if let Some(key) = message.key().filter(|_| source.is_some()) {
        own.push(("ce_partitionkey", key.to_owned()));
    }
    let replaced = own.iter().filter(|(name, own)| {
        message
            .headers()
            .get(*name)
            .is_some_and(|value| value != own)
    });
    message.set_skipped_headers(replaced.count());
    let is_own = |name: &str| own.iter().any(|(own, _)| *own == name);
    let of_message = message
        .headers()
        .iter()
        .filter(|(name, _)| !is_own(name))
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let own = own.iter().map(|(name, value)| (*name, value.as_str()));
    own.chain(of_message)
        .fold(OwnedHeaders::new(), |headers, (key, value)| {
            headers.insert(Header {
                key,
                value: Some(value),
            })
        })
}
