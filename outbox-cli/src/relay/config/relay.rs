//! The table `[relay]`: the settings of the relay as a whole.

use std::{collections::BTreeMap, num::NonZeroUsize};

use outbox::{__private::Service, relay::Retention};
use serde::Deserialize;

use super::{
    Wrong,
    values::{Backoff, Time},
};
use crate::relay::assemble::Builder;

/// The table `[relay]`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Settings {
    name: Option<String>,
    /// Other services, each with the topics and patterns of which it may take a part.
    shares_with: BTreeMap<String, Vec<String>>,
    /// Where health and metrics are served.
    pub(crate) listen: Listen,
    /// Where to listen for commits; Postgres only.
    pub(crate) listener: Option<String>,
    pub(crate) max_payload: Option<NonZeroUsize>,
    concurrency: Option<usize>,
    max_attempts: Option<u32>,
    prefetch: Option<usize>,
    prefetch_bytes: Option<usize>,
    backoff: Option<Backoff>,
    jitter: Option<f64>,
    store_timeout: Option<Time>,
    max_connection_age: Option<Time>,
    max_connections: Option<usize>,
    ignore_read_only: bool,
    timeout: Option<Time>,
    lease: Option<Time>,
    grace: Option<Time>,
    poll_interval: Option<Time>,
    max_delay: Option<Time>,
    pub(crate) sink_check_timeout: Option<Time>,
    keep_delivered: Option<Time>,
    keep_dead: Option<Time>,
    traffic_history: Option<bool>,
}

impl Settings {
    pub(super) fn service(&self) -> Result<Service, Wrong> {
        let wrong = |what| Wrong { at: None, what };
        let name = self.name.clone().ok_or_else(|| {
            wrong(
                "the service has no name; add `name = \"${SERVICE_NAME}\"` to the table [relay], with one name for all replicas of this \
                 relay, and a different one for each other service on the outbox"
                    .to_owned(),
            )
        })?;
        let shared = self.shares_with.iter();
        let shared = shared.flat_map(|(service, topics)| {
            topics
                .iter()
                .map(|topics| (service.clone(), topics.clone()))
        });
        let service = Service {
            name,
            shares_with: shared.collect(),
        };
        service
            .check()
            .map_err(|error| wrong(format!("in [relay]: {error}")))?;
        Ok(service)
    }

    /// Passes the limits and timeouts on to the library, which checks their ranges.
    pub(crate) fn apply(&self, mut builder: Builder) -> Builder {
        if let Some(rows) = self.prefetch {
            builder = builder.prefetch(rows);
        }
        if let Some(bytes) = self.prefetch_bytes {
            builder = builder.prefetch_bytes(bytes);
        }
        if let Some(Backoff(base, cap)) = self.backoff {
            builder = builder.backoff(base, cap);
        }
        if let Some(jitter) = self.jitter {
            builder = builder.jitter(jitter);
        }
        if let Some(Time(timeout)) = self.store_timeout {
            builder = builder.store_timeout(timeout);
        }
        if let Some(connections) = self.max_connections {
            builder = builder.max_connections(connections);
        }
        if let Some(Time(age)) = self.max_connection_age {
            builder = builder.max_connection_age(age);
        }
        if let Some(calls) = self.concurrency {
            builder = builder.concurrency(calls);
        }
        if let Some(attempts) = self.max_attempts {
            builder = builder.max_attempts(attempts);
        }
        if let Some(Time(timeout)) = self.timeout {
            builder = builder.handler_timeout(timeout);
        }
        if let Some(Time(lease)) = self.lease {
            builder = builder.lease(lease);
        }
        if let Some(Time(grace)) = self.grace {
            builder = builder.grace(grace);
        }
        if let Some(Time(interval)) = self.poll_interval {
            builder = builder.poll_interval(interval);
        }
        if let Some(Time(delay)) = self.max_delay {
            builder = builder.max_delay(delay);
        }
        if let Some(Time(timeout)) = self.sink_check_timeout {
            builder = builder.sink_check_timeout(timeout);
        }
        if let Some(records) = self.traffic_history {
            builder = builder.traffic_history(records);
        }
        let mut retention = Retention::new();
        if let Some(Time(age)) = self.keep_delivered {
            retention = retention.delivered(age);
        }
        if let Some(Time(age)) = self.keep_dead {
            retention = retention.dead(age);
        }
        builder
            .retention(retention)
            .ignore_read_only(self.ignore_read_only)
    }
}

/// A listen address, or `false` to disable the server.
#[derive(Debug, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(crate) struct Listen(pub(crate) Option<String>);

impl Listen {
    #[cfg(feature = "web")]
    pub(super) fn port(&self) -> Option<u16> {
        self.0.as_ref()?.rsplit_once(':')?.1.parse().ok()
    }
}

impl TryFrom<toml::Value> for Listen {
    type Error = &'static str;

    fn try_from(value: toml::Value) -> Result<Self, &'static str> {
        match value {
            toml::Value::String(address) => Ok(Self(Some(address))),
            toml::Value::Boolean(false) => Ok(Self(None)),
            _ => Err("expected an address such as \"127.0.0.1:9464\", or false"),
        }
    }
}

impl Default for Listen {
    fn default() -> Self {
        Self(Some("127.0.0.1:9464".to_owned()))
    }
}
