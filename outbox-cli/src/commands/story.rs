//! `outbox show` and `outbox find`.

use outbox::{Contents, Failure as Attempt, Found, MessageRef, Standing, Story};
use serde_json::{Value, json};
use uuid::Uuid;

use super::journal;
use crate::{
    args,
    database::{Database, each},
    failure::Failure,
    show::{
        ago, counted, cut, print, print_json, safe, safe_json, short, table, tell, thousands, time,
        word,
    },
};

pub(crate) async fn show(database: &Database, args: &args::Story) -> Result<(), Failure> {
    let id = args.id;
    let Some(story) = of(database, id).await? else {
        return Err(unknown(id));
    };
    let contents = match args.payload {
        true => each!(database, pool => database.outbox.contents(pool, id).await)?,
        false => None,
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
    match contents {
        Some(contents) => text.push_str(&said(&contents)),
        None if args.payload => text.push_str("\nits payload and headers are gone\n"),
        None => text.push_str("\nits payload and headers: --payload\n"),
    }
    for next in next(&story) {
        text.push_str(&format!("\n{}", safe(&next)));
    }
    print(&text)
}

pub(crate) async fn find(database: &Database, args: &args::Find) -> Result<(), Failure> {
    let topic = &args.topic;
    if let Some(key) = &args.by.dedup_key {
        let message = MessageRef::dedup_key_of(topic, key);
        let story = each!(database, pool => database.outbox.story(pool, message).await)?;
        let Some(story) = story else {
            return Err(Failure::Nothing(format!(
                "no message of {} has this dedup key: it was delivered and deleted, or was never committed",
                word(topic)
            )));
        };
        if args.json {
            return print_json(&json!({ "messages": [as_json(&story)] }));
        }
        return listed(&[story]);
    }
    let found = match &args.by.key {
        Some(key) => each!(database, pool => database.outbox.find_by_key(pool, topic, key).await),
        None => each!(database, pool => database.outbox.some_messages(pool, topic).await),
    };
    let Found {
        messages,
        looked_at,
        complete,
        ..
    } = found?;
    if looked_at == 0 {
        return Err(Failure::Nothing(format!(
            "the table has no message of {}; is the topic spelled right? `outbox stats` lists those that have some",
            word(topic)
        )));
    }
    let looked = match complete {
        true => format!("all {} of the topic", counted(looked_at, "message")),
        false => format!(
            "{} of the topic, the latest of each state; there are more",
            counted(looked_at, "message")
        ),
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
        Some(_) => tell(&format!("looked at {looked}")),
        None => tell("these are the latest of each state; --key finds those of a customer"),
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
    let header = ["ID", "AGE", "ATTEMPTS", "STANDING", "LAST ERROR"];
    print(&table(&header, rows))
}

/// What there is to tell of a message.
pub(super) async fn of(database: &Database, id: Uuid) -> Result<Option<Story>, Failure> {
    Ok(each!(database, pool => database.outbox.story(pool, id).await)?)
}

pub(super) fn unknown(id: Uuid) -> Failure {
    Failure::Nothing(format!(
        "no message has the id {id}: it was delivered and deleted, or was never committed"
    ))
}

fn for_people(story: &Story) -> String {
    let attempts = match story.redrives {
        0 => story.attempts.to_string(),
        times => format!(
            "{} since the last redrive, of {}",
            story.attempts,
            thousands(times.into())
        ),
    };
    let mut facts = vec![
        ("id", story.id.to_string()),
        (
            "topic",
            format!("{}, version {}", story.topic, story.version),
        ),
        ("key", story.key.clone().unwrap_or_else(|| "-".to_owned())),
    ];
    if let Some(key) = &story.dedup_key {
        facts.push(("dedup key", key.clone()));
    }
    facts.extend([
        (
            "published",
            format!("{}, {} ago", time(story.created_at), ago(story.created_at)),
        ),
        ("attempts", attempts),
        ("standing", stands(&story.standing)),
    ]);
    let mut text = String::new();
    for (name, fact) in facts {
        text.push_str(&format!("{name:<10} {}\n", safe(&fact)));
    }
    if !story.errors.is_empty() {
        text.push('\n');
        text.push_str(&errors(&story.errors, story.redrives));
    }
    text
}

/// Where it stands, with the time.
fn stands(standing: &Standing) -> String {
    match standing {
        Standing::Due { since } => format!("{standing}; due for {}", ago(*since)),
        Standing::Unavailable {
            until: Some(until), ..
        } => format!("{standing}; until {}", time(*until)),
        Standing::Unavailable { since, .. } => format!("{standing}; for {}", ago(*since)),
        Standing::Scheduled { until } | Standing::Failing { until } => {
            format!("{standing}, at {}", time(*until))
        }
        Standing::Running {
            relay: Some(relay),
            until,
        } => format!(
            "running: relay {relay} has it, until {} or longer",
            time(*until)
        ),
        Standing::Running { relay: None, until } => {
            format!("{standing}, until {} or longer", time(*until))
        }
        Standing::Abandoned { since } => format!("{standing}; for {}", ago(*since)),
        Standing::Delivered { at } | Standing::Dead { at } | Standing::Discarded { at, .. } => {
            format!("{standing}; since {}", time(*at))
        }
        _ => standing.to_string(),
    }
}

/// What an operator can do about it.
fn next(story: &Story) -> Vec<String> {
    let (id, topic) = (story.id, word(&story.topic));
    match &story.standing {
        Standing::Failing { .. } | Standing::Scheduled { .. } => vec![
            format!("to try it at once: outbox reschedule {id} --now"),
            format!("to delete it: outbox cancel {id}"),
        ],
        Standing::Paused { .. } => vec![format!("to go on: outbox resume {topic}")],
        Standing::Unrouted => vec![format!(
            "start a relay that handles or forwards version {} of {topic}",
            story.version
        )],
        Standing::HeldUp { by, .. } => vec![format!("what failed: outbox show {by}")],
        Standing::Dead { .. } => vec![
            format!("once the cause is fixed: outbox dead redrive {id}"),
            format!("if it is not needed: outbox dead discard {id} --reason WHY"),
        ],
        _ => Vec::new(),
    }
}

/// Adds headers and payload to what is printed as JSON.
pub(super) fn add_contents(json: &mut Value, contents: &Contents) {
    json["headers"] = json!(contents.headers);
    json["payload"] = json!(contents.payload);
    if let Some(key) = &contents.sealed_with {
        json["sealed_with"] = json!(key);
    }
}

/// Headers and payload.
pub(super) fn said(contents: &Contents) -> String {
    let mut text = String::new();
    for (name, value) in &contents.headers {
        text.push_str(&format!("\nheader {}: {}", safe(name), safe(value)));
    }
    text.push_str(&match &contents.sealed_with {
        Some(key) => format!("\npayload\nsealed with key {}\n", safe(key)),
        None => format!("\npayload\n{}\n", safe_json(&contents.payload)),
    });
    text
}

/// The errors as a table. Attempts count from 1 again after a redrive, which shows in nothing else.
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
        if redrives > 0 && error.attempt <= last {
            text.push_str("-- redriven --\n");
        }
        last = error.attempt;
        text.push_str(&format!("{line}\n"));
    }
    text
}

fn as_json(story: &Story) -> Value {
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
        Standing::HeldUp { by, is_dead } => ("held_up", json!({"by": by, "is_dead": is_dead})),
        Standing::Running { relay, until } => {
            ("running", json!({"relay": relay, "until": time(*until)}))
        }
        Standing::Abandoned { since } => ("abandoned", json!({"since": time(*since)})),
        Standing::Delivered { at } => ("delivered", json!({"at": time(*at)})),
        Standing::Dead { at } => ("dead", json!({"at": time(*at)})),
        Standing::Discarded { at, reason } => {
            ("discarded", json!({"at": time(*at), "reason": reason}))
        }
        _ => ("unknown", json!({})),
    };
    let mut standing = more;
    standing["state"] = json!(state);
    json!({
        "id": story.id,
        "topic": story.topic,
        "version": story.version,
        "key": story.key,
        "dedup_key": story.dedup_key,
        "created_at": time(story.created_at),
        "due_at": time(story.due_at),
        "attempts": story.attempts,
        "redrives": story.redrives,
        "errors": errors.collect::<Vec<_>>(),
        "standing": standing,
    })
}
