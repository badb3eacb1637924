//! The builds that are running and the versions that are stored, with which a new build has to be compatible.

use futures_util::future::BoxFuture;

use crate::{
    Error, Outbox,
    error::Context as _,
    store::{self, DatabasePool, RunningBuild, Store, StoredVersion, Uses},
};

/// The running relays and the stored versions of an outbox. Returned by [`Outbox::inventory`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inventory {
    /// The relays that have sent a heartbeat in the last 30 s, sorted by id. A relay of [many outboxes](crate::docs::many_outboxes)
    /// is listed only while this outbox has work for it.
    pub relays: Vec<RunningBuild>,
    /// The undelivered messages, sorted by topic, subscriber and version. This includes scheduled messages and dead letters, but not
    /// erased dead letters, which can't be redriven.
    pub stored: Vec<StoredVersion>,
}

impl Outbox {
    /// Lists the running relays with their [service files](crate::relay::RelayBuilder::service_file), and counts the undelivered messages
    /// of each version. `outbox check --live` uses this call.
    ///
    /// The call writes nothing and reads no payloads. It passes over the whole table in short statements, so use
    /// [`stats`](Self::stats) for monitoring.
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, [`Error::is_schema_mismatch`] if the tables are missing or need a
    /// migration, and [`Error::is_config`] if row-level security hides the tables from the role.
    pub async fn inventory(&self, pool: &impl DatabasePool) -> Result<Inventory, Error> {
        let store = store::reach(self.prepared(), pool)?;
        inventory(&*store).await
    }
}

/// The future is boxed here, because an unboxed one would be compiled in the crate that awaits it.
#[inline]
fn inventory(store: &dyn Store) -> BoxFuture<'_, Result<Inventory, Error>> {
    Box::pin(async move {
        store.check_access(Uses::default()).await?;
        store::check_format(&*store).await?;
        let admin = store.admin();
        let stored = admin
            .stored_versions()
            .await
            .context("counting the stored versions")?;
        let relays = admin
            .running_builds()
            .await
            .context("listing the running relays")?;
        Ok(Inventory { relays, stored })
    })
}
