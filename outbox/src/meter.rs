//! Reports the metrics that the manual describes. Without the feature `metrics-0_25`, these functions do nothing.

#![cfg_attr(
    not(feature = "metrics-0_25"),
    expect(unused_variables, reason = "the feature `metrics-0_25` is off")
)]

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::{
    operator::{RouteStats, SourceStats, Stats},
    relay::SourceStatus,
};

pub(crate) fn published(topic: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_published_total", "topic" => topic).increment(1);
}

/// Registers a topic's counters at zero. If a series began at 1, Prometheus would not count that first event.
pub(crate) fn serves(topic: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    for counter in ["outbox_dead_total", "outbox_retried_total"] {
        metrics::counter!(counter, "topic" => topic).increment(0);
    }
}

/// Records the time from when a message was due to the start of its handler.
pub(crate) fn started(topic: &'static str, late: impl FnOnce() -> Duration) {
    #[cfg(feature = "metrics-0_25")]
    metrics::histogram!("outbox_due_to_start_seconds", "topic" => topic).record(late());
}

pub(crate) fn delivered(topic: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_delivered_total", "topic" => topic).increment(1);
}

pub(crate) fn retry(topic: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_retried_total", "topic" => topic).increment(1);
}

pub(crate) fn dead_lettered(topic: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_dead_total", "topic" => topic).increment(1);
}

/// Counts a message that was deleted because it expired.
pub(crate) fn expired(topic: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_expired_total", "topic" => topic).increment(1);
}

pub(crate) fn lease_lost(topic: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_lease_lost_total", "topic" => topic).increment(1);
}

pub(crate) fn panicked(topic: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_panics_total", "topic" => topic).increment(1);
}

/// Counts a handler's report that its dependency is unavailable.
pub(crate) fn unavailable(topic: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_unavailable_total", "topic" => topic).increment(1);
}

/// Counts ticks for which no recurring message was published.
#[cfg(feature = "schedule")]
pub(crate) fn missed(topic: &'static str, ticks: usize) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_missed_ticks_total", "topic" => topic).increment(ticks as u64);
}

/// Counts a failed database operation of a relay.
pub(crate) fn failed(operation: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_store_errors_total", "operation" => operation).increment(1);
}

/// Counts a database operation that is retried after a deadlock or a lock timeout.
pub(crate) fn repeated(operation: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_store_repeats_total", "operation" => operation).increment(1);
}

pub(crate) fn listener_reconnected() {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_listener_reconnects_total").increment(1);
}

/// Counts the records of a source that had this outcome.
pub(crate) fn received(source: &str, outcome: &'static str, records: usize) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_received_total", "source" => source.to_owned(), "outcome" => outcome)
        .increment(records as u64);
}

/// Counts the requests to a webhook source that had this outcome. `outbox-http` calls it, so that one feature enables all metrics.
pub fn count_webhooks(source: &str, outcome: &'static str, requests: u64) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_webhooks_total", "source" => source.to_owned(), "outcome" => outcome)
        .increment(requests);
}

/// Counts headers that a source did not store, or that a sink did not send.
pub(crate) fn omitted_headers(topic: &'static str, headers: usize) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_omitted_headers_total", "topic" => topic).increment(headers as u64);
}

pub(crate) fn source_failed(source: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_source_errors_total", "source" => source).increment(1);
}

pub(crate) fn source_gap(source: &'static str) {
    #[cfg(feature = "metrics-0_25")]
    metrics::counter!("outbox_source_gaps_total", "source" => source).increment(1);
}

/// Sets the gauges of a source. `states` names each state, and says whether the source is in it.
pub(crate) fn source(status: &SourceStatus, states: &[(&'static str, bool)]) {
    #[cfg(feature = "metrics-0_25")]
    {
        let labels = [("source", status.name.clone())];
        metrics::gauge!("outbox_source_lag", &labels)
            .set(status.lag.map_or(f64::NAN, |lag| lag as f64));
        metrics::gauge!("outbox_source_backlog", &labels).set(status.backlog as f64);
        metrics::gauge!("outbox_source_stuck", &labels).set(status.stuck as f64);
        for (state, is_in) in states {
            metrics::gauge!("outbox_source_state", "source" => status.name.clone(), "state" => *state).set(u8::from(*is_in));
        }
    }
}

/// Measures a running handler, from the creation of this guard until it is dropped.
pub(crate) struct Handling {
    #[cfg(feature = "metrics-0_25")]
    topic: &'static str,
    #[cfg(feature = "metrics-0_25")]
    since: std::time::Instant,
}

impl Handling {
    pub(crate) fn begin(topic: &'static str) -> Self {
        #[cfg(feature = "metrics-0_25")]
        metrics::gauge!("outbox_in_flight", "topic" => topic).increment(1.0);
        Self {
            #[cfg(feature = "metrics-0_25")]
            topic,
            #[cfg(feature = "metrics-0_25")]
            since: std::time::Instant::now(),
        }
    }
}

#[cfg(feature = "metrics-0_25")]
impl Drop for Handling {
    fn drop(&mut self) {
        let topic = self.topic;
        metrics::gauge!("outbox_in_flight", "topic" => topic).decrement(1.0);
        metrics::histogram!("outbox_handler_seconds", "topic" => topic)
            .record(self.since.elapsed());
    }
}

/// Sets the gauges of the table at `place`.
pub(crate) fn backlog(stats: &Stats, place: &str) {
    #[cfg(feature = "metrics-0_25")]
    {
        use std::collections::{BTreeMap, BTreeSet};

        use parking_lot::Mutex;

        type Keys = BTreeSet<(&'static str, Labels)>;
        /// For each outbox, the series that the last update has set.
        static SET: Mutex<BTreeMap<String, Keys>> = Mutex::new(BTreeMap::new());

        let mut series = Keys::new();
        for gauge in GAUGES {
            for (labels, value) in gauge.samples(stats) {
                metrics::gauge!(gauge.name, &labels).set(value);
                series.insert((gauge.name, labels));
            }
        }
        let mut set = SET.lock();
        let before = set.entry(place.to_owned()).or_default();
        // The series of a route without rows, or of a source that is gone, would keep their last values, and alerts would never clear.
        for (name, labels) in before.difference(&series) {
            metrics::gauge!(*name, labels).set(0);
        }
        *before = series;
    }
}

/// Records that the statistics could not be read, so that the last number of relays does not pass for the current one.
pub(crate) fn backlog_unknown() {
    #[cfg(feature = "metrics-0_25")]
    metrics::gauge!("outbox_relays").set(f64::NAN);
}

/// Registers the descriptions of the metrics. The recorder must already be installed.
pub(crate) fn describe() {
    #[cfg(feature = "metrics-0_25")]
    {
        use metrics::{Unit, describe_counter, describe_gauge, describe_histogram};
        describe_counter!("outbox_published_total", "messages written by a publish");
        describe_counter!("outbox_delivered_total", "messages handled and settled");
        describe_counter!(
            "outbox_retried_total",
            "failed attempts that will be retried"
        );
        let unavailable = "handler calls that reported an unavailable dependency";
        describe_counter!("outbox_unavailable_total", unavailable);
        describe_counter!("outbox_dead_total", "messages dead-lettered");
        let expired = "messages deleted unhandled because they expired";
        describe_counter!("outbox_expired_total", expired);
        describe_counter!(
            "outbox_lease_lost_total",
            "deliveries that lost their lease"
        );
        #[cfg(feature = "schedule")]
        {
            let missed = "ticks for which no recurring message was published";
            describe_counter!("outbox_missed_ticks_total", missed);
        }
        describe_counter!("outbox_panics_total", "handlers that panicked");
        describe_counter!(
            "outbox_store_errors_total",
            "failed database operations of relays"
        );
        describe_counter!(
            "outbox_store_repeats_total",
            "database operations retried after a deadlock or a lock timeout"
        );
        describe_counter!(
            "outbox_listener_reconnects_total",
            "reconnections of notification listeners"
        );
        describe_counter!("outbox_received_total", "records read from a source");
        describe_counter!("outbox_webhooks_total", "requests to a webhook source");
        describe_counter!(
            "outbox_omitted_headers_total",
            "headers that a source or a sink had to leave out"
        );
        describe_counter!(
            "outbox_source_errors_total",
            "failed attempts to read or store a source's records"
        );
        describe_gauge!("outbox_source_state", "1 for the state that a source is in");
        describe_gauge!("outbox_source_lag", "records that wait in the broker");
        describe_gauge!(
            "outbox_source_backlog",
            "received messages that wait or are in flight"
        );
        describe_gauge!(
            "outbox_source_stuck",
            "received messages that are unrouted, dead or blocked"
        );
        describe_counter!(
            "outbox_source_gaps_total",
            "times that a broker lost records before they were read"
        );
        describe_gauge!("outbox_in_flight", "handlers currently running");
        for gauge in GAUGES {
            if gauge.name.ends_with("_seconds") {
                describe_gauge!(gauge.name, Unit::Seconds, gauge.help)
            } else {
                describe_gauge!(gauge.name, gauge.help)
            }
        }
        let handling = "how long handlers ran";
        describe_histogram!("outbox_handler_seconds", Unit::Seconds, handling);
        let late = "time from when a message was due to the start of its handler";
        describe_histogram!("outbox_due_to_start_seconds", Unit::Seconds, late);
    }
}

/// A gauge that is read from the statistics of an outbox.
#[derive(Debug)]
pub struct Gauge {
    /// The name of the metric.
    pub name: &'static str,
    /// Its description.
    pub help: &'static str,
    series: Series,
}

/// The names and the values of a series' labels.
type Labels = Vec<(&'static str, String)>;

/// What a gauge has a series for, and how the value of each is read.
#[derive(Debug)]
enum Series {
    Outbox(fn(&Stats) -> f64),
    Routes(fn(&RouteStats) -> f64),
    StatesOfRoutes,
    Sources(fn(&SourceStats) -> f64),
}

/// The gauges of the table, which `Outbox::stats` sets and `outbox stats --prometheus` prints.
pub static GAUGES: &[Gauge] = &[
    Gauge {
        name: "outbox_relays",
        help: "number of live relays",
        series: Series::Outbox(|stats| stats.relays.len() as f64),
    },
    Gauge {
        name: "outbox_stats_timestamp_seconds",
        help: "Unix time at which these gauges were read",
        series: Series::Outbox(|_| seconds_since(Some(UNIX_EPOCH))),
    },
    Gauge {
        name: "outbox_messages",
        help: "number of messages in the table, by state",
        series: Series::StatesOfRoutes,
    },
    Gauge {
        name: "outbox_oldest_due_seconds",
        help: "age of the oldest due message",
        series: Series::Routes(|route| seconds(route.oldest_due)),
    },
    Gauge {
        name: "outbox_failing_messages",
        help: "number of failed messages waiting for a retry",
        series: Series::Routes(|route| route.failing as f64),
    },
    Gauge {
        name: "outbox_oldest_failing_seconds",
        help: "how long the oldest failing message has been failing",
        series: Series::Routes(|route| seconds_since(route.failing_since)),
    },
    Gauge {
        name: "outbox_postponed_messages",
        help: "number of messages that their handler has postponed",
        series: Series::Routes(|route| route.postponed as f64),
    },
    Gauge {
        name: "outbox_oldest_postponed_seconds",
        help: "time since the oldest postponed message was published",
        series: Series::Routes(|route| seconds(route.oldest_postponed)),
    },
    Gauge {
        name: "outbox_outage_seconds",
        help: "how long the handler or sink has been unavailable",
        series: Series::Routes(|route| {
            seconds_since(route.unavailable.as_ref().map(|outage| outage.since))
        }),
    },
    Gauge {
        name: "outbox_held_up_keys",
        help: "number of keys of ordered topics that are blocked by a failed message",
        series: Series::Routes(|route| route.blocked_keys as f64),
    },
    Gauge {
        name: "outbox_unrouted",
        help: "1 if messages are pending and no live relay serves them",
        series: Series::Routes(|route| route.unrouted.into()),
    },
    Gauge {
        name: "outbox_source_failing",
        help: "1 if a relay cannot make progress with the source",
        series: Series::Sources(|source| source.error.is_some().into()),
    },
    Gauge {
        name: "outbox_source_lost_records",
        help: "number of records in all gaps of the source",
        series: Series::Sources(|source| source.lost as f64),
    },
    Gauge {
        name: "outbox_source_last_gap_timestamp_seconds",
        help: "Unix time of the source's last gap, or 0",
        series: Series::Sources(|source| {
            let time = source.last_gap_at;
            seconds(time.and_then(|time| time.duration_since(UNIX_EPOCH).ok())).trunc()
        }),
    },
];

impl Gauge {
    /// Returns the labels and the value of each series.
    #[must_use]
    pub fn samples(&self, stats: &Stats) -> Vec<(Labels, f64)> {
        let routes = stats.routes.iter();
        match self.series {
            Series::Outbox(value) => vec![(Vec::new(), value(stats))],
            Series::Routes(value) => routes.map(|route| (labels(route), value(route))).collect(),
            Series::StatesOfRoutes => routes.flat_map(by_state).collect(),
            Series::Sources(value) => {
                let sources = stats.sources.iter();
                sources
                    .map(|(name, source)| (vec![("source", name.clone())], value(source)))
                    .collect()
            }
        }
    }
}

fn labels(route: &RouteStats) -> Labels {
    vec![
        ("topic", route.topic.clone()),
        ("version", route.version.to_string()),
    ]
}

fn by_state(route: &RouteStats) -> [(Labels, f64); 4] {
    let states = [
        ("pending", route.pending()),
        ("processing", route.processing),
        ("delivered", route.delivered),
        ("dead", route.dead),
    ];
    states.map(|(state, rows)| {
        let mut labels = labels(route);
        labels.push(("state", state.to_owned()));
        (labels, rows as f64)
    })
}

fn seconds(duration: Option<Duration>) -> f64 {
    duration.unwrap_or_default().as_secs_f64()
}

fn seconds_since(time: Option<SystemTime>) -> f64 {
    seconds(time.and_then(|time| time.elapsed().ok()))
}
