//! Messages that are too late for an attempt.

use std::{collections::BTreeMap, time::Instant};

use crate::{
    expiry::{EXPIRES, Expiry},
    store::{Claimed, Verdict},
};

/// A claimed message that expires.
pub(super) struct Expiring {
    /// By this process's clock: what the database's had left of it at the claim. Counted from the claim's answer on, so that
    /// nothing expires before its time.
    until: Instant,
    expiry: Expiry,
}

impl Expiring {
    /// `None` for a message that does not expire; and for a header that can't be read, of which [`take`] says so.
    pub(super) fn of(row: &Claimed) -> Option<Self> {
        let headers = row.headers.as_deref();
        let headers = headers.filter(|headers| headers.contains(EXPIRES))?;
        let headers: BTreeMap<String, String> = serde_json::from_str(headers).ok()?;
        let expiry = Expiry::read(headers.get(EXPIRES)?, row.created_at, row.due_at);
        let expiry = expiry.ok().flatten()?;
        let left = expiry
            .due_at
            .plus(expiry.expires.after)
            .since(row.claimed_at);
        let until = Instant::now().checked_add(left)?;
        Some(Self { until, expiry })
    }

    /// What becomes of the message now; nothing as long as it may be tried.
    pub(super) fn verdict(&self) -> Option<Verdict> {
        if Instant::now() < self.until {
            return None;
        }
        Some(match self.expiry.expires.deletes {
            true => Verdict::Delivered,
            false => Verdict::Dead {
                text: self.expiry.reason().into(),
            },
        })
    }
}

/// Takes the header away, which is not for handlers; or says why the message can't be delivered.
pub(super) fn take(headers: &mut BTreeMap<String, String>, row: &Claimed) -> Result<(), String> {
    let Some(value) = headers.remove(EXPIRES) else {
        return Ok(());
    };
    let expiry = Expiry::read(&value, row.created_at, row.due_at);
    expiry.map(drop).map_err(|_| {
        format!("the header `{EXPIRES}` says no time; write seconds, such as `600` or `600 delete`")
    })
}
