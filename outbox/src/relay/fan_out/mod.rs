//! Fan-out: creates a copy of each message for every subscriber of its topic.
//!
//! Any relay that serves one subscriber fans out for all of them, so that no service depends on another service's relay running.

pub(super) mod subscribed;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    Run,
    activity::Task,
    backoff::Backoff,
    claim::watermarks::Watermarks,
    connection::{Connection, with_session},
    health::Operation,
    wake::poll::committed,
};
use crate::{
    Error,
    route::Route,
    store::{HandOut, Uses},
};

/// Waits until a topic has subscribers, and then fans out messages until `done` is cancelled.
pub(super) async fn run<S: Send + Sync + 'static>(run: Arc<Run<S>>, done: CancellationToken) {
    let subscribed = &run.setup.subscribed;
    let mut changes = subscribed.changes();
    while subscribed.published().is_empty() {
        run.activity.idle(Task::HandingOut);
        if done.run_until_cancelled(changes.changed()).await.is_none() {
            return;
        }
        run.activity.busy(Task::HandingOut);
    }
    let mut handing_out = HandingOut::new(&run);
    let _ = done.run_until_cancelled(handing_out.serve(changes)).await;
    handing_out.connection.close().await;
}

/// Whether this relay may fan out messages. If all its handlers are unnamed, its startup checks did not require the privileges
/// for fan-out. If it lacks them, it leaves fan-out to other relays.
pub(super) async fn may_hand_out<S>(run: &Run<S>) -> Result<bool, Error> {
    if run.setup.subscribed.has_names() {
        return Ok(true);
    }
    let uses = Uses {
        subscribes: true,
        ..Uses::default()
    };
    let lacking = run.setup.store.missing_rights(uses).await?;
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
pub(super) async fn drain<S: Send + Sync + 'static>(run: &Run<S>) -> Result<(), Error> {
    if run.setup.subscribed.published().is_empty() || !may_hand_out(run).await? {
        return Ok(());
    }
    let mut handing_out = HandingOut::new(run);
    let drained = handing_out.all_due().await;
    handing_out.connection.close().await;
    drained
}

/// How long a message is skipped after the database has refused to fan it out.
const REFUSED_FOR: Duration = Duration::from_secs(10);

/// Maximum number of messages that are fanned out at a time.
const MOST: u32 = 1_000;

struct HandingOut<'r, S: 'static> {
    run: &'r Run<S>,
    connection: Connection,
    routes: Vec<Route>,
    /// One for each route.
    watermarks: Watermarks,
    /// How many messages to fan out next. It is reduced after a failure, such as a timeout.
    limit: u32,
    /// The messages that the database refused to fan out, with their errors. They are skipped for a while, so that the others can
    /// continue.
    refused: Vec<(Uuid, Error)>,
    refused_at: Instant,
}

impl<'r, S: Send + Sync + 'static> HandingOut<'r, S> {
    fn new(run: &'r Run<S>) -> Self {
        let (setup, config) = (&run.setup, &run.setup.config);
        Self {
            run,
            connection: setup.connection(config.store_timeout),
            routes: Vec::new(),
            watermarks: Watermarks::new(0, config.lease),
            limit: MOST,
            refused: Vec::new(),
            refused_at: Instant::now(),
        }
    }

    async fn serve(&mut self, mut changes: watch::Receiver<Vec<&'static str>>) {
        let run = self.run;
        let mut backoff = Backoff::default();
        let mut may = None;
        loop {
            if may.is_none() {
                may = may_hand_out(run).await.ok();
            }
            if may == Some(false) {
                return run.activity.idle(Task::HandingOut);
            }
            let result = self.all_due().await;
            let wait = match &result {
                Ok(()) => {
                    backoff.reset();
                    run.activity.idle(Task::HandingOut);
                    run.setup.config.poll_interval
                }
                Err(_) => {
                    run.activity.busy(Task::HandingOut);
                    backoff.next()
                }
            };
            let has_failed = result.is_err();
            let refused = self.refused.first().map(|(_, error)| error);
            let error = result.as_ref().err().or(refused);
            let noted = error.map_or(Ok(()), Err);
            run.setup.health_state.note(Operation::HandingOut, noted);
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                _ = changes.changed() => {}
                () = run.wake.published_anew(), if !has_failed => {}
                () = committed(run, &mut self.connection), if !has_failed => {}
            }
            run.activity.busy(Task::HandingOut);
            self.watermarks.request_reset();
        }
    }

    /// Fans out all due messages. A failure in one topic does not block the other topics.
    async fn all_due(&mut self) -> Result<(), Error> {
        let run = self.run;
        run.setup.check_tables().await?;
        self.look_for_topics().await?;
        if self.refused_at.elapsed() > REFUSED_FOR {
            self.refused.clear();
        }
        let mut failed = BTreeMap::new();
        loop {
            if self.watermarks.full_scan_in(run.setup.config.poll_interval) == Duration::ZERO {
                self.watermarks.reset();
            }
            let (routes, marks) = (&*self.routes, self.watermarks.all());
            let began = Instant::now();
            let probe = with_session!(self.connection, "looking for new messages", |session| {
                session.probe_published(routes, marks)
            })?;
            self.watermarks.probed(&probe, began.elapsed(), false);
            let expired: BTreeSet<_> = probe.expired().collect();
            let due = probe.due.iter().map(|(route, _)| *route);
            let found: BTreeSet<_> = due.chain(expired.iter().copied()).collect();
            let mut handed_out = 0;
            for route in found {
                if failed.contains_key(&route) {
                    continue;
                }
                match self.next_of(route, expired.contains(&route)).await {
                    Ok(messages) => handed_out += messages,
                    Err(error) if error.is_timeout() || self.connection.is_usable() => {
                        failed.insert(route, error);
                    }
                    Err(error) => return Err(error),
                }
            }
            if handed_out == 0 {
                return failed.into_values().next().map_or(Ok(()), Err);
            }
            run.activity.busy(Task::HandingOut);
            run.wake.handed_out();
        }
    }

    /// Updates the routes to fan out, which change as topics gain and lose subscribers.
    async fn look_for_topics(&mut self) -> Result<(), Error> {
        let (setup, routes) = (&self.run.setup, self.run.setup.subscribed.published());
        if routes == self.routes {
            return Ok(());
        }
        let topics: Vec<_> = routes.iter().map(|route| route.queue.topic).collect();
        setup.subscribed.join_others(&*setup.store, &topics).await?;
        self.watermarks = Watermarks::new(routes.len(), setup.config.lease);
        self.routes = routes;
        Ok(())
    }

    /// Fans out the next messages of a route, and returns their number. Returns 1 if it made progress in isolating a refused
    /// message instead, so that the caller continues.
    async fn next_of(&mut self, route: usize, expired: bool) -> Result<u64, Error> {
        let mut hand_out = HandOut {
            route: self.routes[route],
            watermark: self.watermarks.of(route),
            limit: self.limit,
            expired,
            except: self.refused.iter().map(|(id, _)| *id).collect(),
            found: Vec::new(),
        };
        let handed_out = with_session!(self.connection, "fanning out messages", |session| {
            session.hand_out(&mut hand_out)
        });
        let error = match handed_out {
            Ok(messages) => {
                self.limit = (self.limit * 2).min(MOST);
                return Ok(messages);
            }
            Err(error) => error,
        };
        let is_of_messages = error.is_timeout() || self.connection.is_usable();
        match *hand_out.found {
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
