//! Which tasks share their connections, and how many connections a relay may open.

use std::sync::Arc;

use super::Setup;
use crate::{
    Error,
    relay::connection::{Connection, SessionLender, with_short_lock_wait},
    store::Limits,
};

/// A relay has fewer tasks than this, so a higher limit has no effect.
const MOST_SPARES: usize = 16;

impl Setup {
    /// A connection with a session of its own.
    pub(in crate::relay) fn connection(&self, limits: impl Into<Limits>) -> Connection {
        Connection::new(
            Arc::clone(&self.store),
            Arc::clone(&self.server),
            Arc::clone(&self.breaks),
            limits,
        )
    }

    /// The main session and the one for renewals, and those of the listener and the notify leader.
    fn fewest_connections(&self) -> usize {
        if self.listeners.is_some() { 4 } else { 2 }
    }

    pub(in crate::relay) fn check_max_connections(&self) -> Result<(), Error> {
        match self.config.max_connections {
            most if most < self.fewest_connections() => Err(Error::config(format!(
                "the relay's max_connections is {most}; use at least 2, or 4 with a listener"
            ))),
            _ => Ok(()),
        }
    }

    /// The sessions for the tasks of a new run.
    pub(in crate::relay) fn session_lender(&self) -> Option<Arc<SessionLender>> {
        if let Some(one) = &self.one_of_many {
            return Some(Arc::clone(&one.session));
        }
        let limits = with_short_lock_wait(self.config.store_timeout);
        let spares = self
            .config
            .max_connections
            .saturating_sub(self.fewest_connections());
        self.store
            .has_scarce_connections()
            .then(|| SessionLender::with_spares(limits, spares.min(MOST_SPARES)))
    }
}
