//! Recognizes a deployed handler that has got a new subscriber name. Its old and its new build then both handle each message.
//!
//! The tables do not record which service a subscriber belongs to, so the result is only good enough for a warning.

use crate::{
    row::route::Queue,
    store::{Endpoint, EndpointRole, LiveRelay},
};

/// A handler or a forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Named<'a> {
    pub(super) queue: Queue<&'a str>,
    pub(super) function: &'a str,
}

/// What a starting relay knows about itself and the others.
pub(super) struct Deploy<'a> {
    pub(super) own: Vec<Named<'a>>,
    pub(super) relay_name: Option<&'a str>,
    /// All subscribers in the database.
    pub(super) listed: Vec<Queue<&'a str>>,
    pub(super) relays: &'a [LiveRelay],
}

pub(super) struct Rename<'a> {
    from: Queue<&'a str>,
    to: Named<'a>,
}

impl<'a> Deploy<'a> {
    /// The earlier names that a subscriber which has just joined may have had.
    pub(super) fn renames(&self, joined: Queue<&str>) -> Vec<Rename<'a>> {
        let Some(&to) = self.own.iter().find(|own| own.queue == joined) else {
            return Vec::new();
        };
        let is_abandoned = |queue: &Queue<&str>| {
            queue.topic == joined.topic && self.own.iter().all(|own| own.queue != *queue)
        };
        let earlier_builds = self
            .relays
            .iter()
            .filter(|relay| self.is_same_service(relay));
        let running = earlier_builds
            .flat_map(handlers)
            .filter(|it| it.function == to.function);
        // A subscriber without a relay may belong to a build that has just stopped.
        let has_no_relay = |queue: &Queue<&str>| {
            self.relays
                .iter()
                .flat_map(handlers)
                .all(|it| it.queue != *queue)
        };
        let stopped = self.listed.iter().copied().filter(has_no_relay);
        let mut earlier: Vec<_> = running
            .map(|it| it.queue)
            .chain(stopped)
            .filter(is_abandoned)
            .collect();
        earlier.sort_unstable();
        earlier.dedup();
        earlier
            .into_iter()
            .map(|from| Rename { from, to })
            .collect()
    }

    /// Two builds of a service have the same relay name, and most of their handlers in common.
    fn is_same_service(&self, relay: &LiveRelay) -> bool {
        let is_shared = |other: &Named<'_>| {
            self.own
                .iter()
                .any(|own| (own.queue.topic, own.function) == (other.queue.topic, other.function))
        };
        relay.name() == self.relay_name
            && 2 * handlers(relay).filter(is_shared).count() >= handlers(relay).count()
    }
}

fn handlers(relay: &LiveRelay) -> impl Iterator<Item = Named<'_>> {
    let endpoints = relay
        .endpoints
        .iter()
        .filter(|it| it.role != EndpointRole::Source);
    endpoints.map(
        |Endpoint {
             topic,
             subscriber,
             name,
             ..
         }| Named {
            queue: Queue::of_subscriber(topic, subscriber.as_deref().unwrap_or_default()),
            function: name,
        },
    )
}

impl Rename<'_> {
    pub(super) fn warning(&self, command: &str) -> String {
        let from = self.from;
        let function = self.to.function;
        let [old, new] = [from, self.to.queue].map(|queue| match queue.name() {
            Some("") => "the handler without a name".to_owned(),
            name => format!("the subscriber `{}`", name.unwrap_or_default()),
        });
        format!(
            "`{function}` has subscribed to `{}` as {new}; if it was {old} until now, its other build handles each message a second \
             time, during this deploy or after a rollback; to prevent that, run `{command} unsubscribe {from} --to={}`, but not if \
             `{from}` belongs to another service",
            from.topic,
            self.to.queue.name().unwrap_or_default()
        )
    }
}
