//! `outbox relay --once`: delivers the messages that are due, and exits. Between two runs, the database can sleep.

use std::{sync::Arc, time::Duration};

use outbox::{Counts, Health};

use super::{
    assemble::{self, Topics},
    config::Config,
    plan::{Scan, plan},
    status::Status,
};
use crate::{database::Database, failure::Failure, show::print, signal::stopped};

pub(super) async fn run(
    database: &Database,
    config: &Config,
    status: Arc<Status>,
) -> Result<(), Failure> {
    if !config.sources.is_empty() {
        tracing::warn!(
            "--once does not read the sources in [receive]; they need a relay that keeps running"
        );
    }
    let plan = plan(config, &Scan::of(database, &config.patterns).await?);
    if let Some(taken) = plan.taken.first() {
        return Err(Failure::Usage(taken.to_string()));
    }
    let mut topics = Topics::new();
    assemble::extend(&mut topics, &plan);
    if topics.is_empty() {
        assemble::check_without_topics(database, config).await?;
        return report(Counts::default());
    }
    let builder = assemble::builder(database, config, &topics)?.error_text(status.hider());
    let relay = builder.build().await.map_err(assemble::refusal)?;
    tokio::select! {
        counts = relay.drain() => return report(counts?),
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

fn report(counts: Counts) -> Result<(), Failure> {
    let postponed = counts.failed + counts.given_back + counts.lease_lost;
    print(&format!(
        "{} delivered, {postponed} to be retried, {} dead-lettered, {} expired",
        counts.delivered, counts.dead, counts.expired
    ))
}
