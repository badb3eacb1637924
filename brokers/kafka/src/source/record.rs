//! Converts a Kafka record for the relay.

use std::panic::catch_unwind;

use outbox::source::Record;
use rdkafka::{
    Message as _,
    message::{BorrowedHeaders, BorrowedMessage, Headers as _},
};

/// Returns the record and its size in bytes.
pub(super) fn of(message: &BorrowedMessage<'_>) -> (Record, usize) {
    let topic = message.topic();
    let partition = message.partition();
    let offset = message.offset();
    let record = message
        .payload()
        .map_or_else(Record::tombstone, Record::new);
    let mut record = record
        .channel(topic)
        .position(format!("{topic}/{partition}/{offset}"));
    if let Some(millis) = message.timestamp().to_millis() {
        record = record.timestamp_millis(millis);
    }
    if let Some(key) = message.key() {
        record = record.key(key);
    }
    let headers = message.headers().map(readable).unwrap_or_default();
    if let Some((topic, version)) = sent_by_sink(&headers) {
        record = record.topic(topic).version(version);
        if message.key().is_none() {
            // An empty key stops the relay from looking for one in the publisher's headers.
            record = record.key("");
        }
    }
    let mut bytes = message.payload_len() + message.key_len();
    for (name, value) in headers {
        bytes += name.len() + value.len();
        record = record.header(name, value);
    }
    (record, bytes)
}

/// Leaves out headers without a value, and those whose name is not UTF-8. `rdkafka` panics on such a name, and has no safe way to
/// check it first.
fn readable(headers: &BorrowedHeaders) -> Vec<(&str, &[u8])> {
    let all =
        (0..headers.count()).filter_map(|index| catch_unwind(|| headers.try_get(index)).ok()?);
    all.filter_map(|header| Some((header.key, header.value?)))
        .collect()
}

/// Returns the topic and version if our sink sent the record. A publisher can set the headers of the format that the sink does not
/// use, but the sink's own headers come first.
fn sent_by_sink<'h>(headers: &[(&str, &'h [u8])]) -> Option<(&'h [u8], &'h [u8])> {
    let get = |name: &str| Some(headers.iter().find(|(own, _)| *own == name)?.1);
    get("outbox-message-id")?;
    match headers.first()?.0 {
        "id" => get("outbox-topic").zip(get("version")),
        "ce_specversion" => get("ce_type").zip(get("ce_dataversion")),
        _ => None,
    }
}
