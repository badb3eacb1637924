//! Suggestions for misspelled names: the closest valid name, and the list of all valid names.

use strsim::levenshtein;

/// Returns the end of an error about an unknown name: a suggestion if a valid name is close, followed by all valid names.
pub(crate) fn repair(given: &str, valid: &[&str]) -> String {
    let list = list(valid);
    match nearest(given, valid) {
        Some(name) => format!("did you mean `{name}`? expected {list}"),
        None => format!("expected {list}"),
    }
}

/// `` `a` ``; `` `a` or `b` ``; `` one of `a`, `b`, `c` ``.
fn list(valid: &[&str]) -> String {
    let quoted: Vec<_> = valid.iter().map(|name| format!("`{name}`")).collect();
    match quoted.as_slice() {
        [] => "nothing".to_owned(),
        [one] => one.clone(),
        [one, two] => format!("{one} or {two}"),
        many => format!("one of {}", many.join(", ")),
    }
}

fn nearest<'a>(given: &str, valid: &[&'a str]) -> Option<&'a str> {
    let near = |name: &&&str| levenshtein(given, name) <= name.len().max(given.len()) / 3;
    valid
        .iter()
        .filter(near)
        .min_by_key(|name| levenshtein(given, name))
        .copied()
}

#[cfg(test)]
mod tests {
    use super::repair;

    #[test]
    fn a_near_miss_is_suggested_and_a_far_one_is_not() {
        assert_eq!(
            repair("topik", &["topic", "crate"]),
            "did you mean `topic`? expected `topic` or `crate`"
        );
        assert_eq!(repair("colour", &["topic"]), "expected `topic`");
    }
}
