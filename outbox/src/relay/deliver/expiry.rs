//! Detects messages that have expired before their attempt.

use std::collections::BTreeMap;

use tokio::time::Instant;

use crate::{
    expiry::{EXPIRES, Expiry, OnExpiry},
    store::{Claimed, Verdict},
};

/// A claimed message that has an expiry.
pub(super) struct Expiring {
    /// The expiry by this process's clock. It is the time that remained at the claim, by the database's clock, counted from the
    /// claim's reply, so a message never expires early.
    until: Instant,
    expiry: Expiry,
}

impl Expiring {
    /// Returns `None` if the message does not expire, or if its header is invalid. [`take`] reports an invalid header.
    pub(super) fn of(row: &Claimed) -> Option<Self> {
        let mut stored = row.expiry.as_deref().copied().unwrap_or_default();
        if let Some(headers) = row
            .headers
            .as_deref()
            .filter(|headers| headers.contains(EXPIRES))
        {
            let headers: BTreeMap<String, String> = serde_json::from_str(headers).ok()?;
            if let Some(value) = headers.get(EXPIRES) {
                stored = stored.or_header(value, row.created_at).ok()?;
            }
        }
        let expiry = stored.expiry(row.created_at, row.due_at)?;
        let left = expiry.at().since(row.claimed_at);
        let until = Instant::now().checked_add(left)?;
        Some(Self { until, expiry })
    }

    /// The value of the header `outbox-expires-at`.
    pub(super) fn header(&self) -> String {
        (self.expiry.at().micros() / 1_000).to_string()
    }

    /// The verdict for the message if it has expired, or `None` if it can still be attempted.
    pub(super) fn verdict(&self) -> Option<Verdict> {
        if Instant::now() < self.until {
            return None;
        }
        Some(if self.expiry.expires.deletes {
            Verdict::Delivered
        } else {
            Verdict::Dead {
                text: self.expiry.reason().into(),
            }
        })
    }
}

/// Removes the expiry header, which is not meant for handlers. If its value is invalid, returns the text for the dead letter.
pub(super) fn take(headers: &mut BTreeMap<String, String>, row: &Claimed) -> Result<(), String> {
    let Some(value) = headers.remove(EXPIRES) else {
        return Ok(());
    };
    let stored = row.expiry.as_deref().copied().unwrap_or_default();
    if stored.then == Some(OnExpiry::Deliver) {
        return Ok(());
    }
    let expiry = stored.or_header(&value, row.created_at);
    expiry.map(drop).map_err(|_| {
        format!("the header `{EXPIRES}` is not a valid duration; use a number of seconds, such as `600` or `600 delete`")
    })
}
