//! Marks the messages whose calls hang, and asks the handler's [allowance](crate::relay::scheduler::allowance) before it calls them again.

use std::time::Duration;

use tokio::time::Instant;

use super::{Deliveries, leased::Leased};
use crate::{
    relay::{
        Mode,
        scheduler::allowance::{Allowed, HANGS_AFTER},
        setup::served::Served,
    },
    store::{Claimed, Verdict},
};

/// How a message's call has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallEnd {
    Succeeded,
    PostponedByHandler,
    /// The failure gets an entry in the row's errors.
    Failed,
    /// The failure uses no attempt, and leaves no entry.
    Unavailable,
}

/// How often the message may have hung in a row. It is marked unless this is 0.
pub(super) fn hangs_of(served: &Served, row: &Claimed) -> u32 {
    let counted = if row.has_hung() { row.attempts - 1 } else { 0 };
    counted.max(served.limiter.hangs.uncounted.of(row.id))
}

impl Deliveries {
    /// Admits a call of [limited](Leased::is_limited) messages. Returns `None` if they have to be [put off](Leased::put_off).
    pub(super) async fn admit_marked<'d>(
        &'d self,
        served: &'d Served,
        hangs: u32,
    ) -> Option<Allowed<'d>> {
        let size = self.slots.size_for(&served.limiter);
        let allowance = &served.limiter.hangs.allowance;
        allowance.admit(&self.slots, size, hangs == 1).await
    }
}

impl Leased {
    /// Whether the message needs its handler's allowance. A drain would not return to a message that it has put off, and a put-off would
    /// erase the record of a crash.
    pub(super) fn is_limited(&self) -> bool {
        self.hangs > 0
            && self.deliveries.run.mode == Mode::Serve
            && self.crashes == 0
            && self.row.unsettled_before == 0
    }

    /// The verdict for a marked message beyond the allowance. A release would stop the lane of an ordered message.
    pub(super) fn put_off(&self) -> Verdict {
        let served = self.served();
        let age = self.row.claimed_at.since(self.row.created_at);
        // A backlog of such messages is claimed like that of a fast handler.
        served.limiter.speed.finished(1, Instant::now());
        self.deliveries.reporter.put_off(served);
        Verdict::Postpone {
            delay: served.limiter.hangs.allowance.put_off(age),
            why: String::new(),
        }
    }

    /// Records the end of the message's call, if it had one. Returns whether the call has hung.
    pub(super) fn call_ended(&mut self, end: CallEnd) -> bool {
        let Some(began) = self.call_began.take() else {
            return false;
        };
        let served = self.served();
        let hangs = &served.limiter.hangs;
        let size = || self.deliveries.slots.size_for(&served.limiter);
        let took = began.elapsed();
        let has_hung = matches!(end, CallEnd::Failed | CallEnd::Unavailable)
            && took >= HANGS_AFTER.min(served.timeout.unwrap_or(Duration::MAX));
        if has_hung {
            hangs.allowance.hung(size(), began, self.hangs > 0);
            hangs.progress.hung();
        } else {
            hangs
                .progress
                .finished((end == CallEnd::Succeeded).then_some(took));
            if self.hangs > 0 {
                hangs.allowance.recovered(size());
            }
        }
        if has_hung && end == CallEnd::Unavailable {
            hangs
                .uncounted
                .set(self.row.id, self.hangs.saturating_add(1));
        } else if self.hangs > 0 {
            hangs.uncounted.forget(self.row.id);
        }
        has_hung
    }
}
