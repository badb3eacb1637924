//! A sink that records messages instead of sending them to a broker.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::{Arc, LazyLock},
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use uuid::Uuid;

use crate::{
    Error,
    error::Kind,
    event::{OwnedMessages, Stored},
    handler::AnyState,
    relay::RelayBuilder,
    router::{AnyEntry, Callee, Work},
    sink::{Exit, Outgoing, Sink},
};

/// Records and acknowledges every message that a relay would have sent to its sinks; see [`RelayBuilder::record_forwards`].
/// Clones share the same list of messages.
#[derive(Clone, Default)]
pub struct Recording(Arc<Mutex<Vec<Sent>>>);

// parking_lot does not mark its locks as unwind safe. No user code runs while they are held, so a panic leaves nothing half changed.
impl RefUnwindSafe for Recording {}
impl UnwindSafe for Recording {}

/// A recorded message, as a sink would have received it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sent {
    /// The message's id.
    pub id: Uuid,
    /// The message's topic.
    pub topic: &'static str,
    /// The version of the payload.
    pub version: u32,
    /// The message's key, if it has one.
    pub key: Option<String>,
    /// The message's headers, by name.
    pub headers: BTreeMap<String, String>,
    /// The payload, as JSON.
    pub payload: String,
}

impl Recording {
    /// Creates an empty recording.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns all recorded messages, in the order in which they were sent.
    #[must_use]
    pub fn sent(&self) -> Vec<Sent> {
        self.0.lock().clone()
    }

    /// Returns the recorded messages of type `M`, in the order in which they were sent.
    ///
    /// # Errors
    ///
    /// [`Error::is_invalid`] if a recorded message of `M`'s topic can't be decoded as `M`.
    pub fn messages<M: OwnedMessages>(&self) -> Result<Vec<M>, Error> {
        let sent = self.sent().into_iter();
        let sent = sent.filter(|sent| {
            M::OUTBOX_TYPES
                .iter()
                .any(|message| message.topic == sent.topic)
        });
        let message = |sent: Sent| {
            M::outbox_decode(Stored {
                topic: sent.topic,
                version: sent.version,
                payload: &sent.payload,
            })
            .map_err(|why| {
                Error::new(Kind::Undecodable {
                    id: sent.id,
                    topic: sent.topic,
                    reason: why.to_string(),
                })
            })
        };
        sent.map(message).collect()
    }

    fn take(&self, messages: Vec<Outgoing>) {
        for message in messages {
            self.0.lock().push(Sent {
                id: message.id(),
                topic: message.topic(),
                version: message.version(),
                key: message.key().map(str::to_owned),
                headers: message.headers().clone(),
                payload: message.payload().to_owned(),
            });
            message.ack();
        }
    }

    /// Replaces the sinks of these entries with this recording, for relays that use this state.
    fn replace_sinks(&self, state: &AnyState, entries: &mut [AnyEntry]) {
        RECORDINGS.lock().insert(state.address(), self.clone());
        for entry in entries {
            if let Work::Many(Callee::Sink(exit)) = entry.work {
                entry.work = Work::Many(Callee::Sink(Exit {
                    check: |_, _, _| Box::pin(async { Ok(()) }),
                    deliver: record,
                    encoder: None,
                    ..exit
                }));
            }
        }
    }
}

/// The recordings, keyed by the address of their relay's state. This is a global because a router entry consists of function
/// pointers, which can't capture a recording.
static RECORDINGS: LazyLock<Mutex<HashMap<usize, Recording>>> = LazyLock::new(Mutex::default);

fn record(state: &AnyState, _: usize, messages: Vec<Outgoing>) -> BoxFuture<'static, ()> {
    let recording = RECORDINGS.lock().get(&state.address()).cloned();
    Box::pin(async move {
        if let Some(recording) = recording {
            recording.take(messages);
        }
    })
}

impl Sink for Recording {
    async fn deliver(&self, messages: Vec<Outgoing>) {
        self.take(messages);
    }
}

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Sends all forwarded messages to this recording instead of to their sinks. The sinks are never called, not even to check
    /// that they are reachable. Handlers run as usual.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "payments.settled")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct PaymentSettled { cents: i64 }
    /// use outbox::{Relay, testing::{Kit, Recording}};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let recording = Recording::new();
    /// let kit = Kit::new(Relay::builder("shop", pool, router).record_forwards(&recording).build().await?);
    /// kit.settle().await?;
    /// assert_eq!(recording.messages::<PaymentSettled>()?, [PaymentSettled { cents: 1_999 }]);
    /// # Ok(())
    /// # }
    /// ```
    pub fn record_forwards(self, recording: &Recording) -> Self {
        let recording = recording.clone();
        self.with_entries(move |state, entries| recording.replace_sinks(state, entries))
    }
}

impl fmt::Debug for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Recording").field(&self.sent()).finish()
    }
}
