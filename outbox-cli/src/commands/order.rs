//! `outbox keys`, `outbox pass-over`, `outbox unorder` and `outbox ungroup`.

use outbox::{HeldUpKey, operator::BlockerState};
use serde_json::json;

use crate::{
    args::{Keys, PassOver, Ungroup, Unorder},
    database::Database,
    failure::Failure,
    show::{print, short, table, time, word},
};

/// The count of a key's waiting messages stops at this number.
const COUNTED: u64 = 10_000;

pub(crate) async fn keys(database: &Database, args: &Keys) -> Result<(), Failure> {
    let topic = &args.topic;
    let keys = database.outbox.held_up(&database.handle, topic).await?;
    if args.json {
        let keys: Vec<_> = keys.iter().map(as_json).collect();
        return print(&format!("{:#}", json!(keys)));
    }
    let topic = word(topic);
    if keys.is_empty() {
        return print(&format!("no key of {topic} is blocked"));
    }
    let are_of_subscribers = keys.iter().any(|held_up| held_up.topic != args.topic);
    let rows = keys.iter().map(|held_up| {
        let topic = are_of_subscribers.then(|| held_up.topic.clone());
        let row = [
            held_up.key.clone().unwrap_or_default(),
            held_up.blocker.state.to_string(),
            held_up.failed_at.map(time).unwrap_or_default(),
            match held_up.waiting {
                COUNTED.. => format!("{COUNTED}+"),
                waiting => waiting.to_string(),
            },
            held_up.id.to_string(),
            short(&held_up.error),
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
    match keys
        .iter()
        .find(|key| key.blocker.state == BlockerState::Dead)
    {
        Some(dead) => print(&format!(
            "\nafter you fix the cause: outbox dead redrive {}\nto skip the message: outbox pass-over {} {}",
            dead.blocker.id,
            word(&dead.blocker.topic),
            word(dead.key.as_deref().unwrap_or_default())
        )),
        None => Ok(()),
    }
}

fn as_json(held_up: &HeldUpKey) -> serde_json::Value {
    json!({
        "topic": held_up.topic,
        "key": held_up.key,
        "id": held_up.id,
        "dead": held_up.is_dead,
        "error": held_up.error,
        "failed_at": held_up.failed_at.map(time),
        "waiting": held_up.waiting,
        "blocker": {
            "id": held_up.blocker.id,
            "topic": held_up.blocker.topic,
            "state": held_up.blocker.state.to_string(),
        },
    })
}

pub(crate) async fn pass_over(database: &Database, args: &PassOver) -> Result<(), Failure> {
    let PassOver { topic, key } = args;
    let passed = database
        .outbox
        .pass_over(&database.handle, topic, key)
        .await?;
    let (topic, key) = (word(topic), word(key));
    match passed {
        true => print(&format!(
            "key {key} of {topic} is unblocked; the skipped message remains a dead letter"
        )),
        false => Err(Failure::Nothing(format!(
            "key {key} of {topic} is not blocked by a dead letter; `outbox keys {topic}` lists the blocked keys"
        ))),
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
    match database
        .outbox
        .ungroup(&database.handle, &args.topic)
        .await?
    {
        true => print(&format!("{topic} has left its order group")),
        false => print(&format!("{topic} is in no order group")),
    }
}
