//! The builder's settings for polls, leases, and the time that a handler gets.

use std::time::Duration;

use super::RelayBuilder;

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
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
}
