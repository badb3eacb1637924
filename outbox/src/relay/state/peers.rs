//! What a relay knows about the other relays, and what it reports to them. Both go through the register.
//!
//! Shifts, the quotas of lanes and stepping back all depend on this view. It can be several seconds old, and no guarantee relies on it.
//!
//! Each heartbeat reports, for each route, whether the relay takes part and how its deliveries have ended. Each relay decides by itself
//! from these reports.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::Notify, time::Instant};

use super::{context::RunContext, wake::Wake};
use crate::{
    Error,
    relay::{
        connection::{Connection, with_session},
        scheduler::{
            shifts::{Place, Shifts},
            step_back::{Peer, StepBack},
        },
    },
    row::route::Queue,
    store::{ALIVE, LiveRelay, Participation, RouteReport},
};

pub(crate) struct Peers {
    run: Arc<RunContext>,
    wake: Arc<Wake>,
    pub(crate) workloads: Vec<Workload>,
    /// The index of the workload of each entry in `Setup::served`.
    of_routes: Vec<usize>,
    view: Mutex<Option<View>>,
    shifts: Mutex<Shifts>,
    pub(crate) is_listening: AtomicBool,
    /// Such a relay takes no shifts, because it could not answer for new messages of subscribers.
    pub(crate) cannot_fan_out: AtomicBool,
    /// The reports that the register has.
    pub(crate) reported: Mutex<Vec<RouteReport>>,
    pub(crate) is_outdated: AtomicBool,
    pub(crate) review: Notify,
    /// Asks for a heartbeat ahead of its time.
    pub(crate) report_due: Notify,
}

/// The routes from which a relay steps back together: all versions of an ordered queue, or the tenants' shares of one unordered version.
pub(crate) struct Workload {
    pub(crate) routes: Vec<usize>,
    pub(crate) step_back: Mutex<StepBack>,
}

/// The other relays that are running, and have not missed a heartbeat.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) read_at: Instant,
    pub(crate) relays: Arc<[LiveRelay]>,
}

impl Peers {
    pub(crate) fn new(run: &Arc<RunContext>, wake: &Arc<Wake>) -> Self {
        let setup = &run.setup;
        let mut indexes = HashMap::new();
        let mut grouped = Vec::<Vec<_>>::new();
        let mut of_routes = Vec::new();
        for (route, served) in setup.served.iter().enumerate() {
            let variant =
                (!served.retry.is_ordered).then_some((served.version, served.route.variant.sealed));
            let index = *indexes
                .entry((served.name, variant))
                .or_insert(grouped.len());
            grouped.resize_with(indexes.len(), Vec::new);
            grouped[index].push(route);
            of_routes.push(index);
        }
        let workloads = grouped.into_iter().map(|routes| {
            let versions =
                setup.served[routes[0]].version..=setup.served[routes[routes.len() - 1]].version;
            let step_back = StepBack::new(versions, setup.config.poll_interval).into();
            Workload { routes, step_back }
        });
        Self {
            run: Arc::clone(run),
            wake: Arc::clone(wake),
            workloads: workloads.collect(),
            of_routes,
            view: Mutex::default(),
            shifts: Mutex::default(),
            is_listening: false.into(),
            cannot_fan_out: false.into(),
            reported: Mutex::default(),
            is_outdated: false.into(),
            review: Notify::new(),
            report_due: Notify::new(),
        }
    }

    pub(crate) fn step_back(&self, route: usize) -> MutexGuard<'_, StepBack> {
        self.workloads[self.of_routes[route]].step_back.lock()
    }

    pub(crate) fn shifts(&self) -> MutexGuard<'_, Shifts> {
        self.shifts.lock()
    }

    pub(crate) fn set_listening(&self, is_listening: bool) {
        self.is_listening.store(is_listening, Relaxed);
        self.shifts().places.clear();
        self.read_soon();
    }

    pub(crate) fn review_soon(&self) {
        self.review.notify_one();
    }

    /// Signals that the register has changed.
    pub(crate) fn read_soon(&self) {
        self.is_outdated.store(true, Relaxed);
        self.review_soon();
    }

    pub(crate) fn report_soon(&self) {
        self.report_due.notify_one();
    }

    /// Records that a heartbeat has stored these reports.
    pub(crate) fn has_reported(&self, reports: Vec<RouteReport>) {
        *self.reported.lock() = reports;
        self.review_soon();
    }

    pub(crate) fn report_on(&self, route: usize) -> RouteReport {
        let step_back = self.step_back(route);
        let now = Instant::now();
        let can_answer = route < self.run.setup.routes.len()
            && self.is_listening.load(Relaxed)
            && !self.cannot_fan_out.load(Relaxed);
        let part = if self.run.stop.is_cancelled() {
            Participation::Stopping
        } else if step_back.is_away(now) {
            Participation::SteppedBack
        } else if can_answer && step_back.leaves_work_for(now).is_none() {
            Participation::TakingShifts
        } else {
            Participation::Serving
        };
        step_back.report(part, now)
    }

    /// Returns the other relays. Reads the register unless that was done within `max_age`.
    pub(crate) async fn view(
        &self,
        connection: &mut Connection,
        max_age: Duration,
    ) -> Result<View, Error> {
        let known = self.view.lock().clone();
        if let Some(view) = known.filter(|view| view.read_at.elapsed() < max_age) {
            return Ok(view);
        }
        let read_at = Instant::now();
        let mut relays = with_session!(connection, "listing relays", |session| session
            .live_relays())?;
        let is_stopping = |relay: &LiveRelay| {
            relay
                .reports
                .iter()
                .any(|report| report.part == Participation::Stopping)
        };
        relays.retain(|relay| {
            relay.id != self.run.id && relay.seen < ALIVE / 2 && !is_stopping(relay)
        });
        let view = View {
            read_at,
            relays: relays.into(),
        };
        let mut known = self.view.lock();
        // Another task may have read the register meanwhile.
        if known.as_ref().is_none_or(|known| known.read_at <= read_at) {
            self.apply(&view);
            if known
                .replace(view.clone())
                .is_some_and(|before| before.relays.len() > view.relays.len())
            {
                // This relay's quota of lanes has grown.
                self.wake.asked();
            }
        }
        Ok(view)
    }

    /// Derives the shifts, and the peers of each workload.
    fn apply(&self, view: &View) {
        let mut of_queues = HashMap::<Queue<&str>, Vec<_>>::new();
        for relay in &*view.relays {
            for (route, report) in relay.claims.iter().zip(&relay.reports) {
                of_queues.entry(route.queue.borrowed()).or_default().push((
                    relay,
                    route.variant,
                    report,
                ));
            }
        }
        let served = &self.run.setup.served;
        let entries = |route: usize| {
            of_queues
                .get(&served[route].route.queue)
                .map_or(&[][..], Vec::as_slice)
        };
        for Workload { routes, step_back } in &self.workloads {
            let own = &served[routes[0]];
            let peers = entries(routes[0])
                .chunk_by(|one, other| one.0.id == other.0.id)
                .filter_map(|of_relay| {
                    let find = |route: &usize| {
                        of_relay
                            .iter()
                            .find(|(_, variant, _)| *variant == served[*route].route.variant)
                    };
                    let &(relay, _, report) = if own.retry.is_ordered {
                        of_relay.first()?
                    } else {
                        find(&routes[0])
                            .filter(|_| routes.iter().all(|route| find(route).is_some()))?
                    };
                    let is_ordered = relay
                        .ordered
                        .iter()
                        .any(|queue| queue.borrowed() == own.route.queue);
                    let versions = of_relay.iter().map(|(_, variant, _)| variant.number());
                    let time = |ms| {
                        view.read_at
                            .checked_sub(relay.seen + Duration::from_millis(ms))
                    };
                    (is_ordered == own.retry.is_ordered).then_some(Peer {
                        versions: versions.clone().min()?..=versions.max()?,
                        has_stepped_back: report.part == Participation::SteppedBack,
                        failing: report.failing,
                        newest_failed_at: report.newest_failed_ms_ago.and_then(time),
                        succeeded_at: report.succeeded_ms_ago.and_then(time),
                    })
                });
            step_back.lock().set_peers(peers.collect::<Vec<_>>());
        }
        let place = |route: usize| {
            let others = entries(route).iter().filter(|(_, variant, report)| {
                *variant == served[route].route.variant
                    && report.part == Participation::TakingShifts
            });
            let takes_shifts = self.report_on(route).part == Participation::TakingShifts;
            Place {
                position: takes_shifts.then(|| {
                    others
                        .clone()
                        .filter(|(relay, ..)| relay.id < self.run.id)
                        .count()
                }),
                others: others.count(),
            }
        };
        if self.is_listening.load(Relaxed) {
            self.shifts().places = (0..self.run.setup.routes().len())
                .map(place)
                .collect::<Vec<_>>();
        }
    }
}
