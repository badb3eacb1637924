//! Deletes rows past their retention, on the relay that holds the maintenance lock.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use tokio_util::sync::CancellationToken;

use crate::{
    Error, Retention,
    relay::{
        Run,
        activity::Task,
        connection::{Connection, with_session},
        health::Operation,
    },
    retention::{CHUNK, INBOX, Purging, rest},
    store::{Store, Uses},
};

/// The name of the lock.
const MAINTENANCE_LOCK: &str = "purge";

/// The longest time between two purges.
const LONGEST_INTERVAL: Duration = Duration::from_secs(60);

/// How often a relay looks whether there is an inbox by now.
const LOOK_FOR_INBOX: Duration = Duration::from_secs(3_600);

/// Purges now and then, as long as no other relay of the table does.
pub(crate) async fn run<S: Send + Sync + 'static>(run: Arc<Run<S>>, done: CancellationToken) {
    let config = &run.setup.config;
    let mut connection = run.setup.connection(config.store_timeout);
    // What nobody has asked for, a relay may lack the rights to.
    if !config.retention.purges() {
        run.activity.idle(Task::Purging);
        let found = inbox(&*run.setup.store, &mut connection);
        let found = done.run_until_cancelled(found).await;
        if found.is_none() {
            return;
        }
    }
    let mut tick = tokio::time::interval(interval(config.retention, config.poll_interval));
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut mine = false;
    while done.run_until_cancelled(tick.tick()).await.is_some() {
        let ours = done.run_until_cancelled(run.setup.check_environment());
        if !matches!(ours.await, Some(Ok(()))) {
            // Who claims says so.
            run.activity.idle(Task::Purging);
            continue;
        }
        let purge = purge(&run, &mut connection, tick.period(), &mut mine);
        let Some(purged) = done.run_until_cancelled(purge).await else {
            break;
        };
        let result = purged.map(|purged| match purged {
            0 => {}
            rows => tracing::debug!(rows, "purged what had settled long ago"),
        });
        run.setup.health_state.note(Operation::Purging, result);
        run.activity.idle(Task::Purging);
        connection.close().await;
    }
    if mine {
        // The next relay need not wait until the lock expires. If this fails, it does.
        let _ = with_session!(connection, "releasing the maintenance lock", |session| {
            session.acquire_lock(MAINTENANCE_LOCK, run.id, Duration::ZERO)
        });
        connection.close().await;
    }
}

/// Waits until there is an inbox that this relay may purge, with the rights that a purge takes.
async fn inbox(store: &dyn Store, connection: &mut Connection) {
    // Not while it starts, when all others of a deploy do.
    let first = tokio::time::Instant::now() + LONGEST_INTERVAL;
    let mut tick = tokio::time::interval_at(first, LOOK_FOR_INBOX);
    loop {
        tick.tick().await;
        let found = async {
            let found = with_session!(*connection, "looking for an inbox", |session| session
                .has_inbox())?;
            Ok::<_, Error>(found && store.missing_rights(Uses::PURGES).await?.is_none())
        };
        // The next look may tell more.
        let found = found.await.unwrap_or(false);
        connection.close().await;
        if found {
            return;
        }
    }
}

/// Often enough that a row stays hardly longer than it should, and not more often than a poll.
pub(crate) fn interval(retention: Retention, poll_interval: Duration) -> Duration {
    let ages = [
        retention.delivered,
        retention.dead,
        retention.discarded,
        retention.inbox,
    ];
    let shortest = ages.into_iter().flatten().min().unwrap_or(LONGEST_INTERVAL);
    (shortest / 10).min(LONGEST_INTERVAL).max(poll_interval)
}

/// One purge, if this relay holds the lock or gets it; how many rows it deleted. `mine` tells whether this relay may
/// hold it.
async fn purge<S>(
    run: &Run<S>,
    connection: &mut Connection,
    interval: Duration,
    mine: &mut bool,
) -> Result<u64, Error> {
    // A relay that crashes while it holds the lock is replaced after a few turns.
    let (relay, hold) = (run.id, interval * 3);
    let mut ages = run.setup.config.retention;
    ages.inbox.get_or_insert(INBOX);
    let mut purging: Option<Purging> = None;
    let mut purged = 0;
    loop {
        // Before the answer, which may not be awaited.
        *mine = true;
        *mine = with_session!(*connection, "acquiring the maintenance lock", |session| {
            session.acquire_lock(MAINTENANCE_LOCK, relay, hold)
        })?;
        if !*mine {
            return Ok(purged);
        }
        let began = Instant::now();
        let step = with_session!(*connection, "purging messages", |session| async {
            let purging = match &mut purging {
                Some(purging) => purging,
                None => purging.insert(Purging::begin(&mut *session, ages, None).await?),
            };
            purging.step(&mut *session, CHUNK, None).await
        })?;
        purged += step.changed;
        if step.over {
            return Ok(purged);
        }
        run.activity.busy(Task::Purging);
        tokio::time::sleep(rest(began.elapsed())).await;
    }
}
