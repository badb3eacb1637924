//! Runs many jobs concurrently on a few tasks. Most jobs finish without waiting, so they don't need a task of their own.
//!
//! This protects the application. With a task for each job, a claim would fill the runtime's queues, and the application's tasks would
//! wait behind all of its handlers. In a backlog whose handlers compute for 100 µs, a timer on the same runtime was 5 ms late at the 99th
//! percentile, and 44 ms with a task for each job. The throughput was the same. (Measured shortly after release 0.1.4.)

use std::{
    collections::VecDeque,
    mem::DropGuard,
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{future::BoxFuture, poll};
use parking_lot::Mutex;
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    time::Instant,
};
use tokio_util::task::TaskTracker;

use crate::relay::support::spawn_boxed;

/// A worker task yields after this time, so that other tasks can run, including the application's.
const TIME_SLICE: Duration = Duration::from_micros(100);

/// A worker task also yields after this many jobs. Once a task has used up tokio's cooperative budget, every further job would have to
/// wait.
const JOBS_PER_SLICE: usize = 32;

/// How often the watchdog checks that jobs are making progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// If fewer jobs than this start between two checks, they may be blocking their threads, and the watchdog adds worker tasks.
const MIN_STARTS_PER_CHECK: usize = 10;

/// A unit of work that starts and finishes on the same task.
pub(crate) trait Job: Send + 'static {
    fn run(self) -> impl Future<Output = ()> + Send;
}

/// Starts jobs in order. Up to one worker task per runtime thread runs them one after another. When a job has to wait, it keeps its
/// task, and a new task takes over the remaining jobs.
pub(crate) struct Workers<J> {
    tasks: TaskTracker,
    queue: Mutex<Queue<J>>,
}

struct Queue<J> {
    jobs: VecDeque<J>,
    /// The number of worker tasks that take jobs from this queue.
    workers: usize,
    /// The number of jobs started since the watchdog's last check.
    started: usize,
    is_watched: bool,
    /// The last worker to yield had finished `JOBS_PER_SLICE` jobs within `TIME_SLICE`. For jobs this small, a second task would spend
    /// more time on sharing them than on running them.
    are_tiny: bool,
}

impl<J> Queue<J> {
    /// Returns how many more worker tasks to spawn, and counts them as running.
    fn more_tasks(&mut self) -> usize {
        let tasks = if self.are_tiny {
            1
        } else {
            Handle::current().metrics().num_workers()
        };
        let more = tasks.saturating_sub(self.workers).min(self.jobs.len());
        self.workers += more;
        more
    }
}

impl<J: Job> Workers<J> {
    pub(crate) fn new(tasks: &TaskTracker) -> Arc<Self> {
        Arc::new(Self {
            tasks: tasks.clone(),
            queue: Mutex::new(Queue {
                jobs: VecDeque::new(),
                workers: 0,
                started: 0,
                is_watched: false,
                are_tiny: false,
            }),
        })
    }

    pub(crate) fn add(self: &Arc<Self>, jobs: Vec<J>) {
        let runtime = Handle::current();
        let may_block = runtime.runtime_flavor() != RuntimeFlavor::CurrentThread;
        let mut queue = self.queue.lock();
        queue.jobs.extend(jobs);
        let more = queue.more_tasks();
        let needs_watch = may_block && !queue.is_watched && queue.jobs.len() > more;
        queue.is_watched |= needs_watch;
        drop(queue);
        if needs_watch {
            // The watchdog is not tracked, so a stopping relay does not wait for it.
            spawn_boxed(watch(Arc::downgrade(self)));
        }
        // Spawn the workers last, so that one of them runs on this thread, which has the jobs in its cache.
        self.spawn(more);
    }

    fn spawn(self: &Arc<Self>, tasks: usize) {
        for _ in 0..tasks {
            let work: BoxFuture<'static, ()> = Box::pin(Arc::clone(self).work());
            self.tasks.spawn(work);
        }
    }

    async fn work(self: Arc<Self>) {
        // A job that panics must not stop the others.
        let replacement = DropGuard::new((), |()| {
            if std::thread::panicking() {
                self.spawn(1);
            }
        });
        let mut slice_start = Instant::now();
        let mut done = 0;
        while let Some(next) = self.next() {
            let mut job = pin!(next.run());
            if poll!(job.as_mut()).is_pending() {
                self.leave();
                drop(replacement);
                return job.await;
            }
            done += 1;
            // Don't read the clock after every job, because that is expensive compared with a tiny job.
            let is_over = (done <= 4 || done % 4 == 0) && slice_start.elapsed() >= TIME_SLICE;
            if done == JOBS_PER_SLICE || is_over {
                self.slice_ended(!is_over);
                tokio::task::yield_now().await;
                slice_start = Instant::now();
                done = 0;
            }
        }
    }

    fn slice_ended(self: &Arc<Self>, in_time: bool) {
        let mut queue = self.queue.lock();
        // A single slow slice may only mean that the thread was preempted, so it takes two in a row to add workers.
        let was_tiny = std::mem::replace(&mut queue.are_tiny, in_time);
        let more = if was_tiny { 0 } else { queue.more_tasks() };
        drop(queue);
        self.spawn(more);
    }

    /// Returns the next job. `None` ends the calling worker.
    fn next(&self) -> Option<J> {
        let mut queue = self.queue.lock();
        let next = queue.jobs.pop_front();
        match next {
            Some(_) => queue.started += 1,
            None => queue.workers -= 1,
        }
        next
    }

    /// Replaces a worker whose job has to wait.
    fn leave(self: &Arc<Self>) {
        let mut queue = self.queue.lock();
        queue.are_tiny = false;
        if queue.jobs.is_empty() {
            queue.workers -= 1;
            return;
        }
        drop(queue);
        self.spawn(1);
    }

    /// Doubles the number of workers if the jobs are slow. Returns whether any jobs still need watching.
    fn check_progress(self: &Arc<Self>) -> bool {
        let mut queue = self.queue.lock();
        let more = if queue.started < MIN_STARTS_PER_CHECK {
            queue.jobs.len().min(queue.workers.max(1))
        } else {
            0
        };
        queue.workers += more;
        queue.started = 0;
        queue.is_watched = queue.jobs.len() > more;
        let is_watched = queue.is_watched;
        drop(queue);
        self.spawn(more);
        is_watched
    }
}

async fn watch<J: Job>(jobs: Weak<Workers<J>>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !jobs.upgrade().is_some_and(|jobs| jobs.check_progress()) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use tokio::{
        sync::{Barrier, mpsc},
        task::block_in_place,
    };

    use super::*;

    struct Test<F>(F);

    impl<F: Future<Output = ()> + Send + 'static> Job for Test<F> {
        fn run(self) -> impl Future<Output = ()> + Send {
            self.0
        }
    }

    async fn run_all<F>(jobs: impl IntoIterator<Item = F>)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let tasks = TaskTracker::new();
        Workers::new(&tasks).add(jobs.into_iter().map(Test).collect());
        tasks.close();
        tasks.wait().await;
    }

    #[tokio::test]
    async fn a_waiting_job_does_not_delay_other_jobs() {
        let all = Arc::new(Barrier::new(100));
        let job = |_| {
            let all = Arc::clone(&all);
            async move {
                all.wait().await;
            }
        };
        run_all((0..100).map(job)).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_blocking_job_does_not_stall_other_jobs() {
        let all = Arc::new(std::sync::Barrier::new(10));
        let job = |_| {
            let all = Arc::clone(&all);
            async move {
                block_in_place(|| all.wait());
            }
        };
        run_all((0..10).map(job)).await;
    }

    #[tokio::test]
    async fn jobs_start_in_order_across_yields() {
        let tasks = TaskTracker::new();
        let started = Arc::new(Mutex::new(Vec::new()));
        let jobs = Workers::new(&tasks);
        for first in [0, 10, 20] {
            let job = |job| {
                let started = Arc::clone(&started);
                Test(async move {
                    std::thread::sleep(TIME_SLICE);
                    started.lock().push(job);
                })
            };
            jobs.add((first..first + 10).map(job).collect());
        }
        tasks.close();
        tasks.wait().await;
        assert_eq!(*started.lock(), (0..30).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn workers_yield_to_other_tasks() {
        let tasks = TaskTracker::new();
        let done = Arc::new(AtomicUsize::new(0));
        let job = |_| {
            let done = Arc::clone(&done);
            Test(async move {
                std::thread::sleep(TIME_SLICE);
                done.fetch_add(1, Relaxed);
            })
        };
        Workers::new(&tasks).add((0..100).map(job).collect());
        let other = tokio::spawn(async move { done.load(Relaxed) });
        let done = other.await.expect("ends");
        assert!(done < 100, "it waited for {done} jobs");
    }

    #[tokio::test]
    async fn a_panicking_job_does_not_stop_other_jobs() {
        let (done, mut jobs) = mpsc::unbounded_channel();
        let job = |job| {
            let done = done.clone();
            async move {
                assert_ne!(job, 2, "a panic");
                done.send(job).expect("the test waits");
            }
        };
        run_all([1, 2, 3].map(job)).await;
        drop(done);
        let all = [jobs.recv().await, jobs.recv().await, jobs.recv().await];
        assert_eq!(all, [Some(1), Some(3), None]);
    }
}
