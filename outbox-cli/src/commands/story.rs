//! `outbox show` and `outbox find`.

use outbox::operator::{
    Contents, Failure as Attempt, Found, MessageAction, MessageRef, Standing, Story,
};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{journal, order::blocks_key, topics};
use crate::{
    args,
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{
        ago, counted, cut, exact_key, handler, print, print_json, safe, safe_json, short, table,
        tell, thousands, time, word,
    },
};

/// The possible reasons why a message is not found. The tables do not say which one applies.
pub(super) const GONE: &str = "it was never committed, or is no longer stored because it was delivered, cancelled, purged or replaced, or has expired";

pub(crate) async fn show(database: &Database, args: &args::Story) -> Result<(), Failure> {
    let id = args.id;
    let Some(story) = of(database, id).await? else {
        return Err(unknown(id));
    };
    let contents = if args.payload {
        database.outbox.contents(&database.handle, story.id).await?
    } else {
        None
    };
    if args.json {
        let mut json = as_json(&story);
        if let Some(contents) = contents {
            add_contents(&mut json, &contents);
        }
        return print_json(&json);
    }
    let mut text = for_people(&story);
    text.push_str(&journal::of_message(database, id).await);
    if story.id != id {
        text.push_str(&journal::of_message(database, story.id).await);
    }
    match contents {
        Some(contents) => text.push_str(&said(&contents)),
        None if args.payload => text.push_str("\nthe payload and headers are no longer stored\n"),
        None => text.push_str("\nadd --payload to see the payload and headers\n"),
    }
    for next in next(database, &story).await {
        text.push_str(&format!("\n{}", safe(&next)));
    }
    print(&text)
}

pub(crate) async fn find(database: &Database, args: &args::Find) -> Result<(), Failure> {
    let (Some(topic), None, None) = (&args.topic, &args.by.correlation_id, args.after) else {
        return super::scan::find(database, args).await;
    };
    if let Some(key) = &args.by.dedup_key {
        let message = MessageRef::dedup_key_of(topic, key);
        let story = database.outbox.story(&database.handle, message).await?;
        let Some(story) = story else {
            return Err(Failure::Nothing(format!(
                "no message of {} has this dedup key: {GONE}",
                word(topic)
            )));
        };
        if args.json {
            return print_json(&json!({ "messages": [as_json(&story)] }));
        }
        return listed(&[story]);
    }
    let found = match &args.by.key {
        Some(key) => {
            database
                .outbox
                .find_by_key(&database.handle, topic, key)
                .await
        }
        None => database.outbox.some_messages(&database.handle, topic).await,
    };
    let Found {
        messages,
        looked_at,
        complete,
        ..
    } = found?;
    if looked_at == 0 {
        return Err(Failure::Nothing(format!(
            "topic {} has no messages; check the spelling, or run `{OUTBOX} stats` to list the topics that have messages",
            word(topic)
        )));
    }
    let looked = if complete {
        format!("all {} of the topic", counted(looked_at, "message"))
    } else {
        format!(
            "{} of the topic (the newest in each state); older ones were not searched",
            counted(looked_at, "message")
        )
    };
    if messages.is_empty() {
        return Err(Failure::Nothing(format!(
            "no message has this key among {looked}"
        )));
    }
    if args.json {
        let messages: Vec<_> = messages.iter().map(as_json).collect();
        return print_json(
            &json!({ "messages": messages, "looked_at": looked_at, "complete": complete }),
        );
    }
    listed(&messages)?;
    match args.by.key {
        Some(_) => tell(&format!("searched {looked}")),
        None => tell(
            "showing the newest messages in each state; use --key to find the messages of one key",
        ),
    }
    Ok(())
}

fn listed(stories: &[Story]) -> Result<(), Failure> {
    let rows = stories.iter().map(|story| {
        vec![
            story.id.to_string(),
            ago(story.created_at),
            story.attempts.to_string(),
            cut(&story.standing.to_string(), 100),
            short(story.errors.last().map_or("-", |error| &error.text)),
        ]
    });
    let header = ["ID", "AGE", "ATTEMPTS", "STATUS", "LAST ERROR"];
    print(&table(&header, rows))
}

/// Loads the history of a message.
pub(super) async fn of(database: &Database, id: Uuid) -> Result<Option<Story>, Failure> {
    Ok(database.outbox.story(&database.handle, id).await?)
}

pub(super) fn unknown(id: Uuid) -> Failure {
    Failure::Nothing(format!("no message has the id {id}: {GONE}"))
}

fn for_people(story: &Story) -> String {
    let attempts = match story.redrives {
        0 => story.attempts.to_string(),
        times => format!(
            "{} since the last redrive (redrives: {})",
            story.attempts,
            thousands(times.into())
        ),
    };
    let mut facts = vec![("id", story.id.to_string())];
    if story.message_id != story.id {
        facts.push(("copy of", story.message_id.to_string()));
    }
    facts.extend([
        (
            "topic",
            format!("{}, version {}", handler(&story.topic), story.version),
        ),
        ("key", exact_key(story.key.as_deref(), usize::MAX)),
    ]);
    if let Some(key) = &story.dedup_key {
        facts.push(("dedup key", exact_key(Some(key), usize::MAX)));
    }
    facts.extend(story.source.clone().map(|name| ("source", name)));
    facts.extend(story.source_id.clone().map(|id| ("source id", id)));
    facts.extend(story.causation_id.map(|id| ("caused by", id.to_string())));
    facts.extend(story.correlation_id.clone().map(|id| ("correlation", id)));
    facts.extend([
        (
            "published",
            format!("{}, {} ago", time(story.created_at), ago(story.created_at)),
        ),
        ("attempts", attempts),
        ("status", stands(&story.standing)),
    ]);
    facts.extend(story.waiting_behind.map(blocks_key));
    let mut text = String::new();
    for (name, fact) in facts {
        text.push_str(&format!("{name:<10} {}\n", safe(&fact)));
    }
    if !story.errors.is_empty() {
        text.push('\n');
        text.push_str(&errors(&story.errors, story.redrives));
    }
    if !story.copies.is_empty() {
        let rows = story.copies.iter().map(|copy| {
            vec![
                handler(&copy.topic).to_owned(),
                copy.id.to_string(),
                copy.attempts.to_string(),
                cut(&copy.standing.to_string(), 100),
            ]
        });
        text.push('\n');
        text.push_str(&table(&["COPY FOR", "ID", "ATTEMPTS", "STATUS"], rows));
    }
    text
}

/// Formats the state of a message, with the relevant time.
fn stands(standing: &Standing) -> String {
    match standing {
        Standing::Due { since } => format!("{standing}; due for {}", ago(*since)),
        Standing::Unavailable {
            until: Some(until), ..
        } => format!("{standing}; until {}", time(*until)),
        Standing::Remembered { until } => format!("{standing}; that is at {}", time(*until)),
        Standing::Unavailable { since, .. } => format!("{standing}; for {}", ago(*since)),
        Standing::Scheduled { until }
        | Standing::Failing { until }
        | Standing::Postponed { until, .. } => {
            format!("{standing}; due at {}", time(*until))
        }
        Standing::Running {
            relay: Some(relay),
            until,
        } => format!(
            "running: claimed by relay {relay}; leased until at least {}",
            time(*until)
        ),
        Standing::Running { relay: None, until } => {
            format!("{standing}; leased until at least {}", time(*until))
        }
        Standing::Abandoned { since } => format!("{standing}; for {}", ago(*since)),
        Standing::Delivered { at } | Standing::Dead { at } | Standing::Discarded { at, .. } => {
            format!("{standing}; since {}", time(*at))
        }
        _ => standing.to_string(),
    }
}

/// Suggests commands that apply to the message in its current state.
async fn next(database: &Database, story: &Story) -> Vec<String> {
    let id = story.id;
    let topic = word(&story.topic);
    let mut hints = match &story.standing {
        Standing::Paused { .. } => {
            // A role may be allowed to read a message, but not the statistics.
            let pauses = match topics::pauses(database).await {
                Ok(stats) => topics::pauses_of(&stats, &story.topic),
                Err(_) => vec![topic],
            };
            let hint = |pause| format!("to end the pause: {OUTBOX} resume {pause}");
            pauses.iter().map(hint).collect()
        }
        Standing::Unavailable { until: None, .. } => vec![
            "the relay keeps trying; if the error names a wrong password, address or permission, correct that first".to_owned(),
        ],
        Standing::Unrouted if story.topic.contains('@') => vec![
            "if this subscriber's service is only stopped, start it".to_owned(),
            format!("if you removed the subscriber, delete its copies: {OUTBOX} unsubscribe {topic}"),
            "if you renamed it, add --to NAME to keep them".to_owned(),
        ],
        Standing::Unrouted => vec![format!(
            "start a relay that handles or forwards version {} of {topic}",
            story.version
        )],
        Standing::Blocked { by, .. } | Standing::WaitingInGroup { by, .. } => vec![format!(
            "to see the message that blocks it: {OUTBOX} show {by}"
        )],
        _ => Vec::new(),
    };
    let commands = [
        (
            MessageAction::RunNow,
            format!("to make it due now: {OUTBOX} reschedule {id} --now"),
        ),
        // `outbox cancel` deletes the copies of all subscribers, and fails once one of them was handled.
        if story.topic.contains('@') {
            (
                MessageAction::DeadLetter,
                format!("to give up on this copy: {OUTBOX} dead add {id} --reason TEXT"),
            )
        } else {
            (
                MessageAction::Cancel,
                format!("to delete it: {OUTBOX} cancel {id}"),
            )
        },
        (
            MessageAction::Redrive,
            format!("after you fix the cause: {OUTBOX} dead redrive {id}"),
        ),
        (
            MessageAction::Discard,
            format!("if you do not need it: {OUTBOX} dead discard {id} --reason TEXT"),
        ),
    ];
    for (action, command) in commands {
        if story.allows(action) {
            hints.push(command);
        }
    }
    hints
}

/// Adds the headers and payload to the JSON output.
pub(super) fn add_contents(json: &mut Value, contents: &Contents) {
    json["headers"] = json!(contents.headers);
    if !contents.non_string_headers.is_empty() {
        json["non_string_headers"] = json!(contents.non_string_headers);
    }
    json["payload"] = json!(contents.payload);
    if let Some(key) = &contents.sealed_with {
        json["sealed_with"] = json!(key);
    }
}

/// Formats the headers and payload.
pub(super) fn said(contents: &Contents) -> String {
    let mut text = String::new();
    for (name, value) in &contents.headers {
        text.push_str(&format!("\nheader {}: {}", safe(name), safe(value)));
        if contents.non_string_headers.contains(name) {
            text.push_str(" (not a string)");
        }
    }
    text.push_str(&match &contents.sealed_with {
        Some(key) => format!("\npayload\nsealed with key {}\n", safe(key)),
        None => format!("\npayload\n{}\n", safe_json(&contents.payload)),
    });
    text
}

/// Formats the errors as a table. Attempts restart at 1 after a redrive, which is the only sign of where a redrive happened.
pub(super) fn errors(errors: &[Attempt], redrives: u32) -> String {
    let rows = errors.iter().map(|error| {
        vec![
            error.attempt.to_string(),
            time(error.at),
            error.text.clone(),
        ]
    });
    let table = table(&["ATTEMPT", "AT", "ERROR"], rows);
    let mut lines = table.lines();
    let mut text = format!("{}\n", lines.next().unwrap_or_default());
    let mut last = 0;
    for (error, line) in errors.iter().zip(lines) {
        // A postponement shares its number with an attempt.
        if error.postponement().is_none() {
            if redrives > 0 && error.attempt <= last {
                text.push_str("-- redriven --\n");
            }
            last = error.attempt;
        }
        text.push_str(&format!("{line}\n"));
    }
    text
}

pub(super) fn as_json(story: &Story) -> Value {
    let errors = story.errors.iter().map(
        |Attempt {
             attempt, at, text, ..
         }| { json!({"attempt": attempt, "at": time(*at), "text": text}) },
    );
    let (state, more) = match &story.standing {
        Standing::Due { since } => ("due", json!({"since": time(*since)})),
        Standing::Unavailable { why, since, until } => (
            "unavailable",
            json!({"why": why, "since": time(*since), "until": until.map(time)}),
        ),
        Standing::Scheduled { until } => ("scheduled", json!({"until": time(*until)})),
        Standing::Failing { until } => ("failing", json!({"until": time(*until)})),
        Standing::Paused { reason } => ("paused", json!({"reason": reason})),
        Standing::Unrouted => ("unrouted", json!({})),
        Standing::Blocked { by, is_dead } => ("held_up", json!({"by": by, "is_dead": is_dead})),
        Standing::Running { relay, until } => {
            ("running", json!({"relay": relay, "until": time(*until)}))
        }
        Standing::Abandoned { since } => ("abandoned", json!({"since": time(*since)})),
        Standing::Delivered { at } => ("delivered", json!({"at": time(*at)})),
        Standing::Dead { at } => ("dead", json!({"at": time(*at)})),
        Standing::Discarded { at, reason } => {
            ("discarded", json!({"at": time(*at), "reason": reason}))
        }
        Standing::WaitingInGroup { by, topic } => {
            ("waiting_in_group", json!({"by": by, "topic": topic}))
        }
        Standing::Remembered { until } => ("remembered", json!({"until": time(*until)})),
        Standing::Postponed { until, reason } => (
            "postponed",
            json!({"until": time(*until), "reason": reason}),
        ),
        _ => ("unknown", json!({})),
    };
    let mut standing = more;
    standing["state"] = json!(state);
    json!({
        "id": story.id,
        "message_id": story.message_id,
        "topic": story.topic,
        "version": story.version,
        "key": story.key,
        "dedup_key": story.dedup_key,
        "causation_id": story.causation_id,
        "correlation_id": story.correlation_id,
        "source": story.source,
        "source_id": story.source_id,
        "created_at": time(story.created_at),
        "due_at": time(story.due_at),
        "attempts": story.attempts,
        "redrives": story.redrives,
        "errors": errors.collect::<Vec<_>>(),
        "standing": standing,
        "waiting_behind": story.waiting_behind,
        "copies": story.copies.iter().map(as_json).collect::<Vec<_>>(),
    })
}
