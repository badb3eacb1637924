//! A relay's settings, with their defaults and ranges.

use std::time::Duration;

use super::{outboxes::List, ready_made::ReadyMade, service_file::ServiceFile};
use crate::{Error, handler::Hooks, lifecycle::Retry, operator::retention::Retention};

/// The settings of a relay. The methods of `RelayBuilder` document them.
#[derive(Debug, Clone)]
pub(in crate::relay) struct Config {
    pub(in crate::relay) concurrency: usize,
    pub(in crate::relay) poll_interval: Duration,
    pub(in crate::relay) max_delay: Option<Duration>,
    pub(in crate::relay) lease: Duration,
    pub(in crate::relay) handler_timeout: Duration,
    pub(in crate::relay) hooks: Hooks,
    pub(in crate::relay) retry: Retry,
    /// Whether the application has set `retry.max_attempts`.
    pub(in crate::relay) has_max_attempts: bool,
    pub(in crate::relay) grace: Duration,
    pub(in crate::relay) prefetch: Option<usize>,
    pub(in crate::relay) prefetch_bytes: usize,
    pub(in crate::relay) keep_delivered: bool,
    pub(in crate::relay) retention: Retention,
    pub(in crate::relay) store_timeout: Duration,
    pub(in crate::relay) max_connection_age: Duration,
    pub(in crate::relay) max_connections: usize,
    pub(in crate::relay) ignore_read_only: bool,
    pub(in crate::relay) sink_check_timeout: Option<Duration>,
    pub(in crate::relay) otel_conventions: bool,
    /// Topics that have tenants although the router does not declare them.
    pub(in crate::relay) tenants: Vec<String>,
    pub(in crate::relay) ready_made: Option<ReadyMade>,
    /// The outboxes to serve instead of a single one, and how many outboxes per database may have a turn at once.
    pub(in crate::relay) outboxes: Option<List>,
    pub(in crate::relay) outboxes_at_once: usize,
    pub(in crate::relay) service_file: Option<ServiceFile>,
    pub(in crate::relay) build_id: Option<String>,
    pub(in crate::relay) traffic_history: bool,
    /// A test advances the clock by itself, so its drains wait for no outage.
    pub(in crate::relay) is_in_test_kit: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            concurrency: 64,
            poll_interval: Duration::from_secs(1),
            max_delay: None,
            hooks: Hooks::default(),
            lease: Duration::from_secs(30),
            handler_timeout: Duration::from_mins(5),
            retry: Retry {
                max_attempts: 60,
                base: Duration::from_secs(1),
                cap: Duration::from_hours(1),
                jitter: 1.0,
                is_ordered: false,
            },
            has_max_attempts: false,
            grace: Duration::from_secs(25),
            prefetch: None,
            prefetch_bytes: 64 << 20,
            keep_delivered: false,
            retention: Retention::new(),
            store_timeout: Duration::from_secs(10),
            max_connection_age: Duration::from_mins(10),
            max_connections: 8,
            ignore_read_only: false,
            sink_check_timeout: None,
            otel_conventions: false,
            tenants: Vec::new(),
            ready_made: None,
            outboxes: None,
            outboxes_at_once: 8,
            service_file: None,
            build_id: None,
            traffic_history: true,
            is_in_test_kit: false,
        }
    }
}

/// Upper limit on durations. A longer one is probably given in the wrong unit.
const LONGEST: Duration = Duration::from_hours(30 * 24);

/// Upper limit on concurrency. A higher value is probably meant as "unlimited", which a process cannot afford.
const MOST_HANDLERS: usize = 100_000;
const MOST_ATTEMPTS: usize = 1_000_000;

/// A smaller budget is probably given in the wrong unit.
const FEWEST_BYTES: usize = 64 << 10;

impl Config {
    pub(in crate::relay) fn prefetch(&self) -> usize {
        self.prefetch
            .unwrap_or_else(|| (4 * self.concurrency).max(256))
    }

    /// Whether a delivered row stays in the table.
    pub(in crate::relay) fn keeps_delivered(&self) -> bool {
        self.keep_delivered || self.retention.delivered.is_some()
    }

    /// The interval at which the listener checks that the server still answers.
    pub(in crate::relay) fn heartbeat(&self) -> Duration {
        (self.lease / 3).clamp(Duration::from_millis(100), Duration::from_secs(10))
    }

    /// Returns an error that names the first setting that is out of range.
    pub(in crate::relay) fn check(&self) -> Result<(), Error> {
        let Retry {
            max_attempts,
            base,
            cap,
            jitter,
            is_ordered: _,
        } = self.retry;
        let durations = [
            (
                "poll_interval",
                self.poll_interval,
                Duration::from_millis(1),
            ),
            ("lease", self.lease, Duration::from_millis(100)),
            (
                "handler_timeout",
                self.handler_timeout,
                Duration::from_millis(1),
            ),
            ("backoff's base", base, Duration::from_millis(1)),
            ("backoff's cap", cap, Duration::from_millis(1)),
            (
                "max_connection_age",
                self.max_connection_age,
                Duration::from_secs(1),
            ),
            ("grace", self.grace, Duration::ZERO),
            (
                "store_timeout",
                self.store_timeout,
                Duration::from_millis(10),
            ),
        ];
        let optional = [
            ("sink_check_timeout", self.sink_check_timeout),
            ("max_delay", self.max_delay),
        ];
        let optional = optional
            .into_iter()
            .filter_map(|(name, duration)| Some((name, duration?, Duration::from_millis(1))));
        for (name, duration, least) in durations.into_iter().chain(optional) {
            if duration < least || duration > LONGEST {
                return Err(Error::config(format!(
                    "the relay's {name} is {duration:?}; use a value between {least:?} and 30 days"
                )));
            }
        }
        if base > cap {
            return Err(Error::config(format!(
                "the backoff's base {base:?} is longer than its cap {cap:?}; swap them"
            )));
        }
        if !(0.0..=1.0).contains(&jitter) {
            return Err(Error::config(format!(
                "the jitter is {jitter}; use a value between 0.0 (none) and 1.0 (all of the delay)"
            )));
        }
        let numbers = [
            ("concurrency", self.concurrency, MOST_HANDLERS),
            ("prefetch", self.prefetch(), 4 * MOST_HANDLERS),
            ("max_attempts", max_attempts as usize, MOST_ATTEMPTS),
            ("outboxes_at_once", self.outboxes_at_once, MOST_HANDLERS),
        ];
        for (name, number, most) in numbers {
            if number == 0 || number > most {
                return Err(Error::config(format!(
                    "the relay's {name} is {number}; use a value between 1 and {most}"
                )));
            }
        }
        if self.prefetch_bytes < FEWEST_BYTES {
            return Err(Error::config(format!(
                "the relay's prefetch_bytes is {}; use a number of bytes that is at least {FEWEST_BYTES}",
                self.prefetch_bytes
            )));
        }
        if self.prefetch() < self.concurrency {
            return Err(Error::config(format!(
                "the relay's prefetch is {}, less than its concurrency of {}, so that many handlers could never run; \
                 raise `prefetch` or lower `concurrency`",
                self.prefetch(),
                self.concurrency
            )));
        }
        self.service_file
            .as_ref()
            .map_or(Ok(()), ServiceFile::check)
    }
}
