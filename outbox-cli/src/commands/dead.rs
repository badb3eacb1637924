//! `outbox dead`.

mod by_id;
mod correct;
mod export;
mod letter;
mod list;
mod reasons;
mod show;

use outbox::operator::{Bulk, DeadLetters};
use uuid::Uuid;

use super::{story, topics};
use crate::{
    args::{Add, Dead, Discard, Filter, How, Redrive},
    bulk::{self, Verb},
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{print, tell},
};

pub(crate) async fn dead(database: &Database, args: Dead) -> Result<(), Failure> {
    match args {
        Dead::List(args) => list::list(database, &args).await,
        Dead::Reasons(args) => reasons::reasons(database, &args).await,
        Dead::Show(args) => show::show(database, &args).await,
        Dead::Export(args) => export::export(database, &args).await,
        Dead::Redrive(args) => redrive(database, &args).await,
        Dead::Discard(args) => discard(database, &args).await,
        Dead::Add(args) => add(database, &args).await,
    }
}

/// All dead letters.
fn letters(database: &Database) -> DeadLetters {
    database.outbox.dead_letters(&database.handle)
}

/// The dead letters that match the filter.
fn chosen(database: &Database, filter: &Filter) -> DeadLetters {
    let mut letters = letters(database);
    if let Some(topic) = &filter.topic {
        letters = letters.topic(topic);
    }
    if let Some(key) = &filter.key {
        letters = letters.key(key);
    }
    if let Some(error) = &filter.error {
        letters = letters.error_contains(error);
    }
    if let Some(reason) = &filter.with_reason {
        letters = letters.with_reason(reason);
    }
    if let Some(age) = filter.older_than {
        letters = letters.older_than(age);
    }
    if let Some(age) = filter.younger_than {
        letters = letters.younger_than(age);
    }
    letters
}

async fn redrive(database: &Database, args: &Redrive) -> Result<(), Failure> {
    const VERB: Verb = Verb {
        does: "redrive",
        done: "redriven",
        next: Some(
            "messages that are dead-lettered again will appear in `outbox dead list`; delivered ones are deleted unless a relay \
             retains them",
        ),
    };
    let correction = correct::of(database, args).await?;
    if !args.ids.is_empty() {
        let redrive = async |id: Uuid| {
            let letters = letters(database);
            letters.redrive_corrected(id, correction.clone()).await
        };
        let applies = async |id| {
            letters(database)
                .would_redrive(id, correction.clone())
                .await
        };
        return by_id::change(database, &args.ids, &VERB, &args.how, applies, redrive).await;
    }
    many(args.all, &args.filter)?;
    sweep(database, &args.filter, &VERB, &args.how, |chosen| {
        chosen.redrive_all()
    })
    .await
}

async fn discard(database: &Database, args: &Discard) -> Result<(), Failure> {
    const VERB: Verb = Verb {
        does: "discard",
        done: "discarded",
        next: None,
    };
    if !args.how.yes && !args.how.dry_run && bulk::has_terminal() {
        tell(
            "if a discarded message blocks its key, the later messages of that key are then delivered",
        );
    }
    if !args.ids.is_empty() {
        let discard = async |id: Uuid| letters(database).discard(id, &args.reason).await;
        let applies = async |id| Ok(letters(database).find(id).await?.is_some());
        return by_id::change(database, &args.ids, &VERB, &args.how, applies, discard).await;
    }
    many(args.all, &args.filter)?;
    sweep(database, &args.filter, &VERB, &args.how, |chosen| {
        chosen.discard_all(&args.reason)
    })
    .await
}

async fn add(database: &Database, &Add { id, ref reason }: &Add) -> Result<(), Failure> {
    if letters(database).add(id, reason).await? {
        return print("1 message dead-lettered");
    }
    Err(is_not(database, id, "waiting").await?)
}

/// Changes all dead letters that match the filter.
async fn sweep(
    database: &Database,
    filter: &Filter,
    verb: &Verb,
    how: &How,
    change: impl Fn(DeadLetters) -> Bulk,
) -> Result<(), Failure> {
    match bulk::run(verb, how, || change(chosen(database, filter))).await {
        Err(Failure::Nothing(text)) => Err(unmatched(database, filter, text).await?),
        Ok(()) if how.dry_run => reasons::before_a_change(database, filter, how.limit).await,
        done => done,
    }
}

/// Builds the error for a filter that matches nothing. The topic may be mistyped, so it lists those that have dead letters.
async fn unmatched(
    database: &Database,
    filter: &Filter,
    mut text: String,
) -> Result<Failure, Failure> {
    if let Some(topic) = &filter.topic
        && let Some(others) = topics::dead_but_not(database, topic).await?
    {
        text.push_str(&format!("; topics with dead letters: {others}"));
    }
    Ok(Failure::Nothing(text))
}

/// Reports an empty result, which is an error only if a filter was given.
async fn none(database: &Database, filter: &Filter, json: bool) -> Result<(), Failure> {
    if !filter.is_empty() {
        return Err(unmatched(database, filter, "no dead letter matches".to_owned()).await?);
    }
    if json {
        Ok(())
    } else {
        print("there are no dead letters")
    }
}

/// Builds the error for an id that is not a dead letter, with the message's actual state.
async fn not_dead(database: &Database, id: Uuid) -> Result<Failure, Failure> {
    is_not(database, id, "a dead letter").await
}

/// Builds the error for a message that is not in the expected state.
async fn is_not(database: &Database, id: Uuid, expected: &str) -> Result<Failure, Failure> {
    Ok(match story::of(database, id).await? {
        None => story::unknown(id),
        Some(story) if story.id != id => Failure::Nothing(format!(
            "message {id} has a copy for each subscriber, with an id of its own; run `{OUTBOX} show {id}` to list the copies"
        )),
        Some(story) => Failure::Nothing(format!(
            "message {id} is not {expected} ({}); run `{OUTBOX} show {id}` for details",
            story.standing
        )),
    })
}

/// A bulk change requires either `--all` or a filter, but not both.
fn many(all: bool, filter: &Filter) -> Result<(), Failure> {
    match (all, filter.is_empty()) {
        (false, true) => Err(Failure::Usage(
            "no dead letters are selected; pass ids, a filter such as --topic, or --all".to_owned(),
        )),
        (true, false) => Err(Failure::Usage(
            "--all cannot be combined with filters; use one or the other".to_owned(),
        )),
        _ => Ok(()),
    }
}
