//! Why messages are not being delivered, and what to do about it.

use std::collections::BTreeSet;

use outbox::{Paused, RouteStats, Stats, operator::Bottleneck};

use crate::show::{ago, short, time, word};

/// Returns a row for each problem: the topic, and a description. A cause comes before its consequences.
pub(super) fn problems(stats: &Stats) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for relay in &stats.relays {
        for source in &relay.endpoints {
            if let Some(error) = &source.error {
                rows.push(vec![
                    source.topic.clone(),
                    format!("source {} is failing: {error}", source.name),
                ]);
            }
        }
    }
    for versions in stats.routes.chunk_by(|a, b| a.topic == b.topic) {
        for route in versions {
            let name = match versions.len() {
                1 => route.topic.clone(),
                _ => format!("{} v{}", route.topic, route.version),
            };
            rows.extend(
                notes(route, stats)
                    .into_iter()
                    .map(|note| vec![name.clone(), note]),
            );
        }
    }
    let mut seen = BTreeSet::new();
    rows.retain(|row| seen.insert(row.clone()));
    rows
}

fn notes(route: &RouteStats, stats: &Stats) -> Vec<String> {
    let mut notes = Vec::new();
    if route.paused {
        let pause = stats.paused.iter().find(|pause| pause.topic == route.topic);
        let pause = pause.or(stats.all_paused.as_ref());
        notes.push(match pause.and_then(|pause| pause.reason.as_deref()) {
            Some(reason) => format!("paused: {}", short(reason)),
            None => "paused".to_owned(),
        });
    }
    if route.unrouted {
        notes.push("unrouted: no live relay serves it".to_owned());
    }
    if let Some(lacks) = &route.unavailable {
        let why = crate::show::cut(&lacks.why, 300);
        notes.push(match (lacks.until, &lacks.handler) {
            (Some(until), Some(handler)) => {
                format!(
                    "unavailable until {}, reported by {handler}: {why}",
                    time(until)
                )
            }
            _ => format!("unavailable for {}: {why}", ago(lacks.since)),
        });
    }
    if route.held_up > 0 {
        let keys = crate::show::counted(route.held_up, "key");
        notes.push(format!("{keys} blocked by a failed message"));
    }
    if route.failing > 0 {
        let since = route.failing_since.map(ago).unwrap_or_default();
        let error = route.last_error.as_deref().map(short).unwrap_or_default();
        notes.push(format!("failing for {since}: {error}"));
    }
    if let Some(activity) = stats.activity_of(&route.topic) {
        match activity.bottleneck {
            Some(Bottleneck::SlowCalls) => notes.push(format!(
                "slow: a call of its handler or sink takes {:.1?}",
                activity.call_time
            )),
            Some(Bottleneck::RateLimit) => {
                notes.push("limited: its handler or sink runs at its rate limit".to_owned())
            }
            _ => {}
        }
    }
    notes
}

/// Suggests what to do about each stuck topic.
pub(super) fn hints(stats: &Stats) -> Vec<String> {
    let topics = |stuck: fn(&RouteStats) -> bool| {
        let routes = stats.routes.iter().filter(move |route| stuck(route));
        let mut topics: Vec<_> = routes.map(|route| word(&route.topic)).collect();
        topics.dedup();
        topics
    };
    let mut hints = Vec::new();
    for route in stats.routes.iter().filter(|route| !route.paused) {
        if let Some(id) = route.last_failed {
            let topic = word(&route.topic);
            hints.push(format!(
                "to inspect a failing message of {topic}: outbox show {id}"
            ));
        }
    }
    for topic in topics(|route| route.dead > 0) {
        hints.push(format!(
            "to see why messages of {topic} were dead-lettered: outbox dead reasons --topic {topic}"
        ));
    }
    // Show the reason for a pause before the command that ends it.
    let why = |paused: &Paused| match &paused.reason {
        Some(reason) => short(reason),
        None => "no reason given".to_owned(),
    };
    if let Some(paused) = &stats.all_paused {
        hints.push(format!(
            "all topics are paused ({}); to resume, run outbox resume --all",
            why(paused)
        ));
    }
    for paused in &stats.paused {
        let mut routes = stats.routes.iter();
        if routes.any(|route| route.topic == paused.topic && route.pending() > 0) {
            let topic = word(&paused.topic);
            hints.push(format!(
                "{topic} is paused ({}); to resume, run outbox resume {topic}",
                why(paused)
            ));
        }
    }
    for topic in topics(|route| route.held_up > 0) {
        hints.push(format!(
            "to see the blocked keys of {topic}: outbox keys {topic}"
        ));
    }
    let waits = |route: &RouteStats| {
        route
            .unavailable
            .as_ref()
            .is_some_and(|lacks| lacks.until.is_some())
    };
    for topic in topics(waits) {
        hints.push(format!(
            "{topic} resumes automatically at the time shown; to resume it now: outbox resume {topic}"
        ));
    }
    for topic in topics(|route| {
        route
            .unavailable
            .as_ref()
            .is_some_and(|lacks| lacks.until.is_none())
    }) {
        hints.push(format!(
            "{topic} is retried without using up attempts; if the error names a setting or a password, fix that"
        ));
    }
    for topic in topics(|route| route.unrouted) {
        hints.push(format!(
            "to deliver the messages of {topic}, start a relay that handles or forwards them"
        ));
    }
    hints
}
