//! A simulated process: one real relay on a runtime of its own.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{runtime::Runtime, task::JoinHandle, time::Instant};
use tokio_util::sync::CancellationToken;

use super::{
    below,
    checker::Checker,
    millis, one_in, pick,
    service::{FEATURES, NEWER_BUILD, OLDER_BUILD, ORDERED, PLAIN, Service, Topic},
};
use crate::{
    Error, Outbox, Relay,
    relay::{
        Counts, Mode,
        builder::config::Config,
        run::{Common, Run},
        setup::{Setup, assemble::setup_of},
    },
    store::{
        DbTime,
        memory::{MemoryStore, Table},
    },
};

pub(super) const STORE_TIMEOUT: Duration = millis(5_000);

/// The settings with which a relay starts.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) topics: Vec<Topic>,
    pub(super) concurrency: usize,
    prefetch: Option<usize>,
    pub(super) prefetch_bytes: usize,
    pub(super) lease: Duration,
    pub(super) grace: Duration,
    pub(super) handler_timeout: Duration,
    pub(super) is_newer: bool,
    pub(super) mode: Mode,
    pub(super) poll_interval: Duration,
    pub(super) max_attempts: u32,
    /// The first delay of a retry, and the longest.
    backoff: (Duration, Duration),
    pub(super) listens: bool,
    /// Connections beyond the lowest limit.
    spares: usize,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Network {
    #[default]
    Good,
    Slow,
    Lossy,
    Down,
    /// No request is answered.
    Silent,
}

pub(super) struct Process {
    pub(super) id: usize,
    pub(super) run: Arc<Run>,
    pub(super) network: Arc<Mutex<Network>>,
    pub(super) is_frozen: bool,
    clock: (Instant, DbTime),
    task: JoinHandle<Result<Counts, Error>>,
    runtime: Runtime,
}

impl Settings {
    pub(super) fn random() -> Self {
        let features = FEATURES
            .into_iter()
            .filter(|_| one_in(3))
            .flatten()
            .copied();
        Self {
            concurrency: pick(&[8, 32]),
            prefetch: pick(&[None, None, Some(32), Some(64)]),
            lease: millis(pick(&[3_000, 6_000])),
            poll_interval: millis(pick(&[500, 1_000])),
            max_attempts: pick(&[2, 3, 5]),
            spares: pick(&[0, 4]),
            ..Self::usual(
                [PLAIN, ORDERED].into_iter().chain(features).collect(),
                false,
            )
        }
    }

    /// Like [`defaults`](Self::defaults), with quick retries and a short grace period, which keep a run short.
    pub(super) fn usual(topics: Vec<Topic>, listens: bool) -> Self {
        Self {
            backoff: (millis(500), millis(2_000)),
            grace: millis(1_000),
            ..Self::defaults(topics, listens)
        }
    }

    /// The library's defaults, apart from the store timeout.
    pub(super) fn defaults(topics: Vec<Topic>, listens: bool) -> Self {
        let config = Config::default();
        Self {
            topics,
            concurrency: config.concurrency,
            prefetch: None,
            prefetch_bytes: config.prefetch_bytes,
            lease: config.lease,
            poll_interval: config.poll_interval,
            max_attempts: config.retry.max_attempts,
            backoff: (config.retry.base, config.retry.cap),
            listens,
            spares: 4,
            grace: config.grace,
            handler_timeout: config.handler_timeout,
            is_newer: false,
            mode: Mode::Serve,
        }
    }

    /// Builds a relay as an application would, and replaces its store.
    pub(super) fn relay(&self, service: Service) -> (Arc<Setup>, Common) {
        let unused = sqlx::SqlitePool::connect_lazy("sqlite:never-opened.db").expect("a valid URL");
        let store = Arc::new(service.store.clone());
        let (mut builder, state) = Relay::builder(
            "lab",
            &unused,
            if self.is_newer {
                &NEWER_BUILD
            } else {
                &OLDER_BUILD
            },
        )
        .state(service)
        .concurrency(self.concurrency)
        .prefetch_bytes(self.prefetch_bytes)
        .lease(self.lease)
        .poll_interval(self.poll_interval)
        .max_attempts(self.max_attempts)
        .backoff(self.backoff.0, self.backoff.1)
        .store_timeout(STORE_TIMEOUT)
        .grace(self.grace)
        .handler_timeout(self.handler_timeout)
        .max_connections(self.spares + if self.listens { 4 } else { 2 })
        .erased();
        builder.config.prefetch = self.prefetch;
        builder.entries.retain(|entry| {
            self.topics
                .iter()
                .any(|topic| topic.name == entry.info.topic)
        });
        let mut setup =
            setup_of(&builder, state, Outbox::default(), &unused).expect("valid settings");
        setup.listeners = self.listens.then(|| Arc::clone(&store) as _);
        setup.store = store;
        let common = Common::new(&setup, Arc::default(), CancellationToken::new());
        (Arc::new(setup), common)
    }
}

impl Process {
    pub(super) fn start(
        id: usize,
        settings: &Settings,
        table: &Arc<Mutex<Table>>,
        checker: &Arc<Mutex<Checker>>,
        now: DbTime,
    ) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime");
        let _entered = runtime.enter();
        let network = Arc::<Mutex<Network>>::default();
        let clock = (Instant::now(), now);
        let condition = Arc::clone(&network);
        let of_crashes = Arc::clone(checker);
        let transmit = move || match *condition.lock() {
            _ if of_crashes.lock().crashed.contains(&id) => (STORE_TIMEOUT, true),
            Network::Good => (millis(1 + below(3)), false),
            Network::Slow if one_in(30) => (STORE_TIMEOUT, false),
            Network::Slow => (millis(below(300)), false),
            Network::Lossy => (millis(1), one_in(12)),
            Network::Silent => (10 * STORE_TIMEOUT, true),
            Network::Down => (millis(1), true),
        };
        let store = MemoryStore {
            table: Arc::clone(table),
            process: id,
            clock,
            network: Arc::new(transmit),
        };
        let (setup, common) = settings.relay(Service {
            checker: Arc::clone(checker),
            store,
        });
        let (run, work) = Run::begin(&setup, settings.mode, common);
        Self {
            id,
            run,
            network,
            is_frozen: false,
            clock,
            task: tokio::spawn(work),
            runtime,
        }
    }

    /// Runs the process from one time to another. Returns false if it has shut down.
    pub(super) fn step(&mut self, from: DbTime, to: DbTime) -> bool {
        let local = |time: DbTime| self.clock.0 + time.since(self.clock.1);
        self.is_frozen
            || self.runtime.block_on(async {
                if Instant::now() < local(from) {
                    tokio::time::advance(local(from) - Instant::now()).await;
                }
                let ended = tokio::time::timeout_at(local(to), &mut self.task).await;
                ended
                    .map(|joined| joined.expect("no panic").expect("no error"))
                    .is_err()
            })
    }
}
