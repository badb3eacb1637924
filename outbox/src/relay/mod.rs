//! The relay claims messages, delivers them and records their outcomes.
//!
//! Start with [`Relay::builder`]. [Run relays](crate::docs::running_relays) explains how to deploy one.

// The folders form layers. ARCHITECTURE.md lists them, and says which may import which.

mod builder;
mod handle;
mod rehearsal;
mod status;
mod support;

#[cfg(not(feature = "_relay"))]
mod without_database;

#[cfg(feature = "_relay")]
mod claim;
#[cfg(feature = "_relay")]
mod connection;
#[cfg(feature = "_relay")]
mod deliver;
#[cfg(feature = "_relay")]
mod fan_out;
#[cfg(feature = "_relay")]
mod many;
#[cfg(feature = "_relay")]
mod ordered;
#[cfg(feature = "_relay")]
mod receive;
#[cfg(feature = "_relay")]
mod run;
#[cfg(feature = "_relay")]
mod scheduler;
#[cfg(feature = "_relay")]
mod setup;
#[cfg(feature = "_relay")]
mod start;
#[cfg(feature = "_relay")]
mod state;
#[cfg(feature = "_relay")]
mod task;
#[cfg(feature = "_relay")]
mod upkeep;
#[cfg(feature = "_relay")]
mod wake;

#[cfg(test)]
mod simulation;
#[cfg(feature = "testing")]
mod testing;

use std::{fmt, future::Future, marker::PhantomData, sync::Arc};

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The items that the command uses.
pub(crate) mod private {
    pub use super::builder::{ready_made::ReadyMade, service::Service};
    #[cfg(feature = "_relay")]
    pub use super::setup::services::left_to;
}

#[cfg(feature = "testing")]
pub(crate) use self::testing::deliver_one::Receiver;
#[cfg(not(feature = "_relay"))]
use self::without_database::{Common, Setup, assemble, dry_run, spawn};
use self::{
    builder::AnyBuilder,
    status::counts::Counters,
    support::{joined, unwrapped},
};
pub use self::{
    builder::{
        RelayBuilder,
        outboxes::Outboxes,
        state::{HasState, NeedsState, StateOf},
    },
    handle::RelayHandle,
    rehearsal::{Rehearsal, RehearsalGroup, RehearsalReport},
    status::{
        counts::Counts,
        dead_letter_hook::DeadLettered,
        failing::Failing,
        health::{Degradation, Health},
        sources::{SourceState, SourceStatus},
    },
};
#[cfg(feature = "_relay")]
use self::{
    run::Common,
    setup::Setup,
    start::{assemble, dry_run, spawn},
};
use crate::Error;
pub use crate::{
    operator::retention::Retention,
    store::{Credentials, ListenerAddress, Login},
};

/// Delivers committed messages to the handlers of a router. Cheap to clone.
///
/// Any number of relays can serve the same outbox, from any host. They do not need a leader.
#[must_use = "a relay does nothing until you call `run_until`, `spawn` or `drain`"]
pub struct Relay<S: 'static = ()> {
    setup: Arc<Setup>,
    /// If the relay serves many outboxes, the builder from which it creates each outbox's setup.
    many: Option<Arc<AnyBuilder>>,
    state_type: PhantomData<Arc<S>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Runs until it is stopped.
    Serve,
    /// Runs until no message remains that was due at the start.
    Drain,
}

impl<S: Send + Sync + 'static> Relay<S> {
    /// Delivers messages until `shutdown` completes, and then shuts down gracefully.
    ///
    /// To shut down, the relay stops claiming, releases the messages that have not started, and waits for running handlers until
    /// the grace period ends. If a handler does not finish in time, its message is delivered again when its lease expires.
    ///
    /// While the database is unreachable, the relay keeps trying to reconnect. If you drop this future, the relay shuts down in
    /// the same way in the background. It then logs a warning if messages are in flight, because the process may exit first.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay, shutdown: impl Future<Output = ()> + Send) -> Result<(), outbox::Error> {
    /// // `shutdown` is a future that completes on Ctrl-C or SIGTERM, for example.
    /// let counts = relay.run_until(shutdown).await?;
    /// println!("delivered {}", counts.delivered);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// This method currently returns no errors, because `build` has already checked the configuration.
    pub async fn run_until(
        &self,
        shutdown: impl Future<Output = ()> + Send,
    ) -> Result<Counts, Error> {
        let stop = CancellationToken::new();
        let _stop_if_dropped = stop.clone().drop_guard();
        let common = Common::new(&self.setup, Arc::default(), stop.clone());
        let mut warning = WarnIfDropped(Some(common.clone()));
        let mut run = spawn(&self.setup, self.many.as_ref(), Mode::Serve, common);
        tokio::select! {
            biased;
            () = shutdown => stop.cancel(),
            // The run ends on its own only if it panics, and a panic should surface without waiting for the shutdown.
            ended = &mut run => return unwrapped(ended).await,
        }
        let result = joined(run).await;
        warning.0 = None;
        result
    }

    /// Delivers messages in the background until you shut down the returned handle.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// let handle = relay.spawn();
    /// // … the web server runs …
    /// handle.shutdown().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn spawn(&self) -> RelayHandle {
        let stop = CancellationToken::new();
        let counters = Arc::default();
        let run = self.start(Mode::Serve, stop.clone(), Arc::clone(&counters));
        RelayHandle {
            stop,
            counters,
            health_state: Arc::clone(&self.setup.health_state),
            sources: Arc::clone(&self.setup.sources),
            run: Some(run),
        }
    }

    /// Delivers all messages that are currently due, waits for their handlers, and returns the counts.
    ///
    /// A drain skips messages that are in backoff, leased to another relay or locked by another transaction. It also skips
    /// messages that are published while it runs. During an outage, it makes a few trials within about 2 s, or within 8 s if only some
    /// messages may be affected. [`Counts::remaining`] then says how many due messages it leaves.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// let counts = relay.drain().await?;
    /// assert_eq!((counts.delivered, counts.dead), (3, 0)); // in a test that has published three
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] or [`Error::is_timeout`] if the database is unreachable. The drain waits for the handlers that it
    /// has started before it returns the error.
    pub async fn drain(&self) -> Result<Counts, Error> {
        let stop = CancellationToken::new();
        let _stop_if_dropped = stop.clone().drop_guard();
        joined(self.start(Mode::Drain, stop, Arc::default())).await
    }

    /// Returns the relay's health: live, degraded or stopped. A degraded relay reports which operations fail, why, and since
    /// when. This method does no I/O, so a health check can call it at any rate.
    ///
    /// A relay that cannot reach its database is degraded. It keeps trying, so you do not need to restart it. The result covers
    /// all runs of this relay and of its clones.
    ///
    /// ```
    /// use outbox::relay::Health;
    ///
    /// /// The HTTP status for a health route. Only a stopped relay needs a restart.
    /// fn status(relay: &outbox::Relay) -> u16 {
    ///     if relay.health() == Health::Stopped { 503 } else { 200 }
    /// }
    /// ```
    #[must_use]
    pub fn health(&self) -> Health {
        self.setup.health_state.health()
    }

    /// Returns whether the relay is running and can use its database, for a readiness check. This method does no I/O.
    ///
    /// A relay is not ready before its first heartbeat, or while its database is unreachable, read-only or refuses its login. Handlers,
    /// destinations, sources and the listener never affect the result. With [many outboxes](crate::docs::many_outboxes), it only says
    /// whether the relay can look for work in the database of its pool.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.setup.health_state.is_ready()
    }

    /// Returns the handlers and sinks that keep failing, by topic. This method does no I/O.
    ///
    /// A handler is listed when at least three attempts have failed over a period of at least 3 s, and fewer of the topic's
    /// messages succeeded than failed in that period. The relay also logs a warning for each such handler, at most once a minute.
    ///
    /// Failing handlers do not affect [`health`](Self::health), because the relay itself works and a restart would not help.
    ///
    /// ```
    /// fn report(relay: &outbox::Relay) {
    ///     for failing in relay.failing() {
    ///         println!("{}: {} failures, last {}", failing.topic, failing.failures, failing.last_error);
    ///     }
    /// }
    /// ```
    #[must_use]
    pub fn failing(&self) -> Vec<Failing> {
        self.setup.health_state.handlers.failing()
    }

    fn start(
        &self,
        mode: Mode,
        stop: CancellationToken,
        counters: Arc<Counters>,
    ) -> JoinHandle<Result<Counts, Error>> {
        let common = Common::new(&self.setup, counters, stop);
        spawn(&self.setup, self.many.as_ref(), mode, common)
    }
}

/// Notices that the future of `run_until` is dropped, as the losing branch of a `select!` is.
struct WarnIfDropped(Option<Common>);

impl Drop for WarnIfDropped {
    fn drop(&mut self) {
        if self.0.as_ref().is_some_and(Common::holds_messages) && !std::thread::panicking() {
            tracing::warn!(
                "`run_until` dropped with messages in flight, which are delivered again if the process exits now; \
                 use `relay.spawn()` instead of `select!`, and call `shutdown().await` before `main` returns"
            );
        }
    }
}

impl<S> Relay<S> {
    /// Returns the state and the lag of each [source](crate::docs::receiving), sorted by name. Does not access the database.
    #[must_use]
    pub fn sources(&self) -> Vec<SourceStatus> {
        self.setup
            .sources
            .iter()
            .map(|plan| plan.status.get())
            .collect()
    }
}

impl<S> Clone for Relay<S> {
    fn clone(&self) -> Self {
        Self {
            setup: Arc::clone(&self.setup),
            many: self.many.clone(),
            state_type: PhantomData,
        }
    }
}

impl<S> fmt::Debug for Relay<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Relay")
            .field("routes", &self.setup.all_routes())
            .field("config", &self.setup.config)
            .finish_non_exhaustive()
    }
}
