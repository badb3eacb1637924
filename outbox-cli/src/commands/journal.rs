//! `outbox journal`.

use outbox::JournalEntry;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    args,
    database::Database,
    failure::Failure,
    show::{cut, print, print_json, short, table, thousands, time},
};

pub(crate) async fn journal(database: &Database, args: &args::Journal) -> Result<(), Failure> {
    let mut journal = database.outbox.journal(&database.handle).limit(args.limit);
    if let Some(topic) = &args.topic {
        journal = journal.topic(topic);
    }
    if let Some(message) = args.message {
        journal = journal.message(message);
    }
    let entries = journal.list().await?;
    if args.json {
        let entries: Vec<_> = entries.iter().map(as_json).collect();
        return print_json(&json!({ "entries": entries }));
    }
    if entries.is_empty() {
        return print("no journal entries were found");
    }
    print(&listed(&entries))
}

/// Formats the journal entries of one message. Errors are ignored, because the role may lack the privilege to read the journal.
pub(super) async fn of_message(database: &Database, id: Uuid) -> String {
    let journal = database.outbox.journal(&database.handle);
    match journal.message(id).limit(10).list().await {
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
            .map(|key| format!("key {}", short(key))),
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
