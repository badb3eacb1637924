//! The builder's settings for retries, dead letters and the texts of errors.

use std::{sync::Arc, time::Duration};

use super::RelayBuilder;
use crate::relay::{
    status::dead_letter_hook::{DeadLettered, OnDeadLetter},
    support::error_text::ErrorTexts,
};

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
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

    /// Sets a callback for each message that this relay dead-letters, for example to send an alert. Default: none. The relay logs
    /// each dead letter as a warning in either case.
    ///
    /// The callback runs after the dead letter is stored. It runs again if the message is redriven and dead-lettered again, and
    /// it does not run for the dead letters of other relays. If the process dies right after the database has stored the dead
    /// letter, the callback is not called, but [`Outbox::dead_letters`](crate::Outbox::dead_letters) still lists the message.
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
    /// [`on_dead_letter`](Self::on_dead_letter), [`Relay::health`](crate::Relay::health) and
    /// [`Relay::failing`](crate::Relay::failing). `mask` also receives the errors that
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
}
