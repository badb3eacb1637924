//! Reports the metrics that the manual describes. Without the feature `metrics`, these functions do nothing.

#![cfg_attr(
    not(feature = "metrics"),
    expect(unused_variables, reason = "the feature `metrics` is off")
)]

use std::time::Duration;

use crate::{operator::Stats, relay::SourceStatus};

pub(crate) fn published(topic: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_published_total", "topic" => topic).increment(1);
}

/// Registers a topic's counters at zero. If a series began at 1, Prometheus would not count that first event.
pub(crate) fn serves(topic: &'static str) {
    #[cfg(feature = "metrics")]
    for counter in ["outbox_dead_total", "outbox_retried_total"] {
        metrics::counter!(counter, "topic" => topic).increment(0);
    }
}

/// Records the time from when a message was due to the start of its handler.
pub(crate) fn started(topic: &'static str, late: impl FnOnce() -> Duration) {
    #[cfg(feature = "metrics")]
    metrics::histogram!("outbox_due_to_start_seconds", "topic" => topic).record(late());
}

pub(crate) fn delivered(topic: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_delivered_total", "topic" => topic).increment(1);
}

pub(crate) fn retry(topic: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_retried_total", "topic" => topic).increment(1);
}

pub(crate) fn dead_lettered(topic: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_dead_total", "topic" => topic).increment(1);
}

/// Counts a message that was deleted because it expired.
pub(crate) fn expired(topic: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_expired_total", "topic" => topic).increment(1);
}

pub(crate) fn lease_lost(topic: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_lease_lost_total", "topic" => topic).increment(1);
}

pub(crate) fn panicked(topic: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_panics_total", "topic" => topic).increment(1);
}

/// Counts a handler's report that its dependency is unavailable.
pub(crate) fn unavailable(topic: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_unavailable_total", "topic" => topic).increment(1);
}

/// Counts ticks for which no recurring message was published.
#[cfg(feature = "schedule")]
pub(crate) fn missed(topic: &'static str, ticks: usize) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_missed_ticks_total", "topic" => topic).increment(ticks as u64);
}

/// Counts a failed database operation of a relay.
pub(crate) fn failed(operation: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_store_errors_total", "operation" => operation).increment(1);
}

/// Counts a database operation that is retried after a deadlock or a lock timeout.
pub(crate) fn repeated(operation: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_store_repeats_total", "operation" => operation).increment(1);
}

pub(crate) fn listener_reconnected() {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_listener_reconnects_total").increment(1);
}

/// Counts the records of a source that had this outcome.
pub(crate) fn received(source: &str, outcome: &'static str, records: usize) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_received_total", "source" => source.to_owned(), "outcome" => outcome)
        .increment(records as u64);
}

/// Counts the requests to a webhook source that had this outcome. `outbox-http` calls it, so that one feature enables all metrics.
pub fn count_webhooks(source: &str, outcome: &'static str, requests: u64) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_webhooks_total", "source" => source.to_owned(), "outcome" => outcome)
        .increment(requests);
}

/// Counts headers that a source did not store, or that a sink did not send.
pub(crate) fn omitted_headers(topic: &'static str, headers: usize) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_omitted_headers_total", "topic" => topic).increment(headers as u64);
}

pub(crate) fn source_failed(source: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_source_errors_total", "source" => source).increment(1);
}

pub(crate) fn source_gap(source: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("outbox_source_gaps_total", "source" => source).increment(1);
}

/// Sets the gauges of a source. `states` names each state, and says whether the source is in it.
pub(crate) fn source(status: &SourceStatus, states: &[(&'static str, bool)]) {
    #[cfg(feature = "metrics")]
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
    #[cfg(feature = "metrics")]
    topic: &'static str,
    #[cfg(feature = "metrics")]
    since: std::time::Instant,
}

impl Handling {
    pub(crate) fn begin(topic: &'static str) -> Self {
        #[cfg(feature = "metrics")]
        metrics::gauge!("outbox_in_flight", "topic" => topic).increment(1.0);
        Self {
            #[cfg(feature = "metrics")]
            topic,
            #[cfg(feature = "metrics")]
            since: std::time::Instant::now(),
        }
    }
}

#[cfg(feature = "metrics")]
impl Drop for Handling {
    fn drop(&mut self) {
        let topic = self.topic;
        metrics::gauge!("outbox_in_flight", "topic" => topic).decrement(1.0);
        metrics::histogram!("outbox_handler_seconds", "topic" => topic)
            .record(self.since.elapsed());
    }
}

/// Sets the gauges for this outbox's table. `outbox stats --prometheus` prints the same gauges under the same names.
pub(crate) fn backlog(stats: &Stats, place: &str) {
    #[cfg(feature = "metrics")]
    backlog::set(stats, place);
}

/// Records that the statistics could not be read, so that the last number of relays does not pass for the current one.
pub(crate) fn backlog_unknown() {
    #[cfg(feature = "metrics")]
    metrics::gauge!("outbox_relays").set(f64::NAN);
}

/// Registers the descriptions of the metrics. The recorder must already be installed.
pub(crate) fn describe() {
    #[cfg(feature = "metrics")]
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
        describe_gauge!(
            "outbox_source_failing",
            "1 if a relay cannot make progress with a source, at the last `Outbox::stats`"
        );
        describe_gauge!(
            "outbox_source_lost_records",
            "records in all gaps of a source, at the last `Outbox::stats`"
        );
        describe_gauge!(
            "outbox_source_last_gap_timestamp_seconds",
            Unit::Seconds,
            "Unix time of a source's last gap, at the last `Outbox::stats`"
        );
        describe_gauge!("outbox_in_flight", "handlers currently running");
        describe_gauge!("outbox_messages", "rows at the last `Outbox::stats`");
        let blocked = "keys of ordered topics that are blocked by a failed message, at the last `Outbox::stats`";
        describe_gauge!("outbox_held_up_keys", blocked);
        let oldest = "age of the oldest due message at the last `Outbox::stats`";
        describe_gauge!("outbox_oldest_due_seconds", Unit::Seconds, oldest);
        let failing = "failed messages that wait for another attempt at the last `Outbox::stats`";
        describe_gauge!("outbox_failing_messages", failing);
        let failing = "how long the oldest failing message has been failing";
        describe_gauge!("outbox_oldest_failing_seconds", Unit::Seconds, failing);
        let postponed = "messages that their handler has postponed, at the last `Outbox::stats`";
        describe_gauge!("outbox_postponed_messages", postponed);
        let postponed = "time since the oldest postponed message was published";
        describe_gauge!("outbox_oldest_postponed_seconds", Unit::Seconds, postponed);
        let outage =
            "how long the handler or sink has been unavailable, at the last `Outbox::stats`";
        describe_gauge!("outbox_outage_seconds", Unit::Seconds, outage);
        let unrouted = "1 if there are pending messages that no live relay serves, at the last `Outbox::stats`";
        describe_gauge!("outbox_unrouted", unrouted);
        describe_gauge!("outbox_relays", "live relays at the last `Outbox::stats`");
        describe_gauge!(
            "outbox_stats_timestamp_seconds",
            Unit::Seconds,
            "Unix time of the last `Outbox::stats`"
        );
        let handling = "how long handlers ran";
        describe_histogram!("outbox_handler_seconds", Unit::Seconds, handling);
        let late = "time from when a message was due to the start of its handler";
        describe_histogram!("outbox_due_to_start_seconds", Unit::Seconds, late);
    }
}

/// Gauges for the contents of the table.
#[cfg(feature = "metrics")]
mod backlog {
    use std::{
        collections::{BTreeMap, BTreeSet},
        sync::{Mutex, PoisonError},
        time::UNIX_EPOCH,
    };

    use metrics::gauge;

    use crate::operator::{RouteStats, Stats};

    /// For each outbox, the topics and versions that had rows at the last update.
    static COUNTED: Mutex<BTreeMap<String, BTreeSet<(String, u32)>>> = Mutex::new(BTreeMap::new());

    const STATES: [&str; 4] = ["pending", "processing", "delivered", "dead"];

    /// The gauge values of one topic and version. They are zero once it has no rows.
    #[derive(Default)]
    struct Figures {
        oldest_due: f64,
        failing: u64,
        failing_for: f64,
        postponed: u64,
        oldest_postponed: f64,
        unavailable_for: f64,
        blocked_keys: u64,
        is_unrouted: bool,
        /// The number of rows in each of `STATES`.
        rows: [u64; 4],
    }

    pub(super) fn set(stats: &Stats, place: &str) {
        gauge!("outbox_relays").set(float(stats.relays.len() as u64));
        gauge!("outbox_stats_timestamp_seconds")
            .set(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64());
        for route in &stats.routes {
            Figures::of(route).set(&route.topic, route.version);
        }
        for (name, source) in &stats.sources {
            let labels = [("source", name.clone())];
            let last_gap = source
                .last_gap_at
                .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
            gauge!("outbox_source_failing", &labels).set(float(source.error.is_some().into()));
            gauge!("outbox_source_lost_records", &labels).set(float(source.lost));
            gauge!("outbox_source_last_gap_timestamp_seconds", &labels)
                .set(float(last_gap.unwrap_or_default().as_secs()));
        }
        let routes = stats.routes.iter();
        let now: BTreeSet<_> = routes
            .map(|route| (route.topic.clone(), route.version))
            .collect();
        let before = {
            let mut counted = COUNTED.lock().unwrap_or_else(PoisonError::into_inner);
            counted.insert(place.to_owned(), now.clone())
        };
        // Reset the routes that have no rows left. Otherwise their gauges would keep the last value, and alerts would never clear.
        for (topic, version) in before.unwrap_or_default().difference(&now) {
            Figures::default().set(topic, *version);
        }
    }

    impl Figures {
        fn of(route: &RouteStats) -> Self {
            let failing_for = route.failing_since.and_then(|since| since.elapsed().ok());
            let outage = route.unavailable.as_ref();
            let unavailable_for = outage.and_then(|outage| outage.since.elapsed().ok());
            Self {
                unavailable_for: unavailable_for.unwrap_or_default().as_secs_f64(),
                oldest_due: route.oldest_due.unwrap_or_default().as_secs_f64(),
                failing: route.failing,
                failing_for: failing_for.unwrap_or_default().as_secs_f64(),
                postponed: route.postponed,
                oldest_postponed: route.oldest_postponed.unwrap_or_default().as_secs_f64(),
                blocked_keys: route.blocked_keys,
                is_unrouted: route.unrouted,
                rows: [
                    route.pending(),
                    route.processing,
                    route.delivered,
                    route.dead,
                ],
            }
        }

        fn set(&self, topic: &str, version: u32) {
            let labels = [
                ("topic", topic.to_owned()),
                ("version", version.to_string()),
            ];
            gauge!("outbox_oldest_due_seconds", &labels).set(self.oldest_due);
            gauge!("outbox_failing_messages", &labels).set(float(self.failing));
            gauge!("outbox_oldest_failing_seconds", &labels).set(self.failing_for);
            gauge!("outbox_postponed_messages", &labels).set(float(self.postponed));
            gauge!("outbox_oldest_postponed_seconds", &labels).set(self.oldest_postponed);
            gauge!("outbox_outage_seconds", &labels).set(self.unavailable_for);
            gauge!("outbox_held_up_keys", &labels).set(float(self.blocked_keys));
            gauge!("outbox_unrouted", &labels).set(float(self.is_unrouted.into()));
            for (state, rows) in STATES.into_iter().zip(self.rows) {
                let [topic, version] = labels.clone();
                let labels = [topic, version, ("state", state.to_owned())];
                gauge!("outbox_messages", &labels).set(float(rows));
            }
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
    fn float(count: u64) -> f64 {
        count as f64
    }
}
