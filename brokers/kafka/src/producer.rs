//! A producer that is replaced after a fatal error.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rdkafka::{
    ClientConfig,
    error::{KafkaError, RDKafkaErrorCode as Code},
};

use crate::context::Context;

type FutureProducer = rdkafka::producer::FutureProducer<Context>;

pub(crate) struct Producer {
    config: ClientConfig,
    context: Context,
    /// `None` until the producer is needed, and again after a fatal error.
    current: Mutex<Option<Arc<FutureProducer>>>,
}

impl Producer {
    pub(crate) fn new(
        config: ClientConfig,
        context: Context,
        first: Option<FutureProducer>,
    ) -> Self {
        Self {
            config,
            context,
            current: Mutex::new(first.map(Arc::new)),
        }
    }

    pub(crate) fn current(&self) -> Result<Arc<FutureProducer>, KafkaError> {
        let mut current = self.locked();
        if let Some(producer) = &*current {
            return Ok(Arc::clone(producer));
        }
        let producer = Arc::new(self.config.create_with_context(self.context.clone())?);
        Ok(Arc::clone(current.insert(producer)))
    }

    /// Stops using this producer, unless another call has already replaced it.
    pub(crate) fn discard(&self, failed: &Arc<FutureProducer>) {
        self.locked()
            .take_if(|current| Arc::ptr_eq(current, failed));
    }

    /// No code panics while holding this lock.
    fn locked(&self) -> MutexGuard<'_, Option<Arc<FutureProducer>>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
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
