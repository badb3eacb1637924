//! Configuring a relay.

use std::{fmt, pin::Pin, sync::Arc, time::Duration};

use super::{
    Relay,
    config::Config,
    dead_letter_hook::{Died, OnDeadLetter},
    error_text::ErrorTexts,
    state::{HasState, NeedsState, StateOf},
};
use crate::{
    Error, Forwards, Outbox, Retention, Router, Sink,
    handler::PoolDemand,
    router::Entry,
    store::{DatabasePool, ListenerAddress},
};

/// Configures a [`Relay`]; made by [`Relay::builder`].
#[must_use = "call `.build().await`"]
pub struct RelayBuilder<S: 'static, G = NeedsState> {
    pub(super) pool: Arc<dyn DatabasePool>,
    pub(super) entries: Vec<Entry<S>>,
    pub(super) outbox: Outbox,
    pub(super) name: Option<String>,
    pub(super) config: Config,
    pub(super) listener: Option<ListenerAddress>,
    pub(super) on_dead_letter: Option<OnDeadLetter>,
    pub(super) error_texts: Arc<ErrorTexts>,
    pub(super) pool_demand: Arc<PoolDemand>,
    #[cfg(feature = "schedule")]
    pub(super) schedule: crate::Schedule,
    #[cfg(feature = "testing")]
    pub(super) rewire: Option<super::testing::Rewire<S>>,
    state: G,
}

impl<S: Send + Sync + 'static> Relay<S> {
    /// Configures a relay that serves `router` from the outbox in `pool`'s database.
    ///
    /// The relay opens connections of its own with the pool's connect options (so hooks of the pool,
    /// such as `after_connect`, do not run on them): up to three, and none of the pool's.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).concurrency(128).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder<P: DatabasePool + Clone + 'static>(
        pool: &P,
        router: &Router<S>,
    ) -> RelayBuilder<S> {
        let entries = router.entries().into_iter().copied().collect();
        RelayBuilder::of(Arc::new(pool.clone()), entries, NeedsState(()))
    }
}

impl<K: Sink> Relay<Forwards<K>> {
    /// Configures a relay that hands messages on, of topics that the program learns of while it runs. A relay's topics are
    /// fixed: for new ones start another relay, and then stop this one. They may run beside each other.
    ///
    /// ```
    /// # async fn example<K: outbox::Sink>(pool: sqlx::SqlitePool, broker: K) -> Result<(), outbox::Error> {
    /// use outbox::{Forwards, Relay};
    ///
    /// let forwards = Forwards::new().topic("invoices.sent", [1], broker)?;
    /// let relay = Relay::forwarding(&pool, forwards).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn forwarding<P: DatabasePool + Clone + 'static>(
        pool: &P,
        forwards: Forwards<K>,
    ) -> RelayBuilder<Forwards<K>, HasState<Forwards<K>>> {
        let entries = forwards.entries.clone();
        let state = HasState(Arc::new(forwards));
        RelayBuilder::of(Arc::new(pool.clone()), entries, state)
    }
}

impl<S: 'static, G> RelayBuilder<S, G> {
    fn of(pool: Arc<dyn DatabasePool>, entries: Vec<Entry<S>>, state: G) -> Self {
        Self {
            pool,
            entries,
            outbox: Outbox::default(),
            name: None,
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
        }
    }
}

impl<S: Send + Sync + 'static> RelayBuilder<S, NeedsState> {
    /// The state from which handlers take their `State<T>`; a `Router<()>` needs none.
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
    /// let relay = Relay::builder(pool, &ROUTER).state(Mailer).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn state(self, state: S) -> RelayBuilder<S, HasState<S>> {
        self.with(HasState(Arc::new(state))).0
    }
}

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// The outbox to serve. Default: `Outbox::default()`.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let billing = outbox::Outbox::builder().table("billing.outbox").build()?;
    /// let relay = outbox::Relay::builder(pool, router).outbox(&billing).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn outbox(mut self, outbox: &Outbox) -> Self {
        self.outbox = outbox.clone();
        self
    }

    /// A name, by which [`LiveRelay::is_named`](crate::LiveRelay::is_named) finds this relay among those that live.
    /// Default: none.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).name("billing").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// How many handlers run at once, from 1 to 100,000. Default: 64.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).concurrency(16).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.config.concurrency = handlers;
        self
    }

    /// How long an idle relay waits before it looks again. On SQLite it also notices commits within
    /// 20 ms; on MySQL and MariaDB see [`OutboxBuilder::wake`](crate::OutboxBuilder::wake). From 1 ms to 30 days. Default: 1 s.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).poll_interval(Duration::from_millis(200)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn poll_interval(mut self, interval: Duration) -> Self {
        self.config.poll_interval = interval;
        self
    }

    /// How long a claimed row belongs to this relay without a renewal, and so how long its messages
    /// wait when the process dies. Renewed at half of it. From 100 ms to 30 days. Default: 30 s.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// // After a crash messages wait for 10 s at most.
    /// let relay = outbox::Relay::builder(pool, router).lease(Duration::from_secs(10)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn lease(mut self, lease: Duration) -> Self {
        self.config.lease = lease;
        self
    }

    /// How long one attempt may run, from 1 ms to 30 days. `#[outbox::handler(timeout = ..)]` wins.
    /// Default: 5 min.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).handler_timeout(Duration::from_secs(30)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn handler_timeout(mut self, timeout: Duration) -> Self {
        self.config.handler_timeout = timeout;
        self
    }

    /// How many attempts a message gets before it is a dead letter; a claim counts, whatever becomes
    /// of it. From 1 to 1,000,000. `#[outbox::handler(max_attempts = ..)]` wins.
    ///
    /// With 1, a process that dies leaves everything it had in flight as dead letters. Default: 10.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).max_attempts(20).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.config.retry.max_attempts = attempts;
        self
    }

    /// The delay after the first failed attempt, which doubles with each further one, and its cap.
    /// Both from 1 ms to 30 days, the base not above the cap. `#[outbox::handler(backoff = ..)]` wins.
    /// Default: 1 s and 300 s.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let (base, cap) = (Duration::from_millis(100), Duration::from_secs(60));
    /// let relay = outbox::Relay::builder(pool, router).backoff(base, cap).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn backoff(mut self, base: Duration, cap: Duration) -> Self {
        (self.config.retry.base, self.config.retry.cap) = (base, cap);
        self
    }

    /// Which part of a backoff is random, from 0.0 (none) to 1.0 (all of it). Default: 1.0.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// // Half of each delay is random.
    /// let relay = outbox::Relay::builder(pool, router).jitter(0.5).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn jitter(mut self, jitter: f64) -> Self {
        self.config.retry.jitter = jitter;
        self
    }

    /// How long a stop waits for running handlers before it drops them; from zero to 30 days.
    /// Default: 30 s.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// // Kubernetes kills a process 30 s after SIGTERM, unless it is told otherwise.
    /// let relay = outbox::Relay::builder(pool, router).grace(Duration::from_secs(20)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn grace(mut self, grace: Duration) -> Self {
        self.config.grace = grace;
        self
    }

    /// How many rows the relay holds at most, running or waiting: not fewer than `concurrency`, and at
    /// most 400,000. Default: 4 × concurrency, or 256 if that is more; of handlers that are done with more rows than
    /// that in 50 ms, so many, up to 4,000.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).prefetch(1_000).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn prefetch(mut self, rows: usize) -> Self {
        self.config.prefetch = Some(rows);
        self
    }

    /// The name of [`prefetch`](Self::prefetch) in the first version.
    #[doc(hidden)]
    pub fn window(self, rows: usize) -> Self {
        self.prefetch(rows)
    }

    /// Whether delivered rows stay in the table (state `delivered`) instead of being deleted, until
    /// somebody [purges](Outbox::purge) them. A [`retention`](Self::retention) of delivered rows keeps them
    /// as well. Default: false.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).keep_delivered(true).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn keep_delivered(mut self, keep: bool) -> Self {
        self.config.keep_delivered = keep;
        self
    }

    /// How long delivered rows, dead letters and the notes on discarded ones stay in the table. Of the
    /// relays on a table one at a time purges: at least every minute, in chunks of 200 rows, resting
    /// between them three times as long as they took, on one more connection of its own. All relays of a table should
    /// be told the same: each purges by what it was told. Default: delivered rows are deleted at once, and
    /// all else stays.
    ///
    /// ```no_run
    /// use std::time::Duration;
    /// use outbox::{Relay, Retention};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let retention = Retention::new().delivered(Duration::from_secs(7 * 86_400));
    /// let relay = Relay::builder(pool, router).retention(retention).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn retention(mut self, retention: Retention) -> Self {
        self.config.retention = retention;
        self
    }

    /// How long the relay waits for a claim, a settle or a renewal before it gives the connection up; on
    /// Postgres and MariaDB the server, too, gives such a transaction up after so long. Best well below the lease: what
    /// was claimed and not heard of, or settled and not acknowledged, is else out of its lease before
    /// anybody tries again. From 10 ms to 30 days. Default: 10 s.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).store_timeout(Duration::from_secs(5)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn store_timeout(mut self, timeout: Duration) -> Self {
        self.config.store_timeout = timeout;
        self
    }

    /// Where to listen for commits (LISTEN), so that messages are handled within milliseconds instead of
    /// at the next poll: a URL such as `postgres://user@host/database`, or `PgConnectOptions`. It has to
    /// be the database itself, not a pooler in front of it; a listener that hears nothing is noticed
    /// and logged. It holds one more connection, and one of all relays that listen holds another: it tells
    /// publishers whether anybody waits, so that few transactions carry a NOTIFY. Whatever happens to these,
    /// messages wait for no longer than a poll. After a third of the lease, at most 10 s, it is asked whether it still lives, and one
    /// that does not answer within `store_timeout` is replaced. Default: none, the relay only polls.
    ///
    /// Postgres only: on SQLite a relay notices commits by itself, MySQL and MariaDB have nothing to listen to, and
    /// `build` refuses a listener there, as it refuses an address that is none.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let builder = outbox::Relay::builder(pool, router);
    /// let relay = builder.listener("postgres://relay@db.example.com/shop").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn listener(mut self, address: impl Into<ListenerAddress>) -> Self {
        self.listener = Some(address.into());
        self
    }

    /// Calls this for each message that the relay gives up, once it is a dead letter in the table: so that
    /// somebody is told. A message that is redriven and given up again is told of again. What another
    /// relay gives up, that one tells. If the process dies right after the database's acknowledgement,
    /// nobody is told; [`Outbox::dead_letters`] has it all the same.
    ///
    /// It runs on a task of the relay's: hand the work on, to a channel for example. A panic in it is
    /// logged. Default: none; each dead letter is logged as a warning.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let (alerts, mut to_send) = tokio::sync::mpsc::unbounded_channel();
    /// let builder = outbox::Relay::builder(pool, router);
    /// let relay = builder.on_dead_letter(move |died| drop(alerts.send(died.clone()))).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn on_dead_letter(mut self, tell: impl Fn(&Died) + Send + Sync + 'static) -> Self {
        self.on_dead_letter = Some(OnDeadLetter::new(tell));
        self
    }

    /// Masks the errors of handlers and sinks: a mail server's answer, say, may hold a name or a card number. What this returns
    /// is stored, logged and shown in place of the error's text, wherever that goes: the table, the log, spans,
    /// [`on_dead_letter`](Self::on_dead_letter), [`Relay::health`] and [`Relay::failing`].
    ///
    /// It also gets what the relay itself says of an attempt, such as `timed out after 30s`. If it panics, the text is left
    /// out. What a handler logs, and the message that Rust prints of a panic, don't pass through here. Default: texts stay as
    /// they are.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let builder = outbox::Relay::builder(pool, router);
    /// let relay = builder.error_text(|text| text.replace(|c: char| c.is_ascii_digit(), "#")).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn error_text(mut self, mask: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.error_texts = Arc::new(ErrorTexts::masked_by(mask));
        self
    }

    /// Publishes these messages by the clock; the page [Recurring messages](crate::docs::recurring) says more. Several relays may
    /// have the same list: each tick is published once. It takes one more connection around each tick. Called again, it adds to
    /// the list. Default: none.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let schedule = outbox::schedule!["reports.daily" at "0 6 * * *" in "Europe/Berlin"];
    /// let relay = outbox::Relay::builder(pool, router).schedule(schedule).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(feature = "schedule")]
    pub fn schedule(mut self, schedule: crate::Schedule) -> Self {
        self.schedule.add(schedule);
        self
    }

    /// The relay. Nothing is claimed before it is told to run.
    ///
    /// A router with a state needs [`state`](RelayBuilder::state) before; one without does not.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// match outbox::Relay::builder(pool, router).build().await {
    ///     Err(error) if error.is_schema_mismatch() => println!("migrate first: {error}"),
    ///     relay => println!("{:?}", relay?),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] for a setting out of its range, for a listener's address that is none or not
    /// Postgres's, for a role that lacks rights on the tables, which it names, and for a MySQL or MariaDB that is too
    /// old; [`Error::is_schema_mismatch`] if the tables are missing, or not of a version that this build can use; [`Error::is_connection`] if the database refuses the relay, or its file can't be
    /// opened.
    ///
    /// A server that does not answer or is read-only is no error: it may still start, or be promoted. The relay then checks the
    /// tables before its first claim, and is degraded until it can; that begins after at most the store
    /// timeout. A broker that is unreachable is no error either: see [`sink_check_timeout`](Self::sink_check_timeout).
    // Boxed, so that one mistake at the call prints one error.
    pub fn build(self) -> Pin<Box<dyn Future<Output = Result<Relay<S>, Error>> + Send>>
    where
        G: StateOf<S>,
    {
        let (builder, state) = self.with(());
        let state = state.into_state();
        #[cfg(feature = "testing")]
        let builder = builder.rewired(&state);
        Box::pin(builder.assemble(state))
    }

    /// Exchanges the typestate.
    fn with<H>(self, state: H) -> (RelayBuilder<S, H>, G) {
        let Self {
            pool,
            entries,
            outbox,
            name,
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
        } = self;
        let builder = RelayBuilder {
            pool,
            entries,
            outbox,
            name,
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
