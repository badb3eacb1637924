//! Keeps retries that hang from taking all slots of their handler.
//!
//! Claims take the oldest rows first, so a due retry goes before every newer message. A message whose call times out is retried for a
//! day, and a few such messages an hour are enough to fill all slots by the evening. A claim that skipped them would have to scan past
//! them each time, so the relay claims them as usual, and moves them out of the way.
//!
//! A call has *hung* if it failed after a second or more, or timed out. Its message is then *marked*, until a later call ends in another
//! way. The handler's *allowance* limits the concurrent calls of marked messages:
//!
//! * It starts at a quarter of the handler's slots, and never drops below that.
//! * Each call that hangs lowers it by one. Each marked message that does not hang raises it by one, so it doubles with each round of
//!   calls after an outage. Once it covers all slots, it limits nothing.
//! * While hanging calls use more than a quarter of the slots' time, it leaves a tenth of the slots free, and at least one. Otherwise
//!   the quick successes in a mixed backlog would keep raising it, until every slot had a call that hangs.
//! * With fewer than four slots it can be zero. One call may then start, after a rest as long as the last one that hung.
//!
//! A marked message beyond the allowance is *put off*: it is postponed without a call or an attempt. The price is that hanging messages
//! take longer to use up their attempts, and that each put-off costs a claim and a settle.

use std::{pin::pin, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::{backoff::random, slots::Slots};
use crate::relay::status::counts::Counted;

/// A call that fails sooner has not kept its slot from other messages.
pub(crate) const HANGS_AFTER: Duration = Duration::from_secs(1);

/// For this long after a marked message has stopped hanging, others wait for room instead of being put off.
const PATIENCE: Duration = Duration::from_secs(1);

/// The range of the period over which put-offs are spread. Within it, the period grows until they are `PUT_OFF_INTERVAL` apart.
/// The longest is that of the default backoff, so a large backlog of hanging retries costs about as many claims as one that fails quickly.
const SHORTEST_SPREAD: Duration = Duration::from_secs(1);
const LONGEST_SPREAD: Duration = Duration::from_hours(1);
const PUT_OFF_INTERVAL: Duration = Duration::from_millis(200);

/// The calls of marked messages of one handler or forward.
#[derive(Debug, Default)]
pub(crate) struct Allowance {
    state: Mutex<State>,
    has_room: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The allowance. Any number below a quarter of the slots stands for that quarter.
    calls: usize,
    running: usize,
    /// Until this time, hanging calls count as using more than a quarter of the slots.
    crowded_until: Option<Instant>,
    /// With an allowance of zero, no call starts before this time.
    rests_until: Option<Instant>,
    waits_until: Option<Instant>,
    spread: Option<Spread>,
}

/// A series of put-offs.
#[derive(Debug, Clone, Copy)]
struct Spread {
    began: Instant,
    /// The next put-off ends by this time. Each one moves it on, and the series ends when the time has passed.
    until: Instant,
}

/// Counts a call of marked messages until it is dropped.
pub(crate) struct Allowed<'a> {
    allowance: &'a Allowance,
    _in_relay: Counted<'a>,
}

impl Allowance {
    /// Admits a call of marked messages to a handler with `size` slots, or returns `None` if they have to be put off.
    ///
    /// A message that has hung only once may have met a passing fault. It must not compete with thousands that always hang, so such
    /// messages may use half of the slots.
    pub(crate) async fn admit<'a>(
        &'a self,
        relay: &'a Slots,
        size: usize,
        has_hung_once: bool,
    ) -> Option<Allowed<'a>> {
        let waits_until = self.state.lock().waits_until;
        loop {
            let mut has_room = pin!(self.has_room.notified());
            has_room.as_mut().enable();
            let is_relay_full = relay.has_many_marked_calls();
            if self
                .state
                .lock()
                .admit(size, has_hung_once, is_relay_full, Instant::now())
            {
                return Some(Allowed {
                    allowance: self,
                    _in_relay: relay.count_marked_call(),
                });
            }
            let until = waits_until.filter(|until| Instant::now() < *until)?;
            timeout_at(until, has_room).await.ok()?;
        }
    }

    /// Returns how long to put off a message of this age. A short disturbance, or a young message, causes only a short delay.
    pub(crate) fn put_off(&self, age: Duration) -> Duration {
        let spread = self.state.lock().spread(Instant::now());
        let longest = spread.min(age).max(SHORTEST_SPREAD);
        // Without any delay, the row would be released, and keep its place.
        longest.mul_f64(0.1 + 0.9 * random())
    }

    /// Records that a message's call, which began at this time, has hung.
    pub(crate) fn hung(&self, size: usize, began: Instant, was_marked: bool) {
        self.state
            .lock()
            .hung(size, began, was_marked, Instant::now());
    }

    /// Records that the call of a marked message has not hung.
    pub(crate) fn recovered(&self, size: usize) {
        self.state.lock().recovered(size, Instant::now());
        self.has_room.notify_one();
    }
}

impl Drop for Allowed<'_> {
    fn drop(&mut self) {
        self.allowance.state.lock().running -= 1;
        self.allowance.has_room.notify_one();
    }
}

impl State {
    fn admit(
        &mut self,
        size: usize,
        has_hung_once: bool,
        is_relay_full: bool,
        now: Instant,
    ) -> bool {
        let least = size / 4;
        let most = match self.calls.max(least) {
            calls if calls >= size => usize::MAX,
            0 => usize::from(self.rests_until <= Some(now)),
            // The quarters of several handlers must not add up to the whole relay.
            calls if calls == least && is_relay_full => 1,
            calls if has_hung_once => calls.max(size / 2),
            calls => calls,
        };
        let is_admitted = self.running < most;
        self.running += usize::from(is_admitted);
        is_admitted
    }

    fn hung(&mut self, size: usize, began: Instant, was_marked: bool, now: Instant) {
        let took = now - began;
        let quarter = u32::try_from(size / 4).unwrap_or(u32::MAX).max(1);
        // This moves ahead of the clock once more than a quarter of the slots hang, and stays ahead until the next of them has ended.
        let from = self.crowded_until.map_or(began, |until| until.max(began));
        self.crowded_until = Some((from + took / quarter).min(now + 2 * took));
        self.calls = self.calls.saturating_sub(1).min(self.ceiling(size, now));
        if was_marked {
            self.rests_until = Some(now + took);
        }
    }

    fn recovered(&mut self, size: usize, now: Instant) {
        self.calls = (self.calls.max(size / 4) + 1).min(self.ceiling(size, now));
        self.rests_until = None;
        self.waits_until = Some(now + PATIENCE);
        if self.calls == size {
            self.spread = None;
        }
    }

    fn ceiling(&self, size: usize, now: Instant) -> usize {
        if Some(now) < self.crowded_until {
            size - (size / 10).max(1)
        } else {
            size
        }
    }

    /// Counts a put-off, and returns the period over which they are spread.
    fn spread(&mut self, now: Instant) -> Duration {
        self.spread
            .take_if(|spread| spread.until + SHORTEST_SPREAD < now);
        let spread = self.spread.get_or_insert(Spread {
            began: now,
            until: now,
        });
        let longest = (now - spread.began).clamp(SHORTEST_SPREAD, LONGEST_SPREAD);
        spread.until = (spread.until.max(now) + PUT_OFF_INTERVAL).min(now + longest);
        spread.until - now
    }
}
