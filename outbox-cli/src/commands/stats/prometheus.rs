//! The statistics in Prometheus text format, under the same names as the library's gauges.

use std::{
    fmt::{Display, Write as _},
    time::UNIX_EPOCH,
};

use outbox::operator::{RouteStats, SourceStats, Stats};

use crate::show::steers;

pub(super) fn text(stats: &Stats) -> String {
    let mut page = Page::default();
    page.gauge("outbox_relays", "number of live relays");
    page.sample("outbox_relays", &[], stats.relays.len());
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
    page.gauge(
        "outbox_stats_timestamp_seconds",
        "Unix time at which these gauges were read",
    );
    page.sample("outbox_stats_timestamp_seconds", &[], now);

    page.gauge(
        "outbox_messages",
        "number of messages in the table, by state",
    );
    for route in &stats.routes {
        for (state, rows) in [
            ("pending", route.pending()),
            ("processing", route.processing),
            ("delivered", route.delivered),
            ("dead", route.dead),
        ] {
            page.sample(
                "outbox_messages",
                &[labels(route), vec![("state", state.to_owned())]].concat(),
                rows,
            );
        }
    }
    page.of_routes(
        stats,
        "outbox_oldest_due_seconds",
        "age of the oldest due message",
        |route| route.oldest_due.unwrap_or_default().as_secs_f64(),
    );
    page.of_routes(
        stats,
        "outbox_failing_messages",
        "number of failed messages waiting for a retry",
        |route| route.failing,
    );
    page.of_routes(
        stats,
        "outbox_oldest_failing_seconds",
        "how long the oldest failing message has been failing",
        |route| {
            let since = route.failing_since.and_then(|since| since.elapsed().ok());
            since.unwrap_or_default().as_secs_f64()
        },
    );
    page.of_routes(
        stats,
        "outbox_postponed_messages",
        "number of messages that their handler has postponed",
        |route| route.postponed,
    );
    page.of_routes(
        stats,
        "outbox_oldest_postponed_seconds",
        "time since the oldest postponed message was published",
        |route| route.oldest_postponed.unwrap_or_default().as_secs_f64(),
    );
    page.of_routes(
        stats,
        "outbox_outage_seconds",
        "how long the handler or sink has been unavailable",
        |route| {
            let since = route.unavailable.as_ref().map(|outage| outage.since);
            let age = since.and_then(|since| since.elapsed().ok());
            age.unwrap_or_default().as_secs_f64()
        },
    );
    page.of_routes(
        stats,
        "outbox_held_up_keys",
        "number of keys of ordered topics that are blocked by a failed message",
        |route| route.blocked_keys,
    );
    page.of_routes(
        stats,
        "outbox_unrouted",
        "1 if messages are pending and no live relay serves them",
        |route| u8::from(route.unrouted),
    );
    page.of_sources(
        stats,
        "outbox_source_failing",
        "1 if a relay cannot make progress with the source",
        |source| source.error.is_some().into(),
    );
    page.of_sources(
        stats,
        "outbox_source_lost_records",
        "number of records in all gaps of the source",
        |source| source.lost,
    );
    page.of_sources(
        stats,
        "outbox_source_last_gap_timestamp_seconds",
        "Unix time of the source's last gap, or 0",
        |source| {
            let time = source
                .last_gap_at
                .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
            time.unwrap_or_default().as_secs()
        },
    );
    page.0
}

type Labels = Vec<(&'static str, String)>;

fn labels(route: &RouteStats) -> Labels {
    vec![
        ("topic", route.topic.clone()),
        ("version", route.version.to_string()),
    ]
}

#[derive(Default)]
struct Page(String);

// Writing into a `String` can't fail.
impl Page {
    fn gauge(&mut self, name: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} gauge");
    }

    fn sample(&mut self, name: &str, labels: &[(&str, String)], value: impl Display) {
        let labels = labels
            .iter()
            .map(|(name, value)| format!("{name}=\"{}\"", escaped(value)));
        let labels: Vec<_> = labels.collect();
        let _ = match labels.is_empty() {
            true => writeln!(self.0, "{name} {value}"),
            false => writeln!(self.0, "{name}{{{}}} {value}", labels.join(",")),
        };
    }

    fn of_sources(
        &mut self,
        stats: &Stats,
        name: &str,
        help: &str,
        value: fn(&SourceStats) -> u64,
    ) {
        self.gauge(name, help);
        for (source, stats) in &stats.sources {
            self.sample(name, &[("source", source.clone())], value(stats));
        }
    }

    fn of_routes<V: Display>(
        &mut self,
        stats: &Stats,
        name: &str,
        help: &str,
        value: impl Fn(&RouteStats) -> V,
    ) {
        self.gauge(name, help);
        for route in &stats.routes {
            self.sample(name, &labels(route), value(route));
        }
    }
}

/// Escapes a label value. This includes terminal control characters, which only plain SQL can put in a topic.
fn escaped(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    for c in value.chars() {
        match c {
            '\\' => text.push_str("\\\\"),
            '"' => text.push_str("\\\""),
            '\n' => text.push_str("\\n"),
            c if steers(c) => text.push_str(&format!("\\\\u{{{:x}}}", u32::from(c))),
            c => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::escaped;

    #[test]
    fn label_values_are_escaped() {
        assert_eq!(escaped("orders.placed"), "orders.placed");
        assert_eq!(escaped("a\"b\\c\nd"), "a\\\"b\\\\c\\nd");
        assert_eq!(escaped("\u{1b}[31m"), "\\\\u{1b}[31m");
    }
}
