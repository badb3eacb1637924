//! Notices that the tables have been reset or restored under a running relay, and registers its subscribers and order groups again.
//!
//! A relay registers them once, at its start. Without them in the tables, an unnamed handler would delete the messages that the named ones
//! have yet to get. The sign of such tables is that the relay's own row in the register is absent. A row that is only old proves nothing:
//! after an outage, registering again would undo an operator's `unsubscribe`.
//!
//! Each heartbeat finds out whether the row exists, at no extra cost. A reset usually interrupts connections or makes statements fail, so
//! after either, the tasks also look for the row before they claim.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use super::context::RunContext;
use crate::{
    Error,
    relay::connection::{Connection, with_session},
};

#[derive(Debug, Default)]
pub(crate) struct RegistrationState {
    /// Whether a heartbeat has ever written the relay's row.
    has_row: AtomicBool,
    /// Counts the reasons for a check, apart from the interruptions of connections.
    requests: AtomicU64,
    /// How many reasons of both kinds the checks have settled.
    settled: AtomicU64,
    /// Whether the current absence of the row has been logged.
    is_logged: AtomicBool,
}

impl RegistrationState {
    pub(crate) fn has_row(&self) -> bool {
        self.has_row.load(SeqCst)
    }

    pub(crate) fn row_written(&self) {
        self.has_row.store(true, SeqCst);
        self.is_logged.store(false, SeqCst);
    }

    /// Makes the tasks look for the relay's row before they next claim.
    pub(crate) fn request_check(&self) {
        self.requests.fetch_add(1, SeqCst);
    }
}

impl RunContext {
    /// Checks that the relay may claim from the tables, and that they know its subscribers.
    pub(crate) async fn check_tables(&self, connection: &mut Connection) -> Result<(), Error> {
        self.setup.check_tables(connection).await?;
        self.check_registration(connection).await
    }

    /// Looks for the relay's row, if there is a reason to.
    pub(crate) async fn check_registration(
        &self,
        connection: &mut Connection,
    ) -> Result<(), Error> {
        let state = &self.registration;
        if !state.has_row() {
            return Ok(());
        }
        let reasons = connection.interruptions().await? + state.requests.load(SeqCst);
        if reasons > state.settled.load(SeqCst) {
            Box::pin(self.join_if_missing(connection)).await?;
            state.settled.fetch_max(reasons, SeqCst);
        }
        Ok(())
    }

    /// Only the heartbeat writes the row again, and only after this has succeeded. So a row that exists vouches for the subscribers.
    async fn join_if_missing(&self, connection: &mut Connection) -> Result<(), Error> {
        let id = self.id;
        if with_session!(connection, "looking for the relay's row", |session| session
            .is_registered(id))?
        {
            return Ok(());
        }
        if !self.registration.is_logged.swap(true, SeqCst) {
            tracing::warn!(
                "this relay is missing from `outbox_relays`, so the tables were probably reset or restored; registering its \
                 subscribers and order groups again"
            );
        }
        self.setup.subscribed.join(connection).await
    }
}
