//! The loop that drives the three tasks which look for work in the table: claiming, holding lanes and fan-out.
//!
//! The loop decides how a task reports its health, how it backs off after a failure, and that a drain fails instead of retrying. Each
//! task supplies its statements and the events that it waits for.

use std::{ops::ControlFlow, time::Duration};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, with_session},
        scheduler::backoff::Backoff,
        state::{activity::Task, context::RunContext},
        status::health::Operation,
    },
    store::DbTime,
};

/// A task that [`poll`] drives.
pub(crate) trait Poller: Send {
    const TASK: Task;
    /// The operation under which failures are reported.
    const OPERATION: Operation;

    /// Does the next piece of work. The loop never cancels a step, so a claim that has been sent is always completed.
    fn step(&mut self) -> impl Future<Output = Result<Step, Error>> + Send;

    /// Waits until there may be new work, which is due after `next` at the latest. Breaks if the task has finished.
    fn idle(&mut self, next: Option<Duration>) -> impl Future<Output = Idled> + Send;

    /// Discards the state that a failed step has made uncertain.
    fn recover(&mut self, error: &Error);

    /// An error that still affects some messages although steps succeed.
    fn lasting_error(&self) -> Option<&Error> {
        None
    }
}

pub(crate) type Idled = ControlFlow<Result<(), Error>>;

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// More work may be ready immediately. The step does not show that an earlier failure is over: it may only have probed.
    Again,
    /// Like `Again`, after statements whose success shows that the task is healthy.
    Worked,
    /// There is nothing to do. Holds the time until more work is due.
    Idle(Option<Duration>),
}

impl Step {
    pub(crate) fn until(at: Instant) -> Self {
        Self::Idle(Some(at.saturating_duration_since(Instant::now())))
    }

    /// Also wakes at this time, if there is one.
    pub(crate) fn or_at(self, at: Option<Instant>) -> Self {
        at.map_or(self, |at| self.and(Self::until(at)))
    }

    /// Combines the results of two parts of a step.
    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Idle(one), Self::Idle(other)) => {
                Self::Idle([one, other].into_iter().flatten().min())
            }
            _ => Self::Again,
        }
    }

    /// Marks the step as evidence that the task is healthy.
    pub(crate) fn worked(self) -> Self {
        match self {
            Self::Again => Self::Worked,
            step => step,
        }
    }
}

/// Runs a task until it finishes or `stop` is cancelled. A drain also ends at the first failure.
pub(crate) async fn poll<P: Poller>(
    run: &RunContext,
    task: &mut P,
    stop: &CancellationToken,
) -> Result<(), Error> {
    let health = &run.setup.health_state;
    let mut backoff = Backoff::default();
    while !stop.is_cancelled() {
        match task.step().await {
            Ok(Step::Again) => {}
            Ok(step) => {
                health.note(P::OPERATION, task.lasting_error().map_or(Ok(()), Err));
                backoff.reset();
                let Step::Idle(next) = step else {
                    run.activity.busy(P::TASK);
                    continue;
                };
                if let ControlFlow::Break(result) = task.idle(next).await {
                    return result;
                }
            }
            Err(error) if run.mode == Mode::Drain => return Err(error),
            Err(error) => {
                // The wait after a restore has its own report. As a failed claim, it would make all replicas unready at once.
                let is_held = run.registration.is_held();
                health.note(P::OPERATION, if is_held { Ok(()) } else { Err(&error) });
                run.activity.busy(P::TASK);
                task.recover(&error);
                run.registration.request_check();
                let pause = tokio::time::sleep(backoff.next());
                let _ = stop.run_until_cancelled(pause).await;
            }
        }
    }
    Ok(())
}

/// Checks that the tables may be used. Before a drain's first claim, also sets `cutoff` to the database's time, because a drain
/// claims only the rows that were due when it began.
pub(crate) async fn before_claims(
    run: &RunContext,
    connection: &mut Connection,
    cutoff: &mut Option<DbTime>,
) -> Result<(), Error> {
    run.check_tables(connection).await?;
    if run.mode == Mode::Drain && cutoff.is_none() {
        let now = with_session!(connection, "reading the database's clock", |session| {
            session.now()
        });
        *cutoff = Some(now?);
    }
    Ok(())
}
