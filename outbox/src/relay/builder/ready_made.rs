//! The facts that the ready-made relay has from its file, and that a router does not give.

use crate::{relay::RelayBuilder, store::ServiceEntry};

/// Describes a relay that `outbox relay` runs.
#[derive(Debug, Clone)]
pub struct ReadyMade {
    /// An entry for each destination of each pattern.
    pub patterns: Vec<ServiceEntry>,
    /// Whether the builder's forwards are only samples, because no topic matches a pattern yet. They are not recorded.
    pub has_samples: bool,
    /// Whether the program is already running, and builds this relay for further topics.
    pub is_running: bool,
}

impl ReadyMade {
    /// Adds the description to a builder.
    pub fn apply<S, G>(self, mut builder: RelayBuilder<S, G>) -> RelayBuilder<S, G> {
        builder.config.ready_made = Some(self);
        builder
    }

    /// The kind of a destination, such as `kafka` for `kafka.events`.
    #[must_use]
    pub fn kind_of(destination: &str) -> &str {
        destination
            .split_once('.')
            .map_or(destination, |(kind, _)| kind)
    }
}
