//! Reports a handler whose slots are all taken by calls that hang.
//!
//! Such a handler may have no failure to show until its timeout, which is five minutes by default. It is reported if it has had no free
//! slot and has finished no call, for as long as a lease and for four times its longest success. Calls that end by hanging do not count as
//! finished. A handler that has neither succeeded nor hung yet may only be slow, so it is not reported.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::relay::{
    scheduler::{progress::Progress, slots::Slots},
    setup::{Setup, served::Served},
    status::health::Operation,
};

/// Calls that last this many times as long as any success are assumed to hang.
const FAR_LONGER: u32 = 4;

pub(super) struct HangWatch<'r> {
    setup: &'r Setup,
    slots: &'r Slots,
    /// The topics whose handlers had no free slot at the last look.
    full: BTreeMap<&'static str, Full>,
}

struct Full {
    since: Instant,
    /// The handler's [`Progress::finished`] since then.
    finished: u64,
    is_reported: bool,
}

impl<'r> HangWatch<'r> {
    pub(super) fn new(setup: &'r Setup, slots: &'r Slots) -> Self {
        Self {
            setup,
            slots,
            full: BTreeMap::new(),
        }
    }

    /// Updates the relay's health, and returns whether it has changed.
    pub(super) fn look(&mut self) -> bool {
        let setup = self.setup;
        let now = Instant::now();
        let is_full = |served: &&Served| {
            let limiter = &served.limiter;
            limiter.held() > limiter.waiting() && self.slots.idle_for(limiter) == 0
        };
        let full = setup.served.iter().filter(is_full);
        let full: BTreeMap<_, _> = full
            .map(|served| (served.display_name, served.limiter.hangs.progress.read()))
            .collect();
        let mut has_changed = false;
        self.full.retain(|topic, known| {
            let continues = full
                .get(topic)
                .is_some_and(|progress| progress.finished == known.finished);
            if !continues && known.is_reported {
                recovered(setup, topic);
                has_changed = true;
            }
            continues
        });
        for (topic, progress) in full {
            let known = self.full.entry(topic).or_insert(Full {
                since: now,
                finished: progress.finished,
                is_reported: false,
            });
            if !known.is_reported
                && let Some(why) = why_hanging(progress, now - known.since, setup.config.lease)
            {
                setup
                    .health_state
                    .note(Operation::FinishingCalls(topic), Err(why));
                known.is_reported = true;
                has_changed = true;
            }
        }
        has_changed
    }
}

/// The health of one of many outboxes outlasts its runs.
impl Drop for HangWatch<'_> {
    fn drop(&mut self) {
        for topic in self.full.keys() {
            recovered(self.setup, topic);
        }
    }
}

fn recovered(setup: &Setup, topic: &'static str) {
    let works = Ok::<_, String>(());
    setup
        .health_state
        .note(Operation::FinishingCalls(topic), works);
}

/// The report for a handler that has been full for this long, if it needs one.
fn why_hanging(progress: Progress, full_for: Duration, least: Duration) -> Option<String> {
    let usual = match progress.longest_success {
        _ if full_for < least => return None,
        Some(longest) if full_for >= FAR_LONGER * longest => {
            format!(
                "no success has taken more than {} ms",
                longest.as_micros().div_ceil(1_000)
            )
        }
        None if progress.has_hung => "none has succeeded yet".to_owned(),
        _ => return None,
    };
    Some(format!(
        "all of the handler's slots are taken by calls that hang, and {usual}; check what the calls wait for, or set a shorter `timeout`"
    ))
}
