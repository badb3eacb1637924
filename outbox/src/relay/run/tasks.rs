//! Starts and stops the tasks of a run.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::BoxFuture};
use tokio::{
    sync::{mpsc, oneshot},
    task::{JoinHandle, JoinSet},
    time::Instant,
};

use super::{Run, drain::count_remaining};
#[cfg(feature = "schedule")]
use crate::relay::upkeep::schedules;
use crate::{
    Error,
    relay::{
        Counts, Mode, claim,
        deliver::{Deliveries, settle},
        fan_out,
        ordered::{deliver::gate, holder},
        receive,
        state::activity::Task,
        support::{spawn_boxed, unwrapped},
        upkeep::{peers, purge, renew, stranded},
        wake::{in_process, listener},
    },
    store::Settlement,
};

/// How long a shutdown may take after the handlers have finished or the grace period has ended. An orchestrator eventually kills
/// the process, and an unresponsive database must not delay the shutdown until then.
const SETTLE_MARGIN: Duration = Duration::from_millis(1_900);

/// The part of `SETTLE_MARGIN` that is spent waiting for a claim that was sent before the shutdown.
const CLAIM_MARGIN: Duration = Duration::from_millis(1_400);

/// How long the last outcomes may take to reach the database, and aborted handlers to end.
const LAST_OUTCOMES: Duration = Duration::from_secs(1);

/// The longest grace period for an isolated run. A SIGKILL during such a run looks like a crash that its message has caused, and would make
/// it a dead letter. The relay therefore interrupts the call and records that before Docker's 10 s are over.
const ISOLATED_GRACE: Duration = Duration::from_secs(5);

/// The result of a run's claiming phase. At this point its handlers have finished or have been cancelled.
struct Claimed {
    result: Result<(), Error>,
    /// The time by which the run must end. `None` for a drain that completed normally.
    deadline: Option<Instant>,
}

impl Run {
    pub(in crate::relay) async fn run(
        self: Arc<Self>,
        outcomes: mpsc::UnboundedReceiver<Settlement>,
    ) -> Result<Counts, Error> {
        #[cfg(feature = "schedule")]
        if self.context.mode == Mode::Drain {
            // Publish the due ticks before claiming, so that the drain delivers them too.
            let published = crate::relay::connection::until_stopped(
                &self.context.stop,
                schedules::drain(&self.context, &self.wake),
            );
            tokio::select! {
                biased;
                published = published => published.unwrap_or(Ok(()))?,
                () = async { self.context.stop.cancelled().await; tokio::time::sleep(CLAIM_MARGIN).await } => {}
            }
        }
        // If this task panics, the other tasks must stop holding its leases.
        let _stop_at_the_end = self.context.stop.clone().drop_guard();
        let _done_at_the_end = self.done.clone().drop_guard();
        let mut spares = JoinSet::new();
        spares.spawn(
            self.context
                .connection(self.context.setup.config.store_timeout)
                .maintain_spares()
                .boxed(),
        );
        let settler = self.spawn(|run| {
            let Deliveries {
                in_flight,
                reporter,
                ..
            } = &*run.deliveries;
            settle::run(&run.context, in_flight, reporter, outcomes, &run.done).boxed()
        });
        let renewer = self.spawn(|run| {
            let tallies = &run.deliveries.reporter.tallies;
            renew::run(&run.context, &run.admission, tallies, &run.done).boxed()
        });
        let mut helpers = self.serving_tasks();
        let (drained, lanes) = oneshot::channel();
        if self.context.setup.ordered.is_empty() {
            self.context.activity.idle(Task::HoldingLanes);
            let _ = drained.send(Ok(()));
        } else {
            helpers.push(self.spawn(|run| {
                holder::run(
                    &run.context,
                    &run.admission,
                    &run.wake,
                    &run.ordered,
                    &run.done,
                    drained,
                )
                .boxed()
            }));
            helpers.push(
                self.spawn(|run| gate::run(&run.context, &run.ordered.gate, &run.done).boxed()),
            );
        }

        let claimed = self.claim_and_wait(lanes).await;
        self.deliveries.tasks.close();
        // A handler that blocks its thread cannot be dropped, and an unreachable database cannot record outcomes. Neither may
        // delay the shutdown. Messages whose outcomes are not recorded in time are delivered again.
        let recorded = async {
            self.deliveries.tasks.wait().await;
            self.admission.in_flight.settled().await;
        };
        let until = Instant::now() + LAST_OUTCOMES;
        let _ = tokio::time::timeout_at(
            claimed.deadline.map_or(until, |end| end.min(until)),
            recorded,
        )
        .await;
        self.done.cancel();
        for task in [settler, renewer].into_iter().chain(helpers) {
            ended_by(claimed.deadline, task).await;
        }
        drop(spares);
        let closed = self.close_connections();
        let _ = tokio::time::timeout_at(
            claimed.deadline.unwrap_or(Instant::now() + LAST_OUTCOMES),
            closed,
        )
        .await;
        claimed.result?;
        Box::pin(self.context.stop.run_until_cancelled(count_remaining(
            &self.context,
            &self.deliveries.reporter.tallies,
        )))
        .await;
        Ok(self.context.counters.read())
    }

    /// Starts the tasks that only a serving relay needs. A drain delivers the messages that are already there, so it does not
    /// need to learn of new ones.
    fn serving_tasks(self: &Arc<Self>) -> Vec<JoinHandle<()>> {
        let setup = &self.context.setup;
        let mut tasks = Vec::new();
        if self.context.mode == Mode::Drain {
            return tasks;
        }
        if let Some(listeners) = setup.listeners.clone() {
            tasks.push(self.spawn(|run| {
                async move {
                    listener::run(&run.context, &run.admission.peers, &run.wake, &*listeners).await
                }
                .boxed()
            }));
        }
        if let Some(published) = setup.store.published() {
            tasks.push(self.spawn(|run| {
                in_process::run(
                    &run.context.setup,
                    &run.admission.peers,
                    &run.wake,
                    published,
                    &run.done,
                )
                .boxed()
            }));
        }
        for source in 0..setup.sources.len() {
            tasks.push(self.spawn(move |run| {
                receive::run(&run.context, &run.wake, &run.context.setup.sources[source]).boxed()
            }));
        }
        tasks.push(self.spawn(|run| {
            peers::run(&run.context, &run.admission.peers, &run.wake, &run.done).boxed()
        }));
        tasks.push(self.spawn(|run| purge::run(&run.context, &run.done).boxed()));
        tasks.push(self.spawn(|run| {
            fan_out::run(&run.context, &run.admission.peers, &run.wake, &run.done).boxed()
        }));
        #[cfg(feature = "schedule")]
        if !setup.schedules.is_empty() {
            tasks
                .push(self.spawn(|run| schedules::run(&run.context, &run.wake, &run.done).boxed()));
        }
        tasks
    }

    /// Spawns a task that borrows parts of the run.
    fn spawn(
        self: &Arc<Self>,
        task: impl FnOnce(&Self) -> BoxFuture<'_, ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let run = Arc::clone(self);
        spawn_boxed(async move { task(&run).await })
    }

    /// Claims until the run is stopped or, in a drain, until no due message remains. Then waits for the handlers that were started.
    async fn claim_and_wait(
        self: &Arc<Self>,
        lanes: oneshot::Receiver<Result<(), Error>>,
    ) -> Claimed {
        let mut claims = pin!(async {
            // In a drain, each part runs to its end even if another has failed, so that one refused row does not stop the other topics.
            if self.context.mode == Mode::Drain {
                let mut connection = self
                    .context
                    .connection(self.context.setup.config.store_timeout);
                while Box::pin(stranded::check(&self.context, &mut connection)).await {}
                connection.close().await;
                Box::pin(fan_out::drain(
                    &self.context,
                    &self.admission.peers,
                    &self.wake,
                ))
                .await;
            }
            // Boxed, because deeply nested futures exceed the compiler's recursion limit in an application's release build.
            let unordered = Box::pin(claim::run(
                &self.context,
                &self.admission,
                &self.wake,
                &self.deliveries,
            ))
            .await;
            // If the lanes task sends no result, it has panicked. The panic surfaces when the task is joined.
            let ordered = lanes.await.unwrap_or(Ok(()));
            self.context
                .take_drain_error()
                .map_or(unordered.and(ordered), Err)
        });
        let ended = tokio::select! {
            biased;
            result = &mut claims => Some(result),
            () = self.context.stop.cancelled() => None,
        };
        if self.context.mode == Mode::Drain && !self.context.stop.is_cancelled() {
            tokio::select! {
                biased;
                () = self.admission.in_flight.emptied() => {
                    let result = ended.unwrap_or(Ok(()));
                    return Claimed { result, deadline: None };
                }
                () = self.context.stop.cancelled() => {}
            }
        }
        let stopped_at = Instant::now();
        let mut grace = self.context.setup.config.grace;
        if self.admission.in_flight.has_isolated() {
            grace = grace.min(ISOLATED_GRACE);
        }
        let grace_over = stopped_at + grace;
        let result = match ended {
            Some(result) => result,
            None => tokio::select! {
                biased;
                result = &mut claims => result,
                () = self.claim_abandoned(stopped_at + CLAIM_MARGIN, grace_over) => {
                    tracing::warn!(
                        "the database has not answered a claim that was sent before the shutdown; \
                         any messages that it claimed will be delivered when their leases expire"
                    );
                    Ok(())
                }
            },
        };
        let mut quiet_at = stopped_at;
        if !self.admission.in_flight.is_empty() {
            // The peers should not count on this relay during its grace period.
            self.admission.peers.report_soon();
            if !self.emptied_by(grace_over).await {
                tracing::warn!(
                    "shutdown timeout reached: aborting running handlers; their messages will be redelivered"
                );
                self.deliveries.kill.cancel();
            }
            quiet_at = Instant::now().min(grace_over);
        }
        Claimed {
            result,
            deadline: Some(quiet_at + SETTLE_MARGIN),
        }
    }

    /// Completes when the shutdown should stop waiting for a claim in progress. That is at `margin_over`, or when the last
    /// handler has finished if that is later, because waiting costs nothing while handlers still run.
    async fn claim_abandoned(&self, margin_over: Instant, grace_over: Instant) {
        tokio::time::sleep_until(margin_over).await;
        self.emptied_by(grace_over).await;
    }

    /// Waits until no row is in flight. Returns false if the deadline passes first.
    async fn emptied_by(&self, deadline: Instant) -> bool {
        let emptied = tokio::time::timeout_at(deadline, self.admission.in_flight.emptied());
        emptied.await.is_ok()
    }
}

/// Waits for one of the run's tasks. At the deadline, aborts the task, which closes its connection.
async fn ended_by(deadline: Option<Instant>, mut task: JoinHandle<()>) {
    let Some(deadline) = deadline else {
        return unwrapped(task.await).await;
    };
    match tokio::time::timeout_at(deadline, &mut task).await {
        Ok(ended) => unwrapped(ended).await,
        Err(_) => task.abort(),
    }
}
