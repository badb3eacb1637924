//! `outbox relay --once`: delivers the messages that are due, and exits. Between two runs, the database can sleep.

use std::{sync::Arc, time::Duration};

use outbox::{
    operator::RouteStats,
    relay::{Counts, Health},
};

use super::{
    assemble::{self, Topics},
    config::Config,
    patterns::split_queue,
    plan::{Scan, plan},
    status::Status,
};
use crate::{
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{print, tell},
    signal::stopped,
};

pub(super) async fn run(
    database: &Database,
    config: &Config,
    status: Arc<Status>,
    is_strict: bool,
) -> Result<(), Failure> {
    if !config.sources.is_empty() {
        tracing::warn!(
            "--once does not read the sources in [receive]; they need a relay that keeps running"
        );
    }
    let scan = Scan::of(database, &config.patterns).await?;
    let plan = plan(config, &scan);
    assemble::check_persistence(config).await?;
    for taken in &plan.taken {
        tracing::warn!("{taken}");
    }
    let mut topics = Topics::new();
    assemble::extend(&mut topics, &plan);
    if topics.is_empty() {
        let samples = assemble::without_topics(database, config)?;
        drop(samples.build().await.map_err(assemble::refusal)?);
        return report(Counts::default(), &[], is_strict);
    }
    let builder = assemble::builder(database, config, &topics, false)?.error_text(status.hider());
    let relay = builder.build().await.map_err(assemble::refusal)?;
    tokio::select! {
        counts = relay.drain() => {
            let counts = counts?;
            // Unlike `Counts::remaining`, this includes the lanes of other relays, and messages that arrived meanwhile.
            let mut routes = match database.outbox.stats(&database.handle).await {
                Err(error) if !is_strict => {
                    tracing::warn!("the remaining messages cannot be counted: {error}");
                    return print_counts(counts, u64::MAX).map(drop);
                }
                stats => stats?.routes,
            };
            routes.retain(|route| {
                let (topic, subscriber) = split_queue(&route.topic);
                let is_ours = plan.forwards.get(topic).is_some_and(|forward| topic == route.topic || forward.line.serves(subscriber));
                is_ours && !route.paused && !plan.left_of(topic).any(|taken| route.topic == format!("{topic}@{}", taken.subscriber))
            });
            return report(counts, &routes, is_strict);
        }
        () = stopped()? => {}
    }
    // A dropped drain shuts down in the background. Exiting first would count as a crash for its messages.
    while relay.health() != Health::Stopped {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Err(Failure::Failed(
        "stopped before all due messages were delivered; the next run delivers the rest".to_owned(),
    ))
}

fn report(counts: Counts, routes: &[RouteStats], is_strict: bool) -> Result<(), Failure> {
    // Another relay may have delivered a message that this run left.
    let undelivered = routes
        .iter()
        .map(|route| route.due + route.scheduled + route.processing)
        .sum();
    let postponed = print_counts(counts, undelivered)?;
    let due: u64 = routes.iter().map(|route| route.due).sum();
    if due > 0 {
        tell(&format!(
            "at least {due} due messages remain; `{OUTBOX} stats` shows why"
        ));
    }
    if is_strict && due + postponed > 0 {
        Err(Failure::Failed(
            "not all messages were delivered; the next run tries again".to_owned(),
        ))
    } else {
        Ok(())
    }
}

/// Returns the number of messages to be retried, which is at most `undelivered`.
fn print_counts(counts: Counts, undelivered: u64) -> Result<u64, Failure> {
    let postponed = (counts.unfinished + counts.lease_lost).min(undelivered);
    print(&format!(
        "{} delivered, {postponed} to be retried, {} dead-lettered, {} expired",
        counts.delivered, counts.dead, counts.expired
    ))?;
    Ok(postponed)
}
