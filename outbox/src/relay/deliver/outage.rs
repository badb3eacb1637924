//! Reports to other relays how long a handler's dependency will be unavailable.

use std::time::SystemTime;

use tokio::time::Instant;

use super::Deliveries;
use crate::{
    relay::{connection::with_session, setup::served::Served},
    store::Unavailable,
};

impl Deliveries {
    /// Stores the end of the outage in the table, if an attempt has just reported one. Without the privileges for that, only this
    /// relay waits.
    pub(super) async fn report_outage(&self, served: &Served) {
        let Some(unreported) = served.availability.unreported() else {
            return;
        };
        let topic = served.display_name;
        let left = unreported.ends.saturating_duration_since(Instant::now());
        let mut unavailable = Unavailable::new(topic, &unreported.why, SystemTime::now());
        unavailable.handler = Some(served.handler.to_owned());
        let mut connection = self.connection.lock().await;
        match with_session!(
            connection,
            "reporting an outage to other relays",
            |session| session.report_outage(&unavailable, left)
        ) {
            Ok(()) => served.availability.reported(),
            Err(error) => tracing::warn!(
                topic,
                "failed to report the outage to other relays, so each has to detect it; check that the role has INSERT and UPDATE \
                 on the outages table: {error}"
            ),
        }
    }
}
