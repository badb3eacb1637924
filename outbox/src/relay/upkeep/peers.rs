//! The task that keeps the view of the other relays current, and acts on the decisions to step back.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    Error,
    relay::{
        connection::{Connection, until_stopped, with_session},
        scheduler::step_back::Reason,
        state::{context::RunContext, peers::Peers, wake::Wake},
        status::health::Operation,
    },
    store::{Participation, RouteReport},
};

/// How often the decisions are reviewed, and how often the register is read while messages fail.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// How often the register is read for the shifts alone. Relays notify each other of changes, unless they are killed.
const SHIFTS_INTERVAL: Duration = Duration::from_secs(10);

/// The shortest time between two reviews.
const LEAST_INTERVAL: Duration = Duration::from_millis(100);

/// Keeps the view and the reports current.
pub(crate) async fn run(run: &RunContext, peers: &Peers, wake: &Wake, done: &CancellationToken) {
    let mut connection = run.connection(run.setup.config.store_timeout);
    let mut reviewer = Reviewer {
        run,
        peers,
        wake,
        announced: Vec::new(),
        away: vec![false; peers.workloads.len()],
    };
    let reviews = async {
        loop {
            let _ = timeout(REVIEW_INTERVAL - LEAST_INTERVAL, peers.review.notified()).await;
            // The heartbeat and the claims report a failing database.
            if let Err(error) = Box::pin(reviewer.exchange(&mut connection)).await {
                tracing::debug!("the view of the other relays is not current: {error}");
            }
            reviewer.review();
            sleep(LEAST_INTERVAL).await;
        }
    };
    until_stopped(done, reviews).await;
    connection.close().await;
}

struct Reviewer<'r> {
    run: &'r RunContext,
    peers: &'r Peers,
    wake: &'r Wake,
    /// This relay's entry in the register, as the peers were last told of it.
    announced: Vec<Participation>,
    /// For each workload, whether the relay had stepped back at the last review.
    away: Vec<bool>,
}

impl Reviewer<'_> {
    /// Reads the register if that is due, and notifies the peers if this relay's entry differs from the announced one.
    async fn exchange(&mut self, connection: &mut Connection) -> Result<(), Error> {
        let peers = self.peers;
        let is_listening = peers.is_listening.load(Relaxed);
        let parts: Vec<_> = peers
            .reported
            .lock()
            .iter()
            .map(|report| report.part)
            .collect();
        let has_news = self.run.is_notified() && parts != self.announced;
        let max_age = if peers.is_outdated.swap(false, Relaxed) || has_news {
            Duration::ZERO
        } else if peers
            .workloads
            .iter()
            .any(|workload| workload.step_back.lock().watches_peers(Instant::now()))
        {
            REVIEW_INTERVAL
        } else if is_listening && !self.run.setup.routes.is_empty() {
            SHIFTS_INTERVAL
        } else {
            return Ok(());
        };
        let view = self.peers.view(connection, max_age).await?;
        if has_news && !view.relays.is_empty() {
            with_session!(connection, "notifying other relays", |session| session
                .notify_relays())?;
        }
        self.announced = parts;
        Ok(())
    }

    /// Applies the decisions to the health, the claiming tasks and the register.
    fn review(&mut self) {
        for (workload, was_away) in self.peers.workloads.iter().zip(&mut self.away) {
            let (reason, is_away) = {
                let mut step_back = workload.step_back.lock();
                let now = Instant::now();
                step_back.update(now);
                (step_back.reason(now), step_back.is_away(now))
            };
            let result = match reason {
                None => Ok(()),
                Some(Reason::Failures) => Err("its deliveries fail, while those of another relay succeed; either this replica's settings or network are at fault, or it has met a run of bad messages; its errors show which".to_owned()),
                Some(Reason::Version(version)) => Err(format!("it does not read version {version}, and another relay does; update this replica")),
            };
            let route = workload.routes[0];
            let operation =
                Operation::SharingWork(self.run.setup.served[route].display_name, route);
            self.run.setup.health_state.note(
                operation,
                result.map_err(|why| format!("this relay has stepped back: {why}")),
            );
            if std::mem::replace(was_away, is_away) != is_away {
                self.wake.asked();
            }
        }
        let reported = self.peers.reported.lock().clone();
        let essence = |report: RouteReport| (report.part, report.failing);
        let current = self
            .run
            .setup
            .active()
            .map(|route| self.peers.report_on(route));
        if !reported.is_empty()
            && !self.run.stop.is_cancelled()
            && current.map(essence).ne(reported.into_iter().map(essence))
        {
            self.peers.report_soon();
        }
    }
}
