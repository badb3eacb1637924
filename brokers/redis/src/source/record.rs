//! Converts stream entries to records.

use outbox::source::Record;

/// The names and values of an entry's fields.
pub(super) type Fields = Vec<(Vec<u8>, Vec<u8>)>;

pub(super) fn record(mut fields: Fields, body_field: &str, bare_headers: bool) -> Record {
    let body = fields
        .iter()
        .position(|(name, _)| name == body_field.as_bytes());
    let mut record = body.map_or_else(Record::tombstone, |at| Record::new(fields.remove(at).1));
    let is_ours = fields
        .iter()
        .any(|(name, _)| name == b"header:outbox-message-id");
    // The entry's own fields come last, so that they replace a publisher's headers of the same name.
    fields.sort_by_key(|(name, _)| !name.starts_with(b"header:"));
    for (name, value) in fields {
        record = match &*String::from_utf8_lossy(&name) {
            "topic" if is_ours => record.topic(value),
            "topic" => record.topic(&*value).header("topic", value),
            "key" if is_ours || bare_headers => record.key(&*value).header("key", value),
            // The relay would take a publisher's header for the key of a message that has none.
            name if is_ours && name.eq_ignore_ascii_case("header:key") => continue,
            "version" if is_ours => record.version(&*value).header("version", value),
            name => record.header(name.trim_prefix("header:"), value),
        };
    }
    record
}
