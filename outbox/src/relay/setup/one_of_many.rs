//! What sets an outbox apart if the relay serves many.

use std::sync::Arc;

use tokio::sync::{RwLock, watch};

use crate::{handler::origin::Origin, relay::connection::SessionLender};

/// The additional state in the setup of an outbox that is one of many.
pub(crate) struct OneOfMany {
    pub(crate) origin: Origin,
    pub(crate) session: Arc<SessionLender>,
    /// Whether the outbox's run may claim.
    pub(crate) has_turn: watch::Sender<bool>,
    /// Each task holds a read lock while it claims, so that the end of a turn can wait for claims in progress.
    pub(crate) claiming: RwLock<()>,
}
