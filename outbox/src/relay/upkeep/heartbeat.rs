//! Records in the register of live relays that this relay is running, and which topics it serves.

use std::time::Duration;

use tokio::time::Instant;

use super::{clock::ClockWatch, history::History};
use crate::{
    Error,
    relay::{
        Mode,
        builder::service_file::ServiceFile,
        connection::{Connection, with_session},
        setup::{description::HOST, services::Rules},
        state::{context::RunContext, peers::Peers, tally::Tallies},
    },
    store::{ALIVE, FORGET_AFTER, RecentWork, Registration, traffic::FiguresByQueue},
};

/// The time between heartbeats. A relay counts as alive for three of these intervals.
const INTERVAL: Duration = Duration::from_secs(ALIVE.as_secs() / 3);

pub(crate) struct Heartbeat<'r> {
    run: &'r RunContext,
    peers: &'r Peers,
    tallies: &'r Tallies,
    /// When the next heartbeat is due. `None` in a drain, which sends no heartbeats.
    due_at: Option<Instant>,
    /// Set for one heartbeat after a failure, so that a service file that the server refuses can't keep the relay out of the register.
    omits_service_file: bool,
    /// Set for one heartbeat after the relay's row was gone. That heartbeat registers the subscribers once more, and ends the recovery.
    joins_again: bool,
    /// Whether a heartbeat was attempted before. The first one has no traffic to report.
    has_begun: bool,
    /// The counts that the last heartbeat took for the history.
    unreported: Option<FiguresByQueue>,
    /// The rates at that time.
    activity: Vec<RecentWork>,
    history: History,
    clock: ClockWatch,
}

impl<'r> Heartbeat<'r> {
    pub(crate) fn new(run: &'r RunContext, peers: &'r Peers, tallies: &'r Tallies) -> Self {
        Self {
            run,
            peers,
            tallies,
            due_at: (run.mode == Mode::Serve).then(Instant::now),
            omits_service_file: false,
            joins_again: false,
            has_begun: false,
            unreported: None,
            activity: Vec::new(),
            history: History::default(),
            clock: ClockWatch::default(),
        }
    }

    /// Returns whether a heartbeat is due. If so, assumes that the caller sends it, and schedules the next one.
    pub(crate) fn is_due(&mut self) -> bool {
        let now = Instant::now();
        let Some(due_at) = self.due_at.filter(|due_at| *due_at <= now) else {
            return false;
        };
        // An even pace gives every minute of the history the same number of reports.
        self.due_at = Some((due_at + INTERVAL).max(now + INTERVAL / 2));
        true
    }

    /// Waits until the next heartbeat is due.
    pub(crate) async fn due(&self) {
        match self.due_at {
            Some(due_at) => tokio::time::sleep_until(due_at).await,
            None => std::future::pending().await,
        }
    }

    pub(crate) async fn send(&mut self, connection: &mut Connection) -> Result<(), Error> {
        let taken = std::mem::replace(&mut self.has_begun, true).then(|| self.tallies.take());
        let (figures, activity) = taken.unzip();
        self.activity = activity.unwrap_or_default();
        self.run.setup.health_state.dead_letters.end_periods();
        let asked_at = Instant::now();
        let now = connection.check_server().await?;
        self.clock.read(now, asked_at);
        self.peers.shifts().clock = Some((now, Instant::now()));
        if self.joins_again {
            Box::pin(self.run.setup.subscribed.join(connection, Rules::Skip)).await?;
            self.run.registration.has_rejoined();
            self.joins_again = false;
        }
        self.register(connection).await?;
        self.run.registration.written_after(now);
        self.unreported = figures;
        self.joins_again = self.run.registration.is_rejoining();
        Ok(())
    }

    /// Updates the relay's entry, without ending the current interval of its traffic.
    pub(crate) async fn register(&mut self, connection: &mut Connection) -> Result<(), Error> {
        let run = self.run;
        let active = run
            .setup
            .active()
            .map(|route| (run.setup.served[route].route, self.peers.report_on(route)));
        let (routes, reports): (Vec<_>, Vec<_>) = active.unzip();
        let mut unavailable = run.setup.health_state.unavailable();
        unavailable.extend(run.setup.environment.leaves(&routes));
        let ordered: Vec<_> = run.setup.ordered().map(|ordered| ordered.queue).collect();
        let untyped = run.setup.served.iter().filter(|served| !served.is_typed);
        let untyped = untyped.map(|served| served.route.queue).collect();
        let service_file = run.setup.config.service_file.as_ref();
        let served = Registration {
            host: HOST.as_deref(),
            build: run.setup.build(),
            endpoints: &run.setup.endpoints(),
            activity: &self.activity,
            name: &run.setup.service.name,
            since: run.registration.since(),
            routes: &routes,
            reports: &reports,
            ordered: &ordered,
            untyped: &untyped,
            unavailable: &unavailable,
            service_file: service_file
                .filter(|_| !self.omits_service_file)
                .map(ServiceFile::text),
        };
        let sent = Self::write(run, &served, connection).await;
        self.omits_service_file = sent.is_err() && !self.omits_service_file;
        sent.map(|()| self.peers.has_reported(reports))
    }

    /// Writes the relay's row. If that has disappeared or gone back in time, first registers the subscribers and groups again.
    async fn write(
        run: &RunContext,
        served: &Registration<'_>,
        connection: &mut Connection,
    ) -> Result<(), Error> {
        if run.registration.has_row() {
            if with_session!(connection, "registering the relay", |session| session
                .heartbeat(run.id, served, FORGET_AFTER))?
            {
                return Ok(());
            }
            run.registration.request_check();
            Box::pin(run.join_if_restored(connection)).await?;
        }
        with_session!(connection, "registering the relay", |session| session
            .register(run.id, served, FORGET_AFTER))?;
        run.registration.row_written();
        Ok(())
    }

    /// Adds the counts of the last heartbeat to the history, unless that was already done.
    pub(crate) async fn report_traffic(&mut self, connection: &mut Connection) {
        if let Some(figures) = self.unreported.take() {
            self.history.report(self.run, connection, &figures).await;
        }
    }

    /// Removes the relay from the register when it stops, and reports its remaining counts.
    pub(crate) async fn end(mut self, connection: &mut Connection) {
        if self.due_at.is_none() {
            return;
        }
        let id = self.run.id;
        // If this fails, the entry expires on its own.
        let removed = with_session!(connection, "unregistering the relay", |session| session
            .unregister(id));
        if removed.is_ok() {
            if self.run.is_notified() {
                // Otherwise the peers notice within a few seconds.
                let _ = with_session!(connection, "notifying other relays", |session| session
                    .notify_relays());
            }
            self.report_traffic(connection).await;
            self.unreported = Some(self.tallies.take().0).filter(|figures| !figures.is_empty());
            self.report_traffic(connection).await;
        }
    }
}
