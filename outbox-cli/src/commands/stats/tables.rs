//! The output of `outbox stats` for people. No line is wider than 100 columns.

use outbox::{LiveRelay, Stats};

use super::causes::{hints, problems};
use crate::show::{WIDTH, age, ago, cut, fitted_table, wrapped};

/// The number of topics that are listed for each relay.
const FEW: usize = 5;

pub(super) fn text(stats: &Stats) -> String {
    let gaps = gaps(stats);
    let is_paused = stats.all_paused.is_some() || !stats.paused.is_empty();
    if stats.routes.is_empty() && stats.relays.is_empty() && !is_paused && gaps.is_empty() {
        return "the outbox is empty, and no relay was seen in the last 30 s\n".to_owned();
    }
    let mut sections = vec![
        counts(stats),
        postponed(stats),
        rates(stats),
        table(&["TOPIC", "PROBLEM"], problems(stats)),
        gaps,
        relays(stats),
        pauses(stats),
        hints(stats).iter().map(|text| hint(text)).collect(),
    ];
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

/// A table without rows is left out.
fn table(header: &[&str], rows: Vec<Vec<String>>) -> String {
    match rows.is_empty() {
        true => String::new(),
        false => fitted_table(header, rows),
    }
}

fn counts(stats: &Stats) -> String {
    let count = |count| counted(count, stats.limit);
    let header = [
        "TOPIC", "VERSION", "DUE", "DELAYED", "RUNNING", "KEPT", "DEAD", "OLDEST", "FAILING",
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
        ]
    });
    table(&header, rows.collect())
}

fn postponed(stats: &Stats) -> String {
    let rows = stats.routes.iter().filter_map(|route| {
        Some(vec![
            route.topic.clone(),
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
    let mut rows = Vec::new();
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
            rows.extend(value.map(|value| vec![format!("  {label}: {value}")]));
        }
    }
    table(&["RELAY", "UPTIME", "LAST SEEN", "TOPICS"], rows)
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
    let paused = all.chain(stats.paused.iter().map(|paused| (&*paused.topic, paused)));
    let rows = paused.map(|(what, paused)| {
        let reason = cut(paused.reason.as_deref().unwrap_or_default(), 300);
        vec![what.to_owned(), ago(paused.paused_at), reason]
    });
    table(&["PAUSED", "FOR", "REASON"], rows.collect())
}

/// In a long hint, the command gets a line of its own, so that it can be copied.
fn hint(text: &str) -> String {
    // A quoted topic can contain any text, which must not look like the start of a command.
    match text
        .rfind(" outbox ")
        .filter(|_| text.len() > WIDTH.into() && !text.ends_with('\''))
    {
        Some(at) => wrapped(&text[..at]) + &wrapped(&format!(" {}", &text[at..])),
        None => wrapped(text),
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
