//! Adds a relay's counts to the traffic history. The first relay to report in a minute also deletes the oldest rows and counts the
//! backlog.
//!
//! Delivery never depends on the history. A failure loses one report, and does not degrade the relay's health.
//!
//! A failed report is not repeated, because that could count it twice.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use tokio::{task::JoinSet, time::Instant};

use crate::{
    Error,
    relay::{
        connection::{Connection, with_session},
        state::context::RunContext,
    },
    store::{
        DbTime,
        traffic::{FiguresByQueue, MINUTE, minute_of},
    },
};

/// After counting the backlog, a relay does not count again for this many times as long.
const REST: u32 = 25;

#[derive(Default)]
pub(in crate::relay) struct History {
    /// The current minute by the database's clock, and its end by this process's clock.
    minute: Option<(DbTime, Instant)>,
    /// The count of the backlog. It returns the earliest time for the next count.
    counting: JoinSet<Instant>,
    rests_until: Option<Instant>,
    has_warned: Arc<AtomicBool>,
}

impl History {
    pub(in crate::relay) async fn report(
        &mut self,
        run: &RunContext,
        connection: &mut Connection,
        figures: &FiguresByQueue,
    ) {
        // One of many outboxes may get a run for each message, and would then pay a write for each.
        if run.setup.config.traffic_history && run.setup.one_of_many.is_none() {
            let reported = self.try_report(run, connection, figures).await;
            log(&self.has_warned, reported);
        }
    }

    async fn try_report(
        &mut self,
        run: &RunContext,
        connection: &mut Connection,
        figures: &FiguresByQueue,
    ) -> Result<(), Error> {
        let known = self.minute.filter(|(_, ends)| Instant::now() < *ends);
        if known.is_some() && figures.is_empty() {
            return Ok(());
        }
        // A relay that is stopping has no time for a task in the background.
        let is_last = run.stop.is_cancelled();
        let history = parking_lot::Mutex::new(self);
        // One operation, so that lease renewals on this connection wait for one timeout at most.
        with_session!(connection, "recording the traffic", |session| async {
            let (minute, is_first) = match known {
                Some((minute, _)) => (minute, false),
                None => {
                    let (now, is_first) = session.open_minute().await?;
                    let minute = minute_of(now);
                    let mut history = history.lock();
                    history.minute =
                        Some((minute, Instant::now() + minute.plus(MINUTE).since(now)));
                    if is_first && !is_last {
                        history.maintain(run, now);
                    }
                    (minute, is_first)
                }
            };
            if !figures.is_empty() {
                session.add_traffic(minute, figures, None).await?;
            }
            if is_first && is_last {
                session.forget_traffic(minute).await?;
            }
            Ok(())
        })
    }

    /// Deletes old rows and counts the backlog. That can take seconds, so it runs in the background.
    fn maintain(&mut self, run: &RunContext, now: DbTime) {
        if let Some(ended) = self.counting.try_join_next() {
            self.rests_until = self.rests_until.max(ended.ok());
        }
        if !self.counting.is_empty() {
            return;
        }
        let began = Instant::now();
        let counts = self.rests_until.is_none_or(|until| until <= began);
        let mut connection = run.connection(run.setup.config.store_timeout);
        let has_warned = Arc::clone(&self.has_warned);
        self.counting.spawn(async move {
            let counted = with_session!(connection, "counting the backlog", |session| async {
                session.forget_traffic(minute_of(now)).await?;
                if counts {
                    session.record_backlog(now).await
                } else {
                    Ok(())
                }
            });
            log(&has_warned, counted);
            connection.close().await;
            Instant::now() + began.elapsed() * REST
        });
    }
}

/// Only a run's first failure is a warning.
fn log(has_warned: &AtomicBool, result: Result<(), Error>) {
    match result {
        Ok(()) => {}
        Err(error) if has_warned.swap(true, Relaxed) => {
            tracing::debug!("failed to write the traffic history: {error}")
        }
        Err(error) => tracing::warn!(
            "failed to write the traffic history, which does not affect delivery; check that the role has SELECT, INSERT, UPDATE and \
             DELETE on the traffic table: {error}"
        ),
    }
}
