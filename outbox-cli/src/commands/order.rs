//! `outbox keys`, `outbox pass-over`, `outbox unorder` and `outbox ungroup`.

use outbox::operator::{BlockedKey, BlockerState};
use serde_json::json;

use crate::{
    args::{Keys, PassOver, Ungroup, Unorder},
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{exact_key, handler, print, safe_json, short, table, tell, thousands, time, word},
};

/// The count of a key's waiting messages stops at this number.
const COUNTED: u64 = 10_000;

/// The number of keys on a page.
const PAGE: u32 = 100;

pub(crate) async fn keys(database: &Database, args: &Keys) -> Result<(), Failure> {
    let outbox = &database.outbox;
    let pool = &database.handle;
    if args.json {
        let keys = outbox.blocked_keys(pool, &args.topic).await?;
        let keys = serde_json::Value::from_iter(keys.iter().map(as_json));
        return print(&safe_json(&format!("{keys:#}")));
    }
    let page = outbox
        .blocked_keys_page(pool, &args.topic, args.after, PAGE)
        .await?;
    let keys = page.keys;
    if keys.is_empty() && page.next.is_none() {
        let further = args.after.map_or("", |_| "further ");
        return print(&format!(
            "no {further}key of {} is blocked",
            word(&args.topic)
        ));
    }
    let are_of_subscribers = keys
        .iter()
        .any(|blocked| handler(&blocked.topic) != handler(&args.topic));
    let rows = keys.iter().map(|blocked| {
        let topic = are_of_subscribers.then(|| handler(&blocked.topic).to_owned());
        let row = [
            exact_key(blocked.key.as_deref(), 80),
            blocked.blocker.state.to_string(),
            blocked.failed_at.map(time).unwrap_or_default(),
            waiting_count(blocked.waiting),
            blocked.id.to_string(),
            short(&blocked.error),
        ];
        topic.into_iter().chain(row).collect()
    });
    let header = [
        "TOPIC",
        "KEY",
        "STATE",
        "FAILED AT",
        "WAITING",
        "ID",
        "ERROR",
    ];
    let header = &header[usize::from(!are_of_subscribers)..];
    print(&table(header, rows))?;
    if let Some(next) = page.next {
        tell(&format!(
            "showing {} of {} keys: add --after {next} for the next page, or --json for all",
            keys.len(),
            thousands(page.total)
        ));
    }
    match keys
        .iter()
        .find(|key| key.blocker.state == BlockerState::Dead)
    {
        Some(dead) => {
            let key = dead.key.as_deref().unwrap_or_default();
            // Otherwise a key such as `--help` would be taken for an option.
            let separator = if key.starts_with('-') { " --" } else { "" };
            print(&format!(
                "\nafter you fix the cause: {OUTBOX} dead redrive {}\nto skip the message: {OUTBOX} pass-over{separator} {} {}",
                dead.blocker.id,
                word(&dead.blocker.topic),
                word(key)
            ))
        }
        None => Ok(()),
    }
}

/// Formats the number of a key's waiting messages.
pub(super) fn waiting_count(waiting: u64) -> String {
    match waiting {
        COUNTED.. => format!("{COUNTED}+"),
        waiting => waiting.to_string(),
    }
}

/// The label and the text that say that a dead letter blocks its key.
pub(super) fn blocks_key(waiting: u64) -> (&'static str, String) {
    let text = match waiting {
        1 => "its key; 1 message waits behind it".to_owned(),
        _ => format!(
            "its key; {} messages wait behind it",
            waiting_count(waiting)
        ),
    };
    ("blocks", text)
}

fn as_json(blocked: &BlockedKey) -> serde_json::Value {
    json!({
        "topic": blocked.topic,
        "key": blocked.key,
        "id": blocked.id,
        "dead": blocked.is_dead,
        "error": blocked.error,
        "failed_at": blocked.failed_at.map(time),
        "waiting": blocked.waiting,
        "blocker": {
            "id": blocked.blocker.id,
            "topic": blocked.blocker.topic,
            "state": blocked.blocker.state.to_string(),
        },
    })
}

pub(crate) async fn pass_over(database: &Database, args: &PassOver) -> Result<(), Failure> {
    let PassOver { topic, key } = args;
    let passed = database
        .outbox
        .pass_over(&database.handle, topic, key)
        .await?;
    let topic = word(topic);
    let key = word(key);
    if passed {
        print(&format!(
            "key {key} of {topic} is unblocked; the skipped message remains a dead letter"
        ))
    } else {
        Err(Failure::Nothing(format!(
            "key {key} of {topic} is not blocked by a dead letter; `{OUTBOX} keys {topic}` lists the blocked keys"
        )))
    }
}

pub(crate) async fn unorder(database: &Database, args: &Unorder) -> Result<(), Failure> {
    let moved = database
        .outbox
        .unorder(&database.handle, &args.topic)
        .await?;
    print(&format!(
        "messages of {} made unordered: {moved}",
        word(&args.topic)
    ))
}

pub(crate) async fn ungroup(database: &Database, args: &Ungroup) -> Result<(), Failure> {
    let topic = word(&args.topic);
    if database
        .outbox
        .ungroup(&database.handle, &args.topic)
        .await?
    {
        print(&format!("{topic} has left its order group"))
    } else {
        print(&format!("{topic} is in no order group"))
    }
}
