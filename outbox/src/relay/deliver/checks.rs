//! The checks that a claimed row passes before it reaches a handler, a batch handler or a sink.
//!
//! Every delivery takes the same steps: [`Leased::expired`] before it waits for a slot, [`Leased::check`] once it has one, and
//! [`Leased::open_payload`] once the handler's availability has admitted it. A row that can never be delivered therefore does not use
//! up a trial during an outage.

use std::{collections::BTreeMap, sync::Arc};

use tokio::time::Instant;

use super::{
    expiry::{self, Expiring},
    leased::Leased,
    secrets::Secrets,
};
use crate::{
    decode::Undecodable,
    lifecycle::Reclaim,
    relay::{
        scheduler::{
            availability::{Admitted, FIRST_WAIT},
            step_back::{Candidate, Subject},
        },
        setup::served::Served,
    },
    row::headers::MESSAGE_ID,
    seal,
    store::Verdict,
};

pub(super) type Headers = BTreeMap<String, String>;

impl Leased {
    /// The verdict for the message if it has expired. An expired message must not count against the handler's rate, so this is checked
    /// before the wait for a slot.
    pub(super) fn expired(&mut self) -> Option<Verdict> {
        let verdict = self.expiring.as_deref().and_then(Expiring::verdict);
        self.has_expired = verdict.is_some();
        if self.has_expired {
            // A backlog of expired messages is claimed like that of a fast handler.
            self.served().limiter.speed.finished(1, Instant::now());
        }
        verdict
    }

    /// Ends the wait for a slot. Returns the message's headers, or its verdict if it has expired meanwhile, can't be delivered, or is
    /// left to another relay.
    pub(super) fn check(&mut self) -> Result<Headers, Verdict> {
        self.starts();
        if let Some(verdict) = self.expired() {
            return Err(verdict);
        }
        let deliveries = &self.deliveries;
        let row = &self.row;
        let candidate = Candidate {
            message: row.id,
            subject: self.subject(),
            version: self.served().version,
            attempt: row.attempts,
            max_attempts: self.served().retry.max_attempts,
            due_at: row.due_at,
            claimed_at: row.claimed_at,
        };
        let step_back = || deliveries.peers.step_back(self.route);
        if !step_back().admits(candidate, Instant::now()) {
            deliveries.peers.review_soon();
            deliveries.wake.asked();
            // A release would stop the whole lane until all of its calls have ended. A message that has failed blocks its key anyway.
            let only_key_waits = matches!(candidate.subject, Subject::Key(_))
                && (row.attempts > 1 || step_back().has_failed(row.id))
                && self.crashes == 0;
            return Err(if only_key_waits {
                Verdict::Postpone {
                    delay: FIRST_WAIT,
                    why: String::new(),
                }
            } else {
                self.release()
            });
        }
        self.check_attempts()
            .and_then(|()| self.headers())
            .map_err(|text| Verdict::Dead { text: text.into() })
    }

    /// Applies the retry policy to the claims before this one. `max_attempts` may have been lowered since the last of them.
    fn check_attempts(&self) -> Result<(), String> {
        let retry = &self.served().retry;
        let attempts = self.row.attempts.saturating_sub(1);
        // A reclaim has already applied the policy to its rows.
        let is_reclaimed = self.row.unsettled_before > 0;
        match retry.reclaim(attempts, self.crashes) {
            Reclaim::Dead if !is_reclaimed => Err(retry.gave_up(attempts, self.crashes)),
            _ => Ok(()),
        }
    }

    fn headers(&self) -> Result<Headers, String> {
        let row = &self.row;
        if row.unreadable {
            return Err(
                "the row can't be read: its key, payload or headers are not UTF-8".to_owned(),
            );
        }
        let Some(headers) = &row.headers else {
            return Ok(BTreeMap::new());
        };
        // serde's error text would quote a header value.
        let mut headers = serde_json::from_str(headers)
            .map_err(|_| "headers are not a JSON object of strings")?;
        expiry::take(&mut headers, row)?;
        // Only the column `message_id` says which message a row belongs to.
        headers.remove(MESSAGE_ID);
        Ok(headers)
    }

    /// Decrypts the payload if it is sealed. On failure, returns the verdict for the message.
    pub(super) fn open_payload(
        &mut self,
        served: &Served,
        admitted: &Admitted,
    ) -> Result<(), Verdict> {
        // An operator's correction may have replaced a sealed payload by a clear one.
        if !self.is_sealed || !seal::looks_sealed(&self.row.payload) {
            return Ok(());
        }
        let deliveries = Arc::clone(&self.deliveries);
        let setup = &deliveries.run.setup;
        let seal = setup.outbox.settings().seal.as_ref();
        self.row.payload = seal::open(seal, served.topic, &self.row.payload).map_err(|error| {
            let text = error.to_string();
            if error.is_missing_key {
                let delay = served.availability.missing_key(admitted, self.row.id);
                deliveries.postponed(served, self, delay, setup.error_texts.of(&text))
            } else {
                self.undecodable(&Undecodable::plain(text))
            }
        })?;
        self.was_sealed = true;
        self.secrets = Some(Arc::new(Secrets::new(vec![self.row.payload.clone()])));
        Ok(())
    }
}
