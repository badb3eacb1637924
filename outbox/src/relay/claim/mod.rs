//! The claiming task. It finds the routes that have rows to claim, and claims from them in rotation.
//!
//! A probe finds the routes, and a *round* then claims once from each. `fetch` has these statements, and `start` passes the rows to
//! their handlers. The other files cover special cases:
//!
//! * `unprobed` skips the probe if a notification has named the route, or if the route has a backlog.
//! * `together` claims from several quiet routes in one statement, and `parallel` from a large backlog on two connections.
//! * `paused` and `held_back` track the routes that are paused, or whose handlers are at their limits.
//! * `newest` claims the newest message for a trial during an outage.
//! * `locked` waits for a row that other transactions keep locked.
//! * `one_by_one` finds the row that makes a claim fail.

mod fetch;
mod held_back;
mod locked;
mod newest;
mod one_by_one;
mod parallel;
mod paused;
mod start;
mod together;
mod unprobed;

use std::{collections::HashSet, ops::ControlFlow, sync::Arc, time::Duration};

use tokio::{sync::mpsc, time::Instant};

use self::{
    held_back::freed, one_by_one::Refused, paused::PausedRoutes, start::Starter, unprobed::Unprobed,
};
use super::{
    Mode,
    connection::Connection,
    deliver::Deliveries,
    scheduler::{
        backlogs::Backlogs,
        backoff::random,
        claim_size::{CLAIM_BATCH, HandlerLoad, RouteClaim},
        cooldown::{Cooldown, claim_cooldown},
        isolation::{Claimant, Request},
        locked_rows::LockedRows,
        round_robin::{Found, Round},
        speed::TARGET_BUFFER,
        watermarks::Watermarks,
    },
    state::{activity::Task, admission::Admission, context::RunContext, wake::Wake},
    status::health::Operation,
    task::{
        polling::{self, Idled, Poller, Step, before_claims},
        watch::Watch,
    },
};
use crate::{
    Error,
    store::{Awaited, DbTime, Fault},
};

/// A full relay sends no probe. After this time, it assumes that the batches or prefetched rows of one handler hang.
const LONGEST_FULL: Duration = Duration::from_secs(1);

/// How many routes can queue to wait for their locked rows.
const LOCKED_ROUTES: usize = 16;

/// Claims until the relay is stopped. In a drain, returns when nothing is left to claim.
pub(super) async fn run(
    run: &RunContext,
    admission: &Admission,
    wake: &Wake,
    deliveries: &Arc<Deliveries>,
) -> Result<(), Error> {
    let config = &run.setup.config;
    if run.setup.routes.is_empty() {
        // All of the relay's topics are ordered, and the task in `ordered` claims those.
        run.activity.idle(Task::Claiming);
        if run.mode == Mode::Serve {
            run.stop.cancelled().await;
        }
        return Ok(());
    }
    let starter = Starter::new(wake, admission, deliveries);
    let (to_wait_for, locked_routes) = mpsc::channel(LOCKED_ROUTES);
    let mut claimer = Claimer {
        run,
        admission,
        wake,
        starter: &starter,
        connection: run.connection(config.store_timeout).reporting_moves(),
        watch: Watch::new(&run.setup, wake),
        has_large_backlog: false,
        is_stuck: false,
        oldest_goes_next: HashSet::new(),
        apart_until: Instant::now(),
        round: Round::new(run.setup.one_of_many.is_some()),
        watermarks: Watermarks::new(run.setup.routes.len(), config.lease),
        probed_at: Instant::now(),
        has_seen_all: false,
        max_rows: CLAIM_BATCH,
        cutoff: None,
        cooldown: run.setup.cooldown(claim_cooldown(run.setup.routes().len())),
        backlogs: Backlogs::default(),
        unprobed: Unprobed::default(),
        paused: PausedRoutes::default(),
        held_back: Vec::new(),
        refused: Refused::default(),
        locked_rows: LockedRows::default(),
        to_wait_for,
    };
    let claims = async move {
        let result = polling::poll(run, &mut claimer, &run.stop).await;
        claimer.connection.close().await;
        drop(claimer);
        result
    };
    let waits = Box::pin(locked::claim_each(run, admission, &starter, locked_routes));
    tokio::join!(biased; claims, waits).0
}

struct Claimer<'a> {
    run: &'a RunContext,
    admission: &'a Admission,
    wake: &'a Wake,
    starter: &'a Starter<'a>,
    connection: Connection,
    watch: Watch<'a>,
    /// The previous claim was large, and left rows behind.
    has_large_backlog: bool,
    /// The relay has been full for [`LONGEST_FULL`]. Until it has room again, it claims for the handlers that have few rows in flight.
    is_stuck: bool,
    /// The routes whose last trial was meant for their newest message.
    oldest_goes_next: HashSet<usize>,
    /// After a claim from several routes has failed, each route gets its own claims until this time.
    apart_until: Instant,
    round: Round,
    /// Where the index scans of probes and claims begin.
    watermarks: Watermarks,
    probed_at: Instant,
    /// The last probe was a full scan, and began with no row in flight.
    has_seen_all: bool,
    /// The row limit of the next claim. It drops below `CLAIM_BATCH` after a timeout.
    max_rows: usize,
    /// A drain claims only rows that were due at this time, by the database's clock.
    cutoff: Option<DbTime>,
    cooldown: Cooldown,
    backlogs: Backlogs,
    unprobed: Unprobed,
    paused: PausedRoutes,
    /// Routes whose rows this relay could not claim because of their handlers' limits.
    held_back: Vec<usize>,
    /// Rows that the database refuses to let the relay claim.
    refused: Refused,
    locked_rows: LockedRows<(usize, Awaited)>,
    to_wait_for: mpsc::Sender<(usize, Awaited)>,
}

impl Poller for Claimer<'_> {
    const TASK: Task = Task::Claiming;
    const OPERATION: Operation = Operation::Claiming;

    async fn step(&mut self) -> Result<Step, Error> {
        let run = self.run;
        if self.round.is_over() {
            self.cool_down().await;
        } else if self.has_single_route()
            && run.setup.config.prefetch.is_none()
            && run.setup.served[0].limiter.waiting() > 0
        {
            // The previous claim's rows are about to start. Holding the route back meanwhile would cost two probes.
            let started = tokio::time::timeout(
                TARGET_BUFFER.min(run.setup.config.poll_interval),
                freed(self.admission, &[0]),
            );
            run.stop.run_until_cancelled(started).await;
        }
        if !run.setup.has_turn() {
            run.stop.run_until_cancelled(run.setup.next_turn()).await;
            Ok(Step::Again)
        } else if let has_room = self.has_room()
            && (has_room || self.is_stuck)
        {
            self.is_stuck = !has_room;
            self.probe_or_claim().await
        } else {
            let may_get_stuck = run.mode == Mode::Serve && run.setup.handlers() > 1;
            self.is_stuck = tokio::select! {
                biased;
                () = run.stop.cancelled() => false,
                () = self.admission.in_flight.left(|| !self.has_room()) => false,
                () = tokio::time::sleep(LONGEST_FULL), if may_get_stuck => true,
            };
            Ok(Step::Again)
        }
    }

    async fn idle(&mut self, next: Option<Duration>) -> Idled {
        let run = self.run;
        if run.mode == Mode::Serve || self.is_held_back() {
            self.wait_for_rows(next).await;
        } else if self.admission.in_flight.is_empty() {
            if self.has_seen_all || !run.has_released() {
                return ControlFlow::Break(self.refused.take_error().map_or(Ok(()), Err));
            }
            self.watermarks.reset();
        } else {
            let left = self
                .admission
                .in_flight
                .left(|| !self.admission.in_flight.is_empty());
            let _ = run.stop.run_until_cancelled(left).await;
        }
        ControlFlow::Continue(())
    }

    fn recover(&mut self, error: &Error) {
        self.has_large_backlog = false;
        self.round.clear();
        self.admission.permits.round_ended(Claimant::Unordered);
        self.unprobed.require_probe();
        self.watermarks.reset();
        if error.is_timeout() {
            // The claim may have been too large. If it committed despite the timeout, its rows are reclaimed when their leases expire.
            self.max_rows = (self.max_rows / 2).max(1);
        }
    }
}

impl Claimer<'_> {
    fn note(&self, operation: Operation, result: Result<(), &Error>) {
        self.run.setup.health_state.note(operation, result);
    }

    /// Whether the relay can claim without probing first. It can if it has a single route, and that route has no `linger`.
    fn has_single_route(&self) -> bool {
        self.run.setup.routes().len() == 1 && self.run.setup.served[0].linger.is_zero()
    }

    fn claiming_topic(&self, route: usize) -> Operation {
        Operation::ClaimingTopic(self.run.setup.served[route].name)
    }

    /// Whether rows are waiting for a handler's limits or for an isolated run.
    fn is_held_back(&self) -> bool {
        !self.held_back.is_empty() || self.admission.permits.is_waiting(Claimant::Unordered)
    }

    fn has_room(&self) -> bool {
        let in_flight = &self.admission.in_flight;
        let is_idle = self.admission.slots.are_idle();
        in_flight
            .capacity()
            .has_room(in_flight.unordered(), is_idle)
    }

    /// Gathers the inputs of [`claim_size`](crate::relay::scheduler::claim_size::claim_size) for a claim in one statement of its own.
    /// Due routes divide the free capacity among themselves, but a reclaim may use all of it.
    fn inputs(&self, found: Found, handler: HandlerLoad, due_routes: usize) -> RouteClaim {
        let capacity = self.admission.in_flight.capacity();
        let served = &self.run.setup.served[found.route()];
        let prefetch = match found {
            Found::Due(_) if self.run.setup.config.prefetch.is_none() => {
                let rows = handler.speed.prefetch(served.least_prefetch(capacity.size));
                served.limiter.prefetch_for(rows)
            }
            _ => capacity.size,
        };
        RouteClaim {
            handler,
            capacity,
            prefetch,
            in_flight: served.limiter.held(),
            due_routes: match found {
                Found::Due(_) => due_routes,
                Found::Expired(_) => 1,
            },
            routes_in_statement: 1,
            statements: 1,
            max_rows: self.max_rows,
            // Known once `request` has reserved the bytes.
            rows_in_budget: usize::MAX,
        }
    }

    /// Runs one probe or one claim.
    async fn probe_or_claim(&mut self) -> Result<Step, Error> {
        let _claiming = self.run.setup.claiming().await;
        if !self.run.setup.has_turn() {
            return Ok(Step::Again);
        }
        let connected = self.connection.connect();
        match self.run.stop.run_until_cancelled(connected).await {
            Some(connected) => connected?,
            None => return Ok(Step::Again),
        }
        let connection = &mut self.connection;
        let cutoff = &mut self.cutoff;
        before_claims(self.run, connection, cutoff).await?;
        if self.claim_together().await? {
            return Ok(self.next_step().worked());
        }
        let Some(found) = self.round.next() else {
            return self.probe().await;
        };
        let handler = self.admission.load_of(found.route());
        if handler.wanted() == 0 {
            let served = &self.run.setup.served[found.route()];
            let is_unavailable = served.availability.is_unavailable()
                || self
                    .admission
                    .peers
                    .step_back(found.route())
                    .waits(Instant::now())
                    .is_some();
            if self.run.mode == Mode::Serve || !is_unavailable || self.run.awaits_trial(served) {
                self.held_back.push(found.route());
            }
            if !is_unavailable {
                self.admission.slots.wait_for_slot(&served.limiter);
                self.cooldown.left_behind();
            }
            return Ok(self.next_step());
        }
        let request = match found {
            Found::Due(_) => Request::Due,
            Found::Expired(_) => Request::Expired,
        };
        let Some(permit) = self.admission.permits.ask(Claimant::Unordered, request) else {
            self.unprobed.require_probe();
            return Ok(self.next_step());
        };
        let inputs = self.inputs(found, handler, self.round.left() + 1);
        let alone = permit.is_exclusive;
        let claimed = match found {
            found if self.refused.has(found) => {
                self.unprobed.require_probe();
                self.claim_one_by_one(found, &inputs, alone).await
            }
            Found::Due(route) if self.is_newest_next(route) => {
                self.claim_newest(route, &inputs).await
            }
            Found::Due(route) => self.claim_due(route, &inputs).await,
            Found::Expired(route) => self.reclaim(route, &inputs, alone).await,
        };
        drop(permit);
        match claimed {
            Ok(claimed) => {
                if !self.run.setup.health_state.is_well() && !self.leaves_behind(found.route()) {
                    self.note(self.claiming_topic(found.route()), Ok(()));
                }
                self.max_rows = (self.max_rows * 2).min(CLAIM_BATCH);
                match found {
                    Found::Due(route) if self.backlogs.gave_way(route, claimed) => {
                        self.watermarks.leave_to_others(route, random());
                        self.round.give_way(found);
                    }
                    _ => self.round.served(found, claimed),
                }
                Ok(self.next_step().worked())
            }
            Err(error) => self.claim_refused(found, error).await,
        }
    }

    /// Handles a failed claim. The other routes continue, unless the failure affects the whole database.
    async fn claim_refused(&mut self, found: Found, error: Error) -> Result<Step, Error> {
        let fault = self.connection.fault(&error);
        self.unprobed.require_probe();
        let is_refused = matches!(fault, Fault::Refused | Fault::Storage);
        if is_refused && self.refused.begin(found) {
            // The cause may be one of the rows or the session, so search for the row immediately on a new session.
            self.connection.replace().await;
            self.watermarks.reset();
            self.round.at_once(found);
        } else if (is_refused || fault == Fault::Locked) && self.run.mode == Mode::Serve {
            self.round.back_off(found);
            self.watermarks.reset();
            self.note(self.claiming_topic(found.route()), Err(&error));
        } else {
            return Err(error);
        }
        Ok(self.next_step())
    }

    /// Returns the next step after the round has dealt with one route.
    fn next_step(&mut self) -> Step {
        if self.round.is_over() {
            self.admission.permits.round_ended(Claimant::Unordered);
        }
        if self.unprobed.is_current && self.round.is_over() {
            self.unprobed.is_current = false;
            self.rest_or_probe()
        } else if self.round.is_empty_round() {
            // A probe may find rows that no claim can get, because another transaction has locked them. That must not become a busy
            // loop.
            Step::Idle(self.round.back_off_ends())
        } else if self.round.is_over() {
            self.rest_or_probe()
        } else {
            Step::Again
        }
    }

    /// Waits until the next row is due, the next poll is due, a notification arrives, or a handler's limits allow another row.
    async fn wait_for_rows(&mut self, next: Option<Duration>) {
        let run = self.run;
        let poll_interval = self.full_scan_in().min(run.setup.config.poll_interval);
        let wait = next.map_or(poll_interval, |next| next.min(poll_interval));
        let until = Instant::now() + self.cooldown.idle_wait(wait, Instant::now());
        if self.is_held_back() {
            run.activity.busy(Task::Claiming)
        } else {
            run.activity.idle(Task::Claiming)
        }
        let held_back = &self.held_back;
        let woken = tokio::select! {
            biased;
            () = run.stop.cancelled() => None,
            () = freed(self.admission, held_back), if !held_back.is_empty() => None,
            () = self.admission.permits.available(Claimant::Unordered) => None,
            () = self.wake.retry() => None,
            woken = self.watch.committed_or_woken(&mut self.connection, until) => woken,
        };
        run.activity.busy(Task::Claiming);
        if let Some(reasons) = woken {
            self.woken(reasons);
        }
    }
}
