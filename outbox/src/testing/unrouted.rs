//! Reports the messages that a test has published, and that no relay serves.

use super::Kit;
use crate::{Error, store::Unrouted};

impl<S: Send + Sync + 'static> Kit<S> {
    /// Makes [`drain`](Self::drain), [`settle`](Self::settle) and [`explore`](super::explore()) fail with [`Error::is_config`] if they leave
    /// due messages that no relay serves. Paused topics don't count.
    ///
    /// By default, the kit prints such messages, and returns them in [`Counts::unrouted`](crate::relay::Counts::unrouted). If another program
    /// reads some of your topics, assert on that list instead. A kit for many outboxes cannot check this.
    ///
    /// ```no_run
    /// # async fn example(relay: outbox::Relay) -> Result<(), outbox::Error> {
    /// outbox::testing::Kit::new(relay).deny_unrouted().settle().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn deny_unrouted(mut self) -> Self {
        self.denies_unrouted = true;
        self
    }

    pub(super) async fn check_unrouted(&self) -> Result<&'static [Unrouted], Error> {
        let relay = self.relay.clone().without_state_type();
        let found = match (relay.has_many_outboxes(), self.denies_unrouted) {
            (false, _) => relay.unrouted().await?,
            (true, false) => Vec::new(),
            (true, true) => {
                return Err(Error::config(
                    "`deny_unrouted` can't check a relay with many outboxes; build the kit's relay for one of them, with `outbox`",
                ));
            }
        };
        if !found.is_empty() {
            let problems = found
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join("; ");
            let text =
                format!("{problems}; list a handler or a forward for each in the kit's router");
            if self.denies_unrouted {
                return Err(Error::config(text));
            }
            eprintln!("outbox: {text}");
        }
        // `Counts` is `Copy`, so it can't own the list.
        Ok(found.leak())
    }
}
