//! Converts messages to batch entries that respect the limits of SNS and SQS.

use std::{collections::BTreeMap, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use outbox::{HandlerError, sink::Outgoing};
use sha2::{Digest as _, Sha256};

/// The attribute that carries the topic. It is not named `topic`, because publishers may already use a header of that name, and
/// subscriptions may filter on it.
pub(crate) const TOPIC: &str = "outbox-topic";

/// The attribute that carries the published id, which is the same for all subscribers.
pub(crate) const MESSAGE_ID: &str = "outbox-message-id";

/// The attribute that marks the body of a forward with `encode`, and its value. SNS and SQS accept only text.
pub(crate) const ENCODING: &str = "outbox-encoding";
pub(crate) const BASE64: &str = "base64";

/// Replaces the base64 of zero bytes, such as a Protobuf message with only default values. SNS and SQS reject an empty body.
pub(crate) const EMPTY_BODY: &str = "=";

/// Maximum number of attributes. SNS does not deliver a message with more to a queue that uses raw message delivery.
const MOST_ATTRIBUTES: usize = 10;

/// The highest message size limit, in bytes, that a topic or queue can be configured with.
pub(crate) const LARGEST: usize = 1024 * 1024;

/// Maximum length of a message group id.
const LONGEST_GROUP: usize = 128;

/// Maximum length of an attribute name.
const LONGEST_NAME: usize = 256;

/// Timeout for one call, including the SDK's own retries.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// A message with the attributes and the group that it is sent with.
pub(crate) struct Entry {
    pub(crate) message: Outgoing,
    pub(crate) attributes: BTreeMap<String, String>,
    /// The message group, if the destination is FIFO.
    pub(crate) group: Option<String>,
    /// The body, if the forward has its own encoding.
    base64: Option<String>,
}

impl Entry {
    pub(crate) fn new(
        message: Outgoing,
        destination: &str,
        call_bytes: usize,
        always_topic: bool,
    ) -> Self {
        let group = destination.ends_with(".fifo").then(|| {
            let id = message.id().to_string();
            message.key().map_or(id, group)
        });
        // A consumer needs the topic to decode an encoded body.
        let always_topic = always_topic || message.content_type().is_some();
        let mut entry = Self {
            attributes: attributes(&message, always_topic),
            group,
            base64: message
                .content_type()
                .map(|_| STANDARD.encode(message.body())),
            message,
        };
        while entry.is_enlarged_by_headers(call_bytes) && entry.message.shrink_headers() {
            entry.attributes = attributes(&entry.message, always_topic);
        }
        if !always_topic {
            entry.add_if_room(TOPIC, entry.message.topic(), call_bytes);
        }
        // A subscriber's copy has this attribute already, or has it in `headers`.
        let published = entry.message.message_id().to_string();
        entry.add_if_room(MESSAGE_ID, &published, call_bytes);
        entry
    }

    pub(crate) fn body(&self) -> &str {
        match self.base64.as_deref() {
            None => self.message.payload(),
            Some("") => EMPTY_BODY,
            Some(base64) => base64,
        }
    }

    /// Whether the entry exceeds a size limit that its body meets.
    fn is_enlarged_by_headers(&self, call_bytes: usize) -> bool {
        let added = self.body().len()..self.bytes();
        added.contains(&call_bytes) || added.contains(&LARGEST)
    }

    /// Adds an optional attribute. It never displaces a header's attribute, which the filter of a subscription may depend on, and
    /// never makes the entry exceed a size limit that it would otherwise meet.
    fn add_if_room(&mut self, name: &str, value: &str, call_bytes: usize) {
        let without = self.bytes();
        let limit = if without <= call_bytes {
            call_bytes
        } else {
            LARGEST
        };
        if self.attributes.len() < MOST_ATTRIBUTES
            && without + attribute_bytes(name, value) <= limit
        {
            self.attributes.insert(name.to_owned(), value.to_owned());
        }
    }

    /// The entry's size, as it counts toward the limit of a call.
    fn bytes(&self) -> usize {
        let attributes = self.attributes.iter();
        let attributes = attributes.map(|(name, value)| attribute_bytes(name, value));
        self.body().len() + attributes.sum::<usize>()
    }
}

fn attribute_bytes(name: &str, value: &str) -> usize {
    name.len() + "String".len() + value.len()
}

/// Groups entries into calls of up to `call_bytes`. A larger entry gets a call of its own, or is dead-lettered if no
/// destination can accept it.
pub(crate) fn calls(entries: Vec<Entry>, call_bytes: usize) -> Vec<Vec<Entry>> {
    let mut calls = Vec::<Vec<Entry>>::new();
    let mut left = 0;
    for entry in entries {
        let bytes = entry.bytes();
        if bytes > LARGEST {
            let text = format!(
                "the message is {bytes} bytes including its attributes, but the limit is {LARGEST}"
            );
            entry.message.fail(HandlerError::dead_letter(text));
            continue;
        }
        match calls.last_mut() {
            Some(call) if bytes <= left => {
                call.push(entry);
                left -= bytes;
            }
            _ => {
                calls.push(vec![entry]);
                left = call_bytes.saturating_sub(bytes);
            }
        }
    }
    calls
}

fn attributes(message: &Outgoing, always_topic: bool) -> BTreeMap<String, String> {
    let mut own = BTreeMap::from([
        ("id".to_owned(), message.id().to_string()),
        ("version".to_owned(), message.version().to_string()),
    ]);
    if let Some(key) = message.key().filter(|key| is_value(key)) {
        own.insert("key".to_owned(), key.to_owned());
    }
    if let Some(content_type) = message.content_type() {
        // A consumer needs both to decode the body, so they have priority over headers.
        let needed = [("content-type", content_type), (ENCODING, BASE64)];
        own.extend(needed.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    if always_topic {
        own.insert(TOPIC.to_owned(), message.topic().to_owned());
    }
    with_headers(own, message.headers())
}

/// Adds each header as an attribute. If the headers do not fit or one is not a valid attribute, adds them as one JSON attribute
/// instead.
fn with_headers(
    mut own: BTreeMap<String, String>,
    headers: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let fits = |(name, value): (&String, &String)| {
        is_name(name)
            && is_value(value)
            && name != "headers"
            && name != ENCODING
            && !own.contains_key(name)
    };
    if own.len() + headers.len() <= MOST_ATTRIBUTES && headers.iter().all(fits) {
        own.extend(headers.clone());
        // A consumer would take these for the message's own. The other headers keep their attributes, on which filters may depend.
        let misleading = ["key", TOPIC]
            .into_iter()
            .filter(|name| headers.contains_key(*name));
        let misleading = Vec::from_iter(misleading.filter_map(|name| own.remove_entry(name)));
        if !misleading.is_empty() {
            own.insert(
                "headers".to_owned(),
                serde_json::Value::from_iter(misleading).to_string(),
            );
        }
        return own;
    }
    let mut together = headers.clone();
    for name in ["traceparent", "tracestate"] {
        if headers.get(name).is_some_and(|value| is_value(value)) {
            own.extend(together.remove_entry(name));
        }
    }
    if !together.is_empty() {
        let together = serde_json::Value::from_iter(together).to_string();
        // JSON allows these two characters, but an attribute does not.
        own.insert(
            "headers".to_owned(),
            together
                .replace('\u{fffe}', r"\ufffe")
                .replace('\u{ffff}', r"\uffff"),
        );
    }
    own
}

fn is_name(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    !name.is_empty()
        && name.len() <= LONGEST_NAME
        && name.bytes().all(is_allowed)
        && !name.starts_with('.')
        && !name.ends_with('.')
        && !name.contains("..")
        && !lower.starts_with("aws.")
        && !lower.starts_with("amazon.")
}

fn is_value(text: &str) -> bool {
    let is_allowed = |c: char| match c {
        '\t' | '\n' | '\r' => true,
        '\u{fffe}' | '\u{ffff}' => false,
        c => c >= ' ',
    };
    !text.is_empty() && text.chars().all(is_allowed)
}

/// Returns the message group id for a key: the key itself if it is a valid id, and otherwise its hash.
fn group(key: &str) -> String {
    let is_plain = key.bytes().all(|byte| byte.is_ascii_graphic());
    if !key.is_empty() && key.len() <= LONGEST_GROUP && is_plain {
        return key.to_owned();
    }
    let hash = Sha256::digest(key.as_bytes());
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(n: usize) -> BTreeMap<String, String> {
        let headers = (0..n).map(|n| (format!("h{n}"), "v".to_owned()));
        headers.collect()
    }

    fn own() -> BTreeMap<String, String> {
        [
            ("id".to_owned(), "1".to_owned()),
            ("version".to_owned(), "1".to_owned()),
        ]
        .into()
    }

    #[test]
    fn headers_are_combined_when_they_exceed_ten_attributes() {
        let attributes = with_headers(own(), &headers(8));
        assert_eq!(
            (attributes.len(), attributes.contains_key("headers")),
            (10, false)
        );
        let mut many = headers(9);
        many.insert("traceparent".to_owned(), "00-1".to_owned());
        let attributes = with_headers(own(), &many);
        let names: Vec<_> = attributes.keys().map(String::as_str).collect();
        assert_eq!(names, ["headers", "id", "traceparent", "version"]);
        let together: BTreeMap<String, String> =
            serde_json::from_str(&attributes["headers"]).expect("JSON");
        assert_eq!(together, headers(9));
    }

    #[test]
    fn a_header_that_is_not_a_valid_attribute_is_sent_as_json() {
        for (name, value) in [
            ("a b", "v"),
            ("AWS.x", "v"),
            ("a..b", "v"),
            ("x", ""),
            ("x", "\0"),
            ("id", "theirs"),
        ] {
            let header = BTreeMap::from([(name.to_owned(), value.to_owned())]);
            let attributes = with_headers(own(), &header);
            assert_eq!(attributes["id"], "1");
            let together: BTreeMap<String, String> =
                serde_json::from_str(&attributes["headers"]).expect("JSON");
            assert_eq!(together, header);
        }
    }

    #[test]
    fn a_key_that_is_not_a_valid_group_id_is_hashed() {
        assert_eq!(group("customer-1"), "customer-1");
        let hashed = group("Grüße");
        assert_eq!(hashed.len(), 64);
        assert_ne!(group(&"a".repeat(129)), group(&"a".repeat(130)));
    }
}
