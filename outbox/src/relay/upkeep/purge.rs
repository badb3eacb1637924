//! Deletes rows past their retention, on the relay that holds the maintenance lock.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    Error,
    operator::retention::{CHUNK, INBOX, Purging, Retention, rest},
    relay::{
        connection::{Connection, with_session},
        state::{activity::Task, context::RunContext},
        status::health::Operation,
        task::periodic::{Periodic, repeat},
    },
    store::{Store, Uses},
};

/// The name of the lock.
const MAINTENANCE_LOCK: &str = "purge";

/// The longest time between two purges.
const LONGEST_INTERVAL: Duration = Duration::from_secs(60);

/// How often a relay checks whether an inbox table has been created.
const LOOK_FOR_INBOX: Duration = Duration::from_secs(3_600);

/// Purges periodically, unless another relay of the outbox holds the maintenance lock.
pub(crate) async fn run(run: &RunContext, done: &CancellationToken) {
    let config = &run.setup.config;
    let purger = Purger {
        run,
        interval: interval(config.retention, config.poll_interval),
        began: None,
        may_hold_lock: false,
        unrecorded: config.retention.inbox,
    };
    repeat(run, purger, done).await;
}

struct Purger<'r> {
    run: &'r RunContext,
    interval: Duration,
    /// When the last purge began.
    began: Option<Instant>,
    may_hold_lock: bool,
    /// The inbox's retention, until it is stored for the other relays.
    unrecorded: Option<Duration>,
}

impl Periodic for Purger<'_> {
    async fn due(&mut self, connection: &mut Connection) {
        match self.began {
            Some(began) => tokio::time::sleep_until(began + self.interval).await,
            None if self.run.setup.config.retention.purges() => {}
            // Without a configured retention, the relay may lack the privileges to purge. It starts only if it finds an inbox that it may
            // purge.
            None => {
                self.run.activity.idle(Task::Purging);
                inbox(&*self.run.setup.store, connection).await;
            }
        }
        self.began = Some(Instant::now());
    }

    async fn work(&mut self, connection: &mut Connection) {
        let run = self.run;
        // The claiming task reports this error.
        if run.setup.environment.check(connection).await.is_err() {
            return run.activity.idle(Task::Purging);
        }
        if let Some(age) = self.unrecorded
            && record(connection, age).await
        {
            self.unrecorded = None;
        }
        let purged = purge(run, connection, self.interval, &mut self.may_hold_lock).await;
        let result = purged.map(|purged| match purged {
            0 => {}
            rows => tracing::debug!(rows, "purged rows past their retention"),
        });
        run.setup.health_state.note(Operation::Purging, result);
        run.activity.idle(Task::Purging);
        connection.close().await;
    }

    async fn end(&mut self, connection: &mut Connection) {
        if self.may_hold_lock {
            // Release the lock, so that the next relay need not wait for it to expire. If this fails, the lock expires as usual.
            let _ = with_session!(connection, "releasing the maintenance lock", |session| {
                session.release_lock(MAINTENANCE_LOCK, self.run.id)
            });
        }
    }
}

/// Records the relay's inbox retention for the relays that have none. Returns false if that should be tried again.
async fn record(connection: &mut Connection, age: Duration) -> bool {
    let recorded = with_session!(
        connection,
        "recording the inbox's retention",
        |session| async {
            let known = session.inbox_retention().await?.unwrap_or_default();
            match known.max(INBOX).as_secs() == age.max(INBOX).as_secs() {
                true => Ok(()),
                false => session.set_inbox_retention(age).await,
            }
        }
    );
    let Err(error) = recorded else {
        return true;
    };
    tracing::warn!(
        "relays without `Retention::inbox` may purge the inbox too early; check that the role has INSERT and UPDATE on the settings \
         table: {error}"
    );
    !error.is_retryable()
}

/// Waits until an inbox exists and this relay has the privileges to purge it.
async fn inbox(store: &dyn Store, connection: &mut Connection) {
    // Delay the first check, because all relays of a deployment start at about the same time.
    let first = Instant::now() + LONGEST_INTERVAL;
    let mut tick = tokio::time::interval_at(first, LOOK_FOR_INBOX);
    loop {
        tick.tick().await;
        let found = async {
            let found = with_session!(connection, "looking for an inbox", |session| session
                .has_inbox())?;
            Ok::<_, Error>(found && store.missing_privileges(Uses::PURGES).await?.is_none())
        };
        // Ignore errors, because the next check may succeed.
        let found = found.await.unwrap_or(false);
        connection.close().await;
        if found {
            return;
        }
    }
}

/// The time between purges: short enough that rows barely outlive their retention, but no shorter than the poll interval.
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

/// Runs one purge if this relay holds or acquires the lock, and returns the number of deleted rows. Sets `mine` to whether this
/// relay may be holding the lock.
async fn purge(
    run: &RunContext,
    connection: &mut Connection,
    interval: Duration,
    mine: &mut bool,
) -> Result<u64, Error> {
    // If a relay crashes while it holds the lock, another one takes over after three intervals.
    let relay = run.id;
    let hold = interval * 3;
    let mut ages = run.setup.config.retention;
    let mut purging: Option<Purging> = None;
    let mut purged = 0;
    loop {
        // Set this first: the lock may be granted even if the response is lost.
        *mine = true;
        *mine = with_session!(connection, "acquiring the maintenance lock", |session| {
            session.acquire_lock(MAINTENANCE_LOCK, relay, hold)
        })?;
        if !*mine {
            return Ok(purged);
        }
        if ages.inbox.is_none() {
            // Another service may have asked for longer.
            let asked = with_session!(connection, "reading the inbox's retention", |session| {
                session.inbox_retention()
            })?;
            ages.inbox = Some(asked.unwrap_or_default().max(INBOX));
        }
        let began = Instant::now();
        let purging = tokio::sync::Mutex::new(&mut purging);
        let step = with_session!(connection, "purging messages", |session| async {
            let mut purging = purging.lock().await;
            let purging = match &mut **purging {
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
