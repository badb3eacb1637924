//! The output of `outbox stats` for people. Only a suggested command can be wider than 100 columns.

use std::collections::BTreeMap;

use outbox::operator::{LiveRelay, RouteStats, Stats};

use super::{
    causes,
    hints::{Hint, hints},
};
use crate::{
    hint::OUTBOX,
    show::{WIDTH, age, ago, cut, fitted_table, handler, safe, wrapped},
};

/// The number of topics that are listed for each relay.
const FEW: usize = 5;

pub(super) fn text(stats: &Stats) -> String {
    let gaps = gaps(stats);
    let is_paused = stats.all_paused.is_some() || !stats.paused.is_empty();
    if stats.routes.is_empty() && stats.relays.is_empty() && !is_paused && gaps.is_empty() {
        return "the outbox is empty, and no relay was seen in the last 30 s\n".to_owned();
    }
    let incidents = stats.incidents();
    let mut sections = vec![
        table(
            &["TOPIC", "PROBLEM"],
            incidents.iter().flat_map(causes::rows).collect(),
        ),
        gaps,
        hints(stats, &incidents).iter().map(hint).collect(),
        counts(stats),
        postponed(stats),
        rates(stats),
        relays(stats),
        pauses(stats),
    ];
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

/// A table without rows is left out.
fn table(header: &[&str], rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        String::new()
    } else {
        fitted_table(header, rows)
    }
}

fn counts(stats: &Stats) -> String {
    let mut handlers = BTreeMap::<_, Vec<_>>::new();
    for route in &stats.routes {
        handlers
            .entry((handler(&route.topic), route.version))
            .or_default()
            .push(route);
    }
    let header = [
        "TOPIC", "VERSION", "DUE", "DELAYED", "RUNNING", "KEPT", "DEAD", "OLDEST", "FAILING",
    ];
    let rows = handlers.into_iter().map(|((name, version), routes)| {
        let count =
            |of: fn(&RouteStats) -> u64| counted(routes.iter().copied().map(of).sum(), stats.limit);
        let oldest_due = routes.iter().filter_map(|route| route.oldest_due).max();
        vec![
            name.to_owned(),
            version.to_string(),
            count(|route| route.due),
            count(|route| route.delayed),
            count(|route| route.processing),
            count(|route| route.delivered),
            count(|route| route.dead),
            oldest_due.map_or_else(|| "-".to_owned(), age),
            count(|route| route.failing),
        ]
    });
    table(&header, rows.collect())
}

fn postponed(stats: &Stats) -> String {
    let rows = stats.routes.iter().filter_map(|route| {
        Some(vec![
            handler(&route.topic).to_owned(),
            route.version.to_string(),
            counted(route.postponed, stats.limit),
            format!("{} ago", age(route.oldest_postponed?)),
        ])
    });
    table(
        &["TOPIC", "VERSION", "POSTPONED", "OLDEST PUBLISHED"],
        rows.collect(),
    )
}

fn rates(stats: &Stats) -> String {
    let rate = |per_hour: u64| match per_hour {
        0 => "0".to_owned(),
        1..3_600 => format!("{:.0}/min", per_hour as f64 / 60.0),
        _ => format!("{:.1}/s", per_hour as f64 / 3_600.0),
    };
    let rows = stats.activity.iter().map(|(topic, activity)| {
        vec![
            topic.clone(),
            rate(activity.delivered_per_hour),
            rate(activity.failed_per_hour),
            format!("{:.1?}", activity.call_time),
        ]
    });
    table(
        &["TOPIC", "DELIVERIES", "FAILURES", "CALL TIME"],
        rows.collect(),
    )
}

fn gaps(stats: &Stats) -> String {
    let rows = stats.sources.iter().filter_map(|(name, source)| {
        let (gap, at) = source.recent_gap()?;
        Some(vec![
            name.clone(),
            source.gaps.to_string(),
            source.lost.to_string(),
            format!("{} ago: {gap}", ago(at)),
        ])
    });
    table(&["SOURCE", "GAPS", "LOST", "LAST GAP"], rows.collect())
}

fn relays(stats: &Stats) -> String {
    if stats.relays.is_empty() {
        return "no relay was seen in the last 30 s\n".to_owned();
    }
    // The table would wrap a long value to its left edge. So it gets an empty row for each, which the value then replaces.
    let (mut rows, mut details) = (Vec::new(), Vec::new());
    for relay in &stats.relays {
        rows.push(vec![
            relay.id.to_string(),
            ago(relay.started_at),
            age(relay.seen),
            topics(relay),
        ]);
        for (label, value) in [
            ("name", relay.name()),
            ("host", relay.host.as_deref()),
            ("build", relay.build.as_deref()),
        ] {
            rows.extend(value.map(|_| vec![String::new()]));
            details.extend(value.map(|value| detail(label, value)));
        }
    }
    let mut details = details.into_iter();
    let line = |line: &str| match line {
        "" => details.next().unwrap_or_default(),
        line => format!("{line}\n"),
    };
    table(&["RELAY", "UPTIME", "LAST SEEN", "TOPICS"], rows)
        .lines()
        .map(line)
        .collect()
}

/// An indented line, which continues below the beginning of its value.
fn detail(label: &str, value: &str) -> String {
    let indent = label.len() + 4;
    let value = Vec::from_iter(safe(&cut(value, 2_000)).chars());
    let lines = value
        .chunks(usize::from(WIDTH) - indent)
        .map(String::from_iter);
    format!(
        "  {label}: {}\n",
        Vec::from_iter(lines).join(&format!("\n{:indent$}", ""))
    )
}

fn topics(relay: &LiveRelay) -> String {
    let mut topics: Vec<_> = relay
        .routes
        .iter()
        .map(|(topic, _)| topic.trim_end_matches('@'))
        .collect();
    topics.sort_unstable();
    topics.dedup();
    match topics.len().saturating_sub(FEW) {
        0 => topics.join(" "),
        more => format!("{} and {more} more", topics[..FEW].join(" ")),
    }
}

fn pauses(stats: &Stats) -> String {
    let all = stats.all_paused.iter().map(|all| ("all topics", all));
    let paused = all.chain(
        stats
            .paused
            .iter()
            .map(|paused| (handler(&paused.topic), paused)),
    );
    let rows = paused.map(|(what, paused)| {
        let reason = cut(paused.reason.as_deref().unwrap_or_default(), 300);
        vec![what.to_owned(), ago(paused.paused_at), reason]
    });
    table(&["PAUSED", "FOR", "REASON"], rows.collect())
}

/// In a long hint, the command gets a line of its own, so that it can be copied.
fn hint((text, arguments): &Hint) -> String {
    let Some(arguments) = arguments else {
        return wrapped(text);
    };
    let command = format!("{OUTBOX} {arguments}");
    if text.len() + command.len() < WIDTH.into() {
        format!("{} {command}\n", safe(text))
    } else {
        format!("{}  {command}\n", wrapped(text))
    }
}

/// Formats a count, with a `+` if counting stopped at the limit.
fn counted(count: u64, limit: Option<u64>) -> String {
    match limit {
        Some(limit) if count >= limit => format!("{limit}+"),
        _ => count.to_string(),
    }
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
