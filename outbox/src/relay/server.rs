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

use super::{RelayBuilder, config::Config, connection::within};
use crate::{
    Error,
    error::Context as _,
    store::{Provider, ServerId},
};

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
    provider: Option<Provider>,
    login_timeout: Duration,
    /// When the credentials were last requested in the background.
    login_requested_at: Mutex<Option<Instant>>,
    max_age: Duration,
    created_at: Instant,
    current: Mutex<Option<ServerId>>,
    generation: watch::Sender<u64>,
    check_requests: AtomicU64,
}

impl ServerTracker {
    pub(super) fn new(config: &Config, provider: Option<Provider>) -> Arc<Self> {
        Arc::new(Self {
            ignores_read_only: config.ignore_read_only,
            replacing: tokio::sync::Mutex::new(()),
            provider,
            login_timeout: config.store_timeout,
            login_requested_at: Mutex::default(),
            max_age: config.max_connection_age,
            created_at: Instant::now(),
            current: Mutex::default(),
            generation: watch::Sender::new(0),
            check_requests: AtomicU64::new(0),
        })
    }

    /// Gets credentials that are known to be slow, under a time limit of their own.
    pub(super) async fn prepare_login(&self) -> Result<(), Error> {
        const DOING: &str = "getting the relay's credentials";
        match &self.provider {
            Some(provider) => {
                within(self.login_timeout, DOING, async {
                    provider.prepare().await.context(DOING)
                })
                .await
            }
            None => Ok(()),
        }
    }

    /// Whether a connection can be replaced without waiting for slow credentials. If not, requests them in the background, so that the
    /// old connection stays in use meanwhile.
    pub(super) fn request_login(self: &Arc<Self>) -> bool {
        if self.provider.as_ref().is_none_or(Provider::is_prepared) {
            return true;
        }
        let mut requested_at = self
            .login_requested_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if requested_at.is_none_or(|at| at.elapsed() >= self.login_timeout) {
            *requested_at = Some(Instant::now());
            let tracker = Arc::clone(self);
            tokio::spawn(async move {
                if let Err(error) = tracker.prepare_login().await {
                    tracing::warn!("keeping a connection beyond `max_connection_age`: {error}");
                }
            });
        }
        false
    }

    pub(super) fn forget_login(&self) {
        self.provider.iter().for_each(Provider::forget);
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
