//! Fan-out: creates a copy of each message for every subscriber of its topic.
//!
//! Any relay that serves one subscriber fans out for all of them, so that no service depends on another service's relay running.
//!
//! Each named subscriber gets a new row, whose id is derived from the message's id and the name. A repeated fan-out therefore creates no
//! second copy. The published row itself goes to the unnamed handler, or is deleted, unless it has to keep a dedup key.

mod locked;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::atomic::Ordering,
    time::Duration,
};

use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    Mode,
    connection::{Connection, until_stopped, with_session, within},
    scheduler::{locked_rows::LockedRows, watermarks::Watermarks},
    setup::Setup,
    state::{activity::Task, context::RunContext, peers::Peers, wake::Wake},
    status::health::Operation,
    task::{
        polling::{self, Idled, Poller, Step},
        watch::Watch,
    },
};
use crate::{
    Error,
    row::route::{Queue, Route},
    store::{FanOut, Uses},
};

/// Waits until a topic has subscribers, and then fans out messages until `done` is cancelled.
pub(super) async fn run(run: &RunContext, peers: &Peers, wake: &Wake, done: &CancellationToken) {
    let subscribed = &run.setup.subscribed;
    let mut changes = subscribed.changes();
    while subscribed.published().is_empty() {
        run.activity.idle(Task::FanningOut);
        if done.run_until_cancelled(changes.changed()).await.is_none() {
            return;
        }
        run.activity.busy(Task::FanningOut);
    }
    let mut task = FanningOut::new(run, peers, wake, changes);
    let (to_wait_for, locked_routes) = mpsc::channel(LOCKED_ROUTES);
    task.to_wait_for = run.setup.store.has_row_locks().then_some(to_wait_for);
    let fan_outs = async move {
        let polled = polling::poll(run, &mut task, done);
        let _ = until_stopped(done, polled).await;
        task.connection.close().await;
        drop(task);
    };
    let waits = Box::pin(locked::fan_out_each(run, wake, locked_routes, done));
    tokio::join!(biased; fan_outs, waits);
}

/// How many routes can queue to wait for their locked rows.
const LOCKED_ROUTES: usize = 16;

/// How long all ordered topics may wait for a connection of the application's pool.
const POOL_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether this relay may fan out messages. If all its handlers are unnamed, its startup checks did not require the privileges
/// for fan-out. If it lacks them, it leaves fan-out to other relays.
pub(super) async fn may_fan_out(setup: &Setup) -> Result<bool, Error> {
    if setup.subscribed.has_names() {
        return Ok(true);
    }
    let uses = Uses {
        subscribes: true,
        ..Uses::default()
    };
    let lacking =
        match tokio::time::timeout(POOL_TIMEOUT, setup.store.missing_privileges(uses)).await {
            Ok(Ok(lacking)) => lacking,
            // Handlers may have exhausted the application's pool.
            _ => {
                let store = setup
                    .database
                    .with_separate_pool()
                    .reach(setup.outbox.prepared())?;
                within(
                    setup.config.store_timeout,
                    "checking privileges",
                    store.missing_privileges(uses),
                )
                .await?
            }
        };
    if let Some(lacking) = &lacking {
        tracing::warn!(
            "only other relays can fan out messages to subscribers, because this relay's role \"{}\" lacks {}; \
             have the owner of the tables run: {}",
            lacking.role,
            lacking.missing.join(", "),
            lacking.grants
        );
    }
    Ok(lacking.is_none())
}

/// Fans out all messages that are currently due.
pub(super) async fn drain(run: &RunContext, peers: &Peers, wake: &Wake) {
    if run.setup.subscribed.published().is_empty() {
        return;
    }
    let mut task = FanningOut::new(run, peers, wake, run.setup.subscribed.changes());
    if let Err(error) = polling::poll(run, &mut task, &run.stop).await {
        run.fail_at_the_end(error);
    }
    task.connection.close().await;
}

/// How long a message is skipped after the database has refused to fan it out.
const REFUSED_FOR: Duration = Duration::from_secs(10);

/// How long announced messages are fanned out without a probe.
const UNPROBED_FOR: Duration = Duration::from_secs(1);

/// Maximum number of messages that are fanned out at a time.
const MOST: u32 = 1_000;

struct FanningOut<'r> {
    run: &'r RunContext,
    peers: &'r Peers,
    wake: &'r Wake,
    connection: Connection,
    watch: Watch<'r>,
    /// Signals that a topic has gained or lost subscribers.
    changes: watch::Receiver<Vec<&'static str>>,
    /// The result of [`may_fan_out`], once it is known.
    is_allowed: Option<bool>,
    routes: Vec<Route>,
    /// One for each route.
    watermarks: Watermarks,
    /// How many messages to fan out next. It is reduced after a failure, such as a timeout.
    limit: u32,
    /// The messages that the database refused to fan out, with their errors. They are skipped for a while, so that the others can
    /// continue.
    refused: Vec<(Uuid, Error)>,
    refused_at: Instant,
    probed_at: Instant,
    /// The routes that the next step fans out without a probe, because publishers have announced their rows.
    announced: BTreeSet<usize>,
    /// When to probe after such steps, which miss rows behind the watermarks.
    probe_at: Option<Instant>,
    locked_rows: LockedRows<Route>,
    to_wait_for: Option<mpsc::Sender<Route>>,
}

impl Poller for FanningOut<'_> {
    const TASK: Task = Task::FanningOut;
    const OPERATION: Operation = Operation::FanningOut;

    async fn step(&mut self) -> Result<Step, Error> {
        if self.is_allowed.is_none() {
            self.is_allowed = Some(may_fan_out(&self.run.setup).await?);
        }
        if self.is_allowed == Some(false) {
            self.peers.cannot_fan_out.store(true, Ordering::Relaxed);
        } else if !self.all_announced().await? {
            self.all_due().await?;
            self.probed_at = Instant::now();
            self.probe_at = None;
        }
        Ok(Step::Idle(None))
    }

    async fn idle(&mut self, _: Option<Duration>) -> Idled {
        let run = self.run;
        run.activity.idle(Task::FanningOut);
        if run.mode == Mode::Drain || self.is_allowed == Some(false) {
            return ControlFlow::Break(Ok(()));
        }
        let probe_at = self.probe_at;
        loop {
            let reasons = tokio::select! {
                biased;
                () = self.wake.fan_out_poll(self.probed_at, run.setup.config.poll_interval) => break,
                () = tokio::time::sleep_until(probe_at.unwrap_or(self.probed_at)), if probe_at.is_some() => break,
                _ = self.changes.changed() => break,
                reasons = self.wake.fan_out.next() => reasons,
                () = self.watch.committed(&mut self.connection) => break,
            };
            if reasons.look {
                break;
            }
            self.announced
                .extend(reasons.announced.into_iter().filter_map(|copies| {
                    let copies = run.setup.routes[copies];
                    let published = copies.in_queue(Queue::published(copies.queue.topic));
                    self.routes.iter().position(|route| *route == published)
                }));
            if !self.announced.is_empty() {
                break;
            }
        }
        run.activity.busy(Task::FanningOut);
        ControlFlow::Continue(())
    }

    fn recover(&mut self, _: &Error) {
        self.watermarks.request_reset();
    }

    fn lasting_error(&self) -> Option<&Error> {
        self.refused.first().map(|(_, error)| error)
    }
}

impl<'r> FanningOut<'r> {
    fn new(
        run: &'r RunContext,
        peers: &'r Peers,
        wake: &'r Wake,
        changes: watch::Receiver<Vec<&'static str>>,
    ) -> Self {
        let config = &run.setup.config;
        Self {
            run,
            peers,
            wake,
            connection: run.connection(config.store_timeout).reporting_moves(),
            watch: Watch::new(&run.setup, wake),
            changes,
            is_allowed: None,
            routes: Vec::new(),
            watermarks: Watermarks::new(0, config.lease),
            limit: MOST,
            refused: Vec::new(),
            refused_at: Instant::now(),
            probed_at: Instant::now(),
            announced: BTreeSet::new(),
            probe_at: None,
            locked_rows: LockedRows::default(),
            to_wait_for: None,
        }
    }

    /// Fans out the announced messages, and has the copies claimed. On Postgres, a notification announces them.
    /// Returns false if a probe has to follow.
    async fn all_announced(&mut self) -> Result<bool, Error> {
        let setup = &self.run.setup;
        let announced = std::mem::take(&mut self.announced);
        if announced.is_empty()
            || !self.refused.is_empty()
            || self.limit < MOST
            || !setup.outbox.settings().wake
        {
            return Ok(false);
        }
        self.run.check_tables(&mut self.connection).await?;
        self.probe_at.get_or_insert(Instant::now() + UNPROBED_FOR);
        for route in announced {
            let messages = self.next_of(route, false).await?;
            if messages > 0 && !self.run.is_notified() {
                self.wake.claims.look();
            }
            if messages == 0 || messages >= u64::from(self.limit) || !self.refused.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Fans out all due messages. A failure in one topic does not block the other topics.
    async fn all_due(&mut self) -> Result<(), Error> {
        let run = self.run;
        run.check_tables(&mut self.connection).await?;
        self.update_routes().await?;
        self.watermarks.request_reset();

        if self.refused_at.elapsed() > REFUSED_FOR {
            self.refused.clear();
        }
        let mut failed = BTreeMap::new();
        loop {
            if self.watermarks.full_scan_in(run.setup.config.poll_interval) == Duration::ZERO {
                self.watermarks.reset();
            }
            let routes = &*self.routes;
            let marks = self.watermarks.all();
            let began = Instant::now();
            let probe = with_session!(self.connection, "looking for new messages", |session| {
                session.probe_published(routes, marks)
            })?;
            if self.watermarks.are_reset() {
                self.look_for_locked(&probe);
            }
            self.watermarks.probed(&probe, began.elapsed(), false);
            let expired: BTreeSet<_> = probe.expired().collect();
            let due = probe.due.iter().map(|(route, _)| *route);
            let found: BTreeSet<_> = due.chain(expired.iter().copied()).collect();
            let mut fanned_out = 0;
            let may_be_complete = self.limit == MOST && expired.is_empty();
            for route in found {
                if failed.contains_key(&route) {
                    continue;
                }
                match self.next_of(route, expired.contains(&route)).await {
                    Ok(messages) => fanned_out += messages,
                    Err(error) if error.is_timeout() || self.connection.is_usable() => {
                        failed.insert(route, error);
                    }
                    Err(error) => return Err(error),
                }
            }
            if fanned_out == 0 {
                return failed.into_values().next().map_or(Ok(()), Err);
            }
            if !expired.is_empty() {
                // The rows that were freed keep their due times, which are behind the watermarks.
                self.watermarks.reset();
            }
            run.activity.busy(Task::FanningOut);
            self.wake.fanned_out();
            self.wake.claims.look();
            let is_complete = may_be_complete
                && self.limit == MOST
                && fanned_out < u64::from(MOST)
                && failed.is_empty()
                && self.refused.is_empty();
            if is_complete && run.is_notified() {
                return Ok(());
            }
        }
    }

    /// Updates the routes to fan out, which change as topics gain and lose subscribers.
    async fn update_routes(&mut self) -> Result<(), Error> {
        let setup = &self.run.setup;
        let routes = self.run.setup.subscribed.published();
        if routes == self.routes {
            return Ok(());
        }
        let topics: Vec<_> = routes.iter().map(|route| route.queue.topic).collect();
        setup
            .subscribed
            .join_others(&mut self.connection, &topics)
            .await?;
        self.watermarks = Watermarks::new(routes.len(), setup.config.lease);
        self.routes = routes;
        Ok(())
    }

    /// Fans out the next messages of a route, and returns their number. Returns 1 if it made progress in isolating a refused
    /// message instead, so that the caller continues.
    async fn next_of(&mut self, route: usize, expired: bool) -> Result<u64, Error> {
        let fan_out = tokio::sync::Mutex::new(FanOut {
            route: self.routes[route],
            watermark: self.watermarks.of(route),
            limit: self.limit,
            expired,
            waits: false,
            own: self.run.own_subscribers(self.routes[route].queue.topic),
            except: self.refused.iter().map(|(id, _)| *id).collect(),
            found: Vec::new(),
        });
        let fanned_out = with_session!(self.connection, "fanning out messages", |session| async {
            session.fan_out(&mut *fan_out.lock().await).await
        });
        let fan_out = fan_out.into_inner();
        self.run.registration.fanned_out(&fan_out.own);
        let error = match fanned_out {
            Ok(messages) => {
                if messages < u64::from(fan_out.limit) {
                    self.locked_rows.emptied(fan_out.route);
                }
                self.limit = (self.limit * 2).min(MOST);
                return Ok(messages);
            }
            Err(error) => error,
        };
        let is_of_messages = error.is_timeout() || self.connection.is_usable();
        match *fan_out.found {
            [id] if is_of_messages => {
                tracing::warn!(%id, "fanning out the message to subscribers failed, retrying later: {error}");
                self.refused.push((id, error));
                self.refused_at = Instant::now();
                Ok(1)
            }
            [_, _, ..] if self.connection.is_usable() => {
                // One of these messages may be the cause, so try them one at a time.
                self.limit = 1;
                Ok(1)
            }
            _ => {
                self.limit = (self.limit / 10).max(1);
                Err(error)
            }
        }
    }
}
