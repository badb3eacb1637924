//! Publishes recurring messages. Each tick is published once, however many relays run.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    Error, meter,
    relay::{
        connection::{Connection, with_session},
        scheduler::backoff::Backoff,
        state::{context::RunContext, wake::Wake},
        status::health::Operation,
        task::periodic::{Periodic, repeat},
    },
    schedule::Scheduled,
    store::{LastTicks, NextTick},
};

/// Maximum time between two readings of the database's clock, because the relay's own clock may drift.
const LONGEST: Duration = Duration::from_mins(1);

/// The relay closes its connection during waits that are longer than this.
const SHORT: Duration = Duration::from_secs(5);

/// A last tick that is further ahead than this is reported. Resetting it could repeat ticks, because the current time may be the wrong one.
const CLOCK_TOLERANCE: Duration = Duration::from_mins(10);

/// Publishes ticks as they become due, until `done` is cancelled.
pub(in crate::relay) async fn run(run: &RunContext, wake: &Wake, done: &CancellationToken) {
    let timer = Timer {
        run,
        wake,
        backoff: Backoff::default(),
        next_at: None,
    };
    repeat(run, timer, done).await;
}

/// Publishes the ticks that are currently due.
pub(in crate::relay) async fn drain(run: &RunContext, wake: &Wake) -> Result<(), Error> {
    if run.setup.schedules.is_empty() {
        return Ok(());
    }
    let connection = &mut run.connection(run.setup.config.store_timeout);
    let published = Publisher {
        run,
        wake,
        connection,
    }
    .all_due()
    .await;
    connection.close().await;
    match published {
        Err(error) if error.is_connection() || error.is_timeout() || error.is_retryable() => {
            Err(error)
        }
        // A recurring message that cannot be created must not prevent the delivery of other messages.
        Err(error) => {
            tracing::warn!("publishing recurring messages failed: {error}");
            Ok(())
        }
        Ok(_) => Ok(()),
    }
}

struct Timer<'r> {
    run: &'r RunContext,
    wake: &'r Wake,
    backoff: Backoff,
    next_at: Option<Instant>,
}

impl Periodic for Timer<'_> {
    async fn due(&mut self, connection: &mut Connection) {
        if let Some(at) = self.next_at {
            if at > Instant::now() + SHORT {
                connection.close().await;
            }
            tokio::time::sleep_until(at).await;
        }
    }

    async fn work(&mut self, connection: &mut Connection) {
        let run = self.run;
        let wake = self.wake;
        let published = Publisher {
            run,
            wake,
            connection,
        }
        .all_due()
        .await;
        self.next_at = Some(match &published {
            Ok(next) => {
                self.backoff.reset();
                *next
            }
            Err(_) => Instant::now() + self.backoff.next(),
        });
        run.setup
            .health_state
            .note(Operation::Scheduling, published.map(drop));
    }
}

struct Publisher<'r> {
    run: &'r RunContext,
    wake: &'r Wake,
    connection: &'r mut Connection,
}

impl Publisher<'_> {
    /// Publishes all due ticks, and returns when to check again. A failing schedule does not block the others.
    async fn all_due(&mut self) -> Result<Instant, Error> {
        let setup = &self.run.setup;
        setup.check_tables(self.connection).await?;
        let ids: Vec<_> = setup.schedules.iter().map(|one| &one.id).collect();
        let ticks = with_session!(self.connection, "reading the last ticks", |session| {
            session.last_ticks(&ids)
        })?;
        let asked_at = Instant::now();
        let mut wait = LONGEST;
        let mut failed = None;
        for scheduled in &*setup.schedules {
            if let Err(error) = self.publish(scheduled, &ticks).await {
                failed.get_or_insert(error);
            }
            if let Some(next) = scheduled.after(ticks.now) {
                wait = wait.min(next.since(ticks.now));
            }
        }
        failed.map_or(Ok(asked_at + wait), Err)
    }

    /// Publishes the due ticks of one schedule, unless another relay publishes them first.
    async fn publish(&mut self, scheduled: &Scheduled, ticks: &LastTicks) -> Result<(), Error> {
        let run = self.run;
        let topic = scheduled.topic();
        let now = ticks.now;
        let mut last = ticks.of(&scheduled.id).unwrap_or(now);
        if last > now.plus(CLOCK_TOLERANCE) {
            return Err(Error::config(format!(
                "the schedule of `{topic}` has stopped, because its last tick is in the future; if the database's clock is correct, \
                 delete the topic's rows in `outbox_schedules`"
            )));
        }
        // A pattern counts as restored only when a relay starts. If this relay was already running, the other pattern runs
        // alongside this one. A restored pattern counts as replacing the topic's other patterns from this point on.
        if !scheduled.has_started.load(Relaxed)
            && let Some(until) = scheduled.replaced_until(&run.setup.schedules, ticks)
        {
            with_session!(self.connection, "enabling a schedule", |session| {
                session.enable_schedule(&scheduled.id, now)
            })?;
            if until > last {
                // The other pattern has published the ticks up to that time.
                let skip = NextTick {
                    schedule: &scheduled.id,
                    from: last,
                    to: until,
                    messages: &[],
                };
                let skipped =
                    with_session!(self.connection, "skipping replaced ticks", |session| {
                        session.tick(&skip)
                    })?;
                if !skipped? {
                    return Ok(());
                }
                tracing::info!(
                    topic,
                    "another pattern has replaced this schedule for a while, so the ticks of that time are skipped"
                );
                last = until;
            }
        }
        scheduled.has_started.store(true, Relaxed);
        while let Some(due) = scheduled.due(last, now) {
            let mut messages = Vec::new();
            let mut made = last;
            let mut failed = None;
            for tick in due.ticks {
                let at = tick.at();
                match scheduled.message(tick, &run.setup.outbox) {
                    Ok(message) => messages.push(message),
                    Err(error) if messages.is_empty() => return Err(error),
                    // The failed tick blocks later ticks, but the earlier ones are still published.
                    Err(error) => {
                        failed = Some(error);
                        break;
                    }
                }
                made = at;
            }
            let until = if failed.is_some() { made } else { due.until };
            let tick = NextTick {
                schedule: &scheduled.id,
                from: last,
                to: until,
                messages: &messages,
            };
            let published = with_session!(
                self.connection,
                "publishing recurring messages",
                |session| session.tick(&tick)
            )?;
            if !published? {
                return Ok(());
            }
            if due.missed > 0 {
                meter::missed(topic, due.missed);
                tracing::warn!(
                    topic,
                    times = scheduled.times(),
                    missed = due.missed,
                    "no relay was running when recurring messages were due; published the latest tick and skipped {} older ones",
                    due.missed
                );
            }
            self.wake.look();
            if let Some(error) = failed {
                return Err(error);
            }
            last = until;
        }
        Ok(())
    }
}
