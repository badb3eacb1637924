//! The variants of a version that a relay serves: tenants' shares and sealed payloads.

use crate::{Error, relay::RelayBuilder, router::AnyEntry, row::route::Variant};

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Serves the [tenants](crate::docs::tenants) of a topic for which the router has no `#[outbox(tenant)]` field. Default: none.
    ///
    /// You need this if you forward the topic by name, or if you removed the attribute while messages with tenants were still
    /// pending. Call it once for each such topic. `build` fails if the relay does not serve the topic.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).tenants("mails.requested").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn tenants(mut self, topic: impl Into<String>) -> Self {
        self.config.tenants.push(topic.into());
        self
    }

    /// Fails if the setting names a topic that the relay does not serve, because the name is probably mistyped.
    pub(in crate::relay) fn check_tenants(&self) -> Result<(), Error> {
        let is_served = |topic: &str| self.entries.iter().any(|entry| entry.info.topic == topic);
        match self.config.tenants.iter().find(|topic| !is_served(topic)) {
            None => Ok(()),
            Some(topic) => Err(Error::config(format!(
                "`tenants({topic:?})` names a topic that this relay does not serve; use a topic from its router"
            ))),
        }
    }

    /// The variants of this version that the router entry handles.
    pub(in crate::relay) fn variants(
        &self,
        entry: &AnyEntry,
        version: Variant,
    ) -> impl Iterator<Item = Variant> + use<S, G> {
        let is_named = self
            .config
            .tenants
            .iter()
            .any(|topic| topic == entry.info.topic);
        let has_seal = self
            .outbox
            .clone()
            .unwrap_or_default()
            .settings()
            .seal
            .is_some();
        version.all(is_named || entry.info.lineage.has_tenants(), has_seal)
    }
}
