//! From the settings of a builder to a relay: what it serves, and whether the database is as it has to be.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::AtomicBool},
};

use futures_util::future::try_join_all;

use super::{
    Relay, RelayBuilder, Setup,
    environment::Environment,
    preflight,
    served::{Ordered, Served},
    subscribed::Subscribed,
};
use crate::{Error, lane::Order, meter, router::Entry, store};

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    pub(super) async fn assemble(self, state: Arc<S>) -> Result<Relay<S>, Error> {
        self.config.check()?;
        self.check_tenants()?;
        let is_free = |entry: &&Entry<S>| entry.promise.order == Order::None;
        let (free, in_order): (Vec<_>, Vec<_>) = self.entries.iter().partition(is_free);
        let mut served = Vec::new();
        for entry in free {
            let tags = self.tags(entry);
            for version in Served::versions(entry, &self.config, &state) {
                let version = version?;
                served.extend(tags.iter().filter_map(|tag| version.tagged(*tag)));
            }
        }
        let subscribed = Subscribed::of(&self.entries, &served);
        let unnamed = served.iter().filter(|served| !served.has_name());
        let unnamed: Vec<_> = unnamed.map(Served::without_name).collect();
        served.extend(unnamed);
        let routes = served.iter().map(|served| served.route).collect();
        let mut ordered = Vec::new();
        for entry in in_order {
            ordered.push((entry, served.len()));
            for version in Served::versions(entry, &self.config, &state) {
                served.push(version?);
            }
        }
        let has_tags = |entry: &Entry<S>| self.tags(entry).len() > 1;
        let ordered = Ordered::all(&ordered, &mut served, has_tags);
        if served.is_empty() {
            return Err(Error::config(
                "the relay has no topic to serve; list a handler: `outbox::router![my_handler]`",
            ));
        }
        let mut seen = HashSet::new();
        for of_route @ Served { route, .. } in &served {
            of_route.check_batch(self.config.prefetch)?;
            if !seen.insert((route.topic, route.version)) {
                return Err(Error::config(format!(
                    "two handlers serve topic `{}`",
                    route.topic
                )));
            }
        }

        #[cfg(feature = "schedule")]
        let schedules = self.schedule.read()?;
        #[cfg(feature = "schedule")]
        for scheduled in &schedules {
            let handlers = self.entries.iter().map(|entry| &entry.promise);
            scheduled.check(handlers, &self.outbox)?;
        }
        #[cfg(feature = "schedule")]
        let has_schedule = !schedules.is_empty();
        #[cfg(not(feature = "schedule"))]
        let has_schedule = false;

        let timeout = self.config.store_timeout;
        let topics = served.chunk_by(|one, next| one.topic == next.topic);
        // What is for the handler without a name goes to the same sink.
        let topics = topics.filter(|versions| !versions[0].route.topic.ends_with('@'));
        let checks =
            topics.map(|versions| versions[0].check_sink(&state, timeout, &self.error_texts));
        try_join_all(checks).await?;
        let store = store::reach(self.outbox.prepared(), &*self.pool)?;
        let listeners = self
            .listener
            .as_ref()
            .map(|address| store.listeners(address))
            .transpose()?;
        let holds_lanes = !ordered.is_empty();
        let checked =
            preflight::check(&store, &self.config, holds_lanes, has_schedule, &subscribed);
        let checked = checked.await?;
        let environment = Arc::new(Environment::of(&self.outbox)?);
        let setup = Setup {
            name: self.name,
            store,
            outbox: self.outbox,
            routes,
            subscribed: Arc::new(subscribed),
            served,
            ordered,
            state,
            config: self.config,
            listeners,
            health_state: Arc::default(),
            on_dead_letter: self.on_dead_letter,
            error_texts: Arc::new(self.error_texts),
            environment,
            #[cfg(feature = "schedule")]
            schedules: Arc::new(schedules),
            checked: AtomicBool::new(checked),
        };
        meter::describe();
        Ok(Relay {
            setup: Arc::new(setup),
        })
    }
}
