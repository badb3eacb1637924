//! A producer that is replaced after a fatal error, or after records have timed out.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use rdkafka::{
    ClientConfig,
    error::{KafkaError, RDKafkaErrorCode as Code},
    producer::Producer as _,
};

use crate::{TIMEOUT, context::Context};

type FutureProducer = rdkafka::producer::FutureProducer<Context>;

/// The minimum time between two replacements after timeouts. Each one costs new connections, and a new producer id on the brokers.
const RENEWAL_PAUSE: Duration = Duration::from_mins(1);

pub(crate) struct Producer {
    config: ClientConfig,
    context: Context,
    state: Mutex<State>,
}

struct State {
    /// `None` until the producer is needed, and again after a fatal error.
    current: Option<Arc<FutureProducer>>,
    renewed_at: Option<Instant>,
}

impl Producer {
    pub(crate) fn new(
        config: ClientConfig,
        context: Context,
        first: Option<FutureProducer>,
    ) -> Self {
        let state = State {
            current: first.map(Arc::new),
            renewed_at: None,
        };
        Self {
            config,
            context,
            state: Mutex::new(state),
        }
    }

    pub(crate) fn current(&self) -> Result<Arc<FutureProducer>, KafkaError> {
        let mut state = self.state.lock();
        if let Some(producer) = &state.current {
            return Ok(Arc::clone(producer));
        }
        Ok(Arc::clone(state.current.insert(Arc::new(self.create()?))))
    }

    /// Stops using this producer, unless another call has already replaced it.
    pub(crate) fn discard(&self, failed: &Arc<FutureProducer>) {
        self.state
            .lock()
            .current
            .take_if(|current| Arc::ptr_eq(current, failed));
    }

    /// Replaces a producer on which a record for `topic` has timed out. Records in flight finish on the old one.
    ///
    /// librdkafka ignores a partition's leader if its epoch is lower than the one that it knows. After a topic is deleted and created
    /// again, only a new producer finds the leader.
    ///
    /// The new producer must first reach the cluster. It knows only the bootstrap servers, which may be the very brokers that are down,
    /// while the old one still delivers other topics to the rest.
    pub(crate) fn renew(self: &Arc<Self>, old: &Arc<FutureProducer>, topic: &str) {
        let mut state = self.state.lock();
        if !state.is_current(old)
            || state
                .renewed_at
                .is_some_and(|at| at.elapsed() < RENEWAL_PAUSE)
        {
            return;
        }
        state.renewed_at = Some(Instant::now());
        let (this, old, topic) = (Arc::clone(self), Arc::clone(old), topic.to_owned());
        // Fetching metadata and closing a producer both block. If there is no thread, a later timeout tries again.
        let _ = std::thread::Builder::new().spawn(move || this.replace(&old, &topic));
    }

    fn replace(&self, old: &Arc<FutureProducer>, topic: &str) {
        let Ok(new) = self.create() else { return };
        if new.client().fetch_metadata(Some(topic), TIMEOUT).is_err() {
            return;
        }
        {
            let mut state = self.state.lock();
            if !state.is_current(old) {
                return;
            }
            state.current = Some(Arc::new(new));
        }
        // Keep the last reference, so that no task of the application's runtime has to wait for the producer to close.
        while Arc::strong_count(old) > 1 {
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn create(&self) -> Result<FutureProducer, KafkaError> {
        self.config.create_with_context(self.context.clone())
    }
}

impl State {
    fn is_current(&self, producer: &Arc<FutureProducer>) -> bool {
        self.current
            .as_ref()
            .is_some_and(|current| Arc::ptr_eq(current, producer))
    }
}

/// A record that waits for its acknowledgement. If it is dropped without one, its producer is [renewed](Producer::renew). That includes a
/// call that the relay cancels, because its timeout is shorter than librdkafka's.
pub(crate) struct Pending<'p> {
    pub(crate) of: &'p Arc<Producer>,
    pub(crate) producer: &'p Arc<FutureProducer>,
    pub(crate) topic: &'p str,
    pub(crate) is_answered: bool,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if !self.is_answered {
            self.of.renew(self.producer, self.topic);
        }
    }
}

/// Whether this error leaves the producer permanently unable to send.
pub(crate) fn is_over(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(
            Code::Fatal
                | Code::ProducerFenced
                | Code::InvalidProducerEpoch
                | Code::OutOfOrderSequenceNumber
                | Code::UnknownProducerId
        )
    )
}
