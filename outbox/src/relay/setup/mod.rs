//! Turns a builder into the state that a relay keeps between its runs, and checks that it can start.

pub(super) mod assemble;
mod connections;
pub(super) mod description;
pub(super) mod environment;
pub(super) mod one_of_many;
mod order_check;
mod preflight;
pub(super) mod served;
pub(super) mod services;
mod sink_check;
pub(super) mod subscribed;

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::RwLockReadGuard, time::Instant};

use self::{
    environment::Environment,
    one_of_many::OneOfMany,
    served::{Ordered, Part, Served},
    subscribed::Subscribed,
};
use super::{
    builder::{config::Config, service::Service, sources::Plan},
    connection::server::ServerTracker,
    scheduler::cooldown::Cooldown,
    status::{dead_letter_hook::OnDeadLetter, health::HealthState},
    support::{breaks::Breaks, error_text::ErrorTexts},
};
use crate::{
    Outbox,
    handler::{AnyState, PoolDemand, origin::Origin},
    row::route::Route,
    store::{Handle, ListenerFactory, Store},
};

/// The state that all runs of a relay share.
pub(super) struct Setup {
    pub(super) service: Service,
    pub(super) database: Handle,
    pub(super) store: Arc<dyn Store>,
    pub(super) server: Arc<ServerTracker>,
    pub(super) breaks: Arc<Breaks>,
    pub(super) outbox: Outbox,
    /// The routes of unordered topics. The last ones are the subscriber routes of unnamed handlers, which are used once their
    /// topics have other subscribers.
    pub(super) routes: Vec<Route>,
    pub(super) subscribed: Arc<Subscribed>,
    /// One entry per route, in the same order, followed by the entries of ordered topics.
    pub(super) served: Vec<Served>,
    pub(super) ordered: Vec<Ordered>,
    pub(super) sources: Arc<[Arc<Plan>]>,
    pub(super) state: AnyState,
    pub(super) config: Config,
    /// Opens the connections that listen for commits. `None` if the relay only polls.
    pub(super) listeners: Option<Arc<dyn ListenerFactory>>,
    pub(super) health_state: Arc<HealthState>,
    pub(super) on_dead_letter: Option<OnDeadLetter>,
    pub(super) error_texts: Arc<ErrorTexts>,
    pub(super) pool_demand: Arc<PoolDemand>,
    pub(super) environment: Arc<Environment>,
    #[cfg(feature = "schedule")]
    pub(super) schedules: Arc<Vec<crate::schedule::Scheduled>>,
    /// Whether the tables are known to have a format that this build can use.
    pub(super) checked: AtomicBool,
    /// When to look for overdue rows that no relay serves. `None` before the first purge.
    pub(super) next_overdue_check: Mutex<Option<Instant>>,
    pub(super) one_of_many: Option<OneOfMany>,
}

impl Setup {
    /// Whether the relay may claim from this outbox. Always true unless the relay serves many outboxes.
    pub(super) fn has_turn(&self) -> bool {
        self.one_of_many
            .as_ref()
            .is_none_or(|one| *one.has_turn.borrow())
    }

    /// Returns a guard to hold from the check of [`has_turn`](Self::has_turn) until the claimed rows are in flight.
    pub(super) async fn claiming(&self) -> Option<RwLockReadGuard<'_, ()>> {
        Some(self.one_of_many.as_ref()?.claiming.read().await)
    }

    pub(super) async fn next_turn(&self) {
        if let Some(one) = &self.one_of_many {
            // This cannot fail, because `self` owns the sender.
            let _ = one
                .has_turn
                .subscribe()
                .wait_for(|has_turn| *has_turn)
                .await;
        }
    }

    /// The cooldown of a claiming task, which has this length while the task is busy.
    pub(super) fn cooldown(&self, length: Duration) -> Cooldown {
        let watches_file = self.store.watch_interval().is_some();
        Cooldown::new(length, &self.config, self.listeners.is_some(), watches_file)
    }

    /// The number of different handlers and sinks.
    pub(super) fn handlers(&self) -> usize {
        let numbers = self.served.iter().map(|served| served.limiter.number);
        numbers.max().map_or(0, |last| last + 1)
    }

    pub(super) fn origin(&self) -> Option<Origin> {
        self.one_of_many.as_ref().map(|one| one.origin.clone())
    }

    /// The unordered routes from which the relay currently claims.
    pub(super) fn routes(&self) -> &[Route] {
        if self.subscribed.with_others() {
            &self.routes
        } else {
            &self.routes[..self.routes.len() - self.subscribed.without_names()]
        }
    }

    /// The ordered topics whose lanes this relay may hold.
    pub(super) fn ordered(&self) -> impl Iterator<Item = &Ordered> {
        self.ordered.iter().filter(|ordered| ordered.is_active())
    }

    /// All routes that the relay serves, ordered and unordered.
    pub(super) fn all_routes(&self) -> Vec<Route> {
        self.active()
            .map(|route| self.served[route].route)
            .collect()
    }

    /// The indexes in `served` of [`all_routes`](Self::all_routes).
    pub(super) fn active(&self) -> impl Iterator<Item = usize> {
        let has_handler =
            |ordered: &&Ordered| ordered.part != Part::Published { has_handler: false };
        (0..self.routes().len()).chain(self.ordered().filter(has_handler).flat_map(Ordered::served))
    }
}
