//! Reads the corrections of `outbox dead redrive`, and checks that a corrected payload has the same fields as the original.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, IsTerminal as _},
    path::Path,
};

use outbox::operator::Correction;
use outbox_contracts::file;
use serde::de::IgnoredAny;
use uuid::Uuid;

use crate::{
    args::Redrive,
    bulk,
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{tell, unix_word},
};

/// Builds the correction from the arguments. Without any of its options, the correction changes nothing.
pub(super) async fn of(database: &Database, args: &Redrive) -> Result<Correction, Failure> {
    let only_id = |option: &str| match args.ids[..] {
        [id] => Ok(id),
        _ => Err(Failure::Usage(format!(
            "{option} requires exactly one message id"
        ))),
    };
    let files = [&args.payload, &args.headers];
    if files
        .iter()
        .all(|path| path.as_deref().is_some_and(is_stdin))
    {
        return Err(Failure::Usage(
            "--payload and --headers cannot both read standard input; put one of them in a file"
                .to_owned(),
        ));
    }
    let mut correction = Correction::new();
    if let Some(topic) = &args.set_topic {
        // clap does not enforce `requires` if a conflicting argument, such as a filter, is present.
        if args.ids.is_empty() {
            return Err(Failure::Usage(format!(
                "--set-topic requires message ids; find them with `{OUTBOX} dead list`"
            )));
        }
        correction = correction.topic(topic);
    }
    if let Some(path) = &args.headers {
        only_id("--headers")?;
        correction = correction.headers(headers(&read("headers", path, file::LARGEST)?)?);
    }
    if let Some(path) = &args.payload {
        let id = only_id("--payload")?;
        // A file in UTF-16 can be twice as large as its payload.
        let limit = args.max_payload.saturating_add(1).saturating_mul(2);
        let payload = read("payload", path, limit.max(file::LARGEST))?;
        if payload.len() > args.max_payload {
            return Err(Failure::Usage(format!(
                "the payload has {} bytes, the limit is {}; raise it with --max-payload",
                payload.len(),
                args.max_payload
            )));
        }
        if !args.how.dry_run {
            ask(database, id, &payload, args.how.yes).await?;
        }
        correction = correction.payload(payload);
    }
    Ok(correction)
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn read(what: &str, path: &Path, limit: usize) -> Result<String, Failure> {
    let text = if is_stdin(path) {
        file::read_up_to(io::stdin(), limit)
    } else {
        File::open(path).and_then(|input| file::read_up_to(input, limit))
    };
    text.map_err(|error| {
        Failure::Usage(format!(
            "cannot read the {what} from {}: {error}",
            path.display()
        ))
    })
}

fn headers(json: &str) -> Result<BTreeMap<String, String>, Failure> {
    // serde's error text would quote a header value.
    serde_json::from_str(json).map_err(|error| {
        Failure::Usage(format!(
            "the headers are not a JSON object of strings (line {}, column {}); write them as in {{\"retries\": \"3\"}}",
            error.line(),
            error.column()
        ))
    })
}

/// Warns if the fields differ, which may be a typo. On a terminal, also asks for confirmation.
async fn ask(database: &Database, id: Uuid, corrected: &str, yes: bool) -> Result<(), Failure> {
    let contents = database.outbox.contents(&database.handle, id).await?;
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
    serde_json::from_str::<IgnoredAny>(after).ok()?;
    // Parsed values would take up to 90 times the payload's size.
    let fields = |json: &str| {
        let fields = serde_json::from_str::<BTreeMap<String, IgnoredAny>>(json);
        BTreeSet::from_iter(fields.unwrap_or_default().into_keys())
    };
    let before = fields(before);
    let after = fields(after);
    let named = |what: &str, fields: Vec<&String>| {
        let names: Vec<_> = fields.into_iter().map(|name| unix_word(name)).collect();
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
