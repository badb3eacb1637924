//! The suite's message types, and a handler state that runs the test's behaviour and records each call. Each test has its own state,
//! so parallel tests don't interfere.

use std::{
    fmt,
    future::Future,
    sync::{Arc, Mutex},
    time::Instant,
};

use futures_util::future::BoxFuture;
use outbox::{Delivery, HandlerError, State};
use uuid::Uuid;

use crate::wait::{Gate, LONG, eventually};

/// The topic of [`Task`].
pub const TASK: &str = "lab.task";

/// The topic of [`OtherTask`].
pub const OTHER_TASK: &str = "lab.errand";

/// The message that most tests publish.
#[outbox::message(topic = "lab.task")]
#[derive(Debug, Clone, PartialEq, Eq, garde::Validate)]
pub struct Task {
    /// The name that the test gives the task. It must not be empty.
    #[outbox(key)]
    #[garde(length(min = 1))]
    pub name: String,
    /// A number for the test to use freely.
    #[garde(range(min = 0))]
    pub number: i64,
}

impl Task {
    /// A task of this name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            number: 0,
        }
    }

    /// Tasks numbered from 1.
    #[must_use]
    pub fn numbered(n: usize) -> Vec<Self> {
        (1..=n)
            .map(|number| Self {
                name: "task".to_owned(),
                number: number.try_into().expect("a small number"),
            })
            .collect()
    }
}

/// A message of another topic.
#[outbox::message(topic = "lab.errand")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherTask {
    /// The name that the test gives the task.
    pub name: String,
    /// A number for the test to use freely.
    #[serde(default)]
    pub number: i64,
}

/// A task of an ordered topic.
#[outbox::message(topic = "lab.ordered-task", ordered)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderedTask {
    /// The name that the test gives the task.
    #[outbox(key)]
    pub name: String,
    /// A number for the test to use freely.
    pub number: i64,
}

/// A message with nested fields, for testing field paths.
#[outbox::message(topic = "lab.order")]
#[derive(Debug, Clone, PartialEq, Eq, garde::Validate)]
pub struct Order {
    /// One line per article.
    #[garde(dive)]
    pub lines: Vec<Line>,
}

/// A line of an [`Order`].
#[derive(
    Debug,
    Clone,
    PartialEq,
    Eq,
    serde::Serialize,
    serde::Deserialize,
    schemars::JsonSchema,
    garde::Validate,
)]
pub struct Line {
    /// The article.
    #[garde(skip)]
    pub article: String,
    /// How many.
    #[garde(range(min = 1))]
    pub quantity: u32,
}

/// Serves [`Task`] only.
pub static TASKS: outbox::Router<Recorder> = outbox::router![run_task];

/// Serves [`OtherTask`] only.
pub static OTHER_TASKS: outbox::Router<Recorder> = outbox::router![run_errand];

/// Serves [`Task`] and [`OrderedTask`].
pub static MIXED: outbox::Router<Recorder> = outbox::router![run_task, run_ordered_task];

/// Serves all unordered topics above.
pub static ALL: outbox::Router<Recorder> = outbox::router![run_task, run_errand, run_order];

/// Runs the test's behaviour.
#[outbox::handler]
pub async fn run_task(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

/// Runs the test's behaviour.
#[outbox::handler]
pub async fn run_errand(
    errand: OtherTask,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(errand.name, errand.number, delivery).await
}

/// Runs the test's behaviour.
#[outbox::handler]
pub async fn run_order(
    order: Order,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder
        .run("order".to_owned(), order.lines.len().try_into()?, delivery)
        .await
}

#[outbox::handler]
async fn run_ordered_task(
    task: OrderedTask,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

/// The state of the suite's relays: the handlers' behaviour, and a record of their calls.
#[derive(Clone)]
pub struct Recorder(Arc<Inner>);

struct Inner {
    behaviour: Box<dyn Fn(Call) -> BoxFuture<'static, Result<(), HandlerError>> + Send + Sync>,
    log: Mutex<Log>,
    keeps_log: bool,
}

#[derive(Default)]
struct Log {
    calls: Vec<Call>,
    ends: Vec<(Uuid, End)>,
}

/// One start of a handler.
#[derive(Debug, Clone)]
pub struct Call {
    /// The message's name.
    pub name: String,
    /// The message's number.
    pub number: i64,
    /// The delivery, as the handler got it.
    pub delivery: Delivery,
    /// When the handler started.
    pub at: Instant,
}

/// How a handler ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// It returned.
    Returned,
    /// Its future was dropped before it returned, or it panicked.
    Dropped,
}

impl Recorder {
    /// Handlers run `behaviour`.
    pub fn new<F>(behaviour: impl Fn(Call) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        Self::with(behaviour, true)
    }

    /// Like [`new`](Self::new), but without a record of the calls, which would grow without limit.
    pub fn forgetful<F>(behaviour: impl Fn(Call) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        Self::with(behaviour, false)
    }

    fn with<F>(behaviour: impl Fn(Call) -> F + Send + Sync + 'static, keeps_log: bool) -> Self
    where
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        Self(Arc::new(Inner {
            behaviour: Box::new(move |call| Box::pin(behaviour(call))),
            log: Mutex::default(),
            keeps_log,
        }))
    }

    /// Handlers succeed at once.
    #[must_use]
    pub fn succeeding() -> Self {
        Self::new(|_| async { Ok(()) })
    }

    /// Handlers wait at the returned gate, and then succeed.
    #[must_use]
    pub fn gated() -> (Gate, Self) {
        let gate = Gate::closed();
        let of_handlers = gate.clone();
        let recorder = Self::new(move |_| {
            let gate = of_handlers.clone();
            async move {
                gate.pass().await;
                Ok(())
            }
        });
        (gate, recorder)
    }

    /// Records the call and runs the behaviour, as the handlers of this crate do.
    ///
    /// # Errors
    ///
    /// Returns the behaviour's error.
    pub async fn run(
        self,
        name: String,
        number: i64,
        delivery: Delivery,
    ) -> Result<(), HandlerError> {
        let call = Call {
            name,
            number,
            delivery,
            at: Instant::now(),
        };
        if !self.0.keeps_log {
            return (self.0.behaviour)(call).await;
        }
        let mut end = Ending {
            recorder: self.clone(),
            id: call.delivery.id(),
            end: End::Dropped,
        };
        self.0
            .log
            .lock()
            .expect("the log is not poisoned")
            .calls
            .push(call.clone());
        let result = (self.0.behaviour)(call).await;
        end.end = End::Returned;
        result
    }

    /// All starts so far.
    #[must_use]
    pub fn calls(&self) -> Vec<Call> {
        self.0
            .log
            .lock()
            .expect("the log is not poisoned")
            .calls
            .clone()
    }

    /// How often handlers of this message were started.
    #[must_use]
    pub fn starts(&self, id: Uuid) -> usize {
        let log = self.0.log.lock().expect("the log is not poisoned");
        log.calls
            .iter()
            .filter(|call| call.delivery.id() == id)
            .count()
    }

    /// How the handlers of this message ended, in that order.
    #[must_use]
    pub fn ends(&self, id: Uuid) -> Vec<End> {
        let log = self.0.log.lock().expect("the log is not poisoned");
        log.ends
            .iter()
            .filter(|(of, _)| *of == id)
            .map(|(_, end)| *end)
            .collect()
    }

    /// Waits until handlers have been started the given number of times.
    #[track_caller]
    pub fn started(&self, n: usize) -> impl Future<Output = Vec<Call>> + use<> {
        let recorder = self.clone();
        let inner = Arc::clone(&self.0);
        // Copying thousands of calls at each check would slow the handlers down.
        let count = move || {
            std::future::ready(
                inner
                    .log
                    .lock()
                    .expect("the log is not poisoned")
                    .calls
                    .len(),
            )
        };
        let started = eventually(LONG, count, move |calls| *calls >= n);
        async move {
            started.await;
            recorder.calls()
        }
    }
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lab").field(&self.calls()).finish()
    }
}

/// Notes the end of a handler even if its future is dropped.
struct Ending {
    recorder: Recorder,
    id: Uuid,
    end: End,
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.recorder
            .0
            .log
            .lock()
            .expect("the log is not poisoned")
            .ends
            .push((self.id, self.end));
    }
}

/// A task on an ordered topic, without validation rules.
#[outbox::message(topic = "lab.task", ordered)]
pub struct Step {
    /// Its name in the recorder.
    pub name: String,
    /// Its key.
    #[outbox(key)]
    pub number: i64,
}

#[outbox::handler]
async fn take_step(
    step: Step,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(step.name, step.number, delivery).await
}

/// Hands each [`Step`] to the recorder.
pub static IN_ORDER: outbox::Router<Recorder> = outbox::router![take_step];
