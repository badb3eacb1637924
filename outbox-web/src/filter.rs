//! Filters for dead letters.

use maud::{Html, html};
use outbox::operator::DeadLetters;

use crate::{fields::Fields, shown::exact};

/// Selects the dead letters that match every field that is set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Filter {
    pub(crate) topic: Option<String>,
    pub(crate) key: Option<String>,
    /// A substring of the last error.
    pub(crate) error: Option<String>,
    /// The whole last error, apart from its ids. Only the table of reasons sets it.
    pub(crate) reason: Option<String>,
}

impl Filter {
    /// Reads a filter from a query string or from the visible form fields.
    pub(crate) fn of(fields: &Fields) -> Self {
        let exact = |name| fields.exact(name).map(str::to_owned);
        Self {
            topic: exact("topic"),
            key: exact("key"),
            error: exact("error"),
            reason: None,
        }
    }

    /// Reads a filter that [`packed`](Self::packed) has encoded.
    pub(crate) fn unpacked(packed: &str) -> Self {
        let fields = Fields::read(packed.as_bytes());
        Self {
            reason: fields.exact("reason").map(str::to_owned),
            ..Self::of(&fields)
        }
    }

    /// Encodes the filter for a hidden field. Browsers normalize line endings in form values, and an error may contain some.
    pub(crate) fn packed(&self) -> String {
        let mut packed = form_urlencoded::Serializer::new(String::new());
        for (name, value) in [
            ("topic", &self.topic),
            ("key", &self.key),
            ("error", &self.error),
            ("reason", &self.reason),
        ] {
            if let Some(value) = value {
                packed.append_pair(name, value);
            }
        }
        packed.finish()
    }

    pub(crate) fn choose(&self, mut letters: DeadLetters) -> DeadLetters {
        if let Some(topic) = &self.topic {
            letters = letters.topic(topic);
        }
        if let Some(key) = &self.key {
            letters = letters.key(key);
        }
        if let Some(error) = &self.error {
            letters = letters.error_contains(error);
        }
        if let Some(reason) = &self.reason {
            letters = letters.with_reason(reason);
        }
        letters
    }

    /// Describes the filter as a phrase that follows "dead letters".
    pub(crate) fn words(&self) -> Html {
        html! {
            @if let Some(topic) = &self.topic { " in topic " strong { (exact(topic)) } }
            @if let Some(key) = &self.key { " with key " strong { (exact(key)) } }
            @if let Some(error) = &self.error { " whose last error contains " q { (exact(error)) } }
            @if let Some(reason) = &self.reason { " with the reason " q { (exact(reason)) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_filter_round_trips() {
        let filter = Filter {
            topic: Some("orders.placed".to_owned()),
            key: None,
            reason: Some("no order <id>".to_owned()),
            error: Some(" 550 no\r\nsuch & \u{0} mailbox=\n".to_owned()),
        };
        let packed = filter.packed();
        assert!(
            packed.bytes().all(|byte| byte.is_ascii_graphic()),
            "{packed}"
        );
        assert_eq!(Filter::unpacked(&packed), filter);
        assert_eq!(Filter::unpacked(""), Filter::default());
    }
}
