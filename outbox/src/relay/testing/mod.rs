//! Support for the test kit, which delivers through a copy of a relay on a different store.

mod advance;
pub(super) mod deliver_one;

use std::{
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::BoxFuture;
use uuid::Uuid;

use super::{
    Relay, RelayBuilder,
    receive::writer::{Failure, Pending, Writer},
    setup::{Setup, served::Served},
    upkeep::unrouted,
};
use crate::{
    Error,
    handler::AnyState,
    router::AnyEntry,
    row::route::Route,
    source::{Record, convert::Converter},
    store::{Store, Unrouted},
};

/// Modifies a router's entries before a relay with the given state serves them.
pub(super) type Rewire = Box<dyn FnOnce(&AnyState, &mut [AnyEntry]) + Send + Sync>;

impl<S: 'static, G> RelayBuilder<S, G> {
    pub(crate) fn with_entries(
        mut self,
        rewire: impl FnOnce(&AnyState, &mut [AnyEntry]) + Send + Sync + 'static,
    ) -> Self {
        self.rewire = Some(Box::new(rewire));
        self
    }

    pub(super) fn rewired(mut self, state: &AnyState) -> Self {
        if let Some(rewire) = self.rewire.take() {
            rewire(state, &mut self.entries);
        }
        self
    }
}

impl<S: Send + Sync + 'static> Relay<S> {
    pub(crate) fn store(&self) -> &Arc<dyn Store> {
        &self.setup.store
    }

    /// Keeps the callers from being compiled again for each type of state.
    pub(crate) fn without_state_type(self) -> Relay {
        Relay {
            setup: self.setup,
            many: self.many,
            state_type: PhantomData,
        }
    }

    pub(crate) fn routes(&self) -> &[Route] {
        &self.setup.routes
    }

    /// The converters of the relay's sources.
    pub(crate) fn converters(&self) -> impl Iterator<Item = &Converter> {
        self.setup.sources.iter().map(|plan| &plan.converter)
    }

    /// Stores a record as if a reader had returned it. Returns the id of its row, if it got one.
    pub(crate) async fn store_record(
        &self,
        converter: &Converter,
        record: Record,
    ) -> Result<Option<Uuid>, Error> {
        let connection = self.setup.connection(self.setup.config.store_timeout);
        let mut writer = Writer::new(converter, connection);
        let mut pending = Pending::of(vec![record]);
        writer.register().await?;
        let stored = writer.store(&mut pending).await;
        writer.connection.close().await;
        match stored {
            Err(Failure::Error(error)) => Err(error),
            Err(Failure::Fenced) => unreachable!("a writer without a lease can't lose it"),
            Ok(()) => Ok(pending.stored.pop()),
        }
    }

    /// Converts the records of redriven dead letters, as the sources' tasks would.
    pub(crate) async fn reconvert(&self) -> Result<(), Error> {
        for plan in &*self.setup.sources {
            let mut writer = Writer::new(
                &plan.converter,
                self.setup.connection(self.setup.config.store_timeout),
            );
            for id in writer.redriven().await? {
                writer.reconvert(id, &self.setup).await?;
            }
            writer.connection.close().await;
        }
        Ok(())
    }

    /// The due messages that neither this relay nor a running one serves.
    pub(crate) fn unrouted(&self) -> BoxFuture<'_, Result<Vec<Unrouted>, Error>> {
        // Not generic, so that it is compiled once.
        fn find(setup: &Setup) -> BoxFuture<'_, Result<Vec<Unrouted>, Error>> {
            Box::pin(async {
                let mut connection = setup.connection(setup.config.store_timeout);
                let found = unrouted::find(setup, &mut connection, Duration::ZERO).await;
                connection.close().await;
                found
            })
        }
        find(&self.setup)
    }

    /// Moves the outbox's times into the past.
    pub(crate) fn advance(&self, by: Duration) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(advance::advance(&self.setup, by))
    }

    /// Whether the relay delivers this topic in order.
    pub(crate) fn orders(&self, topic: &str) -> bool {
        let mut ordered = self.setup.ordered.iter();
        ordered.any(|ordered| ordered.queue.topic == topic)
    }

    /// Returns a copy of this relay that uses `store`, has a changed lease, and has no listener.
    pub(crate) fn on(
        &self,
        store: Arc<dyn Store>,
        lease: impl FnOnce(Duration) -> Duration,
    ) -> Self {
        let Setup {
            outbox,
            routes,
            subscribed,
            served,
            ordered,
            state,
            config,
            health_state,
            on_dead_letter,
            error_texts,
            environment,
            checked,
            ..
        } = &*self.setup;
        let served = served.iter().map(|served| Served {
            limiter: Arc::clone(&served.limiter),
            // Start without outages: a test can advance the database's clock, but not the clock that times an outage.
            availability: Arc::default(),
            ..*served
        });
        let mut config = config.clone();
        config.lease = lease(config.lease);
        config.is_in_test_kit = true;
        let setup = Setup {
            service: self.setup.service.clone(),
            sources: Arc::clone(&self.setup.sources),
            database: self.setup.database.clone(),
            store,
            server: Arc::clone(&self.setup.server),
            breaks: Arc::clone(&self.setup.breaks),
            outbox: outbox.clone(),
            routes: routes.clone(),
            subscribed: Arc::clone(subscribed),
            served: served.collect(),
            ordered: ordered.clone(),
            state: state.clone(),
            config,
            environment: Arc::clone(environment),
            #[cfg(feature = "schedule")]
            schedules: Arc::clone(&self.setup.schedules),
            listeners: None,
            health_state: Arc::clone(health_state),
            on_dead_letter: on_dead_letter.clone(),
            error_texts: Arc::clone(error_texts),
            pool_demand: Arc::clone(&self.setup.pool_demand),
            checked: AtomicBool::new(checked.load(Ordering::Relaxed)),
            next_overdue_check: None.into(),
            one_of_many: None,
        };
        Self {
            setup: Arc::new(setup),
            many: None,
            state_type: self.state_type,
        }
    }
}
