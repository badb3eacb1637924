//! The sources of an outbox, and the topics that they receive.

use std::collections::BTreeMap;

use crate::{
    Error, Outbox,
    error::Context as _,
    source::UNROUTED,
    store::{self, DatabasePool, EndpointRole, LiveRelay, SourceStats},
};

impl Outbox {
    /// Lists the topics that any relay has [received](crate::docs::receiving) into this outbox, followed by [`UNROUTED`].
    ///
    /// A program that forwards all topics that it finds must leave these out, or it would send messages back to their broker. A topic
    /// is listed before its first message is stored, so call this after you have looked for topics.
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the tables are missing.
    pub async fn received_topics(&self, pool: &impl DatabasePool) -> Result<Vec<String>, Error> {
        let store = store::reach(self.prepared(), pool)?;
        let mut topics = store
            .admin()
            .topics()
            .await
            .context("listing received topics")?;
        topics.retain(|_, topic| topic.is_received);
        Ok(topics.into_keys().chain([UNROUTED.to_owned()]).collect())
    }
}

/// Adds the errors that live relays report for their sources.
pub(super) fn with_errors(
    sources: Vec<(String, SourceStats)>,
    relays: &[LiveRelay],
) -> BTreeMap<String, SourceStats> {
    let mut sources: BTreeMap<_, _> = sources.into_iter().collect();
    let endpoints = relays.iter().flat_map(|relay| &relay.endpoints);
    for endpoint in endpoints.filter(|endpoint| endpoint.role == EndpointRole::Source) {
        let source = sources.entry(endpoint.name.clone()).or_default();
        source.error = source.error.take().or_else(|| endpoint.error.clone());
    }
    sources
}
