//! Recognizes a deployed handler or forward that has got a new subscriber name. Its old and its new build then both handle each message.
//!
//! A running relay lists the crate and the function of each handler, which is evidence enough to refuse the start. Many services forward
//! to the same type of sink, so a forward is refused only if something else shows that the relay belongs to this service. Nothing records
//! which service a subscriber without a relay belongs to, so that case only gets a warning.

use std::collections::BTreeSet;

use super::description::runs_this_program;
use crate::{
    relay::builder::ready_made::ReadyMade,
    row::route::Queue,
    store::{Endpoint, EndpointRole, LiveRelay},
};

/// A handler or a forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Named<'a> {
    pub(super) queue: Queue<&'a str>,
    pub(super) function: &'a str,
    /// `None` for a forward, and for a handler of version 0.1.
    pub(super) crate_name: Option<&'a str>,
    pub(super) is_forward: bool,
}

/// What a starting relay knows about itself and the tables.
pub(super) struct Deploy<'a> {
    pub(super) own: Vec<Named<'a>>,
    pub(super) relay_name: Option<&'a str>,
    pub(super) ready_made: Option<&'a ReadyMade>,
    /// All subscribers in the database.
    pub(super) listed: BTreeSet<Queue<&'a str>>,
}

pub(super) struct Rename<'a> {
    from: Queue<&'a str>,
    to: Named<'a>,
}

impl<'a> Deploy<'a> {
    /// The handlers and forwards that are about to become subscribers.
    pub(super) fn new_handlers(&self) -> impl Iterator<Item = Named<'a>> {
        let shared = BTreeSet::from_iter(self.listed.iter().map(|queue| queue.topic));
        self.own.iter().copied().filter(move |Named { queue, .. }| {
            let subscribes = queue.name() != Some("") || shared.contains(queue.topic);
            subscribes && !self.listed.contains(queue)
        })
    }

    pub(super) fn rename_of_running_handler(&self, relays: &'a [LiveRelay]) -> Option<Rename<'a>> {
        let mut of_service = relays.iter().filter(|relay| self.has_same_name(relay));
        of_service.find_map(|relay| {
            self.new_handlers().find_map(|to| {
                let is_same_code = |it: &Named<'_>| match it.crate_name {
                    Some(_) => it.crate_name == to.crate_name,
                    None if it.is_forward => self.has_forwards_of(relay),
                    None => runs_this_program(relay),
                };
                let from = handlers(relay).find(|it| {
                    (it.function, it.is_forward) == (to.function, to.is_forward)
                        && self.is_abandoned(it.queue, to)
                        && is_same_code(it)
                })?;
                let from = from.queue;
                Some(Rename { from, to })
            })
        })
    }

    /// Also true if neither relay has a name. The default name of a ready-made relay changes with its file.
    fn has_same_name(&self, relay: &LiveRelay) -> bool {
        match self.ready_made.zip(self.relay_name.zip(relay.name())) {
            Some((ready_made, (own, other))) => (ready_made.are_replicas)(own, other),
            None => relay.name() == self.relay_name,
        }
    }

    /// Whether the forwards of a relay with [the same name](Self::has_same_name) belong to this service. Relays without a name have to run
    /// the same program, or to have a handler in common.
    fn has_forwards_of(&self, relay: &LiveRelay) -> bool {
        let is_ours = |it: Named<'_>| it.crate_name.is_some() && self.own.contains(&it);
        self.relay_name.is_some() || runs_this_program(relay) || handlers(relay).any(is_ours)
    }

    /// Whether this is another subscriber of the same topic, which this relay does not serve.
    fn is_abandoned(&self, queue: Queue<&str>, to: Named<'_>) -> bool {
        queue.topic == to.queue.topic && self.own.iter().all(|own| own.queue != queue)
    }

    /// The earlier names that a subscriber which has just joined may have had.
    pub(super) fn likely_renames(
        &self,
        joined: Queue<&str>,
        relays: &'a [LiveRelay],
    ) -> Vec<Rename<'a>> {
        let Some(&to) = self.own.iter().find(|own| own.queue == joined) else {
            return Vec::new();
        };
        let earlier_builds = relays.iter().filter(|relay| self.is_same_service(relay));
        let running = earlier_builds
            .flat_map(handlers)
            .filter(|it| it.function == to.function && it.crate_name.is_none());
        // A subscriber without a relay may belong to a build that has just stopped.
        let has_no_relay = |queue: &Queue<&str>| {
            relays
                .iter()
                .flat_map(handlers)
                .all(|it| it.queue != *queue)
        };
        let stopped = self.listed.iter().copied().filter(has_no_relay);
        let mut earlier: Vec<_> = running
            .map(|it| it.queue)
            .chain(stopped)
            .filter(|queue| self.is_abandoned(*queue, to))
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
             role,
             subscriber,
             name,
             crate_name,
             ..
         }| Named {
            queue: Queue::of_subscriber(topic, subscriber.as_deref().unwrap_or_default()),
            function: name,
            crate_name: crate_name.as_deref(),
            is_forward: *role == EndpointRole::Destination,
        },
    )
}

impl Rename<'_> {
    pub(super) fn refusal(&self, command: &str, is_ready_made: bool) -> String {
        let ([old, new], transfer) = (self.names(), self.transfer(command));
        let (keep, separate) = match is_ready_made {
            true => {
                let name = self.from.name().filter(|name| !name.is_empty());
                let name = name.map_or("false".to_owned(), |name| format!("{name:?}"));
                (
                    format!("keep the destination's name with `subscriber = {name}`"),
                    "`name` in [relay]",
                )
            }
            false => (
                format!("keep the {}'s name", self.kind()),
                "the builder's `name(..)`",
            ),
        };
        format!(
            "`{}` would subscribe to `{}` as {new}, but a running relay has it as {old}, so each message would be handled twice; \
             {keep}, or rename it: stop the relays of the other build (one that was killed counts for 30 s), start this one, \
             and run {transfer}; if this is a separate service, give its relay a name of its own with {separate}",
            self.to.function, self.from.topic
        )
    }

    pub(super) fn warning(&self, command: &str) -> String {
        let ([old, new], transfer) = (self.names(), self.transfer(command));
        format!(
            "`{}` has subscribed to `{}` as {new}; if it was {old} until now, its other build handles each message a second \
             time, during this deploy or after a rollback; to prevent that, run {transfer}, but not if `{}` belongs to another service",
            self.to.function, self.from.topic, self.from
        )
    }

    fn kind(&self) -> &'static str {
        match self.to.is_forward {
            true => "forward",
            false => "handler",
        }
    }

    fn names(&self) -> [String; 2] {
        [self.from, self.to.queue].map(|queue| match queue.name() {
            Some("") => format!("the {} without a name", self.kind()),
            name => format!("the subscriber `{}`", name.unwrap_or_default()),
        })
    }

    fn transfer(&self, command: &str) -> String {
        let to = self.to.queue.name().unwrap_or_default();
        format!("`{command} unsubscribe {} --to={to}`", self.from)
    }
}
