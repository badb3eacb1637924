//! A payload that takes the place of another one: does it have the same fields?

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
};

use serde_json::Value;
use uuid::Uuid;

use crate::{
    bulk,
    database::{Database, each},
    failure::Failure,
    show::{tell, word},
};

/// Asks where the fields differ, which may be a slip of the keyboard. Where there is nobody to ask, it only says so.
pub(super) async fn ask(
    database: &Database,
    id: Uuid,
    corrected: &str,
    yes: bool,
) -> Result<(), Failure> {
    let contents = each!(database, pool => database.outbox.contents(pool, id).await)?;
    let Some(before) = contents.filter(|contents| contents.sealed_with.is_none()) else {
        return Ok(());
    };
    let Some(differs) = difference(&before.payload, corrected) else {
        return Ok(());
    };
    tell(&format!(
        "the payload has other fields than before: {differs}"
    ));
    if yes || !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
        return Ok(());
    }
    bulk::answer("redrive it with these fields")
}

/// Which top-level fields are new, and which are gone.
fn difference(before: &str, after: &str) -> Option<String> {
    // What is no JSON is refused with a reason of its own.
    serde_json::from_str::<Value>(after).ok()?;
    let fields = |json: &str| match serde_json::from_str(json) {
        Ok(Value::Object(fields)) => fields.into_iter().map(|(name, _)| name).collect(),
        _ => BTreeSet::new(),
    };
    let (before, after) = (fields(before), fields(after));
    let named = |what: &str, fields: Vec<&String>| {
        let names: Vec<_> = fields.into_iter().map(|name| word(name)).collect();
        (!names.is_empty()).then(|| format!("{what} {}", names.join(", ")))
    };
    let differences = [
        named("without", before.difference(&after).collect()),
        named("new are", after.difference(&before).collect()),
    ];
    let differences: Vec<_> = differences.into_iter().flatten().collect();
    (!differences.is_empty()).then(|| differences.join("; "))
}

#[cfg(test)]
mod tests {
    use super::difference;

    #[test]
    fn fields_that_differ_are_named() {
        let before = r#"{"id": 1, "quantity": 2}"#;
        assert_eq!(difference(before, r#"{"quantity": 3, "id": null}"#), None);
        assert_eq!(
            difference(before, r#"{"id": 1, "quantitiy": 2}"#).as_deref(),
            Some("without quantity; new are quantitiy")
        );
        assert_eq!(
            difference(before, "7").as_deref(),
            Some("without id, quantity")
        );
        assert_eq!(difference("[]", "7"), None);
        assert_eq!(difference(before, "{"), None);
    }
}
