//! `outbox dead list`.

use outbox::operator::{DeadLetter, DeadLettersCursor, Discarded};
use serde_json::{Value, json};

use super::{chosen, letter, none};
use crate::{
    args::List,
    commands::order::waiting_count,
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{ago, exact_key, print, print_json, short, table, tell, time, word},
};

/// Longer keys are shortened, because the longest sets the width of every line.
const KEY_WIDTH: usize = 60;

pub(super) async fn list(database: &Database, args: &List) -> Result<(), Failure> {
    // One more entry shows whether there is another page.
    let limit = args.limit as usize;
    let mut choice = chosen(database, &args.filter).limit(args.limit.saturating_add(1));
    if let Some(cursor) = args.after {
        choice = choice.after(cursor);
    }
    if args.discarded {
        let page = choice.discarded().await?;
        discarded(&page[..page.len().min(limit)], args)?;
        if page.len() > limit {
            let cursor = DeadLettersCursor::from(&page[limit - 1]);
            tell(&format!(
                "there are more: add --after {cursor} for the next page"
            ));
        }
        return Ok(());
    }
    let page = choice.list().await?;
    dead(database, &page[..page.len().min(limit)], args).await?;
    if page.len() > limit {
        let cursor = DeadLettersCursor::from(&page[limit - 1]);
        tell(&format!(
            "there are more: add --after {cursor} for the next page, run `{OUTBOX} dead reasons` to count them by error, or \
             `{OUTBOX} dead export` to save all"
        ));
    }
    Ok(())
}

async fn dead(database: &Database, page: &[DeadLetter], args: &List) -> Result<(), Failure> {
    if args.json {
        let letters = page.iter().map(|letter| {
            let mut json = letter::as_json(letter);
            json["cursor"] = json!(DeadLettersCursor::from(letter).to_string());
            json
        });
        print_json(&Value::from_iter(letters))?;
    }
    if page.is_empty() {
        return match args.after {
            Some(_) => Err(Failure::Nothing(
                "there are no more dead letters after that cursor".to_owned(),
            )),
            None => none(database, &args.filter, args.json).await,
        };
    }
    if args.json {
        return Ok(());
    }
    let any_blocks = page.iter().any(|letter| letter.waiting_behind.is_some());
    let rows = page.iter().map(|letter| {
        let error = letter.errors.last().map_or("-", |error| &*error.text);
        let mut row = vec![
            letter.id.to_string(),
            letter::topic(&letter.topic),
            exact_key(letter.key.as_deref(), KEY_WIDTH),
            ago(letter.died_at),
            letter.attempts.to_string(),
            letter.redrives.to_string(),
        ];
        row.extend(any_blocks.then(|| match letter.waiting_behind {
            Some(waiting) => format!("yes, {} waiting", waiting_count(waiting)),
            None => "no".to_owned(),
        }));
        row.push(short(error));
        row
    });
    let mut header = vec!["ID", "TOPIC", "KEY", "DEAD FOR", "ATTEMPTS", "REDRIVEN"];
    header.extend(any_blocks.then_some("BLOCKS KEY"));
    header.push("LAST ERROR");
    print(&table(&header, rows))
}

fn discarded(page: &[Discarded], args: &List) -> Result<(), Failure> {
    if args.json {
        let notes = page.iter().map(|note| {
            let mut json = letter::as_json(&note.letter);
            json["cursor"] = json!(DeadLettersCursor::from(note).to_string());
            json["reason"] = json!(note.reason);
            json["discarded_at"] = json!(time(note.discarded_at));
            json
        });
        print_json(&Value::from_iter(notes))?;
    }
    if page.is_empty() {
        return match (&args.filter.topic, args.json) {
            _ if args.after.is_some() => Err(Failure::Nothing(
                "there are no more discarded messages after that cursor".to_owned(),
            )),
            (Some(topic), _) => Err(Failure::Nothing(format!(
                "no discarded messages of topic {} were found",
                word(topic)
            ))),
            (None, true) => Ok(()),
            (None, false) => print("there are no discarded messages"),
        };
    }
    if args.json {
        return Ok(());
    }
    let rows = page.iter().map(|note| {
        vec![
            note.letter.id.to_string(),
            letter::topic(&note.letter.topic),
            ago(note.discarded_at),
            short(&note.reason),
            short(note.letter.errors.last().map_or("-", |error| &error.text)),
        ]
    });
    let header = ["ID", "TOPIC", "DISCARDED AGO", "REASON", "LAST ERROR"];
    print(&table(&header, rows))
}
