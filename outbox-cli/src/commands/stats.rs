//! `outbox stats`.

mod prometheus;

use std::{
    io::{self, IsTerminal as _},
    time::Duration,
};

use outbox::{Paused, RouteStats, Stats};
use serde_json::json;

use crate::{
    args,
    database::{Database, each},
    failure::Failure,
    show::{age, ago, print, print_json, safe, short, table, time, word},
};

pub(crate) async fn stats(database: &Database, args: &args::Stats) -> Result<(), Failure> {
    loop {
        let query = each!(database, pool => database.outbox.stats(pool));
        let query = if args.exact { query.exact() } else { query };
        let stats = query.await?;
        if args.prometheus {
            return print(&prometheus::text(&stats));
        }
        if args.watch.is_some() && !args.json && io::stdout().is_terminal() {
            // Clears the terminal.
            print("\u{1b}[2J\u{1b}[H")?;
        }
        if args.json {
            print_json(&as_json(&stats))?;
        } else {
            print(&for_people(&stats))?;
        }
        let Some(seconds) = args.watch else {
            return Ok(());
        };
        tokio::time::sleep(Duration::from_secs(seconds)).await;
    }
}

fn for_people(stats: &Stats) -> String {
    let is_paused = stats.all_paused.is_some() || !stats.paused.is_empty();
    if stats.routes.is_empty() && stats.relays.is_empty() && !is_paused {
        return "the outbox is empty, and no relay was seen in the last 30 s\n".to_owned();
    }
    let count = |count| counted(count, stats.limit);
    let mut text = String::new();
    if !stats.routes.is_empty() {
        let header = [
            "TOPIC",
            "VERSION",
            "DUE",
            "SCHEDULED",
            "PROCESSING",
            "DELIVERED",
            "DEAD",
            "OLDEST DUE",
            "FAILING",
            "",
        ];
        let rows = stats.routes.iter().map(|route| {
            vec![
                route.topic.clone(),
                route.version.to_string(),
                count(route.due),
                count(route.delayed),
                count(route.processing),
                count(route.delivered),
                count(route.dead),
                route.oldest_due.map_or_else(|| "-".to_owned(), age),
                count(route.failing),
                notes(route, stats),
            ]
        });
        text.push_str(&table(&header, rows));
        text.push('\n');
    }
    if stats.relays.is_empty() {
        text.push_str("no relay was seen in the last 30 s\n");
    } else {
        let rows = stats.relays.iter().map(|relay| {
            let mut topics: Vec<_> = relay.routes.iter().map(|(topic, _)| &**topic).collect();
            topics.dedup();
            vec![
                relay.id.to_string(),
                ago(relay.started_at),
                age(relay.seen),
                topics.join(" "),
            ]
        });
        text.push_str(&table(&["RELAY", "UPTIME", "LAST SEEN", "TOPICS"], rows));
    }
    let mut paused: Vec<_> = stats
        .all_paused
        .iter()
        .map(|all| ("all topics", all))
        .collect();
    paused.extend(stats.paused.iter().map(|paused| (&*paused.topic, paused)));
    if !paused.is_empty() {
        let rows = paused.iter().map(|(what, paused)| {
            let reason = paused.reason.clone().unwrap_or_default();
            vec![(*what).to_owned(), ago(paused.paused_at), reason]
        });
        text.push('\n');
        text.push_str(&table(&["PAUSED", "FOR", "REASON"], rows));
    }
    for (n, hint) in hints(stats).iter().enumerate() {
        if n == 0 {
            text.push('\n');
        }
        text.push_str(&format!("{}\n", safe(hint)));
    }
    text
}

/// Suggests what to do about each stuck topic.
fn hints(stats: &Stats) -> Vec<String> {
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
            "{topic} resumes automatically when its dependency is available again; the outage does not use up attempts"
        ));
    }
    for topic in topics(|route| route.unrouted) {
        hints.push(format!(
            "to deliver the messages of {topic}, start a relay that handles or forwards them"
        ));
    }
    hints
}

/// Formats a count, with a `+` if counting stopped at the limit.
fn counted(count: u64, limit: Option<u64>) -> String {
    match limit {
        Some(limit) if count >= limit => format!("{limit}+"),
        _ => count.to_string(),
    }
}

fn notes(route: &RouteStats, stats: &Stats) -> String {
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
        let why = short(&lacks.why);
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
    if route.failing > 0 {
        let since = route.failing_since.map(ago).unwrap_or_default();
        let error = route.last_error.as_deref().map(short).unwrap_or_default();
        notes.push(format!("failing for {since}: {error}"));
    }
    if route.held_up > 0 {
        let keys = crate::show::counted(route.held_up, "key");
        notes.push(format!("{keys} blocked by a failed message"));
    }
    notes.join("; ")
}

fn as_json(stats: &Stats) -> serde_json::Value {
    let routes = stats.routes.iter().map(|route| {
        json!({
            "topic": route.topic,
            "version": route.version,
            "due": route.due,
            "scheduled": route.scheduled,
            "processing": route.processing,
            "delivered": route.delivered,
            "dead": route.dead,
            "held_up_keys": route.held_up,
            "failing": route.failing,
            "failing_since": route.failing_since.map(time),
            "last_error": route.last_error,
            "last_failed": route.last_failed,
            "unavailable": route.unavailable.as_ref().map(|lacks| &lacks.why),
            "oldest_due_seconds": route.oldest_due.map(|age| age.as_secs_f64()),
            "unrouted": route.unrouted,
            "paused": route.paused,
        })
    });
    let relays = stats.relays.iter().map(|relay| {
        let routes = relay.routes.iter();
        let routes: Vec<_> = routes
            .map(|(topic, version)| json!({"topic": topic, "version": version}))
            .collect();
        json!({
            "id": relay.id,
            "started_at": time(relay.started_at),
            "seen_seconds_ago": relay.seen.as_secs_f64(),
            "routes": routes,
        })
    });
    let pause = |paused: &Paused| {
        json!({
            "topic": paused.topic,
            "reason": paused.reason,
            "paused_at": time(paused.paused_at),
        })
    };
    let paused = stats.paused.iter().map(pause);
    json!({
        "routes": routes.collect::<Vec<_>>(),
        "relays": relays.collect::<Vec<_>>(),
        "paused": paused.collect::<Vec<_>>(),
        "all_paused": stats.all_paused.as_ref().map(pause),
        "environment": stats.environment,
        "counted_up_to": stats.limit,
    })
}

#[cfg(test)]
mod tests {
    use super::counted;

    #[test]
    fn a_count_at_the_limit_says_that_there_may_be_more() {
        assert_eq!(counted(99_999, Some(100_000)), "99999");
        assert_eq!(counted(100_000, Some(100_000)), "100000+");
        assert_eq!(counted(1_234_567, None), "1234567");
    }
}
