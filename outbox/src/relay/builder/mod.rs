//! Configuring a relay.

mod around;
pub(super) mod config;
mod connections;
pub(super) mod outboxes;
pub(super) mod ready_made;
pub(super) mod service;
pub(super) mod service_file;
pub(super) mod sources;
pub(super) mod state;
mod telemetry;
mod tenants;

use std::{fmt, marker::PhantomData, pin::Pin, sync::Arc, time::Duration};

use self::{
    config::Config,
    service::Service,
    sources::Sources,
    state::{HasState, NeedsState, StateOf},
};
use super::{
    Relay,
    status::dead_letter_hook::{DeadLettered, OnDeadLetter},
    support::error_text::ErrorTexts,
};
use crate::{
    Error, Outbox, Router,
    handler::{AnyState, Module, PoolDemand},
    operator::retention::Retention,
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

    /// Sets the maximum number of handlers that run at once, from 1 to 100,000. Default: 64.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).concurrency(16).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.config.concurrency = handlers;
        self
    }

    /// Sets the time between the polls of an idle relay, from 1 ms to 30 days. Default: 1 s.
    ///
    /// Most messages need not wait that long. On Postgres, add a [`listener`](Self::listener). For the other databases, see
    /// [`OutboxBuilder::wake`](crate::OutboxBuilder::wake).
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).poll_interval(Duration::from_millis(200)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn poll_interval(mut self, interval: Duration) -> Self {
        self.config.poll_interval = interval;
        self
    }

    /// Lets a message wait for up to `delay`, from 1 ms to 30 days, so that it is claimed together with later ones. Default: none at
    /// low rates, and under load 4 ms, or 10 ms for ordered topics.
    ///
    /// After a claim that took all due messages, the relay waits for `delay` before it claims again. That saves the database work,
    /// and gives sinks and batch handlers larger batches. A backlog is drained at full speed, and a listening relay that was idle
    /// delivers the first message immediately.
    ///
    /// A relay that cannot detect commits polls at this interval. The wait is never longer than
    /// [`poll_interval`](Self::poll_interval).
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).max_delay(Duration::from_millis(100)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn max_delay(mut self, delay: Duration) -> Self {
        self.config.max_delay = Some(delay);
        self
    }

    /// Sets how long a claim lasts without renewal, from 100 ms to 30 days. Default: 30 s.
    ///
    /// The relay renews a lease when half of it has passed. If the process dies, its messages wait until their leases expire.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// // After a crash, messages wait for at most 10 s.
    /// let relay = outbox::Relay::builder("shop", pool, router).lease(Duration::from_secs(10)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn lease(mut self, lease: Duration) -> Self {
        self.config.lease = lease;
        self
    }

    /// Sets the time limit for one attempt, from 1 ms to 30 days. Default: 5 min.
    ///
    /// A handler can override this with `#[outbox::handler(timeout = ..)]`.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).handler_timeout(Duration::from_secs(30)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn handler_timeout(mut self, timeout: Duration) -> Self {
        self.config.handler_timeout = timeout;
        self
    }

    /// Sets the number of attempts before a message is dead-lettered, from 1 to 1,000,000. Default: 60, which take about a day
    /// with the default [`backoff`](Self::backoff). For a topic with `ordered(pass)`, the default is 10.
    ///
    /// An attempt is counted when the message is claimed, even if no outcome is ever recorded. With a limit of 1, a crash
    /// therefore turns all of the process's in-flight messages into dead letters.
    ///
    /// A handler can override this with `#[outbox::handler(max_attempts = ..)]`.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).max_attempts(20).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.config.retry.max_attempts = attempts;
        self.config.has_max_attempts = true;
        self
    }

    /// Sets the delay before a retry. The delay is `base` after the first failed attempt, and doubles after each further one
    /// until it reaches `cap`. Default: 1 s and 1 h.
    ///
    /// Both values must be between 1 ms and 30 days, and `base` must not be greater than `cap`. A handler can override this with
    /// `#[outbox::handler(backoff = ..)]`.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let (base, cap) = (Duration::from_millis(100), Duration::from_mins(1));
    /// let relay = outbox::Relay::builder("shop", pool, router).backoff(base, cap).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn backoff(mut self, base: Duration, cap: Duration) -> Self {
        self.config.retry.base = base;
        self.config.retry.cap = cap;
        self
    }

    /// Sets the fraction of each retry delay that is random, from 0.0 (none) to 1.0 (all of it). Default: 1.0.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// // Half of each delay is random.
    /// let relay = outbox::Relay::builder("shop", pool, router).jitter(0.5).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn jitter(mut self, jitter: f64) -> Self {
        self.config.retry.jitter = jitter;
        self
    }

    /// Sets how long a shutdown waits for running handlers before it drops them, from zero to 30 days. Default: 25 s, which
    /// fits into the 30 s that Kubernetes allows. A message that runs in isolation after crashes gets at most 5 s.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// // By default, Docker kills a process 10 s after SIGTERM.
    /// let relay = outbox::Relay::builder("shop", pool, router).grace(Duration::from_secs(7)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn grace(mut self, grace: Duration) -> Self {
        self.config.grace = grace;
        self
    }

    /// Sets the maximum number of claimed messages that the relay holds, whether they are running or waiting to start. It must be
    /// at least `concurrency`, and at most 400,000.
    ///
    /// By default, the relay claims one message or batch for each free slot, and leaves the others to its peers. For a fast handler, it
    /// also claims as many messages as the handler finishes in 200 ms, up to 4,000.
    ///
    /// A relay with ordered topics can exceed the limit: its two kinds of claims run concurrently, and it keeps a reserve of a quarter
    /// for the topics that a slow one would crowd out.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).prefetch(1_000).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn prefetch(mut self, rows: usize) -> Self {
        self.config.prefetch = Some(rows);
        self
    }

    /// Sets the budget in bytes for the payloads and headers of claimed messages. Default: 64 MiB. It must be at least 64 KiB.
    ///
    /// A topic or subscriber gets half of what the others leave, and can always claim one message, however large. See
    /// [Capacity](crate::docs::capacity) for the memory that a relay needs.
    pub fn prefetch_bytes(mut self, bytes: usize) -> Self {
        self.config.prefetch_bytes = bytes;
        self
    }

    /// Sets whether delivered messages stay in the table, in the `delivered` state, until you [purge](Outbox::purge) them.
    /// Default: false, which deletes them on delivery.
    ///
    /// Setting a [`retention`](Self::retention) for delivered messages also keeps them.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).keep_delivered(true).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn keep_delivered(mut self, keep: bool) -> Self {
        self.config.keep_delivered = keep;
        self
    }

    /// Sets how long delivered messages, dead letters and the records of discarded messages are kept. By default, delivered
    /// messages are deleted immediately and the other two are kept forever. [`Retention`] also covers the inbox and the journal.
    ///
    /// One replica of a service purges at a time, on an additional connection. It purges at least once a minute, but no more
    /// often than it polls. It deletes rows in chunks of 200, and after each chunk it waits three times as long as the chunk
    /// took.
    ///
    /// The relay purges only the topics and subscribers that it serves. For the inbox and the journal, the longest retention applies.
    ///
    /// ```no_run
    /// use std::time::Duration;
    /// use outbox::{Relay, relay::Retention};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let retention = Retention::new().delivered(Duration::from_hours(7 * 24));
    /// let relay = Relay::builder("shop", pool, router).retention(retention).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn retention(mut self, retention: Retention) -> Self {
        self.config.retention = retention;
        self
    }

    /// Sets how long the relay waits for the database to answer a claim, settle or renewal before it drops the connection, from
    /// 10 ms to 30 days. On Postgres and MariaDB, the server also aborts the transaction after this time. Default: 10 s.
    ///
    /// Keep this well below the lease. Otherwise, when the response to a claim or settle is lost, the leases of its messages
    /// expire before the relay can try again.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).store_timeout(Duration::from_secs(5)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn store_timeout(mut self, timeout: Duration) -> Self {
        self.config.store_timeout = timeout;
        self
    }

    /// Listens for commits with Postgres's LISTEN, so that messages are handled within milliseconds instead of at the next poll.
    /// Default: none, so the relay only polls.
    ///
    /// `address` is a URL such as `postgres://user@host/database`, a `PgConnectOptions` or a `&PgPool`. It must not point to a
    /// pooler in transaction mode. The relay detects and logs a listener that receives no notifications.
    ///
    /// The listener needs one additional connection. One of the listening relays, the notify leader, needs a second one, which it
    /// uses to signal to publishers whether a relay is waiting. This keeps NOTIFY out of most transactions. If either connection
    /// fails, messages wait no longer than one poll interval.
    ///
    /// The relay pings the listener at intervals of a third of the lease, and at least every 10 s. It replaces a listener that
    /// does not answer within `store_timeout`.
    ///
    /// Only Postgres supports a listener. On SQLite the relay detects commits without one, and MySQL and MariaDB have no
    /// equivalent of LISTEN. `build` fails if you set a listener for these databases, or if the address is invalid.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let builder = outbox::Relay::builder("shop", pool, router);
    /// let relay = builder.listener("postgres://relay@db.example.com/shop").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn listener(mut self, address: impl Into<ListenerAddress>) -> Self {
        self.listener = Some(address.into());
        self
    }

    /// Sets a callback for each message that this relay dead-letters, for example to send an alert. Default: none. The relay logs
    /// each dead letter as a warning in either case.
    ///
    /// The callback runs after the dead letter is stored. It runs again if the message is redriven and dead-lettered again, and
    /// it does not run for the dead letters of other relays. If the process dies right after the database has stored the dead
    /// letter, the callback is not called, but [`Outbox::dead_letters`] still lists the message.
    ///
    /// The callback runs on one of the relay's tasks, so pass slow work to another task, for example through a channel. If the
    /// callback panics, the relay logs the panic. It is not called for a row with an invalid topic.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let (alerts, mut to_send) = tokio::sync::mpsc::unbounded_channel();
    /// let builder = outbox::Relay::builder("shop", pool, router);
    /// let relay = builder.on_dead_letter(move |died| drop(alerts.send(died.clone()))).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn on_dead_letter(mut self, tell: impl Fn(&DeadLettered) + Send + Sync + 'static) -> Self {
        self.on_dead_letter = Some(OnDeadLetter::new(tell));
        self
    }

    /// Masks the error texts of handlers and sinks, which may contain personal data. A mail server's response, for example, can
    /// include a name or a card number. Default: texts are not changed.
    ///
    /// The text that `mask` returns replaces the original everywhere: in the table, logs and spans, and in
    /// [`on_dead_letter`](Self::on_dead_letter), [`Relay::health`] and [`Relay::failing`]. `mask` also receives the errors that
    /// the relay itself records for an attempt, such as `timed out after 30s`. If `mask` panics, the error text is omitted.
    ///
    /// `mask` does not see your handler's own log output, or the message that Rust prints for a panic.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let builder = outbox::Relay::builder("shop", pool, router);
    /// let relay = builder.error_text(|text| text.replace(|c: char| c.is_ascii_digit(), "#")).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn error_text(mut self, mask: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.error_texts = Arc::new(ErrorTexts::masked_by(mask));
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
