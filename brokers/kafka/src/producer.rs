//! The producer, and another one when it is done for.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rdkafka::{
    ClientConfig,
    error::{KafkaError, RDKafkaErrorCode as Code},
    producer::FutureProducer,
};

use crate::InvalidConfig;

/// What is set where the application sets nothing.
const DEFAULTS: [(&str, &str); 3] = [
    ("enable.idempotence", "true"),
    // Shorter than a relay waits for a sink: what was given up is sent no later than that.
    ("message.timeout.ms", "30000"),
    ("linger.ms", "1"),
];

pub(crate) struct Producers {
    config: ClientConfig,
    current: Mutex<Arc<FutureProducer>>,
}

impl Producers {
    pub(crate) fn new(mut config: ClientConfig) -> Result<Self, InvalidConfig> {
        for name in ["acks", "request.required.acks"] {
            if let Some(acks) = config.get(name).filter(|acks| acks.trim() == "0") {
                return Err(InvalidConfig::Unacknowledged(acks.to_owned()));
            }
        }
        // An idempotent producer takes nothing but `acks=all`.
        let has_acks = ["acks", "request.required.acks"].map(|name| config.get(name).is_some());
        for (name, value) in DEFAULTS {
            let fits = name != "enable.idempotence" || has_acks == [false, false];
            if config.get(name).is_none() && fits {
                config.set(name, value);
            }
        }
        let first = Arc::new(config.create()?);
        Ok(Self {
            config,
            current: Mutex::new(first),
        })
    }

    pub(crate) fn current(&self) -> Arc<FutureProducer> {
        Arc::clone(&self.locked())
    }

    /// Makes another one in place of this one, unless somebody has.
    pub(crate) fn replace(&self, over: &Arc<FutureProducer>) {
        let mut current = self.locked();
        if Arc::ptr_eq(&current, over)
            && let Ok(new) = self.config.create()
        {
            *current = Arc::new(new);
        }
    }

    /// No code panics while holding this lock.
    fn locked(&self) -> MutexGuard<'_, Arc<FutureProducer>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a producer sends nothing any more after this error.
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
