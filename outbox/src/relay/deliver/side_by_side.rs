//! Does many jobs side by side, most of which need not wait for anything: so they need no tasks of their own.

use std::{
    collections::VecDeque,
    pin::pin,
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

use futures_util::{future::BoxFuture, poll};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio_util::task::TaskTracker;

use super::in_flight::locked;

/// After such a time the tasks of others have their turn, those of the application among them.
const TURN: Duration = Duration::from_micros(100);

/// And after so many jobs: tokio has a budget for what one task does in a turn, beyond which each job would have to wait.
const MOST: usize = 32;

/// How often somebody looks whether the jobs are as quick as they should be.
const LOOK: Duration = Duration::from_millis(1);

/// Jobs of which fewer begin between two looks may block their threads, and are done by more tasks each time.
const QUICK: usize = 10;

/// What is begun by a task, and ends in it.
pub(crate) trait Job: Send + 'static {
    fn run(self) -> impl Future<Output = ()> + Send;
}

/// Begins jobs in their order. As many tasks as there are threads each do one after the other; one that has to wait leaves
/// those behind it to another task.
pub(crate) struct SideBySide<J> {
    tasks: TaskTracker,
    left: Mutex<Left<J>>,
}

struct Left<J> {
    jobs: VecDeque<J>,
    /// How many tasks take jobs from here.
    at_work: usize,
    /// How many jobs were begun since the last look.
    begun: usize,
    is_watched: bool,
    /// The last turn was over before its time. A second task would spend more on sharing such jobs than on doing them.
    are_tiny: bool,
}

impl<J> Left<J> {
    /// How many tasks are missing, which count as at work from now on.
    fn more_tasks(&mut self) -> usize {
        let tasks = match self.are_tiny {
            true => 1,
            false => Handle::current().metrics().num_workers(),
        };
        let more = tasks.saturating_sub(self.at_work).min(self.jobs.len());
        self.at_work += more;
        more
    }
}

impl<J: Job> SideBySide<J> {
    pub(crate) fn new(tasks: &TaskTracker) -> Arc<Self> {
        Arc::new(Self {
            tasks: tasks.clone(),
            left: Mutex::new(Left {
                jobs: VecDeque::new(),
                at_work: 0,
                begun: 0,
                is_watched: false,
                are_tiny: false,
            }),
        })
    }

    pub(crate) fn add(self: &Arc<Self>, jobs: Vec<J>) {
        let runtime = Handle::current();
        let may_block = runtime.runtime_flavor() != RuntimeFlavor::CurrentThread;
        let mut left = locked(&self.left);
        left.jobs.extend(jobs);
        let more = left.more_tasks();
        let needs_watch = may_block && !left.is_watched && left.jobs.len() > more;
        left.is_watched |= needs_watch;
        drop(left);
        if needs_watch {
            // Not among the relay's tasks: a relay that ends does not wait for it.
            tokio::spawn(watch(Arc::downgrade(self)));
        }
        // Last, so that one of them runs on this thread, whose cache has the jobs.
        self.spawn(more);
    }

    fn spawn(self: &Arc<Self>, tasks: usize) {
        for _ in 0..tasks {
            let work: BoxFuture<'static, ()> = Box::pin(Arc::clone(self).work());
            self.tasks.spawn(work);
        }
    }

    async fn work(self: Arc<Self>) {
        let others = OnPanic(|| self.spawn(1));
        let (mut turn, mut done) = (Instant::now(), 0);
        while let Some(next) = self.next() {
            let mut job = pin!(next.run());
            if poll!(job.as_mut()).is_pending() {
                self.leave();
                drop(others);
                return job.await;
            }
            done += 1;
            // The clock is not asked after each: beside a tiny job, that counts.
            let is_over = (done <= 4 || done % 4 == 0) && turn.elapsed() >= TURN;
            if done == MOST || is_over {
                self.turn_ended(!is_over);
                tokio::task::yield_now().await;
                (turn, done) = (Instant::now(), 0);
            }
        }
    }

    fn turn_ended(self: &Arc<Self>, in_time: bool) {
        let mut left = locked(&self.left);
        // One turn may have lost its processor.
        let was_tiny = std::mem::replace(&mut left.are_tiny, in_time);
        let more = if was_tiny { 0 } else { left.more_tasks() };
        drop(left);
        self.spawn(more);
    }

    /// The next job; without one, the task is done.
    fn next(&self) -> Option<J> {
        let mut left = locked(&self.left);
        let next = left.jobs.pop_front();
        match next {
            Some(_) => left.begun += 1,
            None => left.at_work -= 1,
        }
        next
    }

    /// Another task takes the place of one that has to wait.
    fn leave(self: &Arc<Self>) {
        let mut left = locked(&self.left);
        left.are_tiny = false;
        if left.jobs.is_empty() {
            left.at_work -= 1;
            return;
        }
        drop(left);
        self.spawn(1);
    }

    /// Has twice as many tasks if the jobs are slow; whether any are left.
    fn look(self: &Arc<Self>) -> bool {
        let mut left = locked(&self.left);
        let more = match left.begun < QUICK {
            true => left.jobs.len().min(left.at_work.max(1)),
            false => 0,
        };
        left.at_work += more;
        left.begun = 0;
        left.is_watched = left.jobs.len() > more;
        let goes_on = left.is_watched;
        drop(left);
        self.spawn(more);
        goes_on
    }
}

async fn watch<J: Job>(jobs: Weak<SideBySide<J>>) {
    loop {
        tokio::time::sleep(LOOK).await;
        if !jobs.upgrade().is_some_and(|jobs| jobs.look()) {
            return;
        }
    }
}

/// A job that panics stops no other.
struct OnPanic<F: Fn()>(F);

impl<F: Fn()> Drop for OnPanic<F> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (self.0)();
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

    async fn all_end<F>(jobs: impl IntoIterator<Item = F>)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let tasks = TaskTracker::new();
        SideBySide::new(&tasks).add(jobs.into_iter().map(Test).collect());
        tasks.close();
        tasks.wait().await;
    }

    #[tokio::test]
    async fn none_waits_for_another() {
        let all = Arc::new(Barrier::new(100));
        let job = |_| {
            let all = Arc::clone(&all);
            async move {
                all.wait().await;
            }
        };
        all_end((0..100).map(job)).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn none_waits_for_another_that_blocks() {
        let all = Arc::new(std::sync::Barrier::new(10));
        let job = |_| {
            let all = Arc::clone(&all);
            async move {
                block_in_place(|| all.wait());
            }
        };
        all_end((0..10).map(job)).await;
    }

    #[tokio::test]
    async fn they_begin_in_their_order_though_others_have_their_turn() {
        let (tasks, begun) = (TaskTracker::new(), Arc::new(Mutex::new(Vec::new())));
        let jobs = SideBySide::new(&tasks);
        for first in [0, 10, 20] {
            let job = |job| {
                let begun = Arc::clone(&begun);
                Test(async move {
                    std::thread::sleep(TURN);
                    locked(&begun).push(job);
                })
            };
            jobs.add((first..first + 10).map(job).collect());
        }
        tasks.close();
        tasks.wait().await;
        assert_eq!(*locked(&begun), Vec::from_iter(0..30));
    }

    #[tokio::test]
    async fn other_tasks_have_their_turn_in_between() {
        let (tasks, done) = (TaskTracker::new(), Arc::new(AtomicUsize::new(0)));
        let job = |_| {
            let done = Arc::clone(&done);
            Test(async move {
                std::thread::sleep(TURN);
                done.fetch_add(1, Relaxed);
            })
        };
        SideBySide::new(&tasks).add((0..100).map(job).collect());
        let other = tokio::spawn(async move { done.load(Relaxed) });
        let done = other.await.expect("ends");
        assert!(done < 100, "it waited for {done} jobs");
    }

    #[tokio::test]
    async fn a_panic_stops_no_other() {
        let (done, mut jobs) = mpsc::unbounded_channel();
        let job = |job| {
            let done = done.clone();
            async move {
                assert_ne!(job, 2, "a panic");
                done.send(job).expect("the test waits");
            }
        };
        all_end([1, 2, 3].map(job)).await;
        drop(done);
        let all = [jobs.recv().await, jobs.recv().await, jobs.recv().await];
        assert_eq!(all, [Some(1), Some(3), None]);
    }
}
