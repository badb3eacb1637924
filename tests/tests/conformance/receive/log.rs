//! A source over a log in memory. A new reader starts at the first unacknowledged record, as in Kafka.

use std::sync::{Arc, Mutex, MutexGuard};

use outbox::source::{Checkpoint, Gap, Options, Reader, Record, Source, SourceError, Start};
use outbox_tests::{
    Gate,
    wait::{LONG, eventually, millis},
};

#[derive(Clone)]
pub(crate) struct Log {
    options: Options,
    is_exclusive: bool,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    records: Vec<Record>,
    pub(super) acknowledged: usize,
    /// The stored position that each reader was given.
    pub(super) opened: Vec<Option<String>>,
    /// Each reader calls this when it is opened.
    pub(super) on_open: Option<fn(&Checkpoint)>,
    pub(super) closed: usize,
    pub(super) kept_alive: usize,
    pub(super) lags_reported: usize,
    pub(super) is_down: bool,
    /// Reads return nothing, as before a consumer has its partitions.
    pub(super) is_withholding: bool,
    pub(super) gaps: Vec<Gap>,
    pub(super) panics: bool,
    /// The next read that has records takes this gate, and waits at it before it returns.
    pub(super) after_read: Option<Gate>,
    /// The same for the next acknowledgement, before it takes effect.
    pub(super) before_ack: Option<Gate>,
}

impl Log {
    pub(crate) fn new(options: impl Into<Options>) -> Self {
        Self {
            options: options.into(),
            is_exclusive: false,
            state: Arc::default(),
        }
    }

    pub(super) fn exclusive(self) -> Self {
        Self {
            is_exclusive: true,
            ..self
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("not poisoned")
    }

    pub(crate) fn append(&self, records: impl IntoIterator<Item = Record>) {
        let log = &mut self.state().records;
        for record in records {
            log.push(record.position(log.len().to_string()));
        }
    }

    #[track_caller]
    pub(super) fn until(&self, condition: impl Fn(&State) -> bool) -> impl Future<Output = bool> {
        eventually(
            LONG,
            move || std::future::ready(condition(&self.state())),
            |holds| *holds,
        )
    }

    #[track_caller]
    pub(crate) fn all_acknowledged(&self) -> impl Future<Output = bool> {
        self.until(|state| state.acknowledged == state.records.len())
    }
}

pub(crate) struct Cursor {
    log: Log,
    next: usize,
}

impl Source for Log {
    type Reader = Cursor;

    const BROKER: &'static str = "Log";

    fn options(&self) -> Options {
        self.options.clone()
    }

    fn is_exclusive(&self) -> bool {
        self.is_exclusive
    }

    fn group_warning(&self, topics: &[&str]) -> Option<String> {
        Some(format!("the log splits {}", topics.join(" and ")))
    }

    async fn open(&self, start: Start) -> Result<Cursor, SourceError> {
        let mut state = self.state();
        if state.is_down {
            return Err("the log is down".into());
        }
        if let Some(on_open) = state.on_open {
            on_open(&start.checkpoint);
        }
        state.opened.push(start.position);
        Ok(Cursor {
            log: self.clone(),
            next: state.acknowledged,
        })
    }
}

impl Reader for Cursor {
    async fn read(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        let panics = std::mem::take(&mut self.log.state().panics);
        assert!(!panics, "a bug in the client");
        let limit = if self.log.state().is_withholding {
            0
        } else {
            limit
        };
        let records = Vec::from_iter(
            self.log.state().records[self.next..]
                .iter()
                .take(limit)
                .cloned(),
        );
        self.next += records.len();
        let gate = self.log.state().after_read.take_if(|_| !records.is_empty());
        match gate {
            Some(gate) => gate.pass().await,
            None => tokio::time::sleep(millis(10)).await,
        }
        Ok(records)
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        let gate = self.log.state().before_ack.take();
        if let Some(gate) = gate {
            gate.pass().await;
        }
        let mut state = self.log.state();
        state.acknowledged = state.acknowledged.max(self.next);
        Ok(())
    }

    async fn keep_alive(&mut self) -> Result<(), SourceError> {
        self.log.state().kept_alive += 1;
        Ok(())
    }

    async fn lag(&mut self) -> Result<Option<u64>, SourceError> {
        let mut state = self.log.state();
        state.lags_reported += 1;
        Ok(Some((state.records.len() - state.acknowledged) as u64))
    }

    fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.log.state().gaps)
    }

    async fn close(&mut self) {
        self.log.state().closed += 1;
    }
}
