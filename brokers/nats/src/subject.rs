//! Matches and transforms subjects as the server does.

/// Whether the filter, which may have wildcards, accepts the subject.
pub(crate) fn matches(filter: &str, subject: &str) -> bool {
    let mut tokens = subject.split('.');
    for wanted in filter.split('.') {
        match tokens.next() {
            Some(_) if wanted == ">" => return true,
            Some(token) if wanted == "*" || wanted == token => {}
            _ => return false,
        }
    }
    tokens.next().is_none()
}

/// Returns the subject under which a stream with this transform stores a message, or `None` if the transform has another function than
/// `wildcard`.
pub(crate) fn transformed(subject: &str, source: &str, destination: &str) -> Option<String> {
    let source = if source.is_empty() { ">" } else { source };
    if !matches(source, subject) {
        return Some(subject.to_owned());
    }
    // The last token of the source gets the rest of the subject.
    let tokens = subject.splitn(source.split('.').count(), '.');
    let matched = Vec::from_iter(source.split('.').zip(tokens));
    let wildcard = |kind: &str, number: usize| {
        let mut tokens = matched.iter().filter(|(wanted, _)| *wanted == kind);
        Some(tokens.nth(number.checked_sub(1)?)?.1)
    };
    let tokens = destination.split('.').map(|token| {
        let compact = token.replace(' ', "").to_ascii_lowercase();
        if let Some(function) = compact.strip_prefix("{{") {
            let number = function.strip_prefix("wildcard(")?.strip_suffix(")}}")?;
            wildcard("*", number.parse().ok()?)
        } else if let Some(Ok(number)) = token.strip_prefix('$').map(str::parse) {
            wildcard("*", number)
        } else if token == ">" {
            wildcard(">", 1)
        } else {
            Some(token)
        }
    });
    Some(tokens.collect::<Option<Vec<_>>>()?.join("."))
}

#[cfg(test)]
mod tests {
    use super::transformed;

    #[test]
    fn a_transform_is_applied_unless_it_has_an_unknown_function() {
        for (source, destination, expected) in [
            ("", "new.>", Some("new.a.b.c")),
            ("a.>", "new.>", Some("new.b.c")),
            ("a.*.*", "{{ Wildcard(2) }}.$1", Some("c.b")),
            ("other.>", "new.>", Some("a.b.c")),
            ("a.*.*", "new.{{partition(3,1)}}", None),
        ] {
            assert_eq!(
                transformed("a.b.c", source, destination).as_deref(),
                expected
            );
        }
    }
}
