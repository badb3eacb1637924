//! The relay's `/health`, `/ready` and `/metrics` endpoints.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::SystemTime,
};

use axum::{Json, Router, http::StatusCode, response::IntoResponse, routing::get};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use outbox::{Relay, relay::Health, sink::Forwards};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{destination::Destination, tls};
use crate::{config::Variables, failure::Failure, show::safe_metrics};

/// The upper bounds of the histogram buckets, in seconds.
const BUCKETS: [f64; 10] = [0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 10.0, 60.0, 600.0, 3600.0];

pub(crate) struct Status {
    metrics: PrometheusHandle,
    secrets: Arc<Variables>,
    /// `None` while there is no topic to forward.
    relay: Mutex<Option<Relay<Forwards<Destination>>>>,
    /// The error of the last scan for new topics, and the time when scans began to fail.
    looking: Mutex<Option<(String, SystemTime)>>,
    /// Whether the database answered the last scan.
    has_scanned: AtomicBool,
    is_stopping: AtomicBool,
}

impl Status {
    pub(crate) fn new(secrets: Arc<Variables>) -> Result<Self, Failure> {
        let metrics = PrometheusBuilder::new().set_buckets(&BUCKETS);
        let metrics = metrics.and_then(PrometheusBuilder::install_recorder);
        let metrics =
            metrics.map_err(|error| Failure::Failed(format!("cannot set up metrics: {error}")))?;
        Ok(Self {
            metrics,
            secrets,
            relay: Mutex::default(),
            looking: Mutex::default(),
            has_scanned: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
        })
    }

    /// Returns a function that redacts secrets from an error text before it is stored, and explains failures of TLS.
    pub(crate) fn hider(&self) -> impl Fn(&str) -> String + Send + Sync + use<> {
        let secrets = Arc::clone(&self.secrets);
        move |text| secrets.hidden_in(tls::explained(text).as_deref().unwrap_or(text))
    }

    /// Sets the relay whose health is reported.
    pub(crate) fn runs(&self, relay: Option<Relay<Forwards<Destination>>>) {
        *self.relay.lock() = relay;
    }

    pub(crate) fn scanned(&self, has_answered: bool) {
        self.has_scanned.store(has_answered, Ordering::Relaxed);
    }

    pub(crate) fn stops(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Records the result of a scan for new topics.
    pub(crate) fn looked(&self, result: Result<(), Failure>) {
        self.metrics.run_upkeep();
        let why = result.err().map(|failure| failure.text().to_owned());
        if let Some(why) = note(&self.looking, why) {
            tracing::warn!("looking for new topics failed, retrying: {why}");
        }
    }

    /// Serves `/health`, `/ready` and `/metrics`.
    pub(crate) async fn serve(self: Arc<Self>, listener: TcpListener) {
        let health = Arc::clone(&self);
        let ready = Arc::clone(&self);
        let pages = Router::new()
            .route("/health", get(async move || health.health()))
            .route("/ready", get(async move || ready.ready()))
            .route("/metrics", get(async move || self.metrics()));
        if let Err(error) = axum::serve(listener, pages).await {
            tracing::error!("the health and metrics server failed: {error}");
        }
    }

    fn metrics(&self) -> String {
        safe_metrics(&self.metrics.render())
    }

    /// Returns 503 during a shutdown, and while the database is unusable, for which `/health` gives the reason.
    fn ready(&self) -> impl IntoResponse + use<> {
        let is_ready = self.has_scanned.load(Ordering::Relaxed)
            && !self.is_stopping.load(Ordering::Relaxed)
            && self.relay.lock().as_ref().is_none_or(Relay::is_ready);
        let code = if is_ready {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        };
        (code, Json(json!({"ready": is_ready})))
    }

    /// Returns 503 only if the relay has stopped. A relay whose broker is unavailable keeps retrying, and needs no restart.
    fn health(&self) -> impl IntoResponse + use<> {
        let (health, failing, sources) = match &*self.relay.lock() {
            Some(relay) => (relay.health(), relay.failing(), relay.sources()),
            None => (Health::Live, Vec::new(), Vec::new()),
        };
        if health == Health::Stopped {
            let stopped = json!({"status": "stopped"});
            return (StatusCode::SERVICE_UNAVAILABLE, Json(stopped));
        }
        let mut troubles = match health {
            Health::Degraded(troubles) => troubles
                .iter()
                .map(|trouble| self.trouble(&trouble.doing, &trouble.why, trouble.since))
                .collect(),
            _ => Vec::new(),
        };
        if let Some((why, since)) = &*self.looking.lock() {
            troubles.push(self.trouble("looking for new topics", why, *since));
        }
        let status = if troubles.is_empty() {
            "live"
        } else {
            "degraded"
        };
        // A destination that rejects messages does not make the relay degraded.
        let failing = failing.iter().map(|failing| {
            json!({
                "topic": failing.topic,
                "since": humantime::format_rfc3339_seconds(failing.since).to_string(),
                "failures": failing.failures,
                "last_error": self.secrets.hidden_in(&failing.last_error),
            })
        });
        let failing: Vec<_> = failing.collect();
        let mut health = json!({"status": status, "troubles": troubles});
        if !failing.is_empty() {
            health["failing"] = json!(failing);
        }
        for source in sources {
            health["sources"][source.name] = json!({
                "state": source.state.to_string(),
                "lag": source.lag,
                "backlog": source.backlog,
                "stuck": source.stuck,
            });
        }
        (StatusCode::OK, Json(health))
    }

    fn trouble(&self, doing: &str, why: &str, since: SystemTime) -> Value {
        let since = humantime::format_rfc3339_seconds(since).to_string();
        json!({"doing": doing, "why": self.secrets.hidden_in(why), "since": since})
    }
}

/// Sets or ends a trouble. Returns its text if it has just begun.
fn note(trouble: &Mutex<Option<(String, SystemTime)>>, why: Option<String>) -> Option<String> {
    let mut trouble = trouble.lock();
    let since = trouble.take().map(|(_, since)| since);
    *trouble = why
        .clone()
        .map(|why| (why, since.unwrap_or_else(SystemTime::now)));
    why.filter(|_| since.is_none())
}
