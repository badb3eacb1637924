//! Fails a test for what a relay only logs: a handler's panic, and messages that no relay serves.

use super::Kit;
use crate::{Error, publish::elsewhere::is_read_elsewhere, row::pattern, store::Unrouted};

impl<S: Send + Sync + 'static> Kit<S> {
    /// Treats the panic of a handler or a sink as a failed attempt, as a relay does, and counts it in
    /// [`Counts::panicked`](crate::relay::Counts::panicked).
    ///
    /// By default, the kit's method then panics too, so that a failed `assert!` in a handler fails the test.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// let counts = outbox::testing::Kit::new(relay).allow_panics().drain().await?;
    /// assert_eq!(counts.panicked, 1);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn allow_panics(mut self) -> Self {
        self.allows_panics = true;
        self
    }

    /// Lets [`drain`](Self::drain), [`settle`](Self::settle) and [`explore`](super::explore()) leave due messages that no relay serves.
    /// [`Counts::unrouted`](crate::relay::Counts::unrouted) lists them.
    ///
    /// By default, those functions fail with [`Error::is_config`]. They never fail for a paused topic, or for a type with `read_elsewhere`
    /// or `role = publisher` that this process has published. A kit for many outboxes does not look for such messages.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// let counts = outbox::testing::Kit::new(relay).allow_unrouted().settle().await?;
    /// assert_eq!(counts.unrouted[0].topic, "invoices.sent");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn allow_unrouted(self) -> Self {
        self.read_elsewhere("*")
    }

    /// Like [`allow_unrouted`](Self::allow_unrouted), but only for a topic that another service reads, or for a pattern such as
    /// `invoices.*`. Call it once for each.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// outbox::testing::Kit::new(relay).read_elsewhere("invoices.*").settle().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn read_elsewhere(mut self, topics: impl Into<String>) -> Self {
        self.unrouted.push(topics.into());
        self
    }

    /// This panics instead of returning an error, so that a test which expects an error does not pass.
    pub(super) fn check_panics(&self, panics: u64) {
        assert!(
            panics == 0 || self.allows_panics,
            "a handler or a sink panicked, with the message that is printed above; if the test expects that, write \
             `Kit::new(relay).allow_panics()`"
        );
    }

    pub(super) async fn check_unrouted(&self) -> Result<&'static [Unrouted], Error> {
        let relay = self.relay.clone().without_state_type();
        if relay.has_many_outboxes() {
            return Ok(&[]);
        }
        let found = relay.unrouted().await?;
        let unexpected = found.iter().filter(|Unrouted { topic, version, .. }| {
            let topic = topic.split_once('@').map_or(&**topic, |(topic, _)| topic);
            let is_expected = self
                .unrouted
                .iter()
                .any(|topics| pattern::matches(topics, topic));
            !is_expected && !is_read_elsewhere(topic, *version)
        });
        let problems = Vec::from_iter(unexpected.map(ToString::to_string));
        if !problems.is_empty() {
            return Err(Error::config(format!(
                "{}; list a handler or a forward for each in the kit's router, or add `read_elsewhere` to a message that another \
                 program reads; if only this test leaves them to another service, write `Kit::new(relay).read_elsewhere(\"TOPIC\")`, \
                 or `allow_unrouted()` for all topics",
                problems.join("; ")
            )));
        }
        // `Counts` is `Copy`, so it can't own the list.
        Ok(found.leak())
    }
}
