//! Decides which errors are the same reason: those that differ only in ids.
//!
//! Operators discard by reason, so merging two causes is worse than listing one cause twice. A doubtful word is not an id.

use std::{cmp::Reverse, collections::HashMap};

use uuid::{Uuid, fmt::Hyphenated};

use crate::store::DeadReason;

/// Replaces each id in a reason.
pub(super) const PLACEHOLDER: &str = "<id>";

/// Words after which a short number is an id.
const ID_LABELS: &str = "id key account booking cart customer document entity event invoice item job order payment product \
                         record reservation row shipment sku subscription task tenant ticket transaction user";

/// Words after which only a UUID is an id.
const CODE_LABELS: &str = "code err errno error http ora sha smtp sqlstate status utf version";

/// Merges the reasons of each topic that differ only in ids, and sorts the result by count, highest first.
pub(super) fn merge(reasons: Vec<DeadReason>) -> Vec<DeadReason> {
    let mut merged: Vec<DeadReason> = Vec::new();
    let mut positions = HashMap::new();
    for reason in reasons {
        let masked = reason.error.as_deref().map(mask_ids);
        let key = (reason.topic.clone(), masked.clone());
        let position: usize = *positions.entry(key).or_insert(merged.len());
        match merged.get_mut(position) {
            Some(group) => {
                group.count += reason.count;
                if group.error != reason.error {
                    group.error = masked;
                }
            }
            None => merged.push(reason),
        }
    }
    merged.sort_by_key(|reason| Reverse(reason.count));
    merged
}

/// Replaces each id with the placeholder. Masking the result again does not change it.
pub(super) fn mask_ids(error: &str) -> String {
    let mut masked = String::new();
    let mut rest = error;
    while let Some(start) = rest.find(char::is_alphanumeric) {
        masked.push_str(&rest[..start]);
        rest = &rest[start..];
        let is_uuid = rest
            .get(..Hyphenated::LENGTH)
            .is_some_and(|text| Uuid::try_parse(text).is_ok());
        let length = match is_uuid {
            true => Hyphenated::LENGTH,
            false => rest
                .find(|c: char| !c.is_alphanumeric())
                .unwrap_or(rest.len()),
        };
        let word = &rest[..length];
        match is_uuid || is_id(word, &masked) {
            true => masked.push_str(PLACEHOLDER),
            false => masked.push_str(word),
        }
        rest = &rest[length..];
    }
    masked + rest
}

/// Whether a word is an id, judging by its form and by the text before it.
fn is_id(word: &str, before: &str) -> bool {
    let digit_runs = word
        .split(|c: char| !c.is_ascii_digit())
        .filter(|run| !run.is_empty())
        .count();
    if digit_runs == 0 || !word.is_ascii() {
        return false;
    }
    let head = before.trim_end_matches(|c: char| !c.is_alphanumeric());
    let separator = &before[head.len()..];
    let label = &head[head.trim_end_matches(char::is_alphabetic).len()..];
    let is_among = |labels: &str| labels.split(' ').any(|it| it.eq_ignore_ascii_case(label));
    if is_among(CODE_LABELS) || label.ends_with("Code") {
        return false;
    }
    if !word.bytes().all(|byte| byte.is_ascii_digit()) {
        // A name such as `Http404Exception` has only one run of digits.
        let is_hex = word.bytes().all(|byte| byte.is_ascii_hexdigit());
        return (is_hex && word.len() >= 8) || (digit_runs >= 2 && word.len() >= 12);
    }
    if word.len() >= 6 {
        return true;
    }
    let says_id = label.eq_ignore_ascii_case("id") || label.ends_with("Id");
    match separator {
        "-" | "_" | "/" | "#" | " #" => !label.is_empty(),
        " " | "=" | " = " | " `" | " '" | " \"" | ")=(" => says_id || is_among(ID_LABELS),
        // In `cannot place order: 503`, the number is a status code.
        ": " | "\":" | "\": " | "(" => says_id || (is_among(ID_LABELS) && word.len() != 3),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::mask_ids;

    #[test]
    fn ids_are_masked() {
        for (error, masked) in [
            ("order 404: HTTP 404", "order <id>: HTTP 404"),
            ("no 01890a5d-ac96-774b-bcce-b302099a8057 500", "no <id> 500"),
            ("GET /parcels/17: 503", "GET /parcels/<id>: 503"),
            ("Zoë’s inv-7, 1234567", "Zoë’s inv-<id>, <id>"),
            ("ch_3MmlLrLkdIwHu7ix 3fa9c2d1", "ch_<id> <id>"),
            ("Key (user_id)=(5)", "Key (user_id)=(<id>)"),
        ] {
            assert_eq!(mask_ids(error), masked);
            assert_eq!(mask_ids(masked), masked);
        }
    }

    #[test]
    fn codes_and_quantities_are_kept() {
        for error in [
            "",
            "550 5.1.1 no mailbox",
            "HTTP/1.1 404",
            "cannot place order: 503",
            "Http404Exception",
            "SQLSTATE 23505, ORA-00942, code 131026, 0x80004005",
            "gave up after 3 attempts (os error 111)",
        ] {
            assert_eq!(mask_ids(error), error);
        }
    }
}
