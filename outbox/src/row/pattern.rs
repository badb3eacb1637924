//! Patterns of topics: a whole topic, or a prefix that is followed by `*`, such as `orders.*`.

use super::topic;
use crate::Error;

/// Whether the text ends in `*`.
pub(crate) fn is_prefix(pattern: &str) -> bool {
    pattern.ends_with('*')
}

/// Whether the pattern matches a topic, or all topics of another pattern.
pub(crate) fn matches(pattern: &str, topic: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => topic.starts_with(prefix),
        None => pattern == topic,
    }
}

pub(crate) fn check(pattern: &str) -> Result<(), Error> {
    let start = pattern.trim_suffix('*');
    if pattern == "*" || (topic::check(start).is_ok() && pattern.len() <= 255) {
        return Ok(());
    }
    Err(Error::config(format!(
        "{pattern:?} is neither a topic nor a pattern: write a topic such as `orders.placed`, or its beginning and a `*`, as in `orders.*`"
    )))
}

/// The narrowest pattern that matches all of these topics, and whose prefix ends in a dot.
#[cfg(feature = "_relay")]
pub(crate) fn covering(topics: &[&str]) -> String {
    let first = topics.first().copied().unwrap_or("*");
    let prefixes = first.rmatch_indices('.');
    let wider = prefixes.map(|(dot, _)| format!("{}*", &first[..=dot]));
    std::iter::once(first.to_owned())
        .chain(wider)
        .find(|pattern| topics.iter().all(|topic| matches(pattern, topic)))
        .unwrap_or_else(|| "*".to_owned())
}
