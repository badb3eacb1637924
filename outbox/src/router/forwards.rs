//! Forwards for topics that are known only at run time.

use std::{
    collections::{BTreeSet, HashSet},
    fmt,
    ops::RangeInclusive,
};

use parking_lot::Mutex;

use super::{AnyEntry, forward::Forward};
use crate::{
    Error,
    decode::is_json,
    sink::{Exit, Sink},
};

/// Maps topics to sinks, for a program that knows its topics only at run time, for example from a configuration file or from
/// [`Outbox::stats`](crate::Outbox::stats).
///
/// Pass it to [`Relay::forwarding`](crate::Relay::forwarding) instead of a router. A router's compile-time checks do not apply.
///
/// ```
/// # async fn example<K: outbox::sink::Sink>(pool: sqlx::SqlitePool, broker: K) -> Result<(), outbox::Error> {
/// use outbox::{Relay, sink::Forwards};
///
/// let forwards = Forwards::new()
///     .topic("invoices.sent", [1], broker.clone())?
///     .topic("orders.placed", [1, 2], broker)?;
/// let relay = Relay::forwarding("shop", &pool, forwards).build().await?;
/// # Ok(())
/// # }
/// ```
pub struct Forwards<K: 'static> {
    pub(crate) entries: Vec<AnyEntry>,
    /// Indexed by `Exit::slot`.
    sinks: Vec<K>,
    queues: BTreeSet<String>,
}

impl<K: Sink> Forwards<K> {
    /// Creates an empty set of forwards.
    #[must_use]
    pub fn new() -> Self {
        Self {
            entries: Vec::new(),
            sinks: Vec::new(),
            queues: BTreeSet::new(),
        }
    }

    /// Forwards the given versions of a topic to a sink. Payloads are passed on as they were published, and must be JSON. The
    /// topic's name stays in memory until the program exits.
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if `topic` is not a valid topic name, or if the topic already has a sink.
    pub fn topic(
        self,
        topic: &str,
        versions: impl IntoIterator<Item = u32>,
        sink: K,
    ) -> Result<Self, Error> {
        self.forward(Forward::topic(topic, versions), sink)
    }

    /// Like [`topic`](Self::topic), for an ordered topic. The sink receives the messages of each key one at a time and in order,
    /// regardless of who published them. A dead letter blocks its key. See [Order](crate::docs::order).
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] in the same cases as [`topic`](Self::topic), or if `versions` is empty or has more than 100 versions.
    ///
    /// ```
    /// # fn example<K: outbox::sink::Sink>(broker: K) -> Result<outbox::sink::Forwards<K>, outbox::Error> {
    /// outbox::sink::Forwards::new().ordered("accounts.changed", 1..=1, broker)
    /// # }
    /// ```
    pub fn ordered(
        self,
        topic: &str,
        versions: RangeInclusive<u32>,
        sink: K,
    ) -> Result<Self, Error> {
        self.forward(Forward::ordered(topic, versions), sink)
    }

    /// Adds a forward with its own settings. A topic can go to several sinks, if their forwards have different subscriber names.
    ///
    /// ```
    /// # fn example<K: outbox::sink::Sink>(ledger: K, search: K) -> Result<outbox::sink::Forwards<K>, outbox::Error> {
    /// use outbox::sink::{Forward, Forwards};
    ///
    /// let orders = Forward::topic("orders.placed", [1]);
    /// Forwards::new()
    ///     .forward(orders.clone().subscriber("ledger"), ledger)?
    ///     .forward(orders.subscriber("search").concurrency(2), search)
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if a name is invalid, a setting is out of range, the subscriber already has a sink, or only some forwards
    /// of the topic are ordered.
    pub fn forward(mut self, forward: Forward, sink: K) -> Result<Self, Error> {
        if let Some(queue) = self.queues.replace(forward.queue()) {
            return Err(Error::config(format!("topic `{queue}` already has a sink")));
        }
        forward.check(&self.entries)?;
        let exit = Self::exit(self.sinks.len());
        self.entries.extend(forward.entries(&sink.name(), exit));
        self.sinks.push(sink);
        Ok(self)
    }

    fn exit(slot: usize) -> Exit {
        Exit {
            broker: K::BROKER,
            encoder: None,
            slot,
            batch: |state, slot| state.get::<Self>().sinks[slot].batch(),
            check: |state, slot, topic| {
                let sink = state.get::<Self>().sinks[slot].clone();
                Box::pin(async move { sink.check(topic).await })
            },
            destination: |state, slot, topic| {
                (
                    std::any::type_name::<K>(),
                    state.get::<Self>().sinks[slot].destination(topic),
                )
            },
            examine: is_json,
            pin: None,
            deliver: |state, slot, messages| {
                let sink = state.get::<Self>().sinks[slot].clone();
                Box::pin(async move { sink.deliver(messages).await })
            },
        }
    }
}

/// Interns a string: each distinct value is leaked once and reused afterwards.
pub(crate) fn kept(topic: &str) -> &'static str {
    static KEPT: Mutex<Option<HashSet<&'static str>>> = Mutex::new(None);
    let mut all = KEPT.lock();
    let all = all.get_or_insert_default();
    if let Some(kept) = all.get(topic) {
        return kept;
    }
    let kept: &'static str = Box::leak(topic.into());
    all.insert(kept);
    kept
}

impl<K: Sink> Default for Forwards<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K> fmt::Debug for Forwards<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.queues).finish()
    }
}
