//! Looks up topics in the statistics, to help with a mistyped topic name.

use outbox::operator::{Paused, Stats};

use crate::{database::Database, failure::Failure, show::word};

pub(crate) async fn stats(database: &Database) -> Result<Stats, Failure> {
    Ok(database.outbox.stats(&database.handle).await?)
}

/// The relays and the pauses, without reading any message.
pub(super) async fn pauses(database: &Database) -> Result<Stats, Failure> {
    Ok(database.outbox.stats(&database.handle).up_to(0).await?)
}

/// Whether a topic has rows, or a live relay that serves it.
pub(super) async fn is_known(database: &Database, topic: &str) -> Result<bool, Failure> {
    let stats = database
        .outbox
        .stats(&database.handle)
        .topic(topic)
        .up_to(1)
        .await?;
    let served = stats.relays.iter().flat_map(|relay| &relay.routes);
    let served = served.map(|(topic, _)| topic);
    let mut known = stats.routes.iter().map(|route| &route.topic).chain(served);
    Ok(known.any(|known| includes(topic, known)))
}

/// Whether `name` is `topic`, or the topic to which the subscriber `topic` belongs.
pub(super) fn includes(name: &str, topic: &str) -> bool {
    topic == name
        || topic
            .split_once('@')
            .is_some_and(|(published, _)| published == name)
}

/// Returns the arguments of the `outbox resume` commands that let this topic or subscriber continue.
pub(super) fn pauses_of(stats: &Stats, topic: &str) -> Vec<String> {
    let all = stats.all_paused.iter().map(|_| "--all".to_owned());
    let by_name = stats
        .paused
        .iter()
        .find(|pause| includes(&pause.topic, topic));
    // Resuming the whole topic would also end the pauses that its subscribers have for other reasons.
    let narrowest = by_name.map(
        |pause| match paused_subscribers(stats, &pause.topic).next() {
            Some(_) => word(topic),
            None => word(&pause.topic),
        },
    );
    all.chain(narrowest).collect()
}

/// The pauses that subscribers of this topic have of their own. Resuming the topic ends them too.
pub(super) fn paused_subscribers<'s>(
    stats: &'s Stats,
    topic: &str,
) -> impl Iterator<Item = &'s Paused> {
    let pauses = stats.paused.iter();
    pauses.filter(move |pause| pause.topic != topic && includes(topic, &pause.topic))
}

/// Lists the topics that have dead letters, unless `topic` is one of them.
pub(super) async fn dead_but_not(
    database: &Database,
    topic: &str,
) -> Result<Option<String>, Failure> {
    let stats = database.outbox.stats(&database.handle).up_to(1).await?;
    let dead = stats.routes.iter().filter(|route| route.dead > 0);
    let mut dead: Vec<_> = dead.map(|route| &*route.topic).collect();
    // A topic appears once for each of its versions.
    dead.dedup();
    Ok((!dead.contains(&topic)).then(|| listed(dead)))
}

/// The paused topics.
pub(super) fn paused(stats: &Stats) -> String {
    listed(stats.paused.iter().map(|paused| &*paused.topic))
}

/// `a, b`, or `none`.
fn listed<'t>(topics: impl IntoIterator<Item = &'t str>) -> String {
    let topics: Vec<_> = topics.into_iter().map(word).collect();
    if topics.is_empty() {
        "none".to_owned()
    } else {
        topics.join(", ")
    }
}
