//! Counts the messages that a drain could not deliver.

use std::sync::atomic::Ordering;

use crate::{
    DatabaseUrl,
    relay::{
        Mode,
        connection::within,
        state::{context::RunContext, tally::Tallies},
    },
};

/// Counts and logs the due messages that a drain leaves. That takes dozens of statements, so it needs a failure as a reason.
pub(super) async fn count_remaining(run: &RunContext, tallies: &Tallies) {
    let setup = &run.setup;
    let has_failed = tallies.has_failures() || !setup.health_state.is_well() || run.has_outage();
    if run.mode != Mode::Drain || setup.config.is_in_test_kit || !has_failed {
        return;
    }
    let stats = setup
        .outbox
        .stats(&DatabaseUrl::of(setup.database.clone()))
        .into_future();
    let mut routes = match within(
        setup.config.store_timeout,
        "counting the remaining messages",
        stats,
    )
    .await
    {
        Ok(stats) => stats.routes,
        Err(error) => return tracing::warn!("the drain may leave due messages: {error}"),
    };
    routes.retain(|route| {
        !route.paused && setup.served.iter().any(|served| served.name == route.topic)
    });
    let remaining = routes.iter().map(|route| route.due).sum();
    if remaining > 0 {
        tracing::warn!(remaining, "the drain leaves due messages");
        run.counters
            .remaining
            .fetch_add(remaining, Ordering::Relaxed);
    }
}
