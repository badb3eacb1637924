//! What has to be true of a relay's database before it claims: it answers, the relay's role has its
//! rights, and the tables are of a version that this build can use.

use std::sync::{Arc, atomic::Ordering};

use uuid::Uuid;

use super::{
    Setup,
    config::Config,
    connection::{Connection, with_session, within},
    fan_out::subscribed::Subscribed,
};
use crate::{
    Error,
    store::{self, Store, Uses},
};

/// Checks all of it. False if the database is unreachable: that is no error, since a server may still
/// be starting. The relay then checks the tables before its first claim.
async fn check(
    store: &Arc<dyn Store>,
    config: &Config,
    holds_lanes: bool,
    has_schedule: bool,
    subscribed: &Subscribed,
) -> Result<bool, Error> {
    let uses = Uses {
        // What takes turns needs the same rights.
        purges: holds_lanes || config.retention.purges(),
        subscribes: subscribed.has_names(),
        publishes: has_schedule,
    };
    // A connection of its own comes first: it fails at once if nothing listens there, where a pool
    // keeps trying.
    match try_writing(store, config).await {
        Err(error) if error.is_down() => {
            tracing::warn!("database unreachable at startup, retrying: {error}");
            return Ok(false);
        }
        Err(error) if error.is_connection() || error.is_config() => return Err(error),
        Err(error) if !error.is_schema_mismatch() => {
            check_rights(&**store, uses).await?;
            return Err(error);
        }
        _ => {}
    }
    check_rights(&**store, uses).await?;
    store::compatible(&store.versions().await?)?;
    subscribed.join(&**store).await?;
    Ok(true)
}

/// A relay that could never open its own connections, or never write, should not start.
async fn try_writing(store: &Arc<dyn Store>, config: &Config) -> Result<(), Error> {
    let mut connection = Connection::new(Arc::clone(store), config.store_timeout);
    let unknown_relay = Uuid::nil();
    let result = with_session!(connection, "trying the relay's connection", |session| {
        session.unregister(unknown_relay)
    });
    connection.close().await;
    result
}

async fn check_rights(store: &dyn Store, uses: Uses) -> Result<(), Error> {
    match store.missing_rights(uses).await? {
        None => store.check_row_security(uses).await,
        Some(rights) => Err(Error::config(format!(
            "the relay's role \"{}\" lacks rights: {}; have the owner of the tables run: {}",
            rights.role,
            rights.missing.join(", "),
            rights.grants
        ))),
    }
}

impl<S> Setup<S> {
    pub(super) async fn preflight(&self) -> Result<(), Error> {
        let (holds_lanes, has_schedule) = (!self.ordered.is_empty(), self.has_schedule());
        let checked = check(
            &self.store,
            &self.config,
            holds_lanes,
            has_schedule,
            &self.subscribed,
        );
        self.checked.store(checked.await?, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn has_schedule(&self) -> bool {
        #[cfg(feature = "schedule")]
        return !self.schedules.is_empty();
        #[cfg(not(feature = "schedule"))]
        false
    }

    /// Refuses tables of another environment.
    pub(super) async fn check_environment(&self) -> Result<(), Error> {
        let timeout = self.config.store_timeout;
        self.environment.check(&*self.store, timeout).await
    }

    /// Checks the tables if that could not be done when the relay was built, and whose they are.
    pub(super) async fn check_tables(&self) -> Result<(), Error> {
        if !self.checked.load(Ordering::Relaxed) {
            let versions = self.store.versions();
            let versions =
                within(self.config.store_timeout, "checking the tables", versions).await?;
            store::compatible(&versions)?;
            self.subscribed.join(&*self.store).await?;
            self.checked.store(true, Ordering::Relaxed);
        }
        self.check_environment().await
    }
}
