//! The builder's settings for the number of messages that a relay runs and holds at once.

use super::RelayBuilder;

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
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
}
