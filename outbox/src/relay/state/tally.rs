//! The counters of each queue, from which heartbeats take the current rates and the additions to the history.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use foldhash::fast::RandomState;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    relay::{scheduler::limits::Limiter, setup::served::Served},
    row::route::Queue,
    store::{
        RecentWork,
        traffic::{Figures, FiguresByQueue, millis},
    },
};

/// The current rates cover this many heartbeat intervals.
const RECENT: usize = 3;

/// The counters of a run, by the name under which each queue is reported.
pub(crate) struct Tallies {
    began: Instant,
    queues: HashMap<&'static str, (Mutex<Tally>, Arc<Limiter>), RandomState>,
}

/// Points in time are measured from `Tallies::began`.
#[derive(Default)]
struct Tally {
    current: Interval,
    ended: VecDeque<Interval>,
    running: u32,
    /// The sum of the start times of the running calls. It gives their mean age without a list of them.
    starts: Duration,
}

/// The counts between two heartbeats.
#[derive(Default, Clone, Copy)]
struct Interval {
    began: Duration,
    figures: Figures,
    calls: u64,
    call_time: Duration,
}

/// Measures a call of a handler or sink, until this guard is dropped.
pub(crate) struct Call<'t> {
    tallies: &'t Tallies,
    name: &'static str,
    started: Duration,
}

impl Tallies {
    pub(crate) fn of(served: &[Served]) -> Self {
        let tally = |served: &Served| {
            (
                served.display_name,
                (Mutex::default(), Arc::clone(&served.limiter)),
            )
        };
        Self {
            began: Instant::now(),
            queues: served.iter().map(tally).collect(),
        }
    }

    pub(crate) fn delivered(&self, name: &str) {
        self.change(name, |tally| tally.current.figures.delivered += 1);
    }

    pub(crate) fn failed(&self, name: &str) {
        self.change(name, |tally| tally.current.figures.failed += 1);
    }

    /// Whether any attempt has failed in the current interval.
    pub(crate) fn has_failures(&self) -> bool {
        self.queues
            .values()
            .any(|(tally, _)| tally.lock().current.figures.failed > 0)
    }

    /// Counts a call that starts `now`, whose oldest message has been due for `delay`.
    pub(crate) fn call(&self, name: &'static str, now: Instant, delay: Duration) -> Call<'_> {
        let started = now - self.began;
        self.change(name, |tally| {
            tally.current.figures.delay = tally.current.figures.delay.max(delay);
            tally.running += 1;
            tally.starts += started;
        });
        Call {
            tallies: self,
            name,
            started,
        }
    }

    /// Ends the current interval. Returns its figures and the current rates, both without the idle queues.
    pub(crate) fn take(&self) -> (FiguresByQueue, Vec<RecentWork>) {
        let mut figures = FiguresByQueue::new();
        let mut activity = Vec::new();
        let now = self.began.elapsed();
        for (name, (tally, limiter)) in &self.queues {
            let (interval, work) = tally.lock().take(now);
            let ended = interval.figures;
            let length = now.saturating_sub(interval.began);
            let queue = Queue::parse(name);
            if ended != Figures::default() {
                figures.insert(queue.owned(), ended);
            }
            let is_rate_limited = limiter.is_rate_limited(ended.delivered + ended.failed, length);
            if work.delivered + work.failed + work.calls + work.running > 0 || is_rate_limited {
                activity.push(RecentWork {
                    topic: queue.topic.to_owned(),
                    subscriber: queue.subscriber.to_owned(),
                    has_waiting: limiter.waiting() > 0,
                    is_rate_limited,
                    ..work
                });
            }
        }
        (figures, activity)
    }

    fn change(&self, name: &str, change: impl FnOnce(&mut Tally)) {
        if let Some((tally, _)) = self.queues.get(name) {
            change(&mut tally.lock());
        }
    }
}

impl Tally {
    fn take(&mut self, now: Duration) -> (Interval, RecentWork) {
        let ended = std::mem::take(&mut self.current);
        self.current.began = now;
        if self.ended.len() == RECENT {
            self.ended.pop_front();
        }
        self.ended.push_back(ended);
        let micros = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let mut work = RecentWork {
            period_ms: millis(now.saturating_sub(self.ended[0].began)),
            running: self.running.into(),
            running_us: micros((now * self.running).saturating_sub(self.starts)),
            delay_ms: millis(ended.figures.delay),
            ..RecentWork::default()
        };
        for interval in &self.ended {
            work.delivered += interval.figures.delivered;
            work.failed += interval.figures.failed;
            work.calls += interval.calls;
            work.calls_us += micros(interval.call_time);
        }
        (ended, work)
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let took = self.tallies.began.elapsed().saturating_sub(self.started);
        self.tallies.change(self.name, |tally| {
            tally.running -= 1;
            tally.starts -= self.started;
            tally.current.calls += 1;
            tally.current.call_time += took;
        });
    }
}
