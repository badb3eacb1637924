//! `outbox cancel` and `outbox reschedule`.

use outbox::operator::{Cancellation, MessageAction, MessageRef, Rescheduling};
use uuid::Uuid;

use crate::{
    args::{Cancel, Reschedule},
    bulk::{self, Verb},
    database::{Database, Pool},
    failure::Failure,
    hint::with_options,
    show::print,
};

/// Runs an operation in a transaction, and commits it.
macro_rules! in_transaction {
    ($database:expr, $tx:ident => $body:expr) => {
        match &$database.pool {
            Pool::Mysql(pool) => {
                let mut $tx = pool.begin().await?;
                let outcome = $body.await?;
                $tx.commit().await?;
                outcome
            }
            Pool::Postgres(pool) => {
                let mut $tx = pool.begin().await?;
                let outcome = $body.await?;
                $tx.commit().await?;
                outcome
            }
            Pool::Replicated(..) => {
                let why = "this command does not support a URL with several hosts; use the URL of the primary";
                return Err(Failure::Usage(why.to_owned()));
            }
            Pool::Sqlite(pool) => {
                let mut $tx = pool.begin_with("BEGIN IMMEDIATE").await?;
                let outcome = $body.await?;
                $tx.commit().await?;
                outcome
            }
        }
    };
}

pub(crate) async fn cancel(database: &Database, args: Cancel) -> Result<(), Failure> {
    if let Some(topic) = args.topic.as_deref().filter(|_| args.all) {
        return cancel_all(database, topic, &args).await;
    }
    let message = named(args.id, args.topic, args.dedup_key);
    let outcome = in_transaction!(database, tx => database.outbox.cancel(message, &mut tx));
    let why = match outcome {
        Cancellation::Cancelled => return print("the message is cancelled"),
        Cancellation::PartlyCancelled => {
            return print(
                "the waiting copies are cancelled; it was too late for at least one subscriber",
            );
        }
        Cancellation::Running => RUNNING,
        Cancellation::Delivered => DELIVERED,
        Cancellation::Dead => {
            "the message is a dead letter; use `outbox dead discard` to delete it"
        }
        _ => return Err(gone()),
    };
    Err(Failure::Nothing(with_options(why)))
}

async fn cancel_all(database: &Database, topic: &str, args: &Cancel) -> Result<(), Failure> {
    const SPARED: &str = "delayed messages are cancelled only with --include-delayed";
    let verb = Verb {
        does: "cancel",
        done: "cancelled",
        next: (!args.include_delayed).then_some(SPARED),
    };
    let cancel = || {
        let messages = database.outbox.messages(&database.handle);
        if args.include_delayed {
            messages.cancel_all_including_delayed(topic)
        } else {
            messages.cancel_all(topic)
        }
    };
    match bulk::run(&verb, &args.how, cancel).await {
        Err(Failure::Nothing(why)) if !args.include_delayed => {
            Err(Failure::Nothing(format!("{why}; {SPARED}")))
        }
        outcome => outcome,
    }
}

pub(crate) async fn reschedule(database: &Database, args: Reschedule) -> Result<(), Failure> {
    let messages = || database.outbox.messages(&database.handle);
    if let Some(topic) = args.topic.as_deref().filter(|_| args.all) {
        const VERB: Verb = Verb {
            does: "retry",
            done: "made due",
            next: None,
        };
        return match bulk::run(&VERB, &args.how, || messages().retry_all(topic)).await {
            Err(Failure::Nothing(why)) => Err(Failure::Nothing(format!(
                "{why}; only messages that have failed and are in backoff are retried"
            ))),
            outcome => outcome,
        };
    }
    // An ordered message cannot be moved, but its backoff can be ended. A role that may not read histories can still reschedule.
    if args.now
        && let Some(id) = args.id
        && let Ok(stories) = messages().get(&[id]).await
        && stories
            .iter()
            .any(|story| story.is_ordered && story.allows(MessageAction::RunNow))
        && messages().run_now(id).await?
    {
        return print(RESCHEDULED);
    }
    let message = named(args.id, args.topic, args.dedup_key);
    let delay = args.r#in.unwrap_or_default();
    let outcome =
        in_transaction!(database, tx => database.outbox.reschedule(message, delay, &mut tx));
    let why = match outcome {
        Rescheduling::Rescheduled => return print(RESCHEDULED),
        Rescheduling::Running => RUNNING,
        Rescheduling::Delivered => DELIVERED,
        Rescheduling::Dead => "the message is a dead letter; use `outbox dead redrive` to retry it",
        _ => return Err(gone()),
    };
    Err(Failure::Nothing(with_options(why)))
}

const RESCHEDULED: &str = "the message is rescheduled";
const RUNNING: &str = "too late: a relay has claimed the message or one of its copies, and a handler may be running or has finished";
const DELIVERED: &str = "too late: the message was delivered";

fn gone() -> Failure {
    Failure::Nothing(format!("there is no such message: {}", super::story::GONE))
}

fn named(id: Option<Uuid>, topic: Option<String>, key: Option<String>) -> MessageRef {
    match id {
        Some(id) => id.into(),
        None => {
            // Clap requires either an id, or both a topic and a dedup key.
            MessageRef::dedup_key_of(topic.unwrap_or_default(), key.unwrap_or_default())
        }
    }
}
