//! Configuring a relay. This file creates the builder and builds the relay, and its siblings each add a group of settings.

mod around;
mod capacity;
pub(super) mod config;
mod connections;
mod failures;
pub(super) mod outboxes;
pub(super) mod ready_made;
mod retention;
pub(super) mod service;
pub(super) mod service_file;
pub(super) mod sources;
pub(super) mod state;
mod telemetry;
mod tenants;
mod timing;

use std::{fmt, marker::PhantomData, pin::Pin, sync::Arc};

use self::{
    config::Config,
    service::Service,
    sources::Sources,
    state::{HasState, NeedsState, StateOf},
};
use super::{Relay, status::dead_letter_hook::OnDeadLetter, support::error_text::ErrorTexts};
use crate::{
    Error, Outbox, Router,
    handler::{AnyState, Module, PoolDemand},
    router::{AnyEntry, forwards::Forwards},
    sink::Sink,
    store::{DatabasePool, ListenerAddress},
};

/// Configures a [`Relay`]. Created by [`Relay::builder`].
#[must_use = "call `.build().await`"]
pub struct RelayBuilder<S: 'static, G = NeedsState> {
    pub(super) pool: Arc<dyn DatabasePool>,
    pub(super) entries: Vec<AnyEntry>,
    modules: Vec<Module>,
    pub(super) sources: Sources,
    pub(super) outbox: Option<Outbox>,
    pub(super) service: Service,
    pub(super) config: Config,
    pub(super) listener: Option<ListenerAddress>,
    pub(super) on_dead_letter: Option<OnDeadLetter>,
    pub(super) error_texts: Arc<ErrorTexts>,
    pub(super) pool_demand: Arc<PoolDemand>,
    #[cfg(feature = "schedule")]
    pub(super) schedule: crate::Schedule,
    #[cfg(feature = "testing")]
    pub(super) rewire: Option<super::testing::Rewire>,
    state: G,
    state_type: PhantomData<fn(&S)>,
}

/// A builder without its state, and without the type of that state.
pub(super) type AnyBuilder = RelayBuilder<(), ()>;

impl<S: Send + Sync + 'static> Relay<S> {
    /// Starts configuring a relay that delivers messages from the outbox in `pool`'s database to the handlers of `router`.
    ///
    /// `service` is the name of your [service](crate::docs::services), such as `"billing"`. Give all of its replicas and builds the same
    /// name, and each other service on the outbox a different one. The tables record which topics each service reads.
    ///
    /// The relay does not keep any of the pool's connections. It opens its own, using the pool's connect options, so pool hooks
    /// such as `after_connect` do not run on them. [How it works](crate::docs::how_it_works) lists the connections that a relay
    /// needs.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).concurrency(128).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder<P: DatabasePool + Clone + 'static>(
        service: impl Into<String>,
        pool: &P,
        router: &Router<S>,
    ) -> RelayBuilder<S> {
        let contents = router.contents();
        let mut builder = RelayBuilder::of(
            service.into(),
            Arc::new(pool.clone()),
            contents.entries,
            NeedsState(()),
        );
        builder.sources.of_router = contents.receptions;
        builder.modules = contents.modules;
        builder
    }
}

impl<K: Sink> Relay<Forwards<K>> {
    /// Starts configuring a relay that forwards topics which are known only at run time. `service` is the name of your
    /// [service](crate::docs::services).
    ///
    /// A relay's topics are fixed once it is built. To add topics, start a new relay and then stop the old one. The two can
    /// safely run at the same time.
    ///
    /// ```
    /// # async fn example<K: outbox::sink::Sink>(pool: sqlx::SqlitePool, broker: K) -> Result<(), outbox::Error> {
    /// use outbox::{Relay, sink::Forwards};
    ///
    /// let forwards = Forwards::new().topic("invoices.sent", [1], broker)?;
    /// let relay = Relay::forwarding("shop", &pool, forwards).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn forwarding<P: DatabasePool + Clone + 'static>(
        service: impl Into<String>,
        pool: &P,
        forwards: Forwards<K>,
    ) -> RelayBuilder<Forwards<K>, HasState<Forwards<K>>> {
        let entries = forwards.entries.clone();
        let state = HasState(Arc::new(forwards));
        RelayBuilder::of(service.into(), Arc::new(pool.clone()), entries, state)
    }
}

impl<S: 'static, G> RelayBuilder<S, G> {
    fn of(name: String, pool: Arc<dyn DatabasePool>, entries: Vec<AnyEntry>, state: G) -> Self {
        Self {
            pool,
            entries,
            modules: Vec::new(),
            sources: Sources::default(),
            outbox: None,
            service: Service {
                name,
                shares_with: Vec::new(),
            },
            config: Config::default(),
            listener: None,
            on_dead_letter: None,
            error_texts: Arc::default(),
            pool_demand: Arc::default(),
            #[cfg(feature = "schedule")]
            schedule: crate::Schedule::default(),
            #[cfg(feature = "testing")]
            rewire: None,
            state,
            state_type: PhantomData,
        }
    }
}

impl<S: Send + Sync + 'static> RelayBuilder<S, NeedsState> {
    /// Sets the application state from which handlers extract `State<T>`. A `Router<()>` needs no state.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use outbox::{Relay, State};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P) -> Result<(), outbox::Error> {
    /// #[derive(Clone)]
    /// struct Mailer;
    ///
    /// #[outbox::handler]
    /// async fn confirm(order: OrderPlaced, State(mailer): State<Mailer>) {}
    ///
    /// static ROUTER: outbox::Router<Mailer> = outbox::router![confirm];
    ///
    /// let relay = Relay::builder("shop", pool, &ROUTER).state(Mailer).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn state(self, state: S) -> RelayBuilder<S, HasState<S>> {
        self.with(HasState(Arc::new(state))).0
    }
}

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Sets the outbox to deliver from. Default: `Outbox::default()`.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let billing = outbox::Outbox::builder().table("billing.outbox").build()?;
    /// let relay = outbox::Relay::builder("shop", pool, router).outbox(&billing).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn outbox(mut self, outbox: &Outbox) -> Self {
        self.outbox = Some(outbox.clone());
        self
    }

    /// Publishes the [recurring messages](crate::docs::recurring) in `schedule`. Calling this again adds to the list. Default: none.
    ///
    /// Several relays can have the same schedule, and each tick is still published only once. The relay opens one additional
    /// connection around the time of each tick.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// # #[outbox::message(topic = "reports.daily")]
    /// # struct DailyReport { at: outbox::Tick }
    /// let schedule = outbox::schedule![DailyReport at "0 6 * * *" in "Europe/Berlin"];
    /// let relay = outbox::Relay::builder("shop", pool, router).schedule(schedule).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(feature = "schedule")]
    pub fn schedule(mut self, schedule: crate::Schedule) -> Self {
        self.schedule.add(schedule);
        self
    }

    /// Builds the relay. It claims nothing until you run it.
    ///
    /// If the router has a state, call [`state`](RelayBuilder::state) first.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// match outbox::Relay::builder("shop", pool, router).build().await {
    ///     Err(error) if error.is_schema_mismatch() => println!("migrate first: {error}"),
    ///     relay => println!("{:?}", relay?),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// * [`Error::is_config`] if a setting is out of range, the listener's address is not a valid Postgres address, the MySQL or
    ///   MariaDB server is too old, or the database role lacks privileges on the tables. The error names the missing privileges.
    /// * [`Error::is_config`] if the relay would take a part of [another service's messages](crate::docs::services), or if its service has
    ///   one of the handlers under another subscriber name.
    /// * [`Error::is_config`] if an order group is forwarded to several destinations without `order_per_topic`.
    /// * [`Error::is_schema_mismatch`] if the tables are missing, or have a table format that this build cannot use.
    /// * [`Error::is_connection`] if the database refuses the relay's connection, or the database file cannot be opened.
    ///
    /// An unreachable or read-only server is not an error, because it may still be starting or may be promoted. `build` waits for
    /// it for at most the store timeout. The relay then checks the tables before its first claim, and is degraded until that
    /// check succeeds. An unreachable broker is not an error either; see [`sink_check_timeout`](Self::sink_check_timeout).
    // The future is boxed so that one mistake at the call site produces only one compiler error.
    pub fn build(self) -> Pin<Box<dyn Future<Output = Result<Relay<S>, Error>> + Send>>
    where
        G: StateOf<S>,
    {
        let (builder, state) = self.erased();
        Box::pin(async {
            let Relay { setup, many, .. } = super::assemble(builder, state).await?;
            Ok(Relay {
                setup,
                many,
                state_type: PhantomData,
            })
        })
    }

    /// Checks the settings, the sinks, the tables and the privileges as [`build`](Self::build) does, but changes nothing. `build` would
    /// record the service's topics and its subscribers, for which copies are kept from then on.
    ///
    /// # Errors
    ///
    /// The same as for `build`.
    pub fn check(self) -> Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>
    where
        G: StateOf<S>,
    {
        let (builder, state) = self.erased();
        super::dry_run(builder, state)
    }

    pub(super) fn erased(self) -> (AnyBuilder, AnyState)
    where
        G: StateOf<S>,
    {
        let (builder, state): (AnyBuilder, _) = self.with(());
        let state = AnyState::new(state.into_state()).with_modules(&builder.modules);
        #[cfg(feature = "testing")]
        let builder = builder.rewired(&state);
        (builder, state)
    }

    /// Replaces the typestate, and returns the previous one.
    fn with<T, H>(self, state: H) -> (RelayBuilder<T, H>, G) {
        let Self {
            pool,
            entries,
            modules,
            sources,
            outbox,
            service,
            config,
            listener,
            on_dead_letter,
            error_texts,
            pool_demand,
            #[cfg(feature = "schedule")]
            schedule,
            #[cfg(feature = "testing")]
            rewire,
            state: before,
            state_type: _,
        } = self;
        let builder = RelayBuilder {
            pool,
            entries,
            modules,
            sources,
            outbox,
            service,
            config,
            listener,
            on_dead_letter,
            error_texts,
            pool_demand,
            #[cfg(feature = "schedule")]
            schedule,
            #[cfg(feature = "testing")]
            rewire,
            state,
            state_type: PhantomData,
        };
        (builder, before)
    }
}

impl<S, G> fmt::Debug for RelayBuilder<S, G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RelayBuilder")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
