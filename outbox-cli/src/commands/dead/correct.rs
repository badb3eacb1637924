//! Checks that a corrected payload has the same fields as the original.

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

/// Warns if the fields differ, which may be a typo. On a terminal, also asks for confirmation.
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
    tell(&format!("the new payload has different fields: {differs}"));
    if yes || !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
        return Ok(());
    }
    bulk::answer("redrive the message with this payload")
}

/// Describes the top-level fields that were removed or added.
fn difference(before: &str, after: &str) -> Option<String> {
    // The redrive rejects invalid JSON with an error of its own.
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
        named("removed", before.difference(&after).collect()),
        named("added", after.difference(&before).collect()),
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
            Some("removed quantity; added quantitiy")
        );
        assert_eq!(
            difference(before, "7").as_deref(),
            Some("removed id, quantity")
        );
        assert_eq!(difference("[]", "7"), None);
        assert_eq!(difference(before, "{"), None);
    }
}
