//! `outbox journal`.

use std::io::{self, Write as _};

use outbox::operator::{Journal, JournalEntry};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    args,
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{cut, exact_key, print, safe_json, short, table, tell, thousands, time},
};

/// The number of entries that `--json` holds at a time. Each can have a whole payload.
const CHUNK: u32 = 10;

/// The number of entries in a message's history.
const OF_MESSAGE: usize = 10;

pub(crate) async fn journal(database: &Database, args: &args::Journal) -> Result<(), Failure> {
    let last = if args.json {
        export(database, args).await?
    } else {
        list(database, args).await?
    };
    let mut next = None;
    if let Some(last) = last {
        let older = selected(database, args).without_payloads().before_id(last);
        next = older.limit(1).list().await?.first().map(|_| last);
    }
    if args.json {
        print(&format!(r#"],"next":{}}}"#, json!(next)))?;
    }
    if let Some(next) = next {
        tell(&format!(
            "there are more: add --after {next} for the next page"
        ));
    }
    Ok(())
}

/// Prints the entries as a table, and returns the id of the last one.
async fn list(database: &Database, args: &args::Journal) -> Result<Option<Uuid>, Failure> {
    let journal = selected(database, args).without_payloads();
    let entries = journal.limit(args.limit).list().await?;
    if entries.is_empty() {
        print("no journal entries were found")?
    } else {
        print(&listed(&entries))?
    }
    Ok(entries.last().map(|entry| entry.id))
}

fn selected(database: &Database, args: &args::Journal) -> Journal {
    let mut journal = database.outbox.journal(&database.handle);
    if let Some(topic) = &args.topic {
        journal = journal.topic(topic);
    }
    if let Some(message) = args.message {
        journal = journal.message(message);
    }
    if let Some(after) = args.after {
        journal = journal.before_id(after);
    }
    journal
}

/// Prints the entries as JSON while it reads them, and returns the id of the last one. The caller closes the list.
async fn export(database: &Database, args: &args::Journal) -> Result<Option<Uuid>, Failure> {
    let next = |left: u32| selected(database, args).limit(left.min(CHUNK));
    let mut left = args.limit;
    let mut printed = None;
    let mut entries = next(left).list().await?;
    write!(io::stdout(), r#"{{"entries":["#)?;
    while let Some(last) = entries.last() {
        for entry in &entries {
            let json = safe_json(&as_json(entry).to_string());
            let separator = printed.map_or("", |_| ",");
            write!(io::stdout(), "{separator}{json}")?;
            left -= 1;
            printed = Some(entry.id);
        }
        entries = next(left).before(last).list().await?;
    }
    Ok(printed)
}

/// Formats the journal entries of one message. Errors are ignored, because the role may lack the privilege to read the journal.
pub(super) async fn of_message(database: &Database, id: Uuid) -> String {
    let journal = database.outbox.journal(&database.handle).without_payloads();
    match journal
        .message(id)
        .limit(OF_MESSAGE as u32 + 1)
        .list()
        .await
    {
        Ok(entries) if entries.len() > OF_MESSAGE => format!(
            "\n{}there are more: run `{OUTBOX} journal --message {id}`\n",
            listed(&entries[..OF_MESSAGE])
        ),
        Ok(entries) if !entries.is_empty() => format!("\n{}", listed(&entries)),
        _ => String::new(),
    }
}

fn listed(entries: &[JournalEntry]) -> String {
    let rows = entries.iter().map(|entry| {
        let who = entry.operator.as_deref().or(entry.role.as_deref());
        vec![
            time(entry.at),
            who.unwrap_or("-").to_owned(),
            entry.action.clone(),
            thousands(entry.count),
            what(entry),
            short(entry.reason.as_deref().unwrap_or("-")),
        ]
    });
    table(
        &["TIME", "OPERATOR", "ACTION", "COUNT", "TARGET", "REASON"],
        rows,
    )
}

/// Describes the target of an action.
fn what(entry: &JournalEntry) -> String {
    // Plain SQL can insert a topic of any length.
    let mut what = Vec::from_iter(entry.topic.as_deref().map(|topic| cut(topic, 255)));
    what.extend(entry.message.map(|id| id.to_string()));
    what.extend(
        entry
            .key
            .as_deref()
            .map(|key| format!("key {}", exact_key(Some(key), 80))),
    );
    what.extend(entry.filter.as_deref().map(short));
    match (what.is_empty(), &*entry.action) {
        (true, "pause" | "resume") => "all topics".to_owned(),
        (true, _) => "-".to_owned(),
        (false, _) => what.join(" "),
    }
}

fn as_json(entry: &JournalEntry) -> Value {
    let filter = entry.filter.as_deref().map(serde_json::from_str::<Value>);
    json!({
        "id": entry.id,
        "at": time(entry.at),
        "operator": entry.operator,
        "role": entry.role,
        "action": entry.action,
        "topic": entry.topic,
        "message": entry.message,
        "key": entry.key,
        "filter": filter.and_then(Result::ok),
        "count": entry.count,
        "reason": entry.reason,
        "replaced": entry.replaced,
    })
}
