//! The `on_dead_letter` callback.

use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use uuid::Uuid;

use crate::handler::origin::Origin;

/// A message that this relay has just dead-lettered; see
/// [`RelayBuilder::on_dead_letter`](crate::relay::RelayBuilder::on_dead_letter).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLettered {
    /// The message's id.
    pub id: Uuid,
    /// The message's topic.
    pub topic: &'static str,
    /// The last error, without its [detail](crate::HandlerError::detail).
    pub reason: String,
    /// The message's outbox, if the relay serves [many outboxes](crate::docs::many_outboxes).
    pub origin: Option<Origin>,
}

/// The application's callback.
#[derive(Clone)]
pub(in crate::relay) struct OnDeadLetter(Arc<dyn Fn(&DeadLettered) + Send + Sync>);

impl OnDeadLetter {
    pub(in crate::relay) fn new(tell: impl Fn(&DeadLettered) + Send + Sync + 'static) -> Self {
        Self(Arc::new(tell))
    }

    pub(in crate::relay) fn tell(&self, died: &DeadLettered) {
        if catch_unwind(AssertUnwindSafe(|| (self.0)(died))).is_err() {
            let DeadLettered { id, topic, .. } = died;
            tracing::error!(%id, topic, "the function given to `on_dead_letter` panicked");
        }
    }
}

impl fmt::Debug for OnDeadLetter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnDeadLetter")
    }
}
