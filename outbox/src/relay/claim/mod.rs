//! The claiming task. It finds the routes that have rows to claim, and claims from them in rotation.

mod backlogs;
mod capacity;
mod cooldown;
mod fetch;
mod isolation;
mod one_by_one;
mod paused;
mod prefetch;
mod round_robin;
pub(super) mod watermarks;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use self::{
    backlogs::Backlogs,
    cooldown::Cooldown,
    isolation::Isolation,
    one_by_one::Refused,
    paused::PausedRoutes,
    prefetch::AdaptivePrefetch,
    round_robin::{Found, Round},
    watermarks::Watermarks,
};
use super::{
    Mode, Run,
    activity::Task,
    backoff::{Backoff, random},
    connection::{Connection, with_session},
    deliver::{dispatch::Handling, side_by_side::SideBySide},
    health::Operation,
    wake::{Woken, poll::idle},
};
use crate::{
    Error,
    store::{DbTime, Fault},
};

/// The most rows in one claim. In benchmarks, larger claims were not faster.
pub(super) const CLAIM_BATCH: usize = 1_000;

/// Claims until the relay is stopped. In a drain, returns when nothing is left to claim.
pub(super) async fn run<S: Send + Sync + 'static>(run: &Arc<Run<S>>) -> Result<(), Error> {
    let config = &run.setup.config;
    if run.setup.routes.is_empty() {
        // All of the relay's topics are ordered, and the task in `ordered` claims those.
        run.activity.idle(Task::Claiming);
        if run.mode == Mode::Serve {
            run.stop.cancelled().await;
        }
        return Ok(());
    }
    let mut claimer = Claimer {
        run,
        connection: run.setup.connection(config.store_timeout),
        round: Round::new(run.setup.one_of_many.is_some()),
        watermarks: Watermarks::new(run.setup.routes.len(), config.lease),
        probed_at: Instant::now(),
        max_rows: CLAIM_BATCH,
        prefetch: match config.prefetch {
            Some(_) => Vec::new(),
            None => run
                .setup
                .served
                .iter()
                .map(|served| {
                    let least = served.least_prefetch(config.prefetch());
                    AdaptivePrefetch::new(least, served.limiter.done(), Instant::now())
                })
                .collect(),
        },
        handlings: run
            .setup
            .served
            .iter()
            .map(|_| SideBySide::new(&run.deliveries))
            .collect(),
        cutoff: None,
        isolation: Isolation::new(config.lease),
        backoff: Backoff::default(),
        cooldown: Cooldown::default(),
        backlogs: Backlogs::default(),
        unprobed: false,
        paused: PausedRoutes::default(),
        held_back: Vec::new(),
        refused: Refused::default(),
    };
    let result = claimer.serve().await;
    claimer.connection.close().await;
    result
}

struct Claimer<'a, S: 'static> {
    run: &'a Arc<Run<S>>,
    connection: Connection,
    round: Round,
    /// Where the index scans of probes and claims begin.
    watermarks: Watermarks,
    probed_at: Instant,
    /// The row limit of the next claim. It drops below `CLAIM_BATCH` after a timeout.
    max_rows: usize,
    /// The prefetch of each route. Empty if the builder set a fixed prefetch.
    prefetch: Vec<AdaptivePrefetch>,
    /// For each route, the claimed rows that are queued for its handler.
    handlings: Vec<Arc<SideBySide<Handling<S>>>>,
    /// A drain claims only rows that were due at this time, by the database's clock.
    cutoff: Option<DbTime>,
    isolation: Isolation,
    backoff: Backoff,
    cooldown: Cooldown,
    backlogs: Backlogs,
    /// The round began without a probe. If it claims nothing, a probe must find out when the next row is due.
    unprobed: bool,
    paused: PausedRoutes,
    /// Routes whose rows this relay could not claim because of their handlers' limits.
    held_back: Vec<usize>,
    /// Rows that the database refuses to let the relay claim.
    refused: Refused,
}

impl<S> Run<S> {
    /// Whether the relay can claim without probing first. It can if it has a single route, and that route has no `linger`.
    fn claims_unasked(&self) -> bool {
        self.setup.routes().len() == 1 && self.setup.served[0].linger.is_zero()
    }
}

/// The result of one step.
enum Step {
    /// More rows may be ready to claim immediately.
    Again,
    /// There is nothing to claim. Holds the time until the next row is due.
    Idle(Option<Duration>),
}

impl<S: Send + Sync + 'static> Claimer<'_, S> {
    async fn serve(&mut self) -> Result<(), Error> {
        while !self.run.stop.is_cancelled() {
            if self.round.is_over()
                && let Some(until) = self.cooldown.take()
            {
                let over = tokio::time::sleep_until(until.into());
                let _ = self.run.stop.run_until_cancelled(over).await;
            }
            if !self.run.setup.has_turn() {
                self.run
                    .stop
                    .run_until_cancelled(self.run.setup.next_turn())
                    .await;
                continue;
            }
            let step = if self.has_room() {
                self.step().await
            } else {
                self.wait_for_room().await
            };
            match step {
                Ok(Step::Again) => {}
                Ok(Step::Idle(next)) => {
                    self.note(Operation::Claiming, Ok(()));
                    self.backoff.reset();
                    match self.run.mode {
                        _ if !self.held_back.is_empty() => self.idle(next).await,
                        Mode::Drain if self.run.in_flight.is_empty() && !self.isolation.waits() => {
                            return self.refused.take_error().map_or(Ok(()), Err);
                        }
                        Mode::Drain => {
                            let left = self.run.in_flight.left(|| !self.run.in_flight.is_empty());
                            let _ = self.run.stop.run_until_cancelled(left).await;
                        }
                        Mode::Serve => self.idle(next).await,
                    }
                }
                Err(error) if self.run.mode == Mode::Drain => return Err(error),
                Err(error) => self.pause_after(&error).await,
            }
        }
        Ok(())
    }

    /// Handles a database failure: abandons the round and backs off.
    async fn pause_after(&mut self, error: &Error) {
        self.run.activity.busy(Task::Claiming);
        self.note(Operation::Claiming, Err(error));
        self.round.clear();
        self.watermarks.reset();
        if error.is_timeout() {
            // The claim may have been too large. If it committed despite the timeout, its rows are reclaimed when their leases expire.
            self.max_rows = (self.max_rows / 2).max(1);
        }
        let pause = tokio::time::sleep(self.backoff.next());
        let _ = self.run.stop.run_until_cancelled(pause).await;
    }

    fn note(&self, operation: Operation, result: Result<(), &Error>) {
        self.run.setup.health_state.note(operation, result);
    }

    fn claiming_topic(&self, route: usize) -> Operation {
        Operation::ClaimingTopic(self.run.setup.served[route].name)
    }

    /// Runs one probe or one claim. A claim is never cancelled after it has been sent.
    async fn step(&mut self) -> Result<Step, Error> {
        let _claiming = self.run.setup.claiming().await;
        if !self.run.setup.has_turn() {
            return Ok(Step::Again);
        }
        let connected = self.connection.connect();
        match self.run.stop.run_until_cancelled(connected).await {
            Some(connected) => connected?,
            None => return Ok(Step::Again),
        }
        self.run.setup.check_tables().await?;
        if self.run.mode == Mode::Drain && self.cutoff.is_none() {
            let now = with_session!(self.connection, "reading the database's clock", |session| {
                session.now()
            });
            self.cutoff = Some(now?);
        }
        let empty = self.run.in_flight.is_empty();
        if empty
            && (self.isolation.ended()
                || (self.isolation.waits() && !self.round.first_is_expired()))
        {
            // A probe from before an isolated run is out of date. And as soon as nothing is in flight, a message that is waiting for
            // an isolated run goes first.
            self.round.clear();
        }
        let Some(found) = self.round.next() else {
            self.unprobed = false;
            return self.probe().await;
        };
        let allowance = self.allowance(found.route());
        if allowance == 0 {
            let is_unavailable = self.run.setup.served[found.route()]
                .availability
                .is_unavailable();
            if self.run.mode == Mode::Serve || !is_unavailable {
                // A drain does not wait for an unavailable handler.
                self.held_back.push(found.route());
            }
            return Ok(self.turn_ends());
        }
        let claimed = match found {
            found if self.refused.has(found) => self.claim_one_by_one(found, allowance).await,
            Found::Due(route) => self.claim(route, allowance).await,
            Found::Expired(route) => self.reclaim(route, allowance).await,
        };
        match claimed {
            Ok(claimed) => {
                self.note(Operation::Claiming, Ok(()));
                if !self.run.setup.health_state.is_well() && !self.leaves_behind(found.route()) {
                    self.note(self.claiming_topic(found.route()), Ok(()));
                }
                self.backoff.reset();
                self.max_rows = (self.max_rows * 2).min(CLAIM_BATCH);
                match found {
                    Found::Due(route) if self.backlogs.gave_way(route, claimed) => {
                        self.watermarks.leave_to_others(route, random());
                        self.round.give_way(found);
                    }
                    _ => self.round.served(found, claimed),
                }
                Ok(self.turn_ends())
            }
            Err(error) => self.claim_refused(found, error).await,
        }
    }

    /// Handles a failed claim. The other routes continue, unless the failure affects the whole database.
    async fn claim_refused(&mut self, found: Found, error: Error) -> Result<Step, Error> {
        let fault = self.connection.fault(&error);
        let is_refused = matches!(fault, Fault::Refused | Fault::Storage);
        if is_refused && self.refused.begin(found) {
            // Postgres reports an error before it releases the row locks, so the next session would skip those rows. The reply to a
            // ping arrives only after the locks are released.
            let _ = with_session!(self.connection, "ending a refused claim", |session| session
                .ping());
            // The cause may be one of the rows or the session, so search for the row immediately on a new session.
            self.connection.close_shared().await;
            self.watermarks.reset();
            self.round.at_once(found);
        } else if (is_refused || fault == Fault::Locked) && self.run.mode == Mode::Serve {
            self.round.back_off(found);
            self.watermarks.reset();
            self.note(self.claiming_topic(found.route()), Err(&error));
        } else {
            return Err(error);
        }
        Ok(self.turn_ends())
    }

    /// Returns the next step after a route has had its turn in the round.
    fn turn_ends(&mut self) -> Step {
        // Once the expired routes have had their turns, keep waiting for an isolated run only if a message still needs one.
        if !self.round.has_expired() {
            self.isolation.round_ends();
        }
        // A probe may find rows that no claim can get, because another transaction has locked them. That must not become a busy loop.
        if self.round.is_empty_round() && !std::mem::take(&mut self.unprobed) {
            Step::Idle(self.round.back_off_ends())
        } else {
            Step::Again
        }
    }

    /// Waits until the next row is due, the next poll is due, or a notification arrives.
    async fn idle(&mut self, next: Option<Duration>) {
        let run = self.run;
        let poll_interval = self.full_scan_in().min(run.setup.config.poll_interval);
        let mut wait = next.map_or(poll_interval, |next| next.min(poll_interval));
        if run.setup.listeners.is_some() {
            wait = self.cooldown.idle_wait(wait, Instant::now());
        }
        let until = Instant::now() + wait;
        match self.held_back.is_empty() {
            true => run.activity.idle(Task::Claiming),
            false => run.activity.busy(Task::Claiming),
        }
        let woken = idle(run, &mut self.connection, &self.held_back, until).await;
        run.activity.busy(Task::Claiming);
        let Some(woken) = woken else {
            return;
        };
        self.watermarks.request_reset();
        if woken == Woken::Published {
            self.notified();
        }
    }

    /// Handles a notification. Every relay receives it, but only one gets the row. A relay that lost the previous race probes first,
    /// which avoids empty claims. The winner claims immediately if it has a single route.
    fn notified(&mut self) {
        let lost_race = self.cooldown.lost_race(self.run.counters.read().claimed);
        if !lost_race
            && self.run.claims_unasked()
            && self.paused.is_empty()
            && !self.isolation.holds()
        {
            self.unprobed = self.round.begin_with(0);
        }
    }
}
