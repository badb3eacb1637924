//! The output of a dry run.

use std::collections::BTreeSet;

use outbox::{
    operator::{RouteStats, Stats},
    source::UNROUTED,
};

use crate::{
    failure::Failure,
    relay::{
        config::Config,
        patterns::{Found, split_queue},
        plan::{Plan, Scan},
    },
    show::{print, table},
};

/// Prints the destinations of each topic that appears in the table or the configuration, and then the sources and the schedules.
pub(super) fn print_tables(config: &Config, scan: &Scan, plan: &Plan<'_>) -> Result<(), Failure> {
    let mut rows = forwarded(&scan.stats, plan);
    for route in &scan.stats.routes {
        if let Some(why) = why_left(&route.topic, config, scan, plan) {
            rows.push(row(
                &route.topic,
                route.version,
                route.pending(),
                format!("none: {why}"),
            ));
        }
    }
    print(&table(
        &["TOPIC", "VERSION", "WAITING", "DESTINATION"],
        rows,
    ))?;
    if !config.sources.is_empty() {
        print(&format!("\n{}", config.sources.table()))?;
    }
    if !config.schedules.rows.is_empty() {
        let rows = config.schedules.rows.clone();
        print(&format!(
            "\n{}",
            table(&["SCHEDULED", "CRON", "ZONE"], rows)
        ))?;
    }
    Ok(())
}

fn row(queue: &str, version: u32, waiting: u64, to: String) -> Vec<String> {
    vec![
        queue.to_owned(),
        version.to_string(),
        waiting.to_string(),
        to,
    ]
}

fn forwarded(stats: &Stats, plan: &Plan<'_>) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for (topic, forward) in &plan.forwards {
        let order = if forward.is_ordered { ", in order" } else { "" };
        for output in &forward.line.outputs {
            if plan
                .left_of(topic)
                .any(|taken| taken.subscriber == output.name())
            {
                continue;
            }
            let copies = format!("{topic}@{}", output.name());
            for &version in &forward.versions {
                let routes = stats.routes.iter().filter(|route| route.version == version);
                let routes = routes.filter(|route| [topic, &copies].contains(&&route.topic));
                let waiting = routes.map(RouteStats::pending).sum();
                rows.push(row(
                    copies.trim_end_matches('@'),
                    version,
                    waiting,
                    format!("{}{order}", output.to),
                ));
            }
        }
    }
    rows
}

/// Explains why a queue is not forwarded. Returns `None` if it is.
fn why_left(queue: &str, config: &Config, scan: &Scan, plan: &Plan<'_>) -> Option<String> {
    let (topic, subscriber) = split_queue(queue);
    let is_forwarded = plan.forwards.contains_key(topic);
    if let Some(taken) = plan
        .left_of(topic)
        .find(|taken| !is_forwarded || *queue == format!("{topic}@{}", taken.subscriber))
    {
        return Some(format!("the service {:?} delivers it", taken.service));
    }
    if let Some(forward) = plan.forwards.get(topic) {
        let is_served = queue == topic || forward.line.serves(subscriber);
        return (!is_served).then(|| "the file has no such subscriber".to_owned());
    }
    let why = match config.patterns.of(topic) {
        _ if topic == UNROUTED => "records of topics that their source does not list",
        _ if scan.received.contains(topic) => "`*` does not match a received topic",
        Found::Stays => "set to false in [forward]",
        _ => "no entry in [forward] matches",
    };
    Some(why.to_owned())
}

/// Describes the entries that match no known topic, and the destinations that no entry uses. Either may be misspelt, or just new.
pub(super) fn unused(config: &Config, stats: &Stats) -> Vec<String> {
    let served = stats.relays.iter().flat_map(|relay| &relay.routes);
    let known = stats
        .routes
        .iter()
        .map(|route| &route.topic)
        .chain(served.map(|(queue, _)| queue))
        .chain(config.sources.topics())
        .chain(&config.schedules.topics);
    let known: BTreeSet<_> = known.map(|queue| split_queue(queue).0).collect();
    let matches = |pattern: &str| match pattern.strip_suffix('*') {
        Some(prefix) => known.iter().any(|topic| topic.starts_with(prefix)),
        None => known.contains(pattern),
    };
    let mut entries = Vec::from_iter(config.lines.iter().filter(|(pattern, _)| !matches(pattern)));
    entries.sort_by_key(|(_, line)| **line);
    let entries = entries.into_iter().map(|(pattern, line)| {
        format!("line {line}: {pattern:?} matches no topic that has messages or a relay; check its spelling")
    });
    let outputs = config.patterns.targets().flat_map(|target| &target.outputs);
    let used: BTreeSet<_> = outputs.map(|output| output.to.to_string()).collect();
    let idle = config
        .destinations
        .keys()
        .filter(|name| !used.contains(*name));
    entries
        .chain(idle.map(|name| format!("no entry in [forward] uses [{name}]")))
        .collect()
}
