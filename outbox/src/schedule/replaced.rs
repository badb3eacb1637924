//! Distinguishes a pattern that was temporarily replaced from a pattern whose relays were down.
//!
//! Each pattern's row in `outbox_schedules` records the time up to which its ticks are published, and when it was enabled. Another
//! pattern counts as its replacement if that pattern has the same topic, is not in this relay's schedule, and was enabled after the
//! last tick. Patterns that run side by side in different services don't meet the last condition once each has had a tick.

use super::Scheduled;
use crate::store::{DbTime, LastTicks};

impl Scheduled {
    /// The time up to which other patterns have published instead of this one. `listed` is the relay's whole schedule.
    pub(crate) fn replaced_until(&self, listed: &[Self], ticks: &LastTicks) -> Option<DbTime> {
        let last = ticks.of(&self.id)?;
        let replacements = ticks.all.iter().filter(|other| {
            other.id.topic == self.id.topic
                && listed.iter().all(|entry| entry.id != other.id)
                && other.enabled_at.is_some_and(|enabled| enabled >= last)
        });
        replacements.map(|other| other.last_tick).max()
    }
}
