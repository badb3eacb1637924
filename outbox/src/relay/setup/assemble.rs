//! Builds a relay from a builder's settings: determines its routes, and checks the database.

use std::{
    collections::HashSet,
    marker::PhantomData,
    sync::{Arc, atomic::AtomicBool},
};

use futures_util::future::BoxFuture;

use super::{
    environment::Environment,
    order_check,
    served::{Ordered, Served, SharedLimits},
};
use crate::{
    DatabasePool, Error, Outbox,
    handler::AnyState,
    meter,
    relay::{
        Relay, Setup, builder::AnyBuilder, connection::server::ServerTracker,
        deliver::blocking::Breaks, fan_out::subscribed::Subscribed,
    },
    router::{AnyEntry, check::pairs},
    row::lane::Order,
    store,
};

impl AnyBuilder {
    /// The future is boxed here, because an unboxed one would be compiled in the crate that awaits it.
    pub(in crate::relay) fn assemble(
        self,
        state: AnyState,
    ) -> BoxFuture<'static, Result<Relay, Error>> {
        Box::pin(self.checked(state))
    }

    pub(in crate::relay) fn dry_run(
        self,
        state: AnyState,
    ) -> BoxFuture<'static, Result<(), Error>> {
        Box::pin(async move {
            let setup = self.checked_setup(state).await?;
            match &self.config.outboxes {
                None => setup.check_database().await.map(drop),
                Some(outboxes) => outboxes.check(setup.listeners.is_some() || setup.has_schedule()),
            }
        })
    }

    /// Checks the settings and the sinks.
    async fn checked_setup(&self, state: AnyState) -> Result<Setup, Error> {
        self.config.check()?;
        self.check_tenants()?;
        let setup = self.setup(state, self.outbox.clone().unwrap_or_default(), &*self.pool)?;
        setup.check_max_connections()?;
        setup.check_sinks().await?;
        order_check::check(&self.entries, &setup.state)?;
        self.warn_about_shared_topics();
        Ok(setup)
    }

    /// Repeats the compiler's warning about two types with one topic, which could not name the types.
    fn warn_about_shared_topics(&self) {
        for (at, AnyEntry { info, .. }) in self
            .entries
            .iter()
            .enumerate()
            .filter(|(_, entry)| entry.info.is_typed())
        {
            for earlier in self.entries[..at]
                .iter()
                .filter(|earlier| earlier.info.topic == info.topic)
            {
                if let Some((one, other)) = pairs::two_types(&earlier.info, info) {
                    tracing::warn!(
                        topic = info.topic,
                        "{}",
                        pairs::describe_two_types(&earlier.info, info, one, other).as_str()
                    );
                }
            }
        }
    }

    async fn checked(self, state: AnyState) -> Result<Relay, Error> {
        let setup = self.checked_setup(state).await?;
        match &self.config.outboxes {
            None => setup.preflight().await?,
            Some(outboxes) => outboxes.check(setup.listeners.is_some() || setup.has_schedule())?,
        }
        meter::describe();
        setup
            .served
            .iter()
            .for_each(|it| meter::serves(it.display_name));
        Ok(Relay {
            setup: Arc::new(setup),
            many: self.config.outboxes.is_some().then(|| Arc::new(self)),
            state_type: PhantomData,
        })
    }

    /// Creates the setup with which a relay serves this outbox. Does not access the database.
    pub(in crate::relay) fn setup(
        &self,
        state: AnyState,
        outbox: Outbox,
        pool: &dyn DatabasePool,
    ) -> Result<Setup, Error> {
        let is_free = |entry: &&AnyEntry| entry.info.order == Order::None;
        let (free, in_order): (Vec<_>, Vec<_>) = self.entries.iter().partition(is_free);
        let (mut served, mut limits) = (Vec::new(), SharedLimits::new());
        for entry in free {
            for version in Served::versions(entry, &self.config, &state, &mut limits) {
                let version = version?;
                let variants = self.variants(entry, version.route.variant);
                served.extend(variants.map(|variant| version.of_variant(variant)));
            }
        }
        let subscribed = Subscribed::of(
            &self.entries,
            &served,
            self.config.outboxes.is_some(),
            self.name.as_deref(),
            &outbox.settings().table,
        );
        let unnamed = served.iter().filter(|served| !served.has_name());
        let unnamed: Vec<_> = unnamed.map(Served::without_name).collect();
        served.extend(unnamed);
        let routes: Vec<_> = served.iter().map(|served| served.route).collect();
        let mut ordered = Vec::new();
        for entry in in_order {
            ordered.push((entry, served.len()));
            for version in Served::versions(entry, &self.config, &state, &mut limits) {
                served.push(version?);
            }
        }
        let ordered = Ordered::all(&ordered, &mut served);
        if served.is_empty() {
            return Err(Error::config(
                "the relay has no topic to serve; list a handler: `outbox::router![my_handler]`",
            ));
        }
        let mut seen = HashSet::new();
        for of_route @ Served { route, name, .. } in &served {
            of_route.check_batch(self.config.prefetch)?;
            if !seen.insert(*route) {
                return Err(Error::config(format!("two handlers serve topic `{name}`")));
            }
        }

        #[cfg(feature = "schedule")]
        let schedules = self.schedule.read()?;
        #[cfg(feature = "schedule")]
        for scheduled in &schedules {
            let handlers = self.entries.iter().map(|entry| &entry.info);
            scheduled.check(handlers, &outbox)?;
        }

        let store = store::reach(outbox.prepared(), pool)?;
        let listeners = self
            .listener
            .as_ref()
            .map(|address| store.listeners(address))
            .transpose()?;
        Ok(Setup {
            sources: self.plan_sources(&state, &outbox)?,
            name: self.name.clone(),
            database: pool.handle(),
            store,
            server: ServerTracker::new(&self.config, pool.handle().provider()),
            breaks: Breaks::new(self.config.lease),
            environment: Arc::new(Environment::of(&outbox)?),
            outbox,
            routes,
            subscribed: Arc::new(subscribed),
            served,
            ordered,
            state,
            config: self.config.clone(),
            listeners,
            health_state: Arc::default(),
            on_dead_letter: self.on_dead_letter.clone(),
            error_texts: Arc::clone(&self.error_texts),
            pool_demand: Arc::clone(&self.pool_demand),
            #[cfg(feature = "schedule")]
            schedules: Arc::new(schedules),
            checked: AtomicBool::new(false),
            one_of_many: None,
        })
    }
}
