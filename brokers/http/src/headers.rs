//! The headers of a request. What a publisher has attached to a message replaces none of the connection's or ours.

use std::{collections::BTreeMap, fmt::Write as _, time::SystemTime};

use outbox::Outgoing;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use crate::signature::seconds;

/// Those that belong to the connection or to the body.
const OF_THE_CONNECTION: [&str; 12] = [
    "host",
    "connection",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "expect",
    "date",
    "via",
    "forwarded",
    "origin",
];

/// Those that begin so are ours, or say who sends.
const RESERVED: [&str; 8] = [
    "webhook-",
    "ce-",
    "outbox-",
    "content-",
    "proxy-",
    "sec-",
    "x-forwarded-",
    "access-control-",
];

/// Whether a message may not set this header.
pub(crate) fn is_reserved(name: &HeaderName) -> bool {
    let text = name.as_str();
    OF_THE_CONNECTION.contains(&text)
        || RESERVED.iter().any(|prefix| text.starts_with(prefix))
        || is_login(name)
}

/// Whether the header says who sends, which the configuration may.
pub(crate) fn is_login(name: &HeaderName) -> bool {
    ["authorization", "cookie", "cookie2", "proxy-authorization"].contains(&name.as_str())
}

/// The text as a header's value; `None` if it is empty. What is not printable ASCII is percent-encoded, so that no line
/// ends within it.
pub(crate) fn encoded(text: &str) -> Option<HeaderValue> {
    let is_plain = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let mut value = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b' '..=b'~' if is_plain || byte != b'%' => value.push(char::from(byte)),
            // Writing into a `String` can't fail.
            _ => drop(write!(value, "%{byte:02X}")),
        }
    }
    let value = HeaderValue::from_str(&value).ok()?;
    (!value.is_empty()).then_some(value)
}

/// Adds what tells of the message.
pub(crate) fn add_own(
    headers: &mut HeaderMap,
    message: &Outgoing,
    id: &str,
    now: SystemTime,
    source: Option<&HeaderValue>,
) {
    let mut add = |name: &'static str, text: &str| {
        if let Some(value) = encoded(text) {
            headers.insert(name, value);
        }
    };
    let version = message.version().to_string();
    let key = message.key().unwrap_or_default();
    add("webhook-id", id);
    add("webhook-timestamp", &seconds(now).to_string());
    if source.is_none() {
        add("outbox-topic", message.topic());
        add("outbox-version", &version);
        add("outbox-key", key);
        return;
    }
    let created_at = humantime::format_rfc3339_micros(message.created_at());
    add("ce-specversion", "1.0");
    add("ce-id", id);
    add("ce-type", message.topic());
    add("ce-time", &created_at.to_string());
    add("ce-partitionkey", key);
    add("ce-dataversion", &version);
    headers.extend(source.map(|source| (HeaderName::from_static("ce-source"), source.clone())));
}

/// Adds the headers of the message that may go along.
pub(crate) fn add_messages(headers: &mut HeaderMap, of_message: &BTreeMap<String, String>) {
    for (name, value) in of_message {
        if let Ok(name) = HeaderName::from_bytes(name.as_bytes())
            && !is_reserved(&name)
            && !headers.contains_key(&name)
            && let Some(value) = encoded(value)
        {
            headers.insert(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_ends_within_a_value() {
        for (text, expected) in [
            ("100 %", "100 %"),
            ("a\r\nhost: b", "a%0D%0Ahost: b"),
            ("Grüße %", "Gr%C3%BC%C3%9Fe %25"),
        ] {
            assert_eq!(encoded(text).expect("a value"), expected);
        }
        assert_eq!(encoded(""), None);
    }

    #[test]
    fn a_message_replaces_nothing() {
        let mut headers = HeaderMap::new();
        headers.insert("x-tenant", HeaderValue::from_static("ours"));
        let names = [
            "Host",
            "AUTHORIZATION",
            "cookie",
            "Content-Length",
            "content-type",
            "webhook-id",
            "ce-id",
            "transfer-encoding",
            "X-Tenant",
            "a b",
            "",
            "x-free",
        ];
        let of_message = names.map(|name| (name.to_owned(), "theirs".to_owned()));
        add_messages(&mut headers, &of_message.into());
        assert_eq!(headers.len(), 2, "{headers:?}");
        assert_eq!(
            (&headers["x-tenant"], &headers["x-free"]),
            (
                &HeaderValue::from_static("ours"),
                &HeaderValue::from_static("theirs")
            )
        );
    }
}
