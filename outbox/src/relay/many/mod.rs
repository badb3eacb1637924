//! A relay that serves many outboxes. [`survey`] finds those in a database that have work, and
//! [`member`] serves each one until it is idle. An idle outbox has no connection and sends no statements of its own.

mod arrival;
mod member;
mod survey;

use std::{
    any::Any,
    collections::BTreeMap,
    panic::{AssertUnwindSafe, resume_unwind},
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use super::{
    Counts, Mode, builder::AnyBuilder, run::Common, setup::Setup, status::health::Operation,
    support::spawn_tracked,
};
use crate::{
    Error,
    row::route::{Queue, Route, Variant},
    store::Wanted,
};

/// One run of a relay that serves many outboxes.
struct Many {
    /// The relay's own setup, which holds its settings, its health and the limits of its handlers.
    setup: Arc<Setup>,
    builder: Arc<AnyBuilder>,
    mode: Mode,
    common: Common,
    wanted: Wanted,
    tasks: TaskTracker,
    /// The databases that are being surveyed.
    databases: Mutex<Vec<Weak<member::Database>>>,
    /// The first error of a drain.
    error: Mutex<Option<Error>>,
    panic: Mutex<Option<Box<dyn Any + Send>>>,
}

/// Serves the outboxes until the relay is stopped. A drain surveys them once, and continues with the other outboxes if one fails.
pub(super) fn run(
    setup: &Arc<Setup>,
    builder: &Arc<AnyBuilder>,
    mode: Mode,
    common: Common,
) -> impl Future<Output = Result<Counts, Error>> + Send + use<> {
    let running = setup.health_state.begin();
    let many = Arc::new(Many {
        setup: Arc::clone(setup),
        builder: Arc::clone(builder),
        mode,
        common,
        wanted: wanted(setup, builder),
        tasks: TaskTracker::new(),
        databases: Mutex::default(),
        error: Mutex::default(),
        panic: Mutex::default(),
    });
    async move {
        let _until_the_end = running;
        many.common
            .stop
            .run_until_cancelled(many.follow_the_list())
            .await;
        many.tasks.close();
        many.tasks.wait().await;
        if let Some(panic) = many.panic.lock().take() {
            resume_unwind(panic);
        }
        let mut error = many.error.lock();
        error
            .take()
            .map_or_else(|| Ok(many.common.counters.read()), Err)
    }
}

/// Describes the rows that count as work: those that the relay claims, fans out, or moves into lanes.
fn wanted(setup: &Setup, builder: &AnyBuilder) -> Wanted {
    let mut routes: Vec<_> = setup.served.iter().map(|served| served.route).collect();
    for entry in &builder.entries {
        let queue = Queue::published(entry.info.topic);
        let versions = entry
            .versions()
            .flat_map(|number| Variant::new(queue.topic, number));
        let variants = versions.flat_map(|version| builder.variants(entry, version));
        routes.extend(variants.map(|variant| Route::unordered(queue, variant)));
    }
    routes.sort();
    routes.dedup();
    let ordered: Vec<_> = setup.ordered.iter().map(|ordered| ordered.queue).collect();
    Wanted::new(&routes, &ordered)
}

impl Many {
    /// Keeps a survey running for each database in the list. A survey ends when its sender is dropped.
    async fn follow_the_list(self: &Arc<Self>) {
        let config = &self.setup.config;
        let Some(list) = &config.outboxes else { return };
        let mut found = Vec::new();
        let mut surveys = BTreeMap::new();
        // The outboxes of databases that are listed later have appeared while the relay was running.
        let mut is_late = false;
        loop {
            let answer = list.find(config.store_timeout).await.map_err(|why| {
                let why = self.setup.error_texts.of(&why);
                Error::config(format!(
                    "the function given to `find_outboxes` failed: {why}"
                ))
            });
            let is_listed = answer.is_ok();
            self.note(
                Operation::ListingOutboxes,
                answer.map(|answer| found = answer),
            );
            let all = list.with(&found);
            surveys.retain(|database, _| all.contains_key(database));
            for (database, tables) in all {
                let survey = surveys.entry(database.clone()).or_insert_with(|| {
                    let (sender, tables) = watch::channel(tables.clone());
                    self.spawn(survey::run(Arc::clone(self), database, tables, is_late));
                    sender
                });
                survey.send_replace(tables);
            }
            if self.mode == Mode::Drain {
                return;
            }
            is_late |= is_listed;
            tokio::time::sleep(self.listing_interval()).await;
        }
    }

    /// How often the relay looks for new outboxes.
    fn listing_interval(&self) -> Duration {
        self.setup.config.poll_interval * 10
    }

    /// Spawns a task. If the task panics, the relay stops and the panic propagates to the relay's caller.
    fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        let many = Arc::clone(self);
        spawn_tracked(&self.tasks, async move {
            if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
                many.panic.lock().get_or_insert(panic);
                many.common.stop.cancel();
            }
        });
    }

    /// Records a result in the relay's health. In a drain, also keeps the first error for the caller.
    fn note(&self, operation: Operation, result: Result<(), Error>) {
        self.setup
            .health_state
            .note(operation, result.as_ref().copied());
        if let (Err(error), Mode::Drain) = (result, self.mode) {
            self.error.lock().get_or_insert(error);
        }
    }
}
