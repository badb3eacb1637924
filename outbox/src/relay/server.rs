//! Keeps all connections of a relay on one server that accepts writes.
//!
//! A connection that only reads never fails on a server that has been replaced. So when any connection finds a read-only server, or
//! another server than the rest, a new *generation* begins, and each connection is replaced before its next use.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{sync::watch, time::Instant};

use super::{RelayBuilder, config::Config};
use crate::store::ServerId;

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Sets how often the relay replaces its connections, from 1 s to 30 days. Default: 10 min.
    ///
    /// This bounds the time for which a relay stays on a server that still accepts writes although its address leads elsewhere. If a
    /// new connection fails, the relay keeps the old one. A relay leaves a read-only server within seconds, regardless of this setting.
    pub fn max_connection_age(mut self, age: Duration) -> Self {
        self.config.max_connection_age = age;
        self
    }

    /// Sets whether the relay writes to a server or a database that is set read-only, as far as its role can. Default: false, so the
    /// relay waits, and reports the setting in its health.
    ///
    /// A read-only database is often a copy, or is being moved, and a relay that writes to it delivers messages twice. See
    /// [Managed databases](crate::docs::managed_databases).
    pub fn ignore_read_only(mut self, ignore: bool) -> Self {
        self.config.ignore_read_only = ignore;
        self
    }
}

#[derive(Debug)]
pub(super) struct ServerTracker {
    pub(super) ignores_read_only: bool,
    /// Old connections are replaced one at a time, because each stays open until its successor has connected.
    pub(super) replacing: tokio::sync::Mutex<()>,
    max_age: Duration,
    created_at: Instant,
    current: Mutex<Option<ServerId>>,
    generation: watch::Sender<u64>,
    check_requests: AtomicU64,
}

impl ServerTracker {
    pub(super) fn new(config: &Config) -> Arc<Self> {
        Arc::new(Self {
            ignores_read_only: config.ignore_read_only,
            replacing: tokio::sync::Mutex::new(()),
            max_age: config.max_connection_age,
            created_at: Instant::now(),
            current: Mutex::default(),
            generation: watch::Sender::new(0),
            check_requests: AtomicU64::new(0),
        })
    }

    pub(super) fn generation(&self) -> u64 {
        *self.generation.borrow()
    }

    /// Completes when this generation is over.
    pub(super) async fn ended(&self, generation: u64) {
        // This cannot fail, because `self` owns the sender.
        let _ = self
            .generation
            .subscribe()
            .wait_for(|now| *now != generation)
            .await;
    }

    pub(super) fn reconnect_all(&self) {
        self.generation.send_modify(|generation| *generation += 1);
    }

    /// Makes each connection check its server before its next use.
    pub(super) fn check_all(&self) {
        self.check_requests.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn check_requests(&self) -> u64 {
        self.check_requests.load(Ordering::Relaxed)
    }

    /// Records which server a connection has reached.
    pub(super) fn reached(&self, server: ServerId) {
        let before = self
            .current
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .replace(server);
        if before.is_some_and(|before| before != server) {
            tracing::info!(
                "the database has moved or restarted; replacing the relay's connections"
            );
            self.reconnect_all();
        }
    }

    /// When a connection that is opened now is due for replacement. All connections expire together, so that they move together.
    pub(super) fn next_expiry(&self) -> Instant {
        let periods = self
            .created_at
            .elapsed()
            .div_duration_f64(self.max_age)
            .floor();
        self.created_at + self.max_age.mul_f64(periods + 1.0)
    }
}
