//! `outbox dead show`.

use outbox::operator::DeadLetter;

use super::{
    super::story::{add_contents, errors, said},
    letter, letters, not_dead,
};
use crate::{
    args::Show,
    commands::order::blocks_key,
    database::Database,
    failure::Failure,
    show::{counted, exact_key, print, print_json, safe, time},
};

pub(super) async fn show(database: &Database, args: &Show) -> Result<(), Failure> {
    let id = args.id;
    let Some(letter) = letters(database).find(id).await? else {
        return Err(not_dead(database, id).await?);
    };
    let contents = if args.payload {
        database.outbox.contents(&database.handle, id).await?
    } else {
        None
    };
    if args.json {
        let mut json = letter::as_json(&letter);
        if let Some(contents) = contents {
            add_contents(&mut json, &contents);
        }
        return print_json(&json);
    }
    let mut text = for_people(&letter);
    match contents {
        Some(contents) => text.push_str(&said(&contents)),
        None => text.push_str("\nadd --payload to see the payload and headers\n"),
    }
    print(&text)
}

fn for_people(letter: &DeadLetter) -> String {
    let attempts = match letter.redrives {
        0 => letter.attempts.to_string(),
        _ => format!("{} since the last redrive", letter.attempts),
    };
    let facts = [
        ("id", letter.id.to_string()),
        (
            "topic",
            format!(
                "{}, version {}",
                letter::topic(&letter.topic),
                letter.version
            ),
        ),
        ("key", exact_key(letter.key.as_deref(), usize::MAX)),
        ("published", time(letter.created_at)),
        ("dead since", time(letter.died_at)),
        ("attempts", attempts),
        ("redriven", counted(letter.redrives.into(), "time")),
    ];
    let mut text = String::new();
    let blocks = letter.waiting_behind.map(blocks_key);
    for (name, fact) in facts.into_iter().chain(blocks) {
        text.push_str(&format!("{name:<10} {}\n", safe(&fact)));
    }
    if letter.is_erased {
        text.push_str("erased     yes, so it can only be discarded\n");
    }
    text.push('\n');
    text.push_str(&errors(&letter.errors, letter.redrives));
    text
}
