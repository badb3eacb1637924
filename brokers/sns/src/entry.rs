//! Converts messages to batch entries that respect the limits of SNS and SQS.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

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
    /// The body, if it is not the payload as it was published.
    body: Option<String>,
    call_bytes: usize,
    always_topic: bool,
    /// A header is in the attribute `headers`, and also has an attribute of its own.
    repeats_a_header: bool,
    /// A header that could be an attribute is only in `headers`, where a filter does not see it.
    hides_a_header: bool,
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
        let body = match message.content_type() {
            Some(_) if message.body().is_empty() => Some(EMPTY_BODY.to_owned()),
            Some(_) => Some(STANDARD.encode(message.body())),
            None => escaped(message.payload()),
        };
        let mut entry = Self {
            attributes: BTreeMap::new(),
            group,
            body,
            call_bytes,
            // A consumer needs the topic to decode an encoded body.
            always_topic: always_topic || message.content_type().is_some(),
            repeats_a_header: false,
            hides_a_header: false,
            message,
        };
        entry.set_attributes();
        entry.repeat_packed_headers();
        entry
    }

    pub(crate) fn body(&self) -> &str {
        self.body.as_deref().unwrap_or(self.message.payload())
    }

    /// Reports that the service has accepted the message.
    pub(crate) fn ack(self) {
        static WARNED: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
        let topic = self.message.topic();
        let is_first = || WARNED.lock().is_ok_and(|mut topics| topics.insert(topic));
        if self.hides_a_header && is_first() {
            tracing::warn!(
                topic,
                id = %self.message.id(),
                "some headers did not fit into attributes of their own, so a subscription's filter does not see them; publish fewer \
                 or smaller headers; further cases are not logged"
            );
        }
        self.message.ack();
    }

    /// Leaves out attributes after a refusal, and returns whether there were any to leave out.
    pub(crate) fn shrink(&mut self) -> bool {
        let has_shrunk = self.repeats_a_header || self.message.drop_large_headers();
        if has_shrunk {
            self.hides_a_header |= std::mem::take(&mut self.repeats_a_header);
            self.set_attributes();
        }
        has_shrunk
    }

    fn set_attributes(&mut self) {
        self.attributes = attributes(&self.message, self.always_topic);
        while self.is_enlarged_by_headers() && self.message.shrink_headers() {
            self.attributes = attributes(&self.message, self.always_topic);
        }
        if !self.always_topic {
            self.add_if_room(TOPIC, self.message.topic());
        }
        // A subscriber's copy has this attribute already, or has it in `headers`.
        self.add_if_room(MESSAGE_ID, &self.message.message_id().to_string());
    }

    /// Gives the free attributes to packed headers, in the order of their names, because a filter cannot look into `headers`.
    fn repeat_packed_headers(&mut self) {
        if !self.attributes.contains_key("headers") {
            return;
        }
        for (name, value) in self.message.headers().clone() {
            // A consumer would take these for the message's own.
            let is_reserved = ["key", TOPIC, MESSAGE_ID, ENCODING].contains(&name.as_str());
            if is_reserved
                || self.attributes.contains_key(&name)
                || !is_name(&name)
                || !is_value(&value)
            {
                continue;
            }
            match self.add_if_room(&name, &value) {
                true => self.repeats_a_header = true,
                false => self.hides_a_header = true,
            }
        }
    }

    /// Whether the entry exceeds a size limit that its body meets.
    fn is_enlarged_by_headers(&self) -> bool {
        let added = self.body().len()..self.bytes();
        added.contains(&self.call_bytes) || added.contains(&LARGEST)
    }

    /// Adds an optional attribute, and returns whether there was room. It never displaces another attribute, which the filter of a
    /// subscription may depend on, and never makes the entry exceed a size limit that it would otherwise meet.
    fn add_if_room(&mut self, name: &str, value: &str) -> bool {
        let without = self.bytes();
        let limit = if without <= self.call_bytes {
            self.call_bytes
        } else {
            LARGEST
        };
        let has_room = self.attributes.len() < MOST_ATTRIBUTES
            && without + attribute_bytes(name, value) <= limit;
        if has_room {
            self.attributes.insert(name.to_owned(), value.to_owned());
        }
        has_room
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
        own.insert("headers".to_owned(), escaped(&together).unwrap_or(together));
    }
    own
}

/// Escapes the two characters that JSON allows, but SNS and SQS do not. Returns `None` if the text has neither.
fn escaped(json: &str) -> Option<String> {
    (json.contains('\u{fffe}') || json.contains('\u{ffff}')).then(|| {
        json.replace('\u{fffe}', r"\ufffe")
            .replace('\u{ffff}', r"\uffff")
    })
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
