//! Publishes recurring messages: each tick once, whatever the number of relays.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use tokio_util::sync::CancellationToken;

use super::{
    Run,
    backoff::Backoff,
    connection::{Connection, with_session},
    health::Operation,
};
use crate::{
    Error, meter,
    schedule::Scheduled,
    store::{LastTicks, NextTick},
};

/// A relay looks at the database's clock at least this often, since its own may run at another speed.
const LONGEST: Duration = Duration::from_secs(60);

/// For a shorter time than this it keeps its connection.
const SHORT: Duration = Duration::from_secs(5);

/// Publishes what is due until `done`.
pub(super) async fn run<S: Send + Sync + 'static>(run: Arc<Run<S>>, done: CancellationToken) {
    let mut publisher = Publisher::new(&run);
    let _ = done.run_until_cancelled(publisher.serve()).await;
    publisher.connection.close().await;
}

/// Publishes what is due now.
pub(super) async fn drain<S: Send + Sync + 'static>(run: &Run<S>) -> Result<(), Error> {
    if run.setup.schedules.is_empty() {
        return Ok(());
    }
    let mut publisher = Publisher::new(run);
    let published = publisher.all_due().await;
    publisher.connection.close().await;
    match published {
        Err(error) if error.is_connection() || error.is_timeout() || error.is_retryable() => {
            Err(error)
        }
        // A message that can't be made keeps back no delivery.
        Err(error) => {
            tracing::warn!("publishing recurring messages fails: {error}");
            Ok(())
        }
        Ok(_) => Ok(()),
    }
}

struct Publisher<'r, S: 'static> {
    run: &'r Run<S>,
    connection: Connection,
}

impl<'r, S: Send + Sync + 'static> Publisher<'r, S> {
    fn new(run: &'r Run<S>) -> Self {
        let (setup, config) = (&run.setup, &run.setup.config);
        Self {
            run,
            connection: setup.connection(config.store_timeout),
        }
    }

    async fn serve(&mut self) {
        let mut backoff = Backoff::default();
        loop {
            let published = self.all_due().await;
            let wait = match &published {
                Ok(next) => {
                    backoff.reset();
                    next.saturating_duration_since(Instant::now())
                }
                Err(_) => backoff.next(),
            };
            let health = &self.run.setup.health_state;
            health.note(Operation::Scheduling, published.map(drop));
            if wait > SHORT {
                self.connection.close().await;
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Publishes all that is due; when to look again. One schedule that fails does not keep back the others.
    async fn all_due(&mut self) -> Result<Instant, Error> {
        let setup = &self.run.setup;
        setup.check_tables().await?;
        let names: Vec<_> = setup.schedules.iter().map(|one| &*one.name).collect();
        let ticks = with_session!(self.connection, "asking for the last ticks", |session| {
            session.last_ticks(&names)
        })?;
        let asked_at = Instant::now();
        let (mut wait, mut failed) = (LONGEST, None);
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

    /// Records that a pattern is new or back, so that it counts as the replacement of the topic's other patterns from now on.
    async fn enable(&mut self, scheduled: &Scheduled, ticks: &LastTicks) -> Result<(), Error> {
        let name = &*scheduled.enabled_name;
        let Some(&enabled) = ticks.last.get(name) else {
            // Asking for a row creates it, with the current time.
            let names = [name];
            return with_session!(self.connection, "enabling a schedule", |session| session
                .last_ticks(&names))
            .map(drop);
        };
        let step = NextTick {
            schedule: name,
            from: enabled,
            to: ticks.now,
            messages: &[],
        };
        let stepped = with_session!(self.connection, "enabling a schedule", |session| session
            .tick(&step))?;
        stepped.map(drop)
    }

    /// Publishes what one schedule has due, unless another relay does.
    async fn publish(&mut self, scheduled: &Scheduled, ticks: &LastTicks) -> Result<(), Error> {
        let (run, topic, now) = (self.run, scheduled.topic(), ticks.now);
        let replaced_until = scheduled.replaced_until(&run.setup.schedules, ticks);
        let mut last = ticks.last.get(&scheduled.name).copied().unwrap_or(now);
        // A pattern comes back when a relay starts. If the relay was running already, the other pattern runs beside this one. A
        // pattern that an earlier release published is not new, and so replaces nothing.
        if (last == now || replaced_until.is_some()) && !scheduled.has_started.load(Relaxed) {
            self.enable(scheduled, ticks).await?;
        }
        scheduled.has_started.store(true, Relaxed);
        while let Some(due) = scheduled.due(last, replaced_until, now) {
            let (mut messages, mut made, mut failed) = (Vec::new(), last, None);
            for tick in due.ticks {
                let at = tick.at();
                match scheduled.message(tick, &run.setup.outbox) {
                    Ok(message) => messages.push(message),
                    Err(error) if messages.is_empty() => return Err(error),
                    // It keeps back those behind it, and not those before.
                    Err(error) => {
                        failed = Some(error);
                        break;
                    }
                }
                made = at;
            }
            let until = if failed.is_some() { made } else { due.until };
            let tick = NextTick {
                schedule: &scheduled.name,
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
                    "no relay ran when recurring messages were due: the latest one is published now, and {} older ones are not",
                    due.missed
                );
            }
            run.wake.look();
            if let Some(error) = failed {
                return Err(error);
            }
            last = until;
        }
        Ok(())
    }
}
