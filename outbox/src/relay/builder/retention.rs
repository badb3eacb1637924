//! The builder's settings for how long finished messages are kept.

use super::RelayBuilder;
use crate::operator::retention::Retention;

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Sets whether delivered messages stay in the table, in the `delivered` state, until you [purge](crate::Outbox::purge) them.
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
}
