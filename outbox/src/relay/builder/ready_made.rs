//! The facts that the ready-made relay has from its file, and that a router does not give.

use std::collections::BTreeMap;

use crate::relay::RelayBuilder;

/// Describes a relay that `outbox relay` runs.
#[derive(Debug, Clone)]
pub struct ReadyMade {
    /// Whether two relays with these names run revisions of one file.
    pub are_replicas: fn(&str, &str) -> bool,
    /// For each destination's name, a text that identifies its settings.
    pub fingerprints: BTreeMap<String, String>,
    /// Whether the program is already running, and builds this relay for further topics. Of the refusals of a newcomer, only that of
    /// a renamed subscriber applies then.
    pub is_running: bool,
}

impl ReadyMade {
    /// Adds the description to a builder.
    pub fn apply<S, G>(self, mut builder: RelayBuilder<S, G>) -> RelayBuilder<S, G> {
        builder.config.ready_made = Some(self);
        builder
    }
}
