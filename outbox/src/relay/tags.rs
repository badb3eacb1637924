//! The tags that a relay serves: the shares of tenants, and sealed messages.

use super::RelayBuilder;
use crate::{Error, router::Entry, store::Tag};

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Serves the [tenants](crate::docs::tenants) of a topic although the router has no `#[outbox(tenant)]` for it: the topic is
    /// forwarded by its name, or the attribute was removed while messages wait. May be called for several topics. Default: none.
    /// `build` fails for a topic that the relay does not serve.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder(pool, router).tenants("mails.requested").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn tenants(mut self, topic: impl Into<String>) -> Self {
        self.config.tenants.push(topic.into());
        self
    }

    /// Refuses the tenants of a topic that the relay does not serve, since its name may be mistyped.
    pub(super) fn check_tenants(&self) -> Result<(), Error> {
        let is_served = |topic: &str| {
            self.entries
                .iter()
                .any(|entry| entry.promise.topic == topic)
        };
        match self.config.tenants.iter().find(|topic| !is_served(topic)) {
            None => Ok(()),
            Some(topic) => Err(Error::config(format!(
                "`tenants({topic:?})` names a topic that this relay does not serve; give one of its router"
            ))),
        }
    }

    /// The tags of the rows that are for this entry.
    pub(super) fn tags(&self, entry: &Entry<S>) -> Vec<Tag> {
        let is_named = self
            .config
            .tenants
            .iter()
            .any(|topic| topic == entry.promise.topic);
        let has_seal = self.outbox.settings().seal.is_some();
        Tag::all(is_named || entry.promise.lineage.has_tenants(), has_seal)
    }
}
