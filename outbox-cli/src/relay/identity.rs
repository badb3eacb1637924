//! Recognizes the relays that run this configuration, or another revision of it.

use outbox::LiveRelay;

/// The start of a default name. The names of the destinations follow.
const DEFAULT: &str = "outbox relay to ";
const SEPARATOR: &str = ", ";

/// The name under which a relay registers in the database.
pub(crate) struct Identity(String);

impl Identity {
    /// The default is derived from the destinations' names. The file's text changes with every edit and may contain passwords, and its
    /// path is often the same in the containers of unrelated relays.
    pub(crate) fn new<'d>(
        name: Option<String>,
        destinations: impl Iterator<Item = &'d String>,
    ) -> Self {
        let destinations = Vec::from_iter(destinations.map(String::as_str));
        Self(name.unwrap_or_else(|| format!("{DEFAULT}{}", destinations.join(SEPARATOR))))
    }

    pub(crate) fn name(&self) -> &str {
        &self.0
    }

    /// Replicas have the same `name`, or have none and share the name of a destination.
    pub(crate) fn is_replica(&self, relay: &LiveRelay) -> bool {
        relay.name().is_some_and(|other| {
            other == self.0
                || destinations(other)
                    .any(|theirs| destinations(&self.0).any(|ours| ours == theirs))
        })
    }
}

fn destinations(name: &str) -> impl Iterator<Item = &str> {
    name.strip_prefix(DEFAULT)
        .into_iter()
        .flat_map(|list| list.split(SEPARATOR))
}
