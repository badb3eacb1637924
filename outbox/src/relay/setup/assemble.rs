//! Turns a builder's settings into a relay's routes, and checks them.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::AtomicBool},
};

use super::{
    Setup,
    environment::Environment,
    order_check,
    served::{Ordered, RouterLimits, Served},
    services::Start,
    subscribed::Subscribed,
};
use crate::{
    DatabasePool, Error, Outbox,
    handler::AnyState,
    relay::{builder::AnyBuilder, connection::server::ServerTracker, support::breaks::Breaks},
    router::AnyEntry,
    row::lane::Order,
    store,
};

/// Checks the settings and the sinks.
pub(crate) async fn checked_setup(builder: &AnyBuilder, state: AnyState) -> Result<Setup, Error> {
    builder.config.check()?;
    builder.check_tenants()?;
    builder.service.check()?;
    let setup = setup_of(
        builder,
        state,
        builder.outbox.clone().unwrap_or_default(),
        &*builder.pool,
    )?;
    setup.check_max_connections()?;
    setup.check_sinks().await?;
    order_check::check(&builder.entries, &setup.state)?;
    Ok(setup)
}

/// Creates the setup with which a relay serves this outbox. Does not access the database.
pub(in crate::relay) fn setup_of(
    builder: &AnyBuilder,
    state: AnyState,
    outbox: Outbox,
    pool: &dyn DatabasePool,
) -> Result<Setup, Error> {
    let is_free = |entry: &&AnyEntry| entry.info.order == Order::None;
    let (free, in_order): (Vec<_>, Vec<_>) = builder.entries.iter().partition(is_free);
    let mut served = Vec::new();
    let mut limits = RouterLimits::default();
    for entry in free {
        for version in Served::versions(entry, &builder.config, &state, &mut limits) {
            let version = version?;
            let variants = builder.variants(entry, version.route.variant);
            served.extend(variants.map(|variant| version.of_variant(variant)));
        }
    }
    let sources = builder.plan_sources(&state, &outbox)?;
    let start = Start::of(builder, &state, &sources, outbox.settings().table.command());
    let subscribed = Subscribed::of(&builder.entries, &served, start);
    let unnamed = served.iter().filter(|served| !served.has_name());
    let unnamed: Vec<_> = unnamed.map(Served::without_name).collect();
    served.extend(unnamed);
    let routes: Vec<_> = served.iter().map(|served| served.route).collect();
    let mut ordered = Vec::new();
    for entry in in_order {
        ordered.push((entry, served.len()));
        for version in Served::versions(entry, &builder.config, &state, &mut limits) {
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
        of_route.check_batch(builder.config.prefetch)?;
        if !seen.insert(*route) {
            return Err(Error::config(format!("two handlers serve topic `{name}`")));
        }
    }

    #[cfg(feature = "schedule")]
    let schedules = builder.schedule.read()?;
    #[cfg(feature = "schedule")]
    for scheduled in &schedules {
        let handlers = builder.entries.iter().map(|entry| &entry.info);
        scheduled.check(handlers, &outbox)?;
    }

    let store = store::reach(outbox.prepared(), pool)?;
    let listeners = builder
        .listener
        .as_ref()
        .map(|address| store.listeners(address))
        .transpose()?;
    Ok(Setup {
        sources,
        service: builder.service.clone(),
        database: pool.handle(),
        store,
        server: ServerTracker::new(&builder.config, pool.handle().provider()),
        breaks: Breaks::new(builder.config.lease),
        environment: Arc::new(Environment::of(&outbox)?),
        outbox,
        routes,
        subscribed: Arc::new(subscribed),
        served,
        ordered,
        state,
        config: builder.config.clone(),
        listeners,
        health_state: Arc::default(),
        on_dead_letter: builder.on_dead_letter.clone(),
        error_texts: Arc::clone(&builder.error_texts),
        pool_demand: Arc::clone(&builder.pool_demand),
        #[cfg(feature = "schedule")]
        schedules: Arc::new(schedules),
        checked: AtomicBool::new(false),
        next_overdue_check: None.into(),
        one_of_many: None,
    })
}
