//! Reports to other relays how long a handler's dependency will be unavailable.

use std::time::{Instant, SystemTime};

use crate::{
    error::Context as _,
    relay::{Run, Served, connection::within},
    store::Unavailable,
};

impl Run {
    /// Stores the end of the outage in the table, if an attempt has just reported one. Without the privileges for that, only this
    /// relay waits.
    pub(super) async fn tell_others(&self, served: &Served) {
        const TELLING: &str = "reporting an outage to other relays";
        let Some(untold) = served.availability.untold() else {
            return;
        };
        let (setup, topic) = (&self.setup, served.told_as);
        let left = untold.ends.saturating_duration_since(Instant::now());
        let mut unavailable = Unavailable::new(topic, &untold.why, SystemTime::now());
        unavailable.handler = Some(served.handler.to_owned());
        let told = async { setup.store.admin().wait(&unavailable, left).await };
        let told = async { told.await.context(TELLING) };
        match within(setup.config.store_timeout, TELLING, told).await {
            Ok(()) => served.availability.told(),
            Err(error) => tracing::warn!(
                topic,
                "failed to report the outage to other relays, so each has to detect it; check that the role has INSERT and UPDATE \
                 on the outages table: {error}"
            ),
        }
    }
}
