//! Why messages are not being delivered, and what to do about it.

use std::collections::BTreeSet;

use outbox::operator::{Paused, Problem, RouteStats, Stats, TopicStatus};

use crate::{
    commands::topics::{includes, paused_subscribers},
    show::{age, ago, counted, cut, handler, short, time, word},
};

/// Returns a row for each problem: the topic, and a description. A cause comes before its consequences.
pub(super) fn problems(stats: &Stats) -> Vec<Vec<String>> {
    let mut topics = stats.handlers();
    topics.sort_by_key(|topic| topic.name);
    let mut rows = Vec::new();
    for topic in &topics {
        let mut problems = topic.problems();
        problems
            .sort_by_key(|problem| !matches!(problem, Problem::SourceFailing | Problem::Paused));
        for problem in problems {
            rows.extend(describe(topic, problem));
        }
    }
    // The subscribers of a topic share its sources.
    let mut seen = BTreeSet::new();
    rows.retain(|row| seen.insert(row.clone()));
    rows
}

/// Returns the rows of one problem.
fn describe(topic: &TopicStatus<'_>, problem: Problem) -> Vec<Vec<String>> {
    let row = |note: String| vec![vec![topic.name.to_owned(), note]];
    match problem {
        Problem::SourceFailing => {
            let rows = topic.failing_sources.iter().map(|source| {
                let error = source.error.as_deref().unwrap_or_default();
                vec![
                    source.topic.clone(),
                    format!("source {} is failing: {error}", source.name),
                ]
            });
            rows.collect()
        }
        Problem::Paused => match topic.paused.and_then(|pause| pause.reason.as_deref()) {
            Some(reason) => row(format!("paused: {}", short(reason))),
            None => row("paused".to_owned()),
        },
        Problem::Unrouted => by_version(topic, |route| {
            route
                .unrouted
                .then(|| "unrouted: no live relay serves it".to_owned())
        }),
        Problem::Unavailable => topic.unavailable.map_or_else(Vec::new, |outage| {
            let why = cut(&outage.why, 300);
            row(match (outage.until, &outage.handler) {
                (Some(until), Some(handler)) => format!(
                    "unavailable until {}, reported by {handler}: {why}",
                    time(until)
                ),
                _ => format!("unavailable for {}: {why}", ago(outage.since)),
            })
        }),
        Problem::Blocked => by_version(topic, |route| {
            let keys = counted(route.blocked_keys, "key");
            let cause = match route.postponed {
                0 => "failed",
                _ => "failed or postponed",
            };
            (route.blocked_keys > 0).then(|| format!("{keys} blocked by a {cause} message"))
        }),
        Problem::Failing => by_version(topic, |route| {
            let since = route.failing_since.map(ago).unwrap_or_default();
            let error = route.last_error.as_deref().map(short).unwrap_or_default();
            (route.failing > 0).then(|| format!("failing for {since}: {error}"))
        }),
        Problem::Slow => row(format!(
            "slow: a call of its handler or sink takes {:.1?}",
            topic.activity.map(|it| it.call_time).unwrap_or_default()
        )),
        Problem::RateLimited => {
            row("limited: its handler or sink runs at its rate limit".to_owned())
        }
        Problem::Late => row(format!(
            "late: the oldest message has been due for {}",
            age(topic.oldest_ready.unwrap_or_default())
        )),
        // Dead letters have a column and a hint of their own.
        Problem::Dead => Vec::new(),
        other => row(format!("{other:?}")),
    }
}

/// Returns a row for each version that has a note.
fn by_version(
    topic: &TopicStatus<'_>,
    note: fn(&RouteStats) -> Option<String>,
) -> Vec<Vec<String>> {
    let rows = topic.versions.iter().filter_map(|&route| {
        // A relay may serve another version than the only one that is stored.
        let is_plain = topic
            .versions
            .iter()
            .all(|other| other.version == route.version)
            && !(route.unrouted && route.version > 1);
        let name = match is_plain {
            true => topic.name.to_owned(),
            false => format!("{} v{}", topic.name, route.version),
        };
        Some(vec![name, note(route)?])
    });
    rows.collect()
}

/// A sentence, and the arguments of the command that ends it, if there is one.
pub(super) type Hint = (String, Option<String>);

/// Suggests what to do about each stuck topic.
pub(super) fn hints(stats: &Stats) -> Vec<Hint> {
    // Each topic as people know it, and as an argument.
    let topics = |stuck: fn(&RouteStats) -> bool| {
        let routes = stats.routes.iter().filter(move |route| stuck(route));
        let mut topics: Vec<_> = routes
            .map(|route| (word(handler(&route.topic)), word(&route.topic)))
            .collect();
        topics.dedup();
        topics
    };
    let mut hints = Vec::new();
    let mut suggest = |text: String, arguments: Option<String>| hints.push((text, arguments));
    for route in stats.routes.iter().filter(|route| !route.paused) {
        let name = word(handler(&route.topic));
        for (kind, id) in [
            ("failing", route.last_failed),
            ("postponed", route.last_postponed),
        ] {
            if let Some(id) = id {
                suggest(
                    format!("to inspect a {kind} message of {name}:"),
                    Some(format!("show {id}")),
                );
            }
        }
    }
    for (name, topic) in topics(|route| route.dead > 0) {
        suggest(
            format!("to see why messages of {name} were dead-lettered:"),
            Some(format!("dead reasons --topic {topic}")),
        );
    }
    // Show the reason for a pause before the command that ends it.
    let why = |paused: &Paused| match &paused.reason {
        Some(reason) => short(reason),
        None => "no reason given".to_owned(),
    };
    if let Some(paused) = &stats.all_paused {
        suggest(
            format!("all topics are paused ({}); to resume, run", why(paused)),
            Some("resume --all".to_owned()),
        );
    }
    for paused in &stats.paused {
        let mut routes = stats.routes.iter();
        if routes.any(|route| includes(&paused.topic, &route.topic) && route.pending() > 0) {
            let name = word(handler(&paused.topic));
            let topic = word(&paused.topic);
            let others = paused_subscribers(stats, &paused.topic).map(|it| word(&it.topic));
            let text = match others.collect::<Vec<_>>().join(", ").as_str() {
                "" => format!("{name} is paused ({}); to resume, run", why(paused)),
                others => format!(
                    "{name} is paused ({}); to resume one subscriber, name it as {}@NAME; this also ends the separate pause of {others}:",
                    why(paused),
                    paused.topic
                ),
            };
            suggest(text, Some(format!("resume {topic}")));
        }
    }
    for (name, topic) in topics(|route| route.blocked_keys > 0) {
        suggest(
            format!("to see the blocked keys of {name}:"),
            Some(format!("keys {topic}")),
        );
    }
    for (name, topic) in topics(|route| {
        route
            .unavailable
            .as_ref()
            .is_some_and(|lacks| lacks.until.is_some())
    }) {
        suggest(
            format!("{name} resumes automatically at the time shown; to resume it now:"),
            Some(format!("resume {topic}")),
        );
    }
    for (name, _) in topics(|route| {
        route
            .unavailable
            .as_ref()
            .is_some_and(|lacks| lacks.until.is_none())
    }) {
        suggest(
            format!(
                "{name} is retried without using up attempts; if the error names a setting or a password, fix that"
            ),
            None,
        );
    }
    for (name, _) in topics(|route| route.unrouted && !route.topic.contains('@')) {
        suggest(
            format!(
                "to deliver the messages of {name}, start a relay that handles or forwards them"
            ),
            None,
        );
    }
    for (name, topic) in topics(|route| route.unrouted && route.topic.contains('@')) {
        suggest(
            format!(
                "no running relay reads the copies for {name}; if its service is only stopped, start it"
            ),
            None,
        );
        suggest(
            "if you removed that handler, this deletes its copies, and it gets no new ones; if you renamed it, add --to NAME:".to_owned(),
            Some(format!("unsubscribe {topic}")),
        );
    }
    hints
}
