//! Starts and stops the tasks of a run.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use tokio::{
    sync::{mpsc, oneshot},
    task::{JoinHandle, JoinSet},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::{activity::Task, peers};
#[cfg(feature = "schedule")]
use crate::relay::upkeep::schedules;
use crate::{
    Error,
    relay::{
        Counts, Mode, Run, claim,
        deliver::{renew, settle},
        fan_out, ordered, receive,
        support::{locked, spawn_boxed, unwrapped},
        upkeep::{purge, stranded},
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
        if self.mode == Mode::Drain {
            // Publish the due ticks before claiming, so that the drain delivers them too.
            let published =
                crate::relay::connection::until_stopped(&self.stop, schedules::drain(&self));
            tokio::select! {
                biased;
                published = published => published.unwrap_or(Ok(()))?,
                () = async { self.stop.cancelled().await; tokio::time::sleep(CLAIM_MARGIN).await } => {}
            }
        }
        let done = CancellationToken::new();
        // If this task panics, the other tasks must stop holding its leases.
        let _stop_at_the_end = self.stop.clone().drop_guard();
        let _done_at_the_end = done.clone().drop_guard();
        let mut spares = JoinSet::new();
        spares.spawn(
            self.connection(self.setup.config.store_timeout)
                .maintain_spares()
                .boxed(),
        );
        let settler = settle::run(Arc::clone(&self), outcomes, done.clone());
        let settler = spawn_boxed(settler);
        let renewer = spawn_boxed(renew::run(Arc::clone(&self), done.clone()));
        let mut helpers = self.serving_tasks(&done);
        let (drained, lanes) = oneshot::channel();
        if self.setup.ordered.is_empty() {
            self.activity.idle(Task::HoldingLanes);
            let _ = drained.send(Ok(()));
        } else {
            let holder = ordered::run(Arc::clone(&self), done.clone(), drained);
            helpers.push(spawn_boxed(holder));
            let groups = ordered::group::gate::run(Arc::clone(&self), done.clone());
            helpers.push(spawn_boxed(groups));
        }

        let claimed = self.claim_and_wait(lanes).await;
        self.deliveries.close();
        // A handler that blocks its thread cannot be dropped, and an unreachable database cannot record outcomes. Neither may
        // delay the shutdown. Messages whose outcomes are not recorded in time are delivered again.
        let recorded = async {
            self.deliveries.wait().await;
            self.in_flight.settled().await;
        };
        let until = Instant::now() + LAST_OUTCOMES;
        let _ = tokio::time::timeout_at(
            claimed.deadline.map_or(until, |end| end.min(until)),
            recorded,
        )
        .await;
        done.cancel();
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
        Box::pin(self.stop.run_until_cancelled(self.count_remaining())).await;
        Ok(self.counters.read())
    }

    /// Starts the tasks that only a serving relay needs. A drain delivers the messages that are already there, so it does not
    /// need to learn of new ones.
    fn serving_tasks(self: &Arc<Self>, done: &CancellationToken) -> Vec<JoinHandle<()>> {
        let mut tasks = Vec::new();
        if self.mode == Mode::Drain {
            return tasks;
        }
        if let Some(listeners) = &self.setup.listeners {
            let task = listener::run(Arc::clone(self), Arc::clone(listeners));
            tasks.push(spawn_boxed(task));
        }
        if let Some(published) = self.setup.store.published() {
            let task = in_process::run(Arc::clone(self), published, done.clone());
            tasks.push(spawn_boxed(task));
        }
        for plan in &*self.setup.sources {
            let task = receive::run(Arc::clone(self), Arc::clone(plan));
            tasks.push(spawn_boxed(task));
        }
        tasks.push(spawn_boxed(peers::run(Arc::clone(self), done.clone())));
        tasks.push(spawn_boxed(purge::run(Arc::clone(self), done.clone())));
        let fan_out = fan_out::run(Arc::clone(self), done.clone());
        tasks.push(spawn_boxed(fan_out));
        #[cfg(feature = "schedule")]
        if !self.setup.schedules.is_empty() {
            let schedules = schedules::run(Arc::clone(self), done.clone());
            tasks.push(spawn_boxed(schedules));
        }
        tasks
    }

    /// Claims until the run is stopped or, in a drain, until no due message remains. Then waits for the handlers that were started.
    async fn claim_and_wait(
        self: &Arc<Self>,
        lanes: oneshot::Receiver<Result<(), Error>>,
    ) -> Claimed {
        let mut claims = pin!(async {
            // In a drain, each part runs to its end even if another has failed, so that one refused row does not stop the other topics.
            if self.mode == Mode::Drain {
                let mut connection = self.connection(self.setup.config.store_timeout);
                while Box::pin(stranded::check(self, &mut connection)).await {}
                connection.close().await;
                Box::pin(fan_out::drain(self)).await;
            }
            // Boxed, because deeply nested futures exceed the compiler's recursion limit in an application's release build.
            let unordered = Box::pin(claim::run(self)).await;
            // If the lanes task sends no result, it has panicked. The panic surfaces when the task is joined.
            let ordered = lanes.await.unwrap_or(Ok(()));
            locked(&self.drain_error)
                .take()
                .map_or(unordered.and(ordered), Err)
        });
        let ended = tokio::select! {
            biased;
            result = &mut claims => Some(result),
            () = self.stop.cancelled() => None,
        };
        if self.mode == Mode::Drain && !self.stop.is_cancelled() {
            tokio::select! {
                biased;
                () = self.emptied() => {
                    let result = ended.unwrap_or(Ok(()));
                    return Claimed { result, deadline: None };
                }
                () = self.stop.cancelled() => {}
            }
        }
        let stopped_at = Instant::now();
        let grace_over = stopped_at + self.setup.config.grace;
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
        if !self.in_flight.is_empty() {
            // The peers should not count on this relay during its grace period.
            self.peers.report_soon();
            if !self.emptied_by(grace_over).await {
                tracing::warn!(
                    "shutdown timeout reached: aborting running handlers; their messages will be redelivered"
                );
                self.kill.cancel();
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
        let emptied = tokio::time::timeout_at(deadline, self.emptied());
        emptied.await.is_ok()
    }

    pub(in crate::relay) async fn emptied(&self) {
        while !self.in_flight.is_empty() {
            self.in_flight.left(|| !self.in_flight.is_empty()).await;
        }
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
