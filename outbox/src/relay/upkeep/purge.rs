//! Deletes the rows of the relay's own queues that are past their retention, and those of the inbox and the journal.
//!
//! The maintenance lock is named after the retention and the queues. So one of a service's replicas purges, and no other service keeps
//! it from doing so.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::overdue;
use crate::{
    Error,
    operator::retention::{CHUNK, Purging, Queues, Retention, rest},
    relay::{
        connection::{Connection, with_session},
        state::{activity::Task, context::RunContext},
        status::health::Operation,
        task::periodic::{Periodic, repeat},
    },
    row::{fnv::hash_64, route::Queue},
    store::{INBOX, QueuelessTable, Store, Uses},
};

/// The longest time between two purges.
const LONGEST_INTERVAL: Duration = Duration::from_mins(1);

/// How often a relay checks whether an inbox table has been created.
const LOOK_FOR_INBOX: Duration = Duration::from_hours(1);

/// Purges periodically, unless another relay with the same work holds the maintenance lock.
pub(crate) async fn run(run: &RunContext, done: &CancellationToken) {
    let config = &run.setup.config;
    let ages = config.retention;
    let mut queues: Vec<_> = run
        .setup
        .served
        .iter()
        .map(|served| served.route.queue)
        .collect();
    queues.sort();
    queues.dedup();
    let queueless = [
        (QueuelessTable::Inbox, ages.inbox),
        (QueuelessTable::Journal, ages.journal),
    ];
    let purger = Purger {
        run,
        interval: interval(ages, config.poll_interval),
        began: None,
        lock: lock_name(ages, &queues),
        queues,
        may_hold_lock: false,
        unrecorded: queueless
            .into_iter()
            .filter_map(|(table, age)| Some((table, age?)))
            .collect(),
        has_logged_longer: false,
    };
    repeat(run, purger, done).await;
}

/// Relays that only purge the shared tables do the same work, whatever they serve.
fn lock_name(ages: Retention, queues: &[Queue]) -> String {
    let of_queues = [ages.delivered, ages.dead, ages.discarded];
    let queues = queues
        .iter()
        .filter(|_| of_queues.iter().any(Option::is_some));
    let ages = of_queues.into_iter().chain([ages.inbox, ages.journal]);
    let ages = ages.map(|age| {
        age.map(|age| age.as_millis().to_string())
            .unwrap_or_default()
    });
    let parts: Vec<_> = ages.chain(queues.map(ToString::to_string)).collect();
    format!("purge {:016x}", hash_64(&parts.join(" ")))
}

struct Purger<'r> {
    run: &'r RunContext,
    interval: Duration,
    /// When the last purge began.
    began: Option<Instant>,
    /// The queues that the relay serves, sorted.
    queues: Vec<Queue>,
    lock: String,
    may_hold_lock: bool,
    /// The retentions of the shared tables, until they are stored for the other relays.
    unrecorded: Vec<(QueuelessTable, Duration)>,
    has_logged_longer: bool,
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
        for (table, age) in std::mem::take(&mut self.unrecorded) {
            if !self.record(connection, table, age).await {
                self.unrecorded.push((table, age));
            }
        }
        let purged = self.purge(connection).await;
        if self.may_hold_lock && purged.is_ok() {
            overdue::warn_if_due(&run.setup, connection, &self.queues, self.interval).await;
        }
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
                session.release_lock(&self.lock, self.run.id)
            });
        }
    }
}

impl Purger<'_> {
    /// Stores a retention for the other relays. Returns false if that should be tried again.
    async fn record(
        &self,
        connection: &mut Connection,
        table: QueuelessTable,
        age: Duration,
    ) -> bool {
        let service = &self.run.setup.service.name;
        let recorded = with_session!(connection, "recording a retention", |session| {
            session.state_retention(table, age, service, self.run.id)
        });
        let Err(error) = recorded else {
            return true;
        };
        tracing::warn!(
            "other relays do not know this relay's {}, and may purge too early; check that the role has INSERT and UPDATE on the \
             settings table: {error}",
            table.setting()
        );
        !error.is_retryable()
    }

    /// Returns the relay's retention, with the longest ones that any service has set for the shared tables.
    async fn ages(&mut self, connection: &mut Connection) -> Result<Retention, Error> {
        let stated = with_session!(connection, "reading the retentions", |session| session
            .retentions())?;
        let mut ages = self.run.setup.config.retention;
        let service = &self.run.setup.service.name;
        let is_short = |age: Duration| age < INBOX;
        if ages.inbox.is_none()
            && stated
                .of(QueuelessTable::Inbox, service)
                .is_some_and(is_short)
        {
            // An earlier build has set a retention, on which other services would keep relying.
            self.record(connection, QueuelessTable::Inbox, INBOX).await;
        }
        if ages.inbox.is_some_and(is_short) {
            let topics = with_session!(connection, "reading the services", |session| session
                .topics())?;
            let entries = topics.values().flat_map(|row| &row.services);
            let mut others = BTreeSet::from_iter(entries.map(|entry| &entry.service));
            others.remove(service);
            if let Some(other) = others
                .into_iter()
                .find(|other| stated.of(QueuelessTable::Inbox, other).is_none())
            {
                ages.inbox = Some(INBOX);
                if self.may_log_longer() {
                    tracing::info!(
                        "the inbox's default retention of {} applies, because the service {other:?} has set none",
                        outbox_text::age(INBOX)
                    );
                }
            }
        }
        let may_log = self.may_log_longer();
        self.has_logged_longer = true;
        let longest = |table, own: Duration| match stated.longest(table) {
            Some((age, setting)) if age > own => {
                if may_log {
                    tracing::info!(
                        "a longer retention of {} applies, which another service has set; if that service is gone, delete the row \
                         `{setting}` from the settings table",
                        outbox_text::age(age)
                    );
                }
                age
            }
            _ => own,
        };
        ages.inbox = Some(longest(QueuelessTable::Inbox, ages.inbox.unwrap_or(INBOX)));
        ages.journal = ages
            .journal
            .map(|own| longest(QueuelessTable::Journal, own));
        Ok(ages)
    }

    /// One of many outboxes gets a new run at every visit, which would repeat the line.
    fn may_log_longer(&self) -> bool {
        !self.has_logged_longer && self.run.setup.one_of_many.is_none()
    }

    /// Takes or renews the lock. If a relay crashes while it holds the lock, another one takes over after three intervals.
    async fn hold_lock(&mut self, connection: &mut Connection) -> Result<bool, Error> {
        // Set this first: the lock may be granted even if the response is lost.
        self.may_hold_lock = true;
        self.may_hold_lock =
            with_session!(connection, "acquiring the maintenance lock", |session| {
                session.acquire_lock(&self.lock, self.run.id, self.interval * 3)
            })?;
        Ok(self.may_hold_lock)
    }

    /// Runs one purge if this relay holds or acquires the lock, and returns the number of deleted rows.
    async fn purge(&mut self, connection: &mut Connection) -> Result<u64, Error> {
        if !self.hold_lock(connection).await? {
            return Ok(0);
        }
        let ages = self.ages(connection).await?;
        let mut purging: Option<Purging> = None;
        let mut purged = 0;
        loop {
            let began = Instant::now();
            let queues = Queues::Served(&self.queues);
            let purging = tokio::sync::Mutex::new(&mut purging);
            let step = with_session!(connection, "purging messages", |session| async {
                let mut purging = purging.lock().await;
                let purging = match &mut **purging {
                    Some(purging) => purging,
                    None => {
                        purging.insert(Purging::begin(&mut *session, ages, queues, None).await?)
                    }
                };
                purging.step(&mut *session, CHUNK, None).await
            })?;
            purged += step.changed;
            if step.over {
                return Ok(purged);
            }
            self.run.activity.busy(Task::Purging);
            tokio::time::sleep(rest(began.elapsed())).await;
            if !self.hold_lock(connection).await? {
                return Ok(purged);
            }
        }
    }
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
