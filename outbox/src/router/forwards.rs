//! Forwards for topics that are known only at run time.

use std::{
    collections::{HashMap, HashSet, hash_map},
    fmt,
    ops::RangeInclusive,
    sync::{Mutex, PoisonError},
};

use super::{AnyEntry, check::HandlerInfo};
use crate::{Error, Sink, decode::is_json, handler::Policy, lane::Order, sink::Exit};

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
/// let relay = Relay::forwarding(&pool, forwards).build().await?;
/// # Ok(())
/// # }
/// ```
pub struct Forwards<K: 'static> {
    pub(crate) entries: Vec<AnyEntry>,
    sinks: HashMap<&'static str, K>,
}

impl<K: Sink> Forwards<K> {
    /// Creates an empty set of forwards.
    #[must_use]
    pub fn new() -> Self {
        Self {
            entries: Vec::new(),
            sinks: HashMap::new(),
        }
    }

    /// Forwards the given versions of a topic to a sink. Payloads are passed on as they were published, and must be JSON. The
    /// topic's name stays in memory until the program exits.
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if `topic` is not a valid topic name, or if the topic already has a sink.
    pub fn topic(
        mut self,
        topic: &str,
        versions: impl IntoIterator<Item = u32>,
        sink: K,
    ) -> Result<Self, Error> {
        let (topic, name) = self.add(topic, sink)?;
        let entries = versions.into_iter().map(|version| {
            let info = HandlerInfo::of_topic(topic, version, name, "");
            AnyEntry::forward(info, Policy::DEFAULT, Self::EXIT)
        });
        self.entries.extend(entries);
        Ok(self)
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
        mut self,
        topic: &str,
        versions: RangeInclusive<u32>,
        sink: K,
    ) -> Result<Self, Error> {
        let (topic, name) = self.add(topic, sink)?;
        let (oldest, newest) = versions.into_inner();
        if newest.checked_sub(oldest).is_none_or(|more| more >= 100) {
            return Err(Error::config(format!(
                "invalid version range {oldest} to {newest} for topic `{topic}`: the range must contain 1 to 100 versions"
            )));
        }
        let info = HandlerInfo {
            order: Order::Hold,
            ..HandlerInfo::of_topic(topic, newest, name, "")
        };
        self.entries.push(AnyEntry {
            oldest,
            ..AnyEntry::forward(info, Policy::DEFAULT, Self::EXIT)
        });
        Ok(self)
    }

    fn add(&mut self, topic: &str, sink: K) -> Result<(&'static str, &'static str), Error> {
        Error::check_topic(topic)?;
        let (topic, name) = (kept(topic), kept(&sink.name()));
        match self.sinks.entry(topic) {
            hash_map::Entry::Vacant(entry) => entry.insert(sink),
            hash_map::Entry::Occupied(_) => {
                return Err(Error::config(format!("topic `{topic}` already has a sink")));
            }
        };
        Ok((topic, name))
    }

    const EXIT: Exit = Exit {
        broker: K::BROKER,
        encoder: None,
        batch: |state, topic| state.get::<Self>().sinks[topic].batch(),
        check: |state, topic| {
            let sink = state.get::<Self>().sinks[topic].clone();
            Box::pin(async move { sink.check(topic).await })
        },
        destination: |state, topic| {
            (
                std::any::type_name::<K>(),
                state.get::<Self>().sinks[topic].destination(topic),
            )
        },
        examine: is_json,
        deliver: |state, messages| {
            let sink = messages
                .first()
                .map(|message| state.get::<Self>().sinks[message.topic()].clone());
            Box::pin(async move {
                if let Some(sink) = sink {
                    sink.deliver(messages).await;
                }
            })
        },
    };
}

/// Interns a string: each distinct value is leaked once and reused afterwards.
pub(crate) fn kept(topic: &str) -> &'static str {
    static KEPT: Mutex<Option<HashSet<&'static str>>> = Mutex::new(None);
    let mut all = KEPT.lock().unwrap_or_else(PoisonError::into_inner);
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
        f.debug_list().entries(self.sinks.keys()).finish()
    }
}
