//! Decides which errors are the same reason: those that differ only in ids, or in a number that has many values.
//!
//! Operators discard by reason, so merging two causes is worse than listing one cause twice. A doubtful word is not an id, and a few
//! numbers in one place may be error codes.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
};

use uuid::{Uuid, fmt::Hyphenated};

use crate::store::DeadReason;

/// The placeholders of a reason. Each matches any id or number.
const ID: &str = "<id>";
const NUMBER: &str = "<n>";

/// A number is folded if more texts than this differ in it alone.
const FEW: usize = 20;

/// The most numbers of one text that are examined for folding. Each takes a pass over all texts of that form.
const EXAMINED: usize = 8;

/// Words after which a short number is an id.
const ID_LABELS: &str = "id key account booking cart customer document entity event invoice item job order payment product \
                         record reservation row shipment sku subscription task tenant ticket transaction user";

/// Words after which only a UUID can vary.
const CODE_LABELS: &str = "code err errno error http ora sha smtp sqlstate status utf version";

/// Merges the reasons of each topic that are the same, and sorts the result by count, highest first.
pub(super) fn merge(reasons: &[DeadReason]) -> Vec<DeadReason> {
    let mut forms: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for reason in reasons {
        let (fixed, variables) = reason.error.as_deref().map(split).unwrap_or_default();
        let of_form = forms.entry((&reason.topic, fixed)).or_default();
        of_form.push((reason, variables));
    }
    let mut merged = Vec::new();
    for ((_, fixed), of_form) in forms {
        let (reasons, variables): (Vec<_>, Vec<_>) = of_form.into_iter().unzip();
        let mut groups: HashMap<_, DeadReason> = HashMap::new();
        for (reason, values) in reasons.into_iter().zip(fold(&variables)) {
            let Some(group) = groups.get_mut(&values) else {
                groups.insert(values, reason.clone());
                continue;
            };
            group.count += reason.count;
            if group.error != reason.error {
                let parts = fixed.iter().zip(values.iter().chain(&[""]));
                group.error = Some(parts.flat_map(|(fixed, value)| [*fixed, *value]).collect());
            }
        }
        merged.extend(groups.into_values());
    }
    merged.sort_by(|a, b| {
        (Reverse(a.count), &a.topic, &a.error).cmp(&(Reverse(b.count), &b.topic, &b.error))
    });
    merged
}

/// Whether the text stands for a group of errors, rather than for itself.
pub(super) fn has_placeholders(text: &str) -> bool {
    text.contains(ID) || text.contains(NUMBER)
}

/// The parts of a text between its placeholders.
pub(super) fn literal_parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(ID).flat_map(|part| part.split(NUMBER))
}

/// Whether the error equals the reason, apart from the reason's placeholders.
pub(super) fn has_reason(error: &str, reason: &str) -> bool {
    let (fixed, variables) = split(error);
    let (wanted_fixed, wanted) = split(reason);
    fixed == wanted_fixed
        && (wanted.iter().zip(variables))
            .all(|(wanted, variable)| has_placeholders(wanted.text) || wanted.text == variable.text)
}

/// An id, a number or a placeholder in an error.
#[derive(Clone, Copy)]
struct Variable<'t> {
    text: &'t str,
    is_id: bool,
}

/// Takes the variables of texts that are otherwise equal, and puts placeholders where their differences do not matter.
fn fold<'t>(texts: &[Vec<Variable<'t>>]) -> Vec<Vec<&'t str>> {
    let values =
        |text: &Vec<Variable<'t>>| Vec::from_iter(text.iter().map(|variable| variable.text));
    let mut folded = Vec::from_iter(texts.iter().map(values));
    let mut numbers = Vec::new();
    for at in 0..texts.first().map_or(0, Vec::len) {
        if texts.iter().all(|text| text[at].is_id) {
            folded.iter_mut().for_each(|text| text[at] = ID);
        } else if BTreeSet::from_iter(texts.iter().map(|text| text[at].text)).len() > FEW {
            numbers.push(at);
        }
    }
    for at in numbers.into_iter().take(EXAMINED) {
        let mut by_others: HashMap<_, Vec<_>> = HashMap::new();
        for (index, text) in folded.iter().enumerate() {
            let others = (&text[..at], &text[at + 1..]);
            by_others.entry(others).or_default().push(index);
        }
        for group in Vec::from_iter(by_others.into_values()) {
            if BTreeSet::from_iter(group.iter().map(|&index| folded[index][at])).len() > FEW {
                group.iter().for_each(|&index| folded[index][at] = NUMBER);
            }
        }
    }
    folded
}

/// Splits a text into its variables and the fixed parts around them, of which there is one more.
fn split(text: &str) -> (Vec<&str>, Vec<Variable<'_>>) {
    let (mut fixed, mut variables) = (Vec::new(), Vec::new());
    let (mut start, mut at) = (0, 0);
    while let Some(skipped) = text[at..].find(|c: char| c.is_alphanumeric() || c == '<') {
        at += skipped;
        match variable_at(&text[at..], &text[start..at]) {
            Some(variable) => {
                fixed.push(&text[start..at]);
                variables.push(variable);
                at += variable.text.len();
                start = at;
            }
            None => at += word_at(&text[at..]).len().max(1),
        }
    }
    fixed.push(&text[start..]);
    (fixed, variables)
}

fn word_at(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric())
        .next()
        .unwrap_or(text)
}

/// The variable with which `text` begins, if any, judging by its form and by the fixed part before it.
fn variable_at<'t>(text: &'t str, before: &str) -> Option<Variable<'t>> {
    let id = |text| Some(Variable { text, is_id: true });
    if let Some(placeholder) = [ID, NUMBER]
        .into_iter()
        .find(|placeholder| text.starts_with(placeholder))
    {
        return id(placeholder);
    }
    if let Some(uuid) = text.get(..Hyphenated::LENGTH)
        && Uuid::try_parse(uuid).is_ok()
    {
        return id(uuid);
    }
    let word = word_at(text);
    let digit_runs = word
        .split(|c: char| !c.is_ascii_digit())
        .filter(|run| !run.is_empty())
        .count();
    if digit_runs == 0 || !word.is_ascii() {
        return None;
    }
    let head = before.trim_end_matches(|c: char| !c.is_alphanumeric());
    let separator = &before[head.len()..];
    let label = &head[head.trim_end_matches(char::is_alphabetic).len()..];
    let is_among = |labels: &str| {
        labels
            .split(' ')
            .any(|known| known.eq_ignore_ascii_case(label))
    };
    if is_among(CODE_LABELS) || label.ends_with("Code") {
        return None;
    }
    let is_digits = word.bytes().all(|byte| byte.is_ascii_digit());
    let is_hex = word.bytes().all(|byte| byte.is_ascii_hexdigit());
    // A name such as `Http404Exception` has only one run of digits.
    if !is_digits && ((is_hex && word.len() >= 8) || (digit_runs >= 2 && word.len() >= 12)) {
        return id(word);
    }
    // A number may have a unit, as in `312ms`.
    let number = number_at(text).filter(|_| digit_runs == 1)?;
    let says_id = label.eq_ignore_ascii_case("id") || label.ends_with("Id");
    let is_labelled = match separator {
        "/" | "#" | " #" => !label.is_empty(),
        "-" | "_" | " " | "=" | " = " | " `" | " '" | " \"" | ")=(" => {
            says_id || is_among(ID_LABELS)
        }
        // In `cannot place order: 503`, the number is a status code.
        ": " | "\":" | "\": " | "(" => says_id || (is_among(ID_LABELS) && word.len() != 3),
        _ => false,
    };
    Some(Variable {
        text: number,
        is_id: number == word && (word.len() >= 6 || is_labelled),
    })
}

/// The number with which `text` begins, including separators between its digits, as in `1,234.50`.
fn number_at(text: &str) -> Option<&str> {
    let is_digit = |at| text.as_bytes().get(at).is_some_and(u8::is_ascii_digit);
    let is_separator =
        |at| matches!(text.as_bytes().get(at), Some(b'.' | b',')) && is_digit(at + 1);
    let end = (0..).find(|&at| !is_digit(at) && !is_separator(at))?;
    (end > 0).then(|| &text[..end])
}

#[cfg(test)]
mod tests {
    use super::{DeadReason, has_reason, merge};

    /// The reasons of errors that have each of these values in place of `@`. Checks that each reason selects its own errors.
    fn reasons(error: &str, values: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
        let errors = Vec::from_iter(
            values
                .into_iter()
                .map(|value| error.replace('@', &value.to_string())),
        );
        let single = errors.iter().map(|error| DeadReason {
            topic: "a".to_owned(),
            error: Some(error.clone()),
            count: 1,
        });
        let merged = merge(&Vec::from_iter(single)).into_iter().map(|reason| {
            let text = reason.error.expect("a text");
            let selected = errors.iter().filter(|error| has_reason(error, &text));
            assert_eq!(selected.count() as u64, reason.count, "{text}");
            text
        });
        merged.collect()
    }

    #[test]
    fn two_ids_are_one_reason() {
        let uuids = [
            "01890a5d-ac96-774b-bcce-b302099a8057",
            "01890a5d-ac96-774b-bcce-b302099a8058",
        ];
        for (error, ids) in [
            ("order @: HTTP 404", ["404", "7"]),
            ("no @ 500", uuids),
            ("GET /parcels/@: 503", ["17", "18"]),
            ("Zoë’s <order-@>", ["7", "8"]),
            ("no such thing: @", ["1234567", "3fa9c2d1"]),
            ("ch_@", ["3MmlLrLkdIwHu7ix", "<id>"]),
            ("Key (user_id)=(@)", ["5", "6"]),
        ] {
            assert_eq!(reasons(error, ids), [error.replace('@', "<id>")]);
        }
    }

    #[test]
    fn a_number_is_folded_if_it_has_more_than_20_values() {
        for error in [
            "refused with PAY-@",
            "cannot place order: @",
            "took @ms",
            "@ is above 500",
        ] {
            assert_eq!(reasons(error, 400..420).len(), 20, "{error}");
            assert_eq!(reasons(error, 400..421), [error.replace('@', "<n>")]);
        }
        assert_eq!(reasons("1,0@.50 is too much", 10..40), ["<n> is too much"]);
        let pairs = (0..30)
            .map(|n| format!("{n} in 1"))
            .chain(["1 in 2".into(), "2 in 2".into()]);
        assert_eq!(reasons("@", pairs), ["<n> in 1", "1 in 2", "2 in 2"]);
    }

    #[test]
    fn codes_are_never_folded() {
        for error in [
            "status @",
            "Http@Exception",
            "SQLSTATE 23@",
            "ORA-00@",
            "code 131@",
            "0x80004@",
            "(os error @)",
        ] {
            assert_eq!(reasons(error, 400..430).len(), 30, "{error}");
        }
    }
}
