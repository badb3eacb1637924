//! Request headers. A publisher's header never overrides a connection header or one that the sink sets.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use outbox::sink::Outgoing;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use crate::signature::seconds;

/// Headers that describe the connection or the transfer of the body.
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

/// Prefixes of headers that the sink sets, or that describe the body or the sender.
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

/// Lists the publisher's headers that the sink has encoded, as in `(city name)`. It is sent if any of the publisher's has a `%`.
pub(crate) const ENCODED: &str = "outbox-encoded";

/// Whether publishers are forbidden to set this header.
pub(crate) fn is_reserved(name: &HeaderName) -> bool {
    let text = name.as_str();
    OF_THE_CONNECTION.contains(&text)
        || RESERVED.iter().any(|prefix| text.starts_with(prefix))
        || is_login(name)
}

/// Whether the header carries credentials. The sink's configuration may set these headers, but a publisher may not.
pub(crate) fn is_login(name: &HeaderName) -> bool {
    ["authorization", "cookie", "cookie2", "proxy-authorization"].contains(&name.as_str())
}

/// Which characters of a value are percent-encoded, besides those that are not printable ASCII.
#[derive(Clone, Copy)]
pub(crate) enum Encoding {
    /// The minimum needed for one decoding to restore the text: `%`, and a leading or trailing space, which HTTP would strip.
    Reversible,
    /// Space, `"` and `%`, as the HTTP binding of CloudEvents requires.
    CloudEvents,
    /// Like `Reversible`, but only if the text needs encoding. Other values are left unchanged, because headers such as `baggage`
    /// have their own encoding.
    Publisher,
}

/// Encodes the text as a header value that contains no line breaks.
pub(crate) fn encoded(text: &str, encoding: Encoding) -> Option<HeaderValue> {
    const PERCENT: &AsciiSet = &CONTROLS.add(b'%');
    const CLOUD_EVENTS: &AsciiSet = &PERCENT.add(b' ').add(b'"');
    let escaped = |set| utf8_percent_encode(text, set).to_string();
    let is_printable = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let value = match encoding {
        Encoding::Publisher if is_printable && text.trim() == text => text.to_owned(),
        Encoding::CloudEvents => escaped(CLOUD_EVENTS),
        Encoding::Reversible | Encoding::Publisher => {
            let mut value = escaped(PERCENT);
            if value.starts_with(' ') {
                value.replace_range(..1, "%20");
            }
            if value.ends_with(' ') {
                value.replace_range(value.len() - 1.., "%20");
            }
            value
        }
    };
    HeaderValue::from_str(&value).ok()
}

/// Adds the headers that describe the message.
pub(crate) fn add_own(
    headers: &mut HeaderMap,
    message: &Outgoing,
    id: &str,
    now: SystemTime,
    source: Option<&HeaderValue>,
) {
    let encoding = source.map_or(Encoding::Reversible, |_| Encoding::CloudEvents);
    let mut add = |name: &'static str, text: &str| {
        if let Some(value) = encoded(text, encoding).filter(|value| !value.is_empty()) {
            headers.insert(name, value);
        }
    };
    let version = message.version().to_string();
    let key = message.key().unwrap_or_default();
    add("webhook-id", id);
    add("webhook-timestamp", &seconds(now).to_string());
    add("outbox-topic", message.topic());
    add("outbox-message-id", &message.message_id().to_string());
    add("outbox-position", message.position().unwrap_or_default());
    for name in [
        "outbox-causation-id",
        "outbox-correlation-id",
        "outbox-expires-at",
    ] {
        add(name, message.headers().get(name).map_or("", String::as_str));
    }
    if source.is_none() {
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

/// Adds the publisher's headers, except those that could be mistaken for connection headers or for the sink's own, and those
/// that `is_withheld` selects. Returns the number of those.
pub(crate) fn add_messages(
    headers: &mut HeaderMap,
    of_message: &BTreeMap<String, String>,
    is_withheld: impl Fn(&HeaderName) -> bool,
) -> usize {
    let mut skipped = 0;
    // Names that differ only in case are one header with several values.
    let mut added = Vec::new();
    for (name, value) in of_message {
        if let Ok(name) = HeaderName::from_bytes(name.as_bytes())
            && !is_reserved(&name)
            && !is_alias(&name)
            && !is_withheld(&name)
            && !headers.contains_key(&name)
        {
            added.push((name, value));
        } else if !(name.starts_with("outbox-") && headers.contains_key(name)) {
            skipped += 1;
        }
    }
    let is_changed =
        |value: &str| encoded(value, Encoding::Publisher).is_none_or(|sent| sent != value);
    let changed = added.iter().filter(|(_, value)| is_changed(value));
    let changed = BTreeSet::from_iter(changed.map(|(name, _)| name.as_str()));
    for (name, value) in &added {
        let encoding = if changed.contains(name.as_str()) {
            Encoding::Reversible
        } else {
            Encoding::Publisher
        };
        if let Some(value) = encoded(value, encoding) {
            headers.append(name, value);
        }
    }
    if !changed.is_empty() || added.iter().any(|(_, value)| value.contains('%')) {
        let list = format!("({})", Vec::from_iter(changed).join(" "));
        if let Ok(list) = HeaderValue::from_str(&list) {
            headers.insert(ENCODED, list);
        }
    }
    skipped
}

/// Whether the name is one of the sink's headers spelled with an underscore. Servers that follow the CGI convention, as PHP and
/// Python servers do, may present `outbox_topic` and `outbox-topic` to the application as the same header.
fn is_alias(name: &HeaderName) -> bool {
    let name = name.as_str().replace('_', "-");
    matches!(
        name.split_once('-'),
        Some(
            (
                "outbox",
                "topic" | "version" | "key" | "message-id" | "position"
            ) | ("webhook", "id" | "timestamp" | "signature")
                | (
                    "ce",
                    "specversion"
                        | "id"
                        | "source"
                        | "type"
                        | "time"
                        | "partitionkey"
                        | "dataversion"
                )
        )
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_in_header_values_are_encoded() {
        for (text, expected) in [
            ("100 %", "100 %"),
            ("a\r\nhost: b", "a%0D%0Ahost: b"),
            ("Grüße %", "Gr%C3%BC%C3%9Fe %25"),
        ] {
            assert_eq!(
                encoded(text, Encoding::Publisher).expect("a value"),
                expected
            );
        }
    }

    #[test]
    fn publisher_headers_cannot_override_reserved_or_configured_headers() {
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
        add_messages(&mut headers, &of_message.into(), |_| false);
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
