//! The handle of a relay that runs in the background.

use std::{fmt, sync::Arc};

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{
    Counts, Failing, Health, SourceStatus,
    builder::sources::Plan,
    status::{counts::Counters, health::HealthState},
    support::joined,
};
use crate::Error;

/// A handle to a relay that runs in the background. Created by [`Relay::spawn`](crate::Relay::spawn).
///
/// Dropping the handle logs a warning and shuts the relay down in the background.
#[must_use = "dropping the handle stops the relay"]
pub struct RelayHandle {
    pub(super) sources: Arc<[Arc<Plan>]>,
    pub(super) stop: CancellationToken,
    pub(super) counters: Arc<Counters>,
    pub(super) health_state: Arc<HealthState>,
    pub(super) run: Option<JoinHandle<Result<Counts, Error>>>,
}

impl RelayHandle {
    /// Shuts the relay down as [`Relay::run_until`](crate::Relay::run_until) does, and waits for it to stop.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// let handle = relay.spawn();
    /// let counts = handle.shutdown().await?;
    /// println!("delivered {}, released {}", counts.delivered, counts.released);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Relay::run_until`](crate::Relay::run_until).
    pub async fn shutdown(mut self) -> Result<Counts, Error> {
        self.stop.cancel();
        match self.run.take() {
            Some(run) => joined(run).await,
            None => Ok(self.counters.read()),
        }
    }

    /// Returns the relay's health. See [`Relay::health`](crate::Relay::health).
    #[must_use]
    pub fn health(&self) -> Health {
        self.health_state.health()
    }

    /// Returns whether the relay can use its database. See [`Relay::is_ready`](crate::Relay::is_ready).
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.health_state.is_ready()
    }

    /// Returns the handlers and sinks that keep failing. See [`Relay::failing`](crate::Relay::failing).
    #[must_use]
    pub fn failing(&self) -> Vec<Failing> {
        self.health_state.handlers.failing()
    }

    /// See [`Relay::sources`](crate::Relay::sources).
    #[must_use]
    pub fn sources(&self) -> Vec<SourceStatus> {
        self.sources.iter().map(|plan| plan.status.get()).collect()
    }

    /// Returns the relay's counts so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counters.read()
    }
}

impl Drop for RelayHandle {
    fn drop(&mut self) {
        if self.run.is_some() {
            tracing::warn!(
                "`RelayHandle` dropped: stopping the relay in the background; call `shutdown().await` to wait for it"
            );
            self.stop.cancel();
        }
    }
}

impl fmt::Debug for RelayHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RelayHandle")
            .field("counts", &self.counts())
            .finish_non_exhaustive()
    }
}
