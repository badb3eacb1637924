//! Reports outcomes to the log, the metrics and the application, once they are stored in the table.

use std::time::Duration;

use uuid::Uuid;

use crate::{
    meter,
    relay::{
        Run,
        status::{dead_letter_hook::Died, failing::Attempt},
    },
};

impl Run {
    pub(in crate::relay) fn delivered(&self, id: Uuid, topic: &'static str) {
        meter::delivered(topic);
        self.tallies.delivered(topic);
        self.setup.health_state.handlers.succeeded(id, topic);
    }

    /// Reports a message that was deleted because it had expired.
    pub(in crate::relay) fn expired(&self, id: Uuid, topic: &'static str) {
        meter::expired(topic);
        tracing::debug!(%id, topic, "expired message deleted");
    }

    pub(in crate::relay) fn attempt(&self, id: Uuid, topic: &'static str, number: u32) -> Attempt {
        Attempt {
            id,
            topic,
            handler: self.handler(topic),
            number,
        }
    }

    /// Reports a failed attempt that will be retried after `delay`.
    pub(in crate::relay) fn failed_once(&self, attempt: Attempt, delay: Duration, error: &str) {
        let Attempt {
            id,
            topic,
            handler,
            number,
        } = attempt;
        meter::retry(topic);
        self.tallies.failed(topic);
        if self.setup.health_state.handlers.warns_of_attempt(topic) {
            tracing::warn!(%id, topic, handler, attempt = number, error, ?delay, "attempt failed");
        } else {
            tracing::debug!(%id, topic, handler, attempt = number, error, ?delay, "attempt failed");
        }
        self.setup.health_state.handlers.failed(attempt, error);
    }

    /// Reports a failed attempt that dead-lettered its message.
    pub(in crate::relay) fn failed_for_good(&self, attempt: Attempt, error: &str) {
        self.dead(attempt.id, attempt.topic, Some(attempt.number), error);
        self.setup.health_state.handlers.failed(attempt, error);
    }

    /// Reports a message that was dead-lettered on reclaim, because its earlier claims ended without an outcome.
    pub(in crate::relay) fn dead_lettered(&self, id: Uuid, topic: &'static str, reason: &str) {
        self.dead(id, topic, None, reason);
    }

    pub(in crate::relay) fn dead(
        &self,
        id: Uuid,
        topic: &'static str,
        attempt: Option<u32>,
        error: &str,
    ) {
        meter::dead_lettered(topic);
        self.tallies.failed(topic);
        let handler = self.handler(topic);
        let origin = self.setup.origin();
        let outbox = origin.as_ref().map(tracing::field::display);
        tracing::warn!(%id, topic, handler, attempt, error, outbox, "dead letter");
        if let Some(hook) = &self.setup.on_dead_letter {
            hook.tell(&Died {
                id,
                topic,
                reason: error.to_owned(),
                origin,
            });
        }
    }

    /// The name of the topic's handler or sink.
    fn handler(&self, topic: &str) -> &'static str {
        let mut served = self.setup.served.iter();
        let served = served.find(|served| served.display_name == topic);
        served.map_or("", |served| served.handler)
    }
}
