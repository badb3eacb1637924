//! Logs the messages that keep waiting because no running relay serves them.
//!
//! Every relay checks, because a chosen one could be in a crash loop. A check reads one row of each route.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::{
    Error,
    relay::{
        connection::{Connection, with_session},
        setup::Setup,
        state::context::RunContext,
    },
    store::Unrouted,
};

/// The time between two checks, unless two leases are shorter.
const INTERVAL: Duration = Duration::from_mins(1);

/// The warning is repeated after this time.
const REMINDER: Duration = Duration::from_hours(1);

pub(super) struct UnroutedWatch {
    interval: Duration,
    checked_at: Instant,
    /// When to warn about each topic and version that the last check found.
    warnings: BTreeMap<(String, u32), Instant>,
}

impl UnroutedWatch {
    pub(super) fn new(run: &RunContext) -> Self {
        Self {
            interval: INTERVAL.min(2 * run.setup.config.lease),
            checked_at: Instant::now(),
            warnings: BTreeMap::new(),
        }
    }

    pub(super) async fn check_if_due(
        &mut self,
        run: &RunContext,
        connection: &mut Connection,
    ) -> Result<(), Error> {
        let now = Instant::now();
        if now < self.checked_at + self.interval {
            return Ok(());
        }
        self.checked_at = now;
        let found = find(&run.setup, connection, Unrouted::GRACE).await?;
        let earlier = std::mem::take(&mut self.warnings);
        for unrouted in found {
            let name = (unrouted.topic.clone(), unrouted.version);
            // A backlog can be old while its relay is only restarting.
            let mut warn_at = earlier
                .get(&name)
                .copied()
                .unwrap_or(now + 2 * self.interval);
            if warn_at <= now {
                let Unrouted {
                    topic,
                    version,
                    messages,
                } = &unrouted;
                tracing::warn!(
                    topic,
                    version,
                    messages,
                    "{unrouted}; {}",
                    unrouted.fix(&run.setup.command())
                );
                warn_at = now + REMINDER;
            }
            self.warnings.insert(name, warn_at);
        }
        Ok(())
    }
}

/// The messages that neither this relay nor a running one serves.
pub(crate) async fn find(
    setup: &Setup,
    connection: &mut Connection,
    min_age: Duration,
) -> Result<Vec<Unrouted>, Error> {
    let own = setup
        .served
        .iter()
        .map(|served| (served.route, served.retry.is_ordered));
    let own: Vec<_> = own.collect();
    with_session!(connection, "looking for unrouted messages", |session| {
        session.unrouted_messages(&own, min_age)
    })
}
