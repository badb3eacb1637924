//! The builder's settings for spans, and for the relay's reports about itself.

use super::RelayBuilder;
use crate::relay::support::label;

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Makes spans follow OpenTelemetry's semantic conventions for messaging. They are exported as `process TOPIC` and
    /// `send TOPIC` instead of `outbox.delivery` and `outbox.forward`, a forward has the kind `client` instead of `producer`, and
    /// both get the `messaging.*` attributes.
    ///
    /// Turn this on if your tracing backend has views for messaging. Leave it off if queries or alerts rely on the default
    /// names. See [Telemetry](crate::docs::telemetry). Default: false.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).otel_conventions(true).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn otel_conventions(mut self, follow: bool) -> Self {
        self.config.otel_conventions = follow;
        self
    }

    /// Sets whether the relay writes the [traffic history](crate::docs::traffic), from which the web page draws its charts. It reports
    /// its current rates either way. Default: true.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).traffic_history(false).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn traffic_history(mut self, records: bool) -> Self {
        self.config.traffic_history = records;
        self
    }

    /// Sets the version or commit that `outbox stats` and the web page show for this relay. They show up to 200 characters, without
    /// control characters. Default: the program's file name, and the version of this library.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).build_id(env!("CARGO_PKG_VERSION")).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn build_id(mut self, build: impl AsRef<str>) -> Self {
        self.config.build_id = Some(label(build.as_ref()));
        self
    }
}
