//! Distinguishes a pattern that was temporarily replaced from a pattern whose relays were down.
//!
//! Each pattern has two rows in the `duties` table. `/schedule/HASH/TOPIC` records the time up to which its ticks are published, and
//! `/enabled/HASH/TOPIC` records when it was enabled. Another pattern counts as its replacement if that pattern has the same topic, is
//! not in this relay's schedule, and was enabled after the last tick. Patterns that run side by side in different services don't meet
//! the last condition once each has had a tick.

use super::Scheduled;
use crate::store::{DbTime, LastTicks};

const PROGRESS: &str = "/schedule/";

pub(super) fn enabled_name(name: &str) -> String {
    name.replacen(PROGRESS, "/enabled/", 1)
}

fn topic_in(name: &str) -> Option<&str> {
    let (_hash, topic) = name.strip_prefix(PROGRESS)?.split_once('/')?;
    Some(topic)
}

impl Scheduled {
    /// The time up to which other patterns have published instead of this one. `listed` is the relay's whole schedule.
    pub(crate) fn replaced_until(&self, listed: &[Self], ticks: &LastTicks) -> Option<DbTime> {
        let last = ticks.last.get(&self.name)?;
        let replacements = ticks.last.iter().filter(|(name, _)| {
            topic_in(name) == topic_in(&self.name)
                && listed.iter().all(|entry| entry.name != **name)
                && ticks
                    .last
                    .get(&enabled_name(name))
                    .is_some_and(|enabled| enabled >= last)
        });
        replacements.map(|(_, until)| *until).max()
    }
}
