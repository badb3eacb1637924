//! `outbox subscribers`, `outbox unsubscribe` and `outbox replay`.

use std::time::SystemTime;

use outbox::operator::{RouteStats, ServiceRole, Stats, Subscriber};
use serde_json::json;

use super::topics;
use crate::{
    args::{Replay, Subscribers, Unsubscribe},
    bulk::{self, Verb},
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{messages, print, table, tell, word},
};

async fn listed(database: &Database) -> Result<Vec<Subscriber>, Failure> {
    Ok(database.outbox.subscribers(&database.handle).await?)
}

/// The number of pending messages of this subscriber.
fn waiting(stats: &Stats, place: &str) -> u64 {
    let routes = stats.routes.iter().filter(|route| route.topic == place);
    routes.map(RouteStats::pending).sum()
}

/// Whether a live relay has this subscriber's handler.
fn is_served(stats: &Stats, place: &str) -> bool {
    let mut routes = stats.relays.iter().flat_map(|relay| &relay.routes);
    routes.any(|(topic, _)| topic == place)
}

pub(crate) async fn subscribers(database: &Database, args: &Subscribers) -> Result<(), Failure> {
    let subscribers = listed(database).await?;
    let stats = topics::stats(database).await?;
    if args.json {
        let subscribers = subscribers.iter().map(|subscriber| {
            json!({
                "topic": subscriber.topic,
                "name": subscriber.name,
                "place": subscriber.place,
                "waiting": waiting(&stats, &subscriber.place),
                "served": is_served(&stats, &subscriber.place),
            })
        });
        let subscribers: Vec<_> = subscribers.collect();
        return print(&format!("{:#}", json!(subscribers)));
    }
    if subscribers.is_empty() {
        return print("no topic has several subscribers");
    }
    let rows = subscribers.iter().map(|subscriber| {
        vec![
            subscriber.place.clone(),
            waiting(&stats, &subscriber.place).to_string(),
            if is_served(&stats, &subscriber.place) {
                "yes"
            } else {
                "no"
            }
            .to_owned(),
        ]
    });
    print(&table(&["SUBSCRIBER", "WAITING", "SERVED"], rows))
}

/// Whether `wanted` names this queue, exactly or as in `orders.*@mailer`.
fn names(wanted: &str, queue: &str) -> bool {
    match (wanted.split_once("*@"), queue.split_once('@')) {
        (Some((prefix, name)), Some((topic, subscriber))) => {
            topic.starts_with(prefix) && name == subscriber
        }
        _ => wanted == queue,
    }
}

/// Whether a subscriber that is not listed still has messages or a service. That is so for an unnamed handler that is alone on its topic,
/// and after an interrupted unsubscribe.
async fn has_left(database: &Database, args: &Unsubscribe) -> Result<bool, Failure> {
    let place = if args.all {
        format!("{}@", args.subscriber)
    } else {
        args.subscriber.clone()
    };
    let services = database.outbox.services(&database.handle).await?;
    let mut entries = services
        .iter()
        .filter(|entry| entry.role == ServiceRole::Deliver);
    if !args.all && entries.any(|entry| names(&place, &entry.queue())) {
        return Ok(true);
    }
    let stats = topics::stats(database).await?;
    let mut routes = stats.routes.iter().filter(|route| route.topic == place);
    Ok(place.contains('@') && routes.any(|route| args.to.is_some() || route.pending() > 0))
}

pub(crate) async fn unsubscribe(database: &Database, args: &Unsubscribe) -> Result<(), Failure> {
    let subscribers = listed(database).await?;
    let of_topic = |subscriber: &&Subscriber| {
        if args.all {
            subscriber.topic == args.subscriber
        } else {
            names(&args.subscriber, &subscriber.place)
        }
    };
    let subscriber = word(&args.subscriber);
    if !subscribers.iter().any(|listed| of_topic(&listed)) && !has_left(database, args).await? {
        return Err(Failure::Nothing(format!(
            "no subscription matches {subscriber}; `{OUTBOX} subscribers` lists the subscriptions"
        )));
    }
    let verb = match (args.all, &args.to) {
        (true, _) => Verb {
            does: "return",
            done: "returned to the topic",
            next: None,
        },
        (false, Some(_)) => Verb {
            does: "transfer",
            done: "transferred",
            next: None,
        },
        (false, None) => Verb {
            does: "delete",
            done: "deleted",
            next: None,
        },
    };
    let outbox = &database.outbox;
    let bulk = || match (args.all, &args.to) {
        (true, _) => outbox.unsubscribe_all(&database.handle, &args.subscriber),
        (false, Some(to)) => outbox.transfer(&database.handle, &args.subscriber, to),
        (false, None) => outbox.unsubscribe(&database.handle, &args.subscriber),
    };
    let count = bulk().dry_run(true).await?;
    let misses_messages = !args.all && args.to.is_none();
    if misses_messages && (args.dry_run || (!args.yes && bulk::has_terminal())) {
        tell(&format!(
            "this ends the subscription: {subscriber} never gets the messages that are published until its relay starts again"
        ));
    }
    if args.dry_run {
        return print(&format!("{} would be {}", messages(count), verb.done));
    }
    if count > 0 && !args.all {
        // The subscription ends for all of its messages, so the count cannot limit the change.
        let change = format!(
            "{} {}, and any that arrive in the meantime",
            verb.does,
            messages(count)
        );
        bulk::confirm_that(&change, args.yes)?;
    } else if misses_messages && !args.yes && bulk::has_terminal() {
        // A script has never needed --yes for a subscriber without messages.
        bulk::answer("end the subscription")?;
    }
    let changed = bulk().await?;
    print(&format!(
        "the subscription of {subscriber} has ended; {} {}",
        messages(changed),
        verb.done
    ))?;
    // The subscription has ended, so a later error must not fail the command.
    let Ok(stats) = topics::stats(database).await else {
        return Ok(());
    };
    for left in subscribers.iter().filter(|listed| of_topic(listed)) {
        let waiting = waiting(&stats, &left.place);
        if waiting > 0 {
            tell(&format!(
                "{} still has {} pending, kept until it subscribes again",
                word(&left.place),
                messages(waiting)
            ));
        }
        if is_served(&stats, &left.place) {
            tell(&format!(
                "a live relay still serves {}, and will subscribe again when it restarts",
                word(&left.place)
            ));
        }
    }
    Ok(())
}

pub(crate) async fn replay(database: &Database, args: &Replay) -> Result<(), Failure> {
    const VERB: Verb = Verb {
        does: "replay",
        done: "replayed",
        next: None,
    };
    let subscriber = format!("{}@{}", args.topic, args.to);
    let since = SystemTime::now()
        .checked_sub(args.since)
        .unwrap_or(SystemTime::UNIX_EPOCH);
    bulk::run(&VERB, &args.how, || {
        database.outbox.replay(&database.handle, &subscriber, since)
    })
    .await
}
