//! Keeps a new relay from taking a part of another service's messages.
//!
//! Relays that serve one queue divide its messages. That is right for replicas, and for two builds of a service during a deploy. If two
//! services do it, each misses the messages that the other one got. Two services that receive one topic also store each record twice.
//!
//! Only a newcomer is refused. A service that has served the topic, and whose row is still in the register, must be able to restart,
//! because the other service would otherwise get all of the messages.

use super::Setup;
use crate::{
    Error, Outbox, Relay,
    error::Context as _,
    relay::{
        builder::ready_made::ReadyMade,
        connection::{Connection, with_session, within},
    },
    store::{self, ALIVE, DatabasePool, Endpoint, EndpointRole, FORGET_AFTER, LiveRelay},
};

const DOING: &str = "listing relays";

impl Setup {
    /// Fails if this relay would begin to take another service's messages.
    pub(super) async fn refuse_overlap(&self) -> Result<(), Error> {
        let admin = self.store.admin();
        let registered = within(self.config.store_timeout, DOING, async {
            admin.relays(FORGET_AFTER).await.context(DOING)
        });
        // A database that has just gone down must not prevent the start.
        let registered = registered.await.unwrap_or_else(|error| {
            tracing::warn!(
                "could not check whether another service delivers this relay's topics: {error}"
            );
            Vec::new()
        });
        let service = Service::of(self);
        let overlaps = service.overlaps(&registered);
        let is_refused =
            |it: &&Overlap<'_>| it.is_certain() && !service.has_served(it, &registered);
        if let Some(overlap) = overlaps.iter().find(is_refused) {
            return Err(Error::config(service.describe(overlap)));
        }
        service.warn(&overlaps);
        Ok(())
    }

    /// For a relay that could not make that check, because its database was down. By now it is running.
    pub(super) async fn warn_about_overlap(&self, connection: &mut Connection) {
        if let Ok(relays) = with_session!(connection, "listing relays", |session| session
            .live_relays())
        {
            let service = Service::of(self);
            service.warn(&service.overlaps(&relays));
        }
    }
}

/// Describes a topic that the relay shares by mistake with one of these relays.
pub fn overlap<S>(relay: &Relay<S>, others: &[LiveRelay]) -> Option<String> {
    let service = Service::of(&relay.setup);
    Some(service.describe(service.overlaps(others).first()?))
}

/// Whether such a relay is running, or has ended without leaving the register.
pub async fn is_registered(
    outbox: &Outbox,
    pool: &impl DatabasePool,
    is_wanted: impl Fn(&LiveRelay) -> bool,
) -> Result<bool, Error> {
    let store = store::reach(outbox.prepared(), pool)?;
    let registered = store.admin().relays(FORGET_AFTER).await.context(DOING)?;
    Ok(registered.iter().any(is_wanted))
}

/// This relay, as the register will describe it.
struct Service<'s> {
    setup: &'s Setup,
    endpoints: Vec<Endpoint>,
}

/// Two endpoints of different services that would divide a topic's messages.
struct Overlap<'a> {
    ours: &'a Endpoint,
    theirs: &'a Endpoint,
    relay: &'a LiveRelay,
}

impl<'s> Service<'s> {
    fn of(setup: &'s Setup) -> Self {
        Self {
            setup,
            endpoints: setup.endpoints(),
        }
    }

    fn overlaps<'a>(&'a self, relays: &'a [LiveRelay]) -> Vec<Overlap<'a>> {
        let others = relays
            .iter()
            .filter(|relay| relay.seen < ALIVE && !self.includes(relay));
        let mut overlaps = Vec::new();
        for relay in others {
            for ours in &self.endpoints {
                let rivals = || relay.endpoints.iter().filter(|it| has_same_job(ours, it));
                let is_shared = |it: &Endpoint| it.is_shared == Some(true);
                let is_fine = is_shared(ours)
                    || rivals().any(|theirs| is_shared(theirs) || self.has(theirs))
                    || !self.has_version_of(relay, ours);
                let theirs = rivals().next().filter(|_| !is_fine);
                overlaps.extend(theirs.map(|theirs| Overlap {
                    ours,
                    theirs,
                    relay,
                }));
            }
        }
        overlaps
    }

    /// Whether the relay is a replica of this one, or another build of it.
    fn includes(&self, relay: &LiveRelay) -> bool {
        let names = self.setup.name.as_deref().zip(relay.name());
        match &self.setup.config.ready_made {
            // Unrelated files often give their destinations and sources the same names.
            Some(ReadyMade { are_replicas, .. }) => names.is_some_and(|(a, b)| are_replicas(a, b)),
            None => {
                let is_ours = |theirs| self.endpoints.iter().any(|ours| is_same(ours, theirs));
                names.is_some_and(|(a, b)| a == b) || relay.endpoints.iter().any(is_ours)
            }
        }
    }

    /// Whether this relay has that endpoint for the same messages.
    fn has(&self, theirs: &Endpoint) -> bool {
        let mut own = self.endpoints.iter();
        own.any(|ours| has_same_job(ours, theirs) && is_same(ours, theirs))
    }

    /// Relays that claim different versions of a topic do not compete. A source stores every version.
    fn has_version_of(&self, relay: &LiveRelay, ours: &Endpoint) -> bool {
        let own = self.setup.served.iter().filter(|it| it.topic == ours.topic);
        let mut own = own.map(|served| served.route.variant.version);
        let theirs = || {
            relay
                .claims
                .iter()
                .filter(|it| it.queue.topic == ours.topic)
        };
        ours.role == EndpointRole::Source
            || own.any(|version| theirs().any(|route| route.variant.version == version))
    }

    fn has_served(&self, overlap: &Overlap<'_>, registered: &[LiveRelay]) -> bool {
        let own = registered.iter().filter(|relay| self.includes(relay));
        own.flat_map(|relay| &relay.endpoints)
            .any(|earlier| has_same_job(earlier, overlap.ours))
    }

    fn warn(&self, overlaps: &[Overlap<'_>]) {
        let mut texts = Vec::from_iter(overlaps.iter().map(|it| (&it.ours.topic, it)));
        texts.sort_by_key(|(topic, _)| *topic);
        texts.dedup_by_key(|(topic, _)| *topic);
        for (topic, overlap) in texts {
            tracing::warn!(topic, "{}", self.describe(overlap));
        }
    }

    fn describe(&self, overlap: &Overlap<'_>) -> String {
        let Overlap {
            ours,
            theirs,
            relay,
        } = overlap;
        let topic = &ours.topic;
        let (subscribe, share) = match self.setup.config.ready_made {
            Some(_) => (
                "add `subscriber = \"NAME\"` to the topic's rule in [forward]",
                "add `shared = true` to the topic's rule in [forward]".to_owned(),
            ),
            None => (
                "give this relay's handler or forward a `subscriber` name of its own",
                format!("call `shared_topic({topic:?})` on the relay's builder"),
            ),
        };
        let (verb, harm, separate) = match ours.role {
            EndpointRole::Source => (
                "receives",
                "they take each other's messages",
                "give each service an outbox table of its own, or receive the topic once and use named subscribers",
            ),
            _ => (
                "delivers",
                "each gets only a part of the messages",
                subscribe,
            ),
        };
        let doubt = match overlap.is_certain() {
            true => "",
            false => " unless both are builds of one service,",
        };
        let host = relay.host.as_ref().map(|host| format!(" on {host:?}"));
        format!(
            "this relay {verb} `{topic}` {}, and the running relay {}{} {verb} it {}, so{doubt} {harm}; if both need every message, \
             {separate}; if one replaces the other, or either may take any message, {share} (a killed relay counts as running for 30 s)",
            named(ours),
            relay.id,
            host.unwrap_or_default(),
            named(theirs),
        )
    }
}

impl Overlap<'_> {
    /// A relay of version 0.1 cannot declare a topic as shared. Two handlers of one crate may be one function that was renamed.
    fn is_certain(&self) -> bool {
        let is_one_crate =
            self.ours.crate_name.is_some() && self.ours.crate_name == self.theirs.crate_name;
        self.theirs.is_shared.is_some() && !is_one_crate
    }
}

/// Whether both endpoints receive one topic, or both deliver one queue.
fn has_same_job(a: &Endpoint, b: &Endpoint) -> bool {
    let is_source = |it: &Endpoint| it.role == EndpointRole::Source;
    (&a.topic, &a.subscriber, is_source(a)) == (&b.topic, &b.subscriber, is_source(b))
}

/// Whether these are the same handler, forward or source, as far as both relays have described it. A sink is described only by its type,
/// which unrelated services have in common, so two forwards must also have the same queue.
fn is_same(a: &Endpoint, b: &Endpoint) -> bool {
    let agree = |a: &Option<String>, b: &Option<String>| a.is_none() || b.is_none() || a == b;
    (a.role, &a.name) == (b.role, &b.name)
        && (a.role != EndpointRole::Destination || has_same_job(a, b))
        && agree(&a.crate_name, &b.crate_name)
        && agree(&a.fingerprint, &b.fingerprint)
}

fn named(endpoint: &Endpoint) -> String {
    let kind = match endpoint.role {
        EndpointRole::Source => "from the source",
        EndpointRole::Handler => "to the handler",
        EndpointRole::Destination => "to the destination",
    };
    format!("{kind} {:?}", endpoint.name)
}
