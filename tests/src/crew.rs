//! Batch handlers whose behaviour is set by the test.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard},
    time::SystemTime,
};

use futures_util::future::BoxFuture;
use outbox::{
    Delivery, HandlerError, State,
    handle::{Batch, Item},
};

use crate::{Gate, recorder::Task};

/// The outcome of each task in a call.
pub type Outcomes = Vec<Result<(), HandlerError>>;

/// The state of the batch handlers.
#[derive(Clone)]
pub struct Crew(Arc<Inner>);

struct Inner {
    behaviour: Box<dyn Fn(Vec<Seen>) -> BoxFuture<'static, Outcomes> + Send + Sync>,
    log: Mutex<Log>,
}

#[derive(Default)]
struct Log {
    calls: Vec<Vec<Seen>>,
    running: usize,
}

/// A task as a handler gets it.
#[derive(Debug, Clone)]
pub struct Seen {
    /// The task.
    pub task: Task,
    /// Its delivery.
    pub delivery: Delivery,
    /// When the call started.
    pub at: SystemTime,
    /// How many calls were running at that time, including this one.
    pub running: usize,
}

impl Crew {
    /// Each call runs `behaviour`.
    pub fn new<F>(behaviour: impl Fn(Vec<Seen>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Outcomes> + Send + 'static,
    {
        Self(Arc::new(Inner {
            behaviour: Box::new(move |tasks| Box::pin(behaviour(tasks))),
            log: Mutex::default(),
        }))
    }

    /// Each call returns at once, with the outcome that `behaviour` gives for each task.
    pub fn judging(
        behaviour: impl Fn(&Seen) -> Result<(), HandlerError> + Send + Sync + 'static,
    ) -> Self {
        Self::new(move |tasks| {
            let outcomes: Outcomes = tasks.iter().map(&behaviour).collect();
            async { outcomes }
        })
    }

    /// Each call waits for the gate, and succeeds.
    #[must_use]
    pub fn gated(gate: &Gate) -> Self {
        let gate = gate.clone();
        Self::new(move |tasks| {
            let gate = gate.clone();
            async move {
                gate.pass().await;
                tasks.iter().map(|_| Ok(())).collect()
            }
        })
    }

    /// The calls so far.
    #[must_use]
    pub fn calls(&self) -> Vec<Vec<Seen>> {
        self.log().calls.clone()
    }

    /// The number of tasks in each call.
    #[must_use]
    pub fn sizes(&self) -> Vec<usize> {
        self.log().calls.iter().map(Vec::len).collect()
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.0.log.lock().expect("the log is not poisoned")
    }

    async fn run(&self, tasks: Batch<Task>) -> Outcomes {
        let tasks: Vec<_> = {
            let mut log = self.log();
            log.running += 1;
            let (at, running) = (SystemTime::now(), log.running);
            let seen = |Item { message, delivery }| Seen {
                task: message,
                delivery,
                at,
                running,
            };
            let tasks: Vec<_> = tasks.into_iter().map(seen).collect();
            log.calls.push(tasks.clone());
            tasks
        };
        let _running = Running(self);
        (self.0.behaviour)(tasks).await
    }
}

/// Tracks a call until it returns or is dropped.
struct Running<'c>(&'c Crew);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.log().running -= 1;
    }
}

impl fmt::Debug for Crew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Crew").field(&self.calls()).finish()
    }
}

/// Takes up to ten tasks, and returns an outcome for each.
#[outbox::handler(batch = 10)]
async fn run_each(tasks: Batch<Task>, State(crew): State<Crew>) -> Outcomes {
    crew.run(tasks).await
}

/// Takes up to a hundred tasks, and returns one outcome for all: the first error, if there is one.
#[outbox::handler(batch = 100)]
async fn run_all(tasks: Batch<Task>, State(crew): State<Crew>) -> Result<(), HandlerError> {
    crew.run(tasks).await.into_iter().collect()
}

/// Waits for the batch to fill, possibly for longer than a lease.
#[outbox::handler(batch = 100, linger = "5s")]
async fn run_late(tasks: Batch<Task>, State(crew): State<Crew>) -> Outcomes {
    crew.run(tasks).await
}

/// Limits each batch to a small number of bytes.
#[outbox::handler(batch = 100, batch_bytes = "1KB")]
async fn run_small(tasks: Batch<Task>, State(crew): State<Crew>) -> Outcomes {
    crew.run(tasks).await
}

/// One call at a time.
#[outbox::handler(batch = 10, concurrency = 1)]
async fn run_in_turn(tasks: Batch<Task>, State(crew): State<Crew>) -> Outcomes {
    crew.run(tasks).await
}

/// Ten tasks a call, with an outcome for each.
pub static EACH: outbox::Router<Crew> = outbox::router![run_each];

/// A hundred tasks a call, with one outcome.
pub static TOGETHER: outbox::Router<Crew> = outbox::router![run_all];

/// A hundred tasks a call, after 5 s.
pub static LATE: outbox::Router<Crew> = outbox::router![run_late];

/// A thousand bytes a call.
pub static SMALL: outbox::Router<Crew> = outbox::router![run_small];

/// Ten tasks a call, one after the other.
pub static IN_TURN: outbox::Router<Crew> = outbox::router![run_in_turn];
