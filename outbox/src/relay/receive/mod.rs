//! Receives from sources. Each source has one task, which reads a batch, stores it, and then acknowledges it.
//!
//! This file opens and closes readers, and holds the lease of an exclusive source. `read` is the loop of an open reader.
//!
//! Every transaction that stores records first locks the source's row in `outbox_sources`. The row has the fencing token of an exclusive
//! reader, and the lock makes other readers wait. A reader starts at or before the first record that is not stored, and never skips one.
//! Dropping duplicates is therefore enough to keep the order, even if two readers overlap. A reader's gaps are written to that row before
//! the next acknowledgement.
//!
//! The row also counts the records that were read, and holds the reader's checkpoint. A count that has fallen means that the database has
//! lost commits. The relay then replaces the reader before it can store anything, and the new one starts from the checkpoint.
//!
//! No index has the column `source`, so publishers do not pay for receiving. A reader counts its backlog through the indexes of its topics,
//! and assumes that nothing is delivered between two counts.

mod caught_up;
mod progress;
mod read;
mod reconvert;
pub(super) mod writer;

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use uuid::Uuid;

use self::{progress::Progress, read::Reading, writer::Writer};
use super::{
    builder::sources::Plan,
    connection::{Connection, SessionLender, until_stopped, with_session},
    scheduler::backoff::Backoff,
    state::{context::RunContext, wake::Wake},
    status::{health::Operation, sources::SourceState},
};
use crate::source::{
    SourceError,
    erased::{AnyReader, Call},
};

/// Time limit for a call of a source or a reader.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Time limit for closing a reader, and for releasing its lease.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a relay asks for a lease that another relay holds.
const STANDBY: Duration = Duration::from_secs(1);

/// Why a reader has to be closed.
enum Interruption {
    /// Another relay holds the lease, or the database has lost commits.
    Standby,
    /// The reader gets no records although the broker has some. That has been reported.
    Stalled,
    Failed(SourceError),
}

impl<E: Into<SourceError>> From<E> for Interruption {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// Receives from one source. Ends as soon as the shutdown begins, so that another relay can take over during the grace period.
pub(super) async fn run(run: &RunContext, wake: &Wake, plan: &Plan) {
    let limit = run.setup.config.store_timeout;
    let session = SessionLender::single(limit.into());
    let connection = || {
        run.setup
            .connection(limit)
            .borrowing_from(Some(Arc::clone(&session)))
    };
    let mut task = Task {
        run,
        wake,
        plan,
        connection: connection(),
        writer: Writer::new(&plan.converter, connection().reporting_moves()),
        reader: None,
        progress: Progress::default(),
        backoff: Backoff::up_to(Duration::from_secs(5)),
    };
    plan.status.set_state(SourceState::Connecting);
    until_stopped(&run.stop, task.serve()).await;
    plan.status.set_state(SourceState::Stopped);
    task.close().await;
    session.close().await;
}

struct Task<'t> {
    run: &'t RunContext,
    wake: &'t Wake,
    plan: &'t Plan,
    /// For the lease. It shares its session with the writer.
    connection: Connection,
    writer: Writer<'t>,
    reader: Option<Box<dyn AnyReader>>,
    progress: Progress,
    backoff: Backoff,
}

impl Task<'_> {
    async fn serve(&mut self) {
        loop {
            let Err(interruption) = Box::pin(self.open_and_read()).await;
            match interruption {
                Interruption::Standby => report(self.run, self.plan, SourceState::Standby, None),
                Interruption::Stalled => {}
                Interruption::Failed(error) => {
                    self.progress.failed();
                    report(
                        self.run,
                        self.plan,
                        SourceState::Failing,
                        Some(error.to_string()),
                    );
                }
            }
            self.close().await;
            sleep(self.backoff.next()).await;
        }
    }

    async fn open_and_read(&mut self) -> Result<!, Interruption> {
        let run = self.run;
        let plan = self.plan;
        let lease = self.run.setup.config.lease;
        // A copy of the database in another environment must not take the records of the original.
        run.setup.check_tables(&mut self.writer.connection).await?;
        self.writer.register().await?;

        let mut start = plan.start();
        start.checkpoint = self.writer.checkpoint.clone();
        let mut held = None;
        if plan.source.is_exclusive {
            let holder = *self.writer.holder.insert(Uuid::new_v4());
            while held.is_none() {
                let asked_at = Instant::now();
                let row = with_session!(self.connection, "taking a source's lease", |session| {
                    session.lease_source(plan.name, holder, lease, true)
                })?;
                if let Some(row) = row {
                    start.caught_up_at = row.caught_up_at.map(Into::into);
                    start.checkpoint.update(row.position.clone(), row.records);
                    start.position = row.position;
                    held = Some((holder, asked_at + lease));
                } else {
                    report(run, plan, SourceState::Standby, None);
                    sleep(STANDBY.min(lease / 3)).await;
                }
            }
        }
        let renewing = async {
            match held {
                Some((holder, deadline)) => {
                    renew(&mut self.connection, plan.name, holder, lease, deadline).await
                }
                None => std::future::pending().await,
            }
        };
        let reading = async {
            let reader = self
                .reader
                .insert(guarded((plan.source.open)(start)).await?);
            let reading = Reading::new(
                run,
                self.wake,
                plan,
                &mut self.writer,
                &mut **reader,
                &mut self.progress,
            );
            Box::pin(reading.run(&mut self.backoff)).await
        };
        tokio::select! {
            biased;
            lost = renewing => Err(lost),
            ended = reading => ended,
        }
    }

    /// Closes the reader before it releases the lease, so that the next reader gets the unacknowledged records.
    async fn close(&mut self) {
        if let Some(mut reader) = self.reader.take() {
            self.progress
                .gaps
                .extend(guarded(reader.take_gaps()).await.unwrap_or_default());
            let _ = timeout(CLOSE_TIMEOUT, guarded(reader.close())).await;
        }
        if let Some(holder) = self.writer.holder {
            let release = async {
                with_session!(self.connection, "releasing a source's lease", |session| {
                    session.release_source(self.plan.name, holder)
                })
            };
            // If this fails, the lease expires.
            let _ = timeout(CLOSE_TIMEOUT, release).await;
            self.writer.holder = None;
        }
    }
}

/// Renews a lease until it is lost.
async fn renew(
    connection: &mut Connection,
    source: &str,
    holder: Uuid,
    lease: Duration,
    mut deadline: Instant,
) -> Interruption {
    loop {
        sleep(lease / 4).await;
        let asked_at = Instant::now();
        let renewal = async {
            with_session!(connection, "renewing a source's lease", |session| {
                session.lease_source(source, holder, lease, false)
            })
        };
        match timeout_at(deadline, renewal).await {
            Ok(Ok(Some(_))) => deadline = asked_at + lease,
            Ok(Ok(None)) => return Interruption::Standby,
            Ok(Err(_)) if Instant::now() < deadline => {}
            Ok(Err(error)) => return error.into(),
            Err(_) => return "its lease expired before the relay could renew it".into(),
        }
    }
}

/// Runs a call of a source or a reader, and turns a timeout or a panic into an error.
async fn guarded<T>(call: Call<'_, T>) -> Result<T, SourceError> {
    match timeout(CALL_TIMEOUT, AssertUnwindSafe(call).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err("the source panicked".into()),
        Err(_) => Err(format!("the broker did not answer within {CALL_TIMEOUT:?}").into()),
    }
}

/// Sets the source's state. With a `trouble`, the relay is degraded until the next report without one.
fn report(run: &RunContext, plan: &Plan, state: SourceState, trouble: Option<String>) {
    run.setup
        .health_state
        .note(Operation::Receiving(plan.name), trouble.map_or(Ok(()), Err));
    if state == SourceState::Standby {
        // Only the reader learns when a gap is no longer recent.
        run.setup
            .health_state
            .note(Operation::ReceivingAll(plan.name), Ok::<_, String>(()));
    }
    plan.status.set_state(state);
}
