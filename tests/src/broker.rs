//! A mock broker whose response to each batch is set by the test, and routers that forward to it.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex},
};

use futures_util::future::BoxFuture;
use outbox::{
    HandlerError,
    sink::{Outgoing, Sink},
};
use uuid::Uuid;

use crate::recorder::{OtherTask, Recorder, Task, run_errand};

/// Forwards [`Task`] and handles [`OtherTask`].
pub static FORWARDS: outbox::Router<Forwarding> =
    outbox::router![Task => Broker, run_errand; requires Task, OtherTask];

/// Forwards messages that no type describes.
pub static UNTYPED: outbox::Router<Forwarding> = outbox::router!["legacy.invoice-made" => Broker];

/// Forwards [`Task`] with a short timeout.
pub static HURRIED: outbox::Router<Forwarding> =
    outbox::router![Task => Broker(timeout = "200ms", max_attempts = 2, batch = 5)];

/// The state of a relay that forwards.
#[derive(Debug, Clone, outbox::FromRef)]
pub struct Forwarding {
    /// The sink for tasks.
    pub broker: Broker,
    /// The state of the relay's handlers.
    pub recorder: Recorder,
}

/// A mock sink that the test controls.
#[derive(Clone)]
pub struct Broker(Arc<Inner>);

struct Inner {
    batch: usize,
    missing: Option<&'static str>,
    behaviour: Box<dyn Fn(Vec<Outgoing>) -> BoxFuture<'static, ()> + Send + Sync>,
    calls: Mutex<Vec<Vec<Sent>>>,
}

/// A message as the sink received it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sent {
    /// See [`Outgoing::id`].
    pub id: Uuid,
    /// See [`Outgoing::topic`].
    pub topic: &'static str,
    /// See [`Outgoing::version`].
    pub version: u32,
    /// See [`Outgoing::key`].
    pub key: Option<String>,
    /// See [`Outgoing::payload`].
    pub payload: String,
    /// See [`Outgoing::headers`].
    pub headers: BTreeMap<String, String>,
    /// See [`Outgoing::attempt`].
    pub attempt: u32,
}

impl Broker {
    /// Accepts up to `batch` messages per call, and passes them to `behaviour`.
    pub fn new<F>(
        batch: usize,
        behaviour: impl Fn(Vec<Outgoing>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        Self(Arc::new(Inner {
            batch,
            missing: None,
            behaviour: Box::new(move |messages| Box::pin(behaviour(messages))),
            calls: Mutex::default(),
        }))
    }

    /// Acknowledges everything.
    #[must_use]
    pub fn willing(batch: usize) -> Self {
        Self::new(batch, |messages| async {
            messages.into_iter().for_each(Outgoing::ack);
        })
    }

    /// Reports at startup that a destination is missing.
    #[must_use]
    pub fn without(topic: &'static str) -> Self {
        Self(Arc::new(Inner {
            batch: 1,
            missing: Some(topic),
            behaviour: Box::new(|_| Box::pin(async {})),
            calls: Mutex::default(),
        }))
    }

    /// The received messages, grouped by call.
    #[must_use]
    pub fn calls(&self) -> Vec<Vec<Sent>> {
        self.0.calls.lock().expect("not poisoned").clone()
    }

    /// All received messages.
    #[must_use]
    pub fn sent(&self) -> Vec<Sent> {
        self.calls().concat()
    }

    /// The state of a relay that forwards to it.
    #[must_use]
    pub fn state(&self) -> Forwarding {
        Forwarding {
            broker: self.clone(),
            recorder: Recorder::succeeding(),
        }
    }
}

impl Sink for Broker {
    fn batch(&self) -> usize {
        self.0.batch
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        match self.0.missing {
            Some(missing) if missing == topic => {
                Err(HandlerError::dead_letter("there is no such queue"))
            }
            _ => Ok(()),
        }
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        let sent = messages.iter().map(|message| Sent {
            id: message.id(),
            topic: message.topic(),
            version: message.version(),
            key: message.key().map(str::to_owned),
            payload: message.payload().to_owned(),
            headers: message.headers().clone(),
            attempt: message.attempt(),
        });
        self.0
            .calls
            .lock()
            .expect("not poisoned")
            .push(sent.collect());
        (self.0.behaviour)(messages).await;
    }
}

impl fmt::Debug for Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Broker").field(&self.calls()).finish()
    }
}
