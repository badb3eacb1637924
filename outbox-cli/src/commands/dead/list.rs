//! `outbox dead list`.

use outbox::operator::Discarded;
use serde_json::{Value, json};

use super::{chosen, letter, letters, none, not_dead};
use crate::{
    args::List,
    commands::order::waiting_count,
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{ago, cut, print, print_json, short, table, tell, time, word},
};

/// Longer keys are shortened, because the longest sets the width of every line.
const KEY_WIDTH: usize = 60;

pub(super) async fn list(database: &Database, args: &List) -> Result<(), Failure> {
    let mut choice = chosen(database, &args.filter).limit(args.limit);
    if args.discarded {
        return discarded(&choice.discarded().await?, args);
    }
    if let Some(id) = args.after {
        let Some(last) = letters(database).find(id).await? else {
            return Err(not_dead(database, id).await?);
        };
        choice = choice.after(&last);
    }
    let page = choice.list().await?;
    if args.json {
        print_json(&Value::from_iter(page.iter().map(letter::as_json)))?;
    }
    let Some(last) = page.last() else {
        return match args.after {
            Some(_) => Err(Failure::Nothing(
                "there are no more dead letters after that id".to_owned(),
            )),
            None => none(database, &args.filter, args.json).await,
        };
    };
    if args.json {
        return Ok(());
    }
    let any_blocks = page.iter().any(|letter| letter.waiting_behind.is_some());
    let rows = page.iter().map(|letter| {
        let error = letter.errors.last().map_or("-", |error| &*error.text);
        let mut row = vec![
            letter.id.to_string(),
            letter::topic(&letter.topic),
            cut(letter.key.as_deref().unwrap_or("-"), KEY_WIDTH),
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
    print(&table(&header, rows))?;
    if page.len() == args.limit as usize {
        tell(&format!(
            "there may be more: add --after {} for the next page, or run `{OUTBOX} dead reasons` to count them by error",
            last.id
        ));
    }
    Ok(())
}

fn discarded(page: &[Discarded], args: &List) -> Result<(), Failure> {
    if args.json {
        let notes = page.iter().map(|note| {
            let mut json = letter::as_json(&note.letter);
            json["reason"] = json!(note.reason);
            json["discarded_at"] = json!(time(note.discarded_at));
            json
        });
        print_json(&Value::from_iter(notes))?;
    }
    if page.is_empty() {
        return match (&args.filter.topic, args.json) {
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
