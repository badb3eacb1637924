//! Keeps all connections of a relay on one server that accepts writes.
//!
//! A connection that only reads never fails on a server that has been replaced. So when any connection finds a read-only server, or
//! another server than the rest, a new *generation* begins, and each connection is replaced before its next use.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use super::within;
use crate::{
    Error,
    error::Context as _,
    relay::{builder::config::Config, support::spawn_boxed},
    store::{Provider, ServerId},
};

#[derive(Debug)]
pub(in crate::relay) struct ServerTracker {
    pub(in crate::relay) ignores_read_only: bool,
    /// Old connections are replaced one at a time, because each stays open until its successor has connected.
    pub(in crate::relay) replacing: tokio::sync::Mutex<()>,
    provider: Option<Provider>,
    login_timeout: Duration,
    /// When the credentials were last requested in the background.
    login_requested_at: Mutex<Option<Instant>>,
    max_age: Duration,
    created_at: Instant,
    current: Mutex<Option<ServerId>>,
    generation: watch::Sender<u64>,
    check_requests: AtomicU64,
    losses: AtomicU64,
}

impl ServerTracker {
    pub(in crate::relay) fn new(config: &Config, provider: Option<Provider>) -> Arc<Self> {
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
            losses: AtomicU64::new(0),
        })
    }

    /// Gets credentials that are known to be slow, under a time limit of their own.
    pub(in crate::relay) async fn prepare_login(&self) -> Result<(), Error> {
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
    pub(in crate::relay) fn request_login(self: &Arc<Self>) -> bool {
        if self.provider.as_ref().is_none_or(Provider::is_prepared) {
            return true;
        }
        let mut requested_at = self.login_requested_at.lock();
        if requested_at.is_none_or(|at| at.elapsed() >= self.login_timeout) {
            *requested_at = Some(Instant::now());
            let tracker = Arc::clone(self);
            spawn_boxed(async move {
                if let Err(error) = tracker.prepare_login().await {
                    tracing::warn!("keeping a connection beyond `max_connection_age`: {error}");
                }
            });
        }
        false
    }

    pub(in crate::relay) fn forget_login(&self) {
        self.provider.iter().for_each(Provider::forget);
    }

    pub(in crate::relay) fn generation(&self) -> u64 {
        *self.generation.borrow()
    }

    /// Completes when this generation is over.
    pub(in crate::relay) async fn ended(&self, generation: u64) {
        // This cannot fail, because `self` owns the sender.
        let _ = self
            .generation
            .subscribe()
            .wait_for(|now| *now != generation)
            .await;
    }

    pub(in crate::relay) fn reconnect_all(&self) {
        self.generation.send_modify(|generation| *generation += 1);
    }

    /// Makes each connection check its server before its next use.
    pub(in crate::relay) fn check_all(&self) {
        self.check_requests.fetch_add(1, Ordering::Relaxed);
    }

    pub(in crate::relay) fn check_requests(&self) -> u64 {
        self.check_requests.load(Ordering::Relaxed)
    }

    pub(in crate::relay) fn lost_connection(&self) {
        self.losses.fetch_add(1, Ordering::SeqCst);
    }

    /// Grows whenever a connection is lost, or the server changes.
    pub(in crate::relay) fn interruptions(&self) -> u64 {
        self.losses.load(Ordering::SeqCst) + self.generation()
    }

    /// Records which server a connection has reached.
    pub(in crate::relay) fn reached(&self, server: ServerId) {
        let before = self.current.lock().replace(server);
        if before.is_some_and(|before| before != server) {
            tracing::info!(
                "the database has moved or restarted; replacing the relay's connections"
            );
            self.reconnect_all();
        }
    }

    /// When a connection that is opened now is due for replacement. All connections expire together, so that they move together.
    pub(in crate::relay) fn next_expiry(&self) -> Instant {
        let periods = self
            .created_at
            .elapsed()
            .div_duration_f64(self.max_age)
            .floor();
        self.created_at + self.max_age.mul_f64(periods + 1.0)
    }
}
