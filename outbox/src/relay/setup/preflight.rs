//! The checks that a relay makes before it claims: the database answers, the relay's role has the required privileges, and the
//! tables have a format that this build can use.

use std::sync::atomic::Ordering;

use uuid::Uuid;

use super::{Setup, services::Rules};
use crate::{
    Error,
    relay::connection::{Connection, with_session, within},
    store::{self, Fault, Store, Uses, fault},
};

/// Runs all checks. Returns false if the database is unreachable or busy, which is not an error because the server may still be
/// starting. The relay then checks the tables before its first claim.
async fn check(store: &dyn Store, connection: &mut Connection, uses: Uses) -> Result<bool, Error> {
    // Try a direct connection first. It fails immediately if no server is listening, whereas a pool keeps retrying.
    let mut is_available = true;
    match try_writing(connection).await {
        Err(error) if error.is_down() => {
            tracing::warn!("database unreachable at startup, retrying: {error}");
            return Ok(false);
        }
        Err(error) if error.is_connection() || error.is_config() => return Err(error),
        Err(error) if fault(&error) == Fault::Busy => {
            tracing::warn!(
                "another program is writing to the database at startup, retrying: {error}"
            );
            is_available = false;
        }
        Err(error) if !error.is_schema_mismatch() => {
            check_privileges(store, uses).await?;
            return Err(error);
        }
        _ => {}
    }
    // Outdated tables are reported as such, not as missing privileges on the tables that they lack. A role that may not read the
    // history is told about its privileges.
    let versions = store.versions().await;
    if let Ok(versions @ [_, ..]) = versions.as_deref() {
        store::compatible(versions)?;
    }
    check_privileges(store, uses).await?;
    store::check_history(store, &versions?).await?;
    Ok(is_available)
}

/// Tries a write that changes nothing. A relay that cannot open its own connections, or cannot write, should not start.
async fn try_writing(connection: &mut Connection) -> Result<(), Error> {
    let unknown_relay = Uuid::nil();
    with_session!(connection, "testing the relay's connection", |session| {
        session.unregister(unknown_relay)
    })
}

async fn check_privileges(store: &dyn Store, uses: Uses) -> Result<(), Error> {
    match store.missing_privileges(uses).await? {
        None => store.check_access(uses).await,
        Some(privileges) => Err(Error::config(format!(
            "the relay's role \"{}\" lacks privileges: {}; have the owner of the tables run: {}",
            privileges.role,
            privileges.missing.join(", "),
            privileges.grants
        ))),
    }
}

impl Setup {
    /// Checks the database, and registers the relay's topics and subscribers.
    pub(in crate::relay) async fn preflight(&self) -> Result<(), Error> {
        let mut connection = self.connection(self.config.store_timeout);
        let result = async {
            if check(&*self.store, &mut connection, self.uses()).await? {
                self.check_environment(&mut connection).await?;
                self.subscribed.join(&mut connection, Rules::Apply).await?;
                self.warn_about_indexes().await;
                self.checked.store(true, Ordering::Relaxed);
            }
            Ok(())
        }
        .await;
        connection.close().await;
        result
    }

    /// A ready-made relay that has found another topic keeps running, like any relay whose tables get an environment after its start.
    async fn check_environment(&self, connection: &mut Connection) -> Result<(), Error> {
        let ready_made = self.config.ready_made.as_ref();
        if ready_made.is_some_and(|relay| relay.is_running) {
            return Ok(());
        }
        self.environment.check_unnamed(connection).await
    }

    async fn warn_about_indexes(&self) {
        let checked = within(
            self.config.store_timeout,
            "checking the indexes",
            self.store.missing_indexes(),
        );
        if let Ok(Some(missing)) = checked.await {
            tracing::warn!(
                "{}; `{} doctor` prints the repair",
                missing.problem,
                self.command()
            );
        }
    }

    /// How to call the `outbox` command for this relay's table.
    pub(in crate::relay) fn command(&self) -> String {
        self.outbox.settings().table.command()
    }

    /// Makes the checks of [`preflight`](Self::preflight), but changes nothing.
    pub(in crate::relay) async fn check_database(&self) -> Result<(), Error> {
        let mut connection = self.connection(self.config.store_timeout);
        let result = async {
            if check(&*self.store, &mut connection, self.uses()).await? {
                self.check_environment(&mut connection).await?;
                self.subscribed.check(&mut connection).await?;
            }
            Ok(())
        }
        .await;
        connection.close().await;
        result
    }

    fn uses(&self) -> Uses {
        Uses {
            // Holding lanes needs the same privileges as purging.
            purges: !self.ordered.is_empty() || self.config.retention.purges(),
            subscribes: self.subscribed.has_names(),
            publishes: self.has_schedule(),
            receives: !self.sources.is_empty(),
        }
    }

    pub(in crate::relay) fn has_schedule(&self) -> bool {
        cfg_select! {
            feature = "schedule" => !self.schedules.is_empty(),
            _ => false,
        }
    }

    /// Checks the table format and the privileges, if that was not possible when the relay was built, and then the tables' environment.
    pub(in crate::relay) async fn check_tables(
        &self,
        connection: &mut Connection,
    ) -> Result<(), Error> {
        if !self.checked.load(Ordering::Relaxed) {
            // This leaves the application's pool alone while the server is down or read-only.
            connection.connect().await?;
            let versions = self.store.versions();
            let versions =
                within(self.config.store_timeout, "checking the tables", versions).await?;
            store::check_history(&*self.store, &versions).await?;
            let privileges = Box::pin(check_privileges(&*self.store, self.uses()));
            within(self.config.store_timeout, "checking privileges", privileges).await?;
            Box::pin(self.environment.check_unnamed(connection)).await?;
            Box::pin(self.subscribed.join(connection, Rules::Apply)).await?;
            self.checked.store(true, Ordering::Relaxed);
        }
        self.environment.check(connection).await
    }
}
