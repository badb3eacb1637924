//! The limits of one handler: how many run at once, and how many start in a time.
//!
//! A claim asks for no more rows than may soon start, so that the others stay free for other relays; the
//! limits themselves hold at the start of each handler.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::handler::Rate;

/// Starts that follow each other faster are not claimed one by one: a claim has to be worth its round
/// trip.
const LEAST_WAIT: Duration = Duration::from_millis(20);

/// The limits of one handler, and what of it is under way in this relay.
#[derive(Debug)]
pub(crate) struct Limiter {
    /// How many run at once.
    most: Option<usize>,
    /// How many of its rows the relay holds at most.
    most_held: usize,
    /// A claim waits until it may take so many: else the calls of a handler that is slow would stay small for ever.
    least_claimed: usize,
    /// For a sink, whose calls may all hang at once: the most rows that leave the others room. It follows how many rows
    /// fill the relay.
    share: Option<AtomicUsize>,
    slots: Arc<Semaphore>,
    tokens: Option<Arc<Mutex<Tokens>>>,
    /// Its rows in flight, and those that are done.
    held: AtomicUsize,
    done: AtomicU64,
    /// Those of them that have not started.
    waiting: AtomicUsize,
}

/// Rows held for each one that may run: the next is at hand when one ends.
const HELD_PER_SLOT: usize = 2;

/// A sink gets this part of the relay's slots and rows, so that one broker that is frozen does not stop all topics.
const PART_OF_A_SINK: usize = 4;

impl Limiter {
    /// The limits that a handler's attribute sets, in a relay that holds this many rows. It takes `batch` messages at once,
    /// and of what waits the relay holds whole batches.
    pub(crate) fn new(
        concurrency: Option<u32>,
        rate: Option<Rate>,
        prefetch: usize,
        batch: usize,
    ) -> Self {
        let most = concurrency.map(|handlers| handlers as usize);
        // Half of the rows are for the other handlers, unless this one may run more of them.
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

    /// The limits of a sink that takes `batch` messages at once, in a relay with so many slots and rows.
    pub(crate) fn of_sink(
        concurrency: Option<u32>,
        rate: Option<Rate>,
        [slots, prefetch]: [usize; 2],
        batch: usize,
    ) -> Self {
        let part = |whole: usize| (whole / PART_OF_A_SINK).max(1);
        let most = concurrency.map_or(part(slots), |calls| calls as usize);
        let most_held = most.saturating_mul(HELD_PER_SLOT).saturating_mul(batch);
        let share = AtomicUsize::new(part(prefetch));
        Self::with(Some(most), most_held, Some(share), rate)
    }

    fn with(
        most: Option<usize>,
        most_held: usize,
        share: Option<AtomicUsize>,
        rate: Option<Rate>,
    ) -> Self {
        Self {
            most,
            most_held,
            least_claimed: 1,
            share,
            slots: Semaphore::new(most.unwrap_or(0).min(Semaphore::MAX_PERMITS)).into(),
            tokens: rate.map(|rate| Mutex::new(Tokens::new(rate, Instant::now())).into()),
            held: AtomicUsize::new(0),
            done: AtomicU64::new(0),
            waiting: AtomicUsize::new(0),
        }
    }

    /// The same handler in another outbox. Its concurrency and rate hold for both together; each counts the rows that it holds.
    pub(crate) fn sibling(&self) -> Self {
        let share = self
            .share
            .as_ref()
            .map(|share| share.load(Ordering::Relaxed).into());
        Self {
            least_claimed: self.least_claimed,
            slots: Arc::clone(&self.slots),
            tokens: self.tokens.clone(),
            ..Self::with(self.most, self.most_held, share, None)
        }
    }

    /// The handler's own limit on concurrent calls, if it has one.
    pub(crate) fn concurrency(&self) -> Option<usize> {
        self.most
    }

    /// How many of its rows would fill the relay, if it may hold this many.
    pub(crate) fn filling(&self, rows: usize) -> usize {
        match self.share {
            Some(_) => rows.saturating_mul(PART_OF_A_SINK),
            None => rows,
        }
    }

    /// How many rows a claim may take now.
    pub(crate) fn allowance(&self) -> usize {
        let share = self
            .share
            .as_ref()
            .map(|share| share.load(Ordering::Relaxed));
        let by_concurrency = self
            .most_held
            .min(share.unwrap_or(usize::MAX))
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

    /// How many of its rows the relay holds at most, if there is a limit.
    pub(crate) fn most_held(&self) -> Option<usize> {
        self.most.map(|_| self.most_held)
    }

    /// How long to wait until the rate lets one more start than those that wait; `None` if it does so
    /// already.
    pub(crate) fn refilled(&self) -> Option<Duration> {
        let waiting = u32::try_from(self.waiting.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
        self.with_tokens(None, |tokens| {
            let wait = tokens.until(waiting.saturating_add(1), Instant::now());
            wait.map(|wait| wait.max(LEAST_WAIT))
        })
    }

    fn with_tokens<T>(&self, none: T, ask: impl FnOnce(&mut Tokens) -> T) -> T {
        match &self.tokens {
            None => none,
            Some(tokens) => ask(&mut tokens.lock().unwrap_or_else(PoisonError::into_inner)),
        }
    }

    /// Whether a row waits for its start.
    pub(crate) fn has_waiting(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    /// How many rows are done.
    pub(crate) fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// Counts a row as held until this is dropped; `filling` such rows fill the relay.
    pub(crate) fn hold(self: &Arc<Self>, filling: usize) -> Place {
        if let Some(share) = &self.share {
            share.store((filling / PART_OF_A_SINK).max(1), Ordering::Relaxed);
        }
        self.held.fetch_add(1, Ordering::Relaxed);
        Place(Arc::clone(self))
    }

    /// Counts a row as waiting.
    pub(crate) fn waits(&self) {
        self.waiting.fetch_add(1, Ordering::Relaxed);
    }

    /// A row that was counted so has started, or is gone.
    pub(crate) fn has_waited(&self) {
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }

    /// Lets a handler without limits of its own start, if a slot is free that nobody waits for.
    pub(crate) fn start_now<'a>(&self, slots: &'a Semaphore) -> Option<Permits<'a>> {
        if self.most.is_some() || self.tokens.is_some() {
            return None;
        }
        slots.try_acquire().ok().map(|slot| (None, Some(slot)))
    }

    /// Waits until a handler or a sink may start with so many messages: for its turn among its like, and one of the
    /// relay's slots. None of those is taken while it waits for something else.
    pub(crate) async fn start<'a>(&'a self, slots: &'a Semaphore, messages: u32) -> Permits<'a> {
        // Neither semaphore is ever closed.
        let turn = match self.most {
            Some(_) => self.slots.acquire().await.ok(),
            None => None,
        };
        loop {
            let slot = slots.acquire().await.ok();
            let refill = self.with_tokens(None, |tokens| tokens.take(messages, Instant::now()));
            match refill {
                None => return (turn, slot),
                Some(wait) => {
                    drop(slot);
                    tokio::time::sleep(wait).await;
                }
            }
        }
    }
}

/// A turn among the calls of one handler, and one of the relay's slots.
pub(crate) type Permits<'a> = (Option<SemaphorePermit<'a>>, Option<SemaphorePermit<'a>>);

/// A row's place among those in flight.
#[derive(Debug)]
pub(crate) struct Place(Arc<Limiter>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.held.fetch_sub(1, Ordering::Relaxed);
        self.0.done.fetch_add(1, Ordering::Relaxed);
    }
}

/// A bucket of tokens that fills at an even rate. It holds what a tenth of a second brings, at least one,
/// so that never more start in any time than the rate allows for it and that tenth of a second.
#[derive(Debug)]
struct Tokens {
    /// One token comes in this time.
    interval: Duration,
    size: u32,
    /// When the bucket will be full.
    full_at: Instant,
}

const BURST: Duration = Duration::from_millis(100);

impl Tokens {
    fn new(rate: Rate, now: Instant) -> Self {
        let interval = (rate.per / rate.starts.max(1)).max(Duration::from_nanos(1));
        let size = u32::try_from(BURST.as_nanos() / interval.as_nanos()).unwrap_or(u32::MAX);
        Self {
            interval,
            size: size.max(1),
            full_at: now,
        }
    }

    /// How many tokens there are.
    fn available(&self, now: Instant) -> usize {
        let missing = self
            .full_at
            .saturating_duration_since(now)
            .as_nanos()
            .div_ceil(self.interval.as_nanos());
        (self.size as usize).saturating_sub(usize::try_from(missing).unwrap_or(usize::MAX))
    }

    /// How long until this many tokens have come; `None` if they are there.
    fn until(&self, tokens: u32, now: Instant) -> Option<Duration> {
        let missing = self.full_at.saturating_duration_since(now);
        let wait = missing
            .saturating_add(self.interval.saturating_mul(tokens))
            .saturating_sub(self.interval.saturating_mul(self.size));
        (!wait.is_zero()).then_some(wait)
    }

    /// Takes this many, or says how long until they are there. More than it holds are taken once it is full; those
    /// that come next wait the longer.
    fn take(&mut self, tokens: u32, now: Instant) -> Option<Duration> {
        let wait = self.until(tokens.min(self.size), now);
        if wait.is_none() {
            self.full_at = self.full_at.max(now) + self.interval.saturating_mul(tokens);
        }
        wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_leave_half_of_a_small_relay_to_others() {
        let most_held = |calls, prefetch| Limiter::new(Some(calls), None, prefetch, 100).most_held;
        assert_eq!(most_held(1, 256), 100);
        assert_eq!(most_held(1, 400), 200, "the next one is at hand");
        assert_eq!(most_held(1, usize::MAX), 200);
        assert_eq!(most_held(3, 256), 300, "so many may run");
    }

    fn tokens(starts: u32, per: Duration) -> (Tokens, Instant) {
        let now = Instant::now();
        (Tokens::new(Rate { starts, per }, now), now)
    }

    #[test]
    fn a_bucket_holds_a_tenth_of_a_second_and_fills_evenly() {
        let (mut bucket, now) = tokens(100, Duration::from_secs(1));
        assert_eq!(bucket.available(now), 10);
        for left in (0..10).rev() {
            assert_eq!(bucket.take(1, now), None);
            assert_eq!(bucket.available(now), left);
        }
        assert_eq!(bucket.take(1, now), Some(Duration::from_millis(10)));
        let later = now + Duration::from_millis(25);
        assert_eq!(bucket.available(later), 2);
        assert_eq!((bucket.take(1, later), bucket.take(1, later)), (None, None));
        assert_eq!(bucket.take(1, later), Some(Duration::from_millis(5)));
        // However long no token is taken, it holds no more.
        assert_eq!(bucket.available(now + Duration::from_secs(3_600)), 10);
    }

    #[test]
    fn a_slow_rate_lets_one_through_at_a_time() {
        let (mut bucket, now) = tokens(10, Duration::from_secs(60));
        assert_eq!((bucket.available(now), bucket.take(1, now)), (1, None));
        assert_eq!(bucket.take(1, now), Some(Duration::from_secs(6)));
        assert_eq!(bucket.take(1, now + Duration::from_secs(6)), None);
    }

    #[test]
    fn a_batch_that_is_larger_than_the_bucket_is_paid_for_afterwards() {
        let (mut bucket, now) = tokens(100, Duration::from_secs(1));
        assert_eq!(bucket.take(30, now), None, "it is full, with 10");
        assert_eq!(bucket.take(1, now), Some(Duration::from_millis(210)));
        assert_eq!(bucket.take(1, now + Duration::from_millis(210)), None);
    }

    #[test]
    fn no_time_brings_more_than_its_rate_and_one_burst() {
        for (starts, per) in [(7, 1), (100, 1), (3, 60), (1_000_000_000, 1), (u32::MAX, 1)] {
            let (mut bucket, now) = tokens(starts, Duration::from_secs(per));
            let burst = bucket.size as usize;
            let (mut at, mut started) = (now, 0_usize);
            while at < now + Duration::from_secs(2) && started < 10_000 {
                match bucket.take(1, at) {
                    None => started += 1,
                    Some(wait) => at += wait,
                }
            }
            let due = (at - now).as_nanos() / bucket.interval.as_nanos();
            assert!(
                started <= burst + usize::try_from(due).expect("few"),
                "{starts} in {per} s"
            );
        }
    }
}
