//! The limits of one handler: its concurrency and its rate.
//!
//! A claim asks only for rows that can start soon, so that the rest stay available to other relays. The limits themselves are enforced
//! when each handler call starts.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};

use super::{
    allowance::Allowance,
    progress::ProgressMeter,
    slots::{Demand, Slot, Slots},
    speed::SpeedMeter,
    tokens::Tokens,
    uncounted_hangs::UncountedHangs,
};
use crate::{handler::Rate, relay::status::counts::Counted};

/// The shortest wait for the rate limit before the next claim. At high rates rows are then claimed in groups, so that each claim is
/// worth its round trip.
const LEAST_WAIT: Duration = Duration::from_millis(20);

/// The limits of one handler, and its current load in this relay.
#[derive(Debug)]
pub(crate) struct Limiter {
    /// The number of the handler or sink in its relay. The topics of an enum or of a sink have the same.
    pub(crate) number: usize,
    /// The maximum number of concurrent calls.
    most: Option<usize>,
    /// The maximum number of the handler's rows in flight.
    most_held: usize,
    /// A claim waits until it can take this many rows. Otherwise the batches of a slow handler would stay small forever.
    least_claimed: usize,
    /// For a sink, the maximum number of rows in flight that leaves room for other topics, since all of its calls may hang at once.
    /// The value follows the relay's current prefetch.
    sink_rows: Option<AtomicUsize>,
    /// Whether the handler may hold as many rows as its speed, even if `most_held` is lower. Otherwise a fast sink that takes one message
    /// per call would spend its time waiting for small claims.
    follows_speed: bool,
    slots: Arc<Semaphore>,
    tokens: Option<Arc<Mutex<Tokens>>>,
    /// The number of the handler's rows in flight.
    held: AtomicUsize,
    /// The number of in-flight rows that have not started.
    waiting: AtomicUsize,
    /// The number of calls that wait in [`start`](Self::start).
    queued: AtomicUsize,
    pub(crate) demand: Demand,
    pub(crate) speed: SpeedMeter,
    pub(crate) hangs: Arc<Hangs>,
}

/// What a handler knows about its calls that hang.
#[derive(Debug, Default)]
pub(crate) struct Hangs {
    pub(crate) allowance: Allowance,
    pub(crate) uncounted: UncountedHangs,
    pub(crate) progress: ProgressMeter,
}

/// The number of rows in flight per concurrent call, so that the next row is ready when a call ends.
const HELD_PER_SLOT: usize = 2;

/// A forwarded topic gets a quarter of the relay's slots and rows, because all of its calls may hang at once. For several topics with one
/// destination, see `breaker.rs`.
const PART_OF_A_SINK: usize = 4;

/// A forwarded topic's part of the relay's slots or rows.
pub(super) fn part_of_a_sink(whole: usize) -> usize {
    (whole / PART_OF_A_SINK).max(1)
}

impl Limiter {
    /// Creates the limits that a handler's attribute sets, in a relay that holds `prefetch` rows. The handler takes `batch` messages
    /// per call, and the relay prefetches whole batches.
    pub(crate) fn new(
        concurrency: Option<u32>,
        rate: Option<Rate>,
        prefetch: usize,
        batch: usize,
    ) -> Self {
        let most = concurrency.map(|handlers| handlers as usize);
        // Leave half of the rows to other handlers, unless this handler's concurrency needs more.
        let half = prefetch / 2 / batch * batch;
        let most_held = most.map_or(usize::MAX, |most| {
            let running = most.saturating_mul(batch);
            running.saturating_mul(HELD_PER_SLOT).min(half).max(running)
        });
        Self {
            least_claimed: batch,
            ..Self::with(most, most_held, None, rate)
        }
    }

    /// Creates the limits of a sink that takes `batch` messages per call, in a relay with the given `slots` and `prefetch`.
    pub(crate) fn of_sink(
        concurrency: Option<u32>,
        rate: Option<Rate>,
        [slots, prefetch]: [usize; 2],
        batch: usize,
    ) -> Self {
        let most = concurrency.map_or(part_of_a_sink(slots), |calls| calls as usize);
        let most_held = most.saturating_mul(HELD_PER_SLOT).saturating_mul(batch);
        let sink_rows = AtomicUsize::new(part_of_a_sink(prefetch));
        Self::with(Some(most), most_held, Some(sink_rows), rate)
    }

    /// Lets a fast sink hold more rows than its calls need.
    pub(crate) fn following_speed(self, follows_speed: bool) -> Self {
        Self {
            follows_speed,
            ..self
        }
    }

    fn with(
        most: Option<usize>,
        most_held: usize,
        sink_rows: Option<AtomicUsize>,
        rate: Option<Rate>,
    ) -> Self {
        Self {
            number: 0,
            most,
            most_held,
            least_claimed: 1,
            sink_rows,
            follows_speed: false,
            slots: Semaphore::new(most.unwrap_or(0).min(Semaphore::MAX_PERMITS)).into(),
            tokens: rate.map(|rate| Mutex::new(Tokens::new(rate, Instant::now())).into()),
            held: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            queued: AtomicUsize::new(0),
            demand: Demand::default(),
            speed: SpeedMeter::default(),
            hangs: Arc::default(),
        }
    }

    /// Creates a limiter for the same handler in another outbox. The two share their concurrency and rate, but count their rows
    /// separately.
    pub(crate) fn sibling(&self) -> Self {
        let sink_rows = self
            .sink_rows
            .as_ref()
            .map(|sink_rows| sink_rows.load(Ordering::Relaxed).into());
        Self {
            number: self.number,
            hangs: Arc::clone(&self.hangs),
            least_claimed: self.least_claimed,
            follows_speed: self.follows_speed,
            slots: Arc::clone(&self.slots),
            tokens: self.tokens.clone(),
            ..Self::with(self.most, self.most_held, sink_rows, None)
        }
    }

    pub(crate) fn is_sibling_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.slots, &other.slots)
    }

    /// The handler's own limit on concurrent calls, if it has one.
    pub(crate) fn concurrency(&self) -> Option<usize> {
        self.most
    }

    /// How many of the handler's rows would fill the relay, given that the handler may have `rows` in flight.
    pub(crate) fn prefetch_for(&self, rows: usize) -> usize {
        match self.sink_rows {
            Some(_) => rows.saturating_mul(PART_OF_A_SINK),
            None => rows,
        }
    }

    /// How many rows a claim may take now.
    pub(crate) fn claim_limit(&self) -> usize {
        let sink_rows = self
            .sink_rows
            .as_ref()
            .map(|sink_rows| sink_rows.load(Ordering::Relaxed));
        let by_speed = if self.follows_speed {
            self.speed.read().rows
        } else {
            0
        };
        let by_concurrency = self
            .most_held
            .max(by_speed)
            .min(sink_rows.unwrap_or(usize::MAX))
            .saturating_sub(self.held.load(Ordering::Relaxed));
        if by_concurrency < self.least_claimed {
            return 0;
        }
        let by_rate = self.with_tokens(usize::MAX, |tokens| {
            tokens
                .available(Instant::now())
                .saturating_sub(self.waiting.load(Ordering::Relaxed))
        });
        by_concurrency.min(by_rate)
    }

    /// The maximum number of the handler's rows in flight, if there is a limit.
    pub(crate) fn most_held(&self) -> Option<usize> {
        self.most.map(|_| self.most_held)
    }

    /// The time until the rate allows one more start beyond the rows that are already waiting. `None` if it allows one already.
    pub(crate) fn refilled(&self) -> Option<Duration> {
        let waiting = u32::try_from(self.waiting.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
        self.with_tokens(None, |tokens| {
            let wait = tokens.until(waiting.saturating_add(1), Instant::now());
            wait.map(|wait| wait.max(LEAST_WAIT))
        })
    }

    /// Whether a handler that took these messages in `period` runs at about its `rate`. With a very low rate, a period may have none.
    pub(crate) fn is_rate_limited(&self, messages: u64, period: Duration) -> bool {
        let messages = u32::try_from(messages).unwrap_or(u32::MAX);
        self.with_tokens(false, |tokens| {
            tokens.interval.saturating_mul(messages.saturating_add(1)) >= period * 3 / 4
                && (messages > 0 || tokens.until(1, Instant::now()).is_some())
        })
    }

    fn with_tokens<T>(&self, none: T, ask: impl FnOnce(&mut Tokens) -> T) -> T {
        match &self.tokens {
            None => none,
            Some(tokens) => ask(&mut tokens.lock()),
        }
    }

    /// The number of the handler's rows in flight.
    pub(crate) fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    /// The number of rows that are waiting to start.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    pub(crate) fn queued(&self) -> usize {
        self.queued.load(Ordering::Relaxed)
    }

    /// How many more calls the handler's own concurrency allows.
    pub(super) fn free_slots(&self) -> usize {
        self.most
            .map_or(usize::MAX, |_| self.slots.available_permits())
    }

    /// Counts a row as in flight until the returned guard is dropped. `prefetch` is the number of such rows that would fill the relay.
    pub(crate) fn hold(self: &Arc<Self>, prefetch: usize) -> HandlerSlot {
        if let Some(sink_rows) = &self.sink_rows {
            sink_rows.store(part_of_a_sink(prefetch), Ordering::Relaxed);
        }
        self.held.fetch_add(1, Ordering::Relaxed);
        HandlerSlot(Arc::clone(self))
    }

    /// Counts a row as waiting.
    pub(crate) fn waits(&self) {
        self.waiting.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that a waiting row has started or was dropped.
    pub(crate) fn has_waited(&self) {
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }

    /// Takes a slot without waiting. Succeeds only if the handler has no limits of its own and a slot is free that no other task is
    /// waiting for.
    pub(crate) fn start_now<'a>(&'a self, slots: &'a Slots) -> Option<Permits<'a>> {
        if self.most.is_some() || self.tokens.is_some() {
            return None;
        }
        Some(self.started(slots, None, slots.try_take(self)?, 1))
    }

    /// Waits until a handler or sink may start a call with `messages` messages. The call needs a concurrency permit of its handler,
    /// tokens for the rate, and one of the relay's slots. It never holds a slot of the relay while it waits for the other two.
    pub(crate) async fn start<'a>(&'a self, slots: &'a Slots, messages: u32) -> Permits<'a> {
        let _queued = Counted::new(&self.queued);
        // The semaphore is never closed.
        let permit = match self.most {
            Some(_) => self.slots.acquire().await.ok(),
            None => None,
        };
        loop {
            let slot = slots.take(self).await;
            let refill = self.with_tokens(None, |tokens| tokens.take(messages, Instant::now()));
            match refill {
                None => return self.started(slots, permit, slot, messages),
                Some(wait) => {
                    drop(slot);
                    tokio::time::sleep(wait).await;
                }
            }
        }
    }

    fn started<'a>(
        &'a self,
        slots: &'a Slots,
        of_handler: Option<SemaphorePermit<'a>>,
        slot: Slot<'a>,
        messages: u32,
    ) -> Permits<'a> {
        Permits {
            permits: Some((of_handler, slot)),
            slots,
            speed: &self.speed,
            messages,
            began: Instant::now(),
        }
    }
}

/// A concurrency permit of the handler, and one of the relay's slots, for the duration of a call.
pub(crate) struct Permits<'a> {
    permits: Option<(Option<SemaphorePermit<'a>>, Slot<'a>)>,
    slots: &'a Slots,
    speed: &'a SpeedMeter,
    messages: u32,
    pub(crate) began: Instant,
}

impl Drop for Permits<'_> {
    fn drop(&mut self) {
        self.speed.finished(self.messages, self.began);
        // The task that wakes must find the slot free.
        self.permits = None;
        self.slots.call_ended();
    }
}

/// A guard that counts a row as in flight for its handler.
#[derive(Debug)]
pub(crate) struct HandlerSlot(Arc<Limiter>);

impl Drop for HandlerSlot {
    fn drop(&mut self) {
        self.0.held.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_leave_half_of_a_small_relay_to_others() {
        let most_held = |calls, prefetch| Limiter::new(Some(calls), None, prefetch, 100).most_held;
        assert_eq!(most_held(1, 256), 100);
        assert_eq!(most_held(1, 400), 200, "one batch is prefetched");
        assert_eq!(most_held(1, usize::MAX), 200);
        assert_eq!(most_held(3, 256), 300, "three batches may run");
    }

    #[tokio::test(start_paused = true)]
    async fn a_fast_sink_holds_more_rows_than_its_calls_need_up_to_its_part() {
        let sink = Limiter::of_sink(None, None, [64, 4_000], 1).following_speed(true);
        let limits = [0, 500, 9_000].map(|rows| {
            sink.speed.finished(rows, Instant::now());
            sink.claim_limit()
        });
        assert_eq!(limits, [32, 500, 1_000]);
    }
}
