//! The service to which a relay belongs, and the topics that it shares with other services.

use crate::{
    Error,
    relay::RelayBuilder,
    row::pattern,
    store::{ServiceEntry, ServiceRole},
};

const LONGEST_NAME: usize = 100;

/// A service's name, and what it shares.
#[derive(Debug, Clone)]
pub struct Service {
    /// Relays with equal names are one service.
    pub name: String,
    /// Other services, each with a topic or a pattern.
    pub shares_with: Vec<(String, String)>,
}

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Allows this relay and [another service](crate::docs::services) to divide the messages of some topics between them. `topics` is a
    /// topic, or a pattern such as `orders.*` or `*`. Default: none.
    ///
    /// Use it to move a handler from that service, or if that was the earlier name of this service. Otherwise `build` refuses to deliver
    /// a topic under the same subscriber name as another service, or to receive a topic that another service receives. The setting is needed
    /// on one side only, and only until both have started with the topics once.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("billing", pool, router).shares_with("shop", "orders.*").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn shares_with(mut self, service: impl Into<String>, topics: impl Into<String>) -> Self {
        let shared = (service.into(), topics.into());
        self.service.shares_with.push(shared);
        self
    }
}

impl Service {
    /// Checks the names and the patterns.
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if one of them is invalid.
    pub fn check(&self) -> Result<(), Error> {
        check_name(&self.name)?;
        self.shares_with.iter().try_for_each(|(service, topics)| {
            check_name(service).and_then(|()| pattern::check(topics))
        })
    }

    /// This service's entry for a topic or a pattern.
    #[must_use]
    pub fn entry(
        &self,
        topic: &str,
        role: ServiceRole,
        subscriber: &str,
        code: &str,
    ) -> ServiceEntry {
        let shared = self.shares_with.iter();
        let shared = shared.filter(|(_, topics)| pattern::matches(topics, topic));
        ServiceEntry {
            service: self.name.clone(),
            topic: topic.to_owned(),
            role,
            subscriber: subscriber.to_owned(),
            code: code.to_owned(),
            shares_with: shared.map(|(service, _)| service.clone()).collect(),
            ..ServiceEntry::default()
        }
    }
}

/// Names are compared exactly, so a name from a file or a variable must not bring a space or a line break along.
fn check_name(name: &str) -> Result<(), Error> {
    let is_valid = (1..=LONGEST_NAME).contains(&name.chars().count())
        && name.trim() == name
        && !name.contains(|c: char| c.is_control() || c == '\u{feff}');
    if is_valid {
        return Ok(());
    }
    let shown: String = name.chars().take(LONGEST_NAME + 1).collect();
    Err(Error::config(format!(
        "{shown:?} is not a valid name for a service; write 1 to {LONGEST_NAME} characters, such as \"billing\", without control \
         characters, and without spaces at the beginning or the end"
    )))
}
