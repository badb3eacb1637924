//! Maps topics to destinations, by exact name or by prefix.

use std::collections::BTreeMap;

/// The target of each topic and prefix. `None` means that the topic is not forwarded.
pub(crate) struct Patterns<T> {
    /// Keyed by topic.
    exact: BTreeMap<String, Option<T>>,
    /// Keyed by the text before the `*`.
    prefixes: BTreeMap<String, Option<T>>,
}

/// The result of looking up a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Found<'p, T> {
    /// An entry names the topic exactly.
    Exact(&'p T),
    /// An entry with this prefix matches the topic.
    Prefix(&'p str, &'p T),
    /// The matching entry is `false`, so the topic is not forwarded.
    Stays,
    /// No entry matches the topic.
    Nothing,
}

impl<T> Default for Patterns<T> {
    fn default() -> Self {
        Self {
            exact: BTreeMap::new(),
            prefixes: BTreeMap::new(),
        }
    }
}

impl<T> Patterns<T> {
    /// Adds `orders.placed`, `orders.*` or `*`.
    pub(crate) fn add(&mut self, pattern: &str, target: Option<T>) -> Result<(), String> {
        let (name, of) = match pattern.strip_suffix('*') {
            Some(prefix) => (prefix, &mut self.prefixes),
            None => (pattern, &mut self.exact),
        };
        let is_whole = name.len() == pattern.len();
        if (is_whole && !is_topic(name)) || (!is_whole && !name.is_empty() && !is_topic(name)) {
            return Err(format!(
                "{pattern:?} is not a valid topic; use lowercase ASCII letters, digits, `-`, `_` and `.`, with an optional `*` at \
                 the end to match a prefix"
            ));
        }
        of.insert(name.to_owned(), target);
        Ok(())
    }

    /// Whether no entry has a destination.
    pub(crate) fn is_empty(&self) -> bool {
        self.targets().next().is_none()
    }

    /// Whether any prefix has a destination.
    pub(crate) fn has_prefixes(&self) -> bool {
        self.prefixes.values().any(Option::is_some)
    }

    /// The topics that are forwarded by exact name.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &str> {
        let named = self.exact.iter().filter(|(_, target)| target.is_some());
        named.map(|(topic, _)| topic.as_str())
    }

    /// All entries, as the file names them.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (String, Option<&T>)> {
        let kinds = [(&self.exact, ""), (&self.prefixes, "*")].into_iter();
        kinds.flat_map(|(entries, end)| {
            entries
                .iter()
                .map(move |(name, target)| (format!("{name}{end}"), target.as_ref()))
        })
    }

    /// The targets of all entries.
    pub(crate) fn targets(&self) -> impl Iterator<Item = &T> {
        self.exact.values().chain(self.prefixes.values()).flatten()
    }

    /// The target of a topic, if it is forwarded.
    pub(crate) fn target(&self, topic: &str) -> Option<&T> {
        match self.of(topic) {
            Found::Exact(target) | Found::Prefix(_, target) => Some(target),
            Found::Stays | Found::Nothing => None,
        }
    }

    /// Looks up a topic. An exact entry wins, then the longest prefix. An invalid topic name matches nothing.
    pub(crate) fn of(&self, topic: &str) -> Found<'_, T> {
        if !is_topic(topic) {
            return Found::Nothing;
        }
        if let Some(target) = self.exact.get(topic) {
            return target.as_ref().map_or(Found::Stays, Found::Exact);
        }
        let prefixes = self.prefixes.iter().rev();
        // Of two prefixes of the same text, the longer one sorts later.
        let mut matching = prefixes.filter(|(prefix, _)| topic.starts_with(&***prefix));
        match matching.next() {
            Some((prefix, Some(target))) => Found::Prefix(prefix, target),
            Some((_, None)) => Found::Stays,
            None => Found::Nothing,
        }
    }
}

/// Splits a name from the statistics, such as `orders.placed@mailer`, into the topic and the subscriber. The subscriber is empty for
/// published messages and for the unnamed subscriber's copies.
pub(crate) fn split_queue(queue: &str) -> (&str, &str) {
    queue.split_once('@').unwrap_or((queue, ""))
}

/// Whether the text is a valid topic name.
pub(crate) fn is_topic(text: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_.".contains(&byte);
    (1..=255).contains(&text.len()) && text.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_entry_wins() {
        let mut patterns = Patterns::default();
        for (pattern, target) in [
            ("*", Some("all")),
            ("orders.*", Some("orders")),
            ("orders.eu.*", Some("europe")),
            ("orders.drafted", None),
            ("orders.eu.test*", None),
            ("orders.placed", Some("placed")),
        ] {
            patterns.add(pattern, target).expect("a pattern");
        }
        for (topic, expected) in [
            ("orders.placed", Found::Exact(&"placed")),
            ("orders.paid", Found::Prefix("orders.", &"orders")),
            ("orders.eu.paid", Found::Prefix("orders.eu.", &"europe")),
            ("orders.eu.tested", Found::Stays),
            ("orders.drafted", Found::Stays),
            ("orders", Found::Prefix("", &"all")),
            ("Orders.paid", Found::Nothing),
            ("", Found::Nothing),
        ] {
            assert_eq!(patterns.of(topic), expected, "{topic}");
        }
        assert_eq!(patterns.topics().collect::<Vec<_>>(), ["orders.placed"]);
    }

    #[test]
    fn invalid_patterns_are_rejected() {
        for pattern in [
            "",
            "Orders",
            "orders.*.placed",
            "orders **",
            "orders/placed",
        ] {
            let refused = Patterns::default().add(pattern, Some(()));
            assert!(refused.is_err(), "{pattern}");
        }
    }
}
