//! What a relay knows of topics with several subscribers, and who of its handlers is on their list.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use crate::{
    Error,
    error::Context as _,
    relay::served::Served,
    router::Entry,
    store::{Route, Store, Subscribing},
};

/// What a relay knows of topics that have several subscribers.
#[derive(Debug, Default)]
pub(crate) struct Subscribed {
    /// Where messages are published for its handlers with names.
    named: Vec<Route>,
    /// The same for those without, all of them.
    unnamed: Vec<Route>,
    handlers: Vec<Handler>,
    /// Topics of handlers without names to which others subscribe, too.
    shared: watch::Sender<Vec<&'static str>>,
    /// There was one of them once.
    with_others: AtomicBool,
}

/// A handler, or a sink, and the name that it subscribes by; an empty one if it has none.
#[derive(Debug)]
struct Handler {
    topic: &'static str,
    name: &'static str,
    all_have_names: bool,
}

impl Subscribed {
    /// Of a router's entries, and of what serves those without an order.
    pub(crate) fn of<S>(entries: &[Entry<S>], served: &[Served<S>]) -> Self {
        let (mut named, mut unnamed) = (Vec::new(), Vec::new());
        for served in served {
            let published = Route {
                topic: served.topic,
                version: served.route.version,
            };
            match served.has_name() {
                true if named.contains(&published) => {}
                true => named.push(published),
                false => unnamed.push(published),
            }
        }
        let handlers = entries.iter().map(|entry| Handler {
            topic: entry.promise.topic,
            name: entry.promise.subscriber.unwrap_or_default(),
            all_have_names: entry.promise.all_have_names,
        });
        let mut handlers: Vec<_> = handlers.collect();
        // Who has no name joins only where others have: those come first.
        handlers.sort_by_key(|handler| handler.name.is_empty());
        Self {
            named,
            unnamed,
            handlers,
            ..Self::default()
        }
    }

    /// Whether messages come to handlers without names by way of their own places.
    pub(crate) fn with_others(&self) -> bool {
        self.with_others.load(Ordering::Relaxed)
    }

    /// These are the topics of handlers without names to which others subscribe now; whether there are new ones.
    pub(crate) fn shares(&self, topics: Vec<&'static str>) -> bool {
        let mut are_new = false;
        self.shared.send_if_modified(|shared| {
            are_new = topics.iter().any(|topic| !shared.contains(topic));
            self.with_others.fetch_or(are_new, Ordering::Relaxed);
            let has_changed = *shared != topics;
            *shared = topics;
            has_changed
        });
        are_new
    }

    /// How many routes its handlers without names have.
    pub(crate) fn without_names(&self) -> usize {
        self.unnamed.len()
    }

    /// Whether any handler subscribes by its name.
    pub(crate) fn has_names(&self) -> bool {
        self.handlers.iter().any(|handler| !handler.name.is_empty())
    }

    /// Tells when other topics are shared.
    pub(crate) fn changes(&self) -> watch::Receiver<Vec<&'static str>> {
        self.shared.subscribe()
    }

    /// Where messages are published that this relay hands out.
    pub(crate) fn published(&self) -> Vec<Route> {
        let shared = self.shared.borrow();
        let unnamed = self.unnamed.iter();
        let unnamed = unnamed
            .filter(|route| shared.contains(&route.topic) && !self.named.contains(route))
            .copied();
        self.named.iter().copied().chain(unnamed).collect()
    }

    /// Puts all on the list, before the relay claims anything. One that has no names leaves the list alone until it finds
    /// others on it.
    pub(crate) async fn join(&self, store: &dyn Store) -> Result<(), Error> {
        if self.has_names() {
            for handler in &self.handlers {
                handler.join(store).await?;
            }
        }
        Ok(())
    }

    /// Puts the handlers without names on the list to whose topics others subscribe: these may all have names.
    pub(crate) async fn join_others(
        &self,
        store: &dyn Store,
        topics: &[&str],
    ) -> Result<(), Error> {
        for handler in &self.handlers {
            if handler.name.is_empty() && topics.contains(&handler.topic) {
                handler.join(store).await?;
            }
        }
        Ok(())
    }
}

const TRIES: u32 = 5;

impl Handler {
    async fn join(&self, store: &dyn Store) -> Result<(), Error> {
        let join = Subscribing::Join {
            topic: self.topic,
            name: self.name,
            all_have_names: self.all_have_names,
        };
        let mut tries = 1;
        let joined = loop {
            let joined = store.admin().change_subscribers(&join, None).await;
            match joined.context("subscribing to a topic") {
                // It may meet one who leaves.
                Err(error) if error.is_retryable() && tries < TRIES => tries += 1,
                joined => break joined?,
            }
        };
        if joined > 0 {
            tracing::info!(topic = self.topic, subscriber = self.name, "subscribed");
        }
        Ok(())
    }
}
