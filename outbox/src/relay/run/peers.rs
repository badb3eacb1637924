//! What a relay knows about the other relays, and what it reports to them. Both go through the register.
//!
//! Turns, the shares of lanes and stepping back all depend on this view. It can be several seconds old, and no guarantee relies on it.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    Error,
    relay::{
        Run, Setup,
        connection::{Connection, until_stopped, with_session},
        scheduler::{
            step_back::{Peer, Reason, StepBack},
            turns::{Place, Turns},
        },
        status::health::Operation,
        support::locked,
    },
    row::route::Queue,
    store::{ALIVE, LiveRelay, Participation, RouteReport},
};

/// How often the decisions are reviewed, and how often the register is read while messages fail.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// How often the register is read for the turns alone. Relays notify each other of changes, unless they are killed.
const TURNS_INTERVAL: Duration = Duration::from_secs(10);

/// The shortest time between two reviews.
const LEAST_INTERVAL: Duration = Duration::from_millis(100);

pub(in crate::relay) struct Peers {
    workloads: Vec<Workload>,
    /// The index of the workload of each entry in `Setup::served`.
    of_routes: Vec<usize>,
    view: Mutex<Option<View>>,
    turns: Mutex<Turns>,
    is_listening: AtomicBool,
    /// Such a relay takes no turns, because it could not answer for new messages of subscribers.
    pub(in crate::relay) cannot_fan_out: AtomicBool,
    /// The reports that the register has.
    reported: Mutex<Vec<RouteReport>>,
    is_outdated: AtomicBool,
    review: Notify,
    /// Asks for a heartbeat ahead of its time.
    pub(in crate::relay) report_due: Notify,
}

/// The routes from which a relay steps back together: all versions of an ordered queue, or the tenants' shares of one unordered version.
struct Workload {
    routes: Vec<usize>,
    step_back: Mutex<StepBack>,
}

/// The other relays that are running, and have not missed a heartbeat.
#[derive(Clone)]
pub(in crate::relay) struct View {
    pub(in crate::relay) read_at: Instant,
    pub(in crate::relay) relays: Arc<[LiveRelay]>,
}

impl Peers {
    pub(in crate::relay) fn of(setup: &Setup) -> Self {
        let (mut indexes, mut grouped, mut of_routes) =
            (HashMap::new(), Vec::<Vec<_>>::new(), Vec::new());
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
            workloads: workloads.collect(),
            of_routes,
            view: Mutex::default(),
            turns: Mutex::default(),
            is_listening: false.into(),
            cannot_fan_out: false.into(),
            reported: Mutex::default(),
            is_outdated: false.into(),
            review: Notify::new(),
            report_due: Notify::new(),
        }
    }

    pub(in crate::relay) fn step_back(&self, route: usize) -> MutexGuard<'_, StepBack> {
        locked(&self.workloads[self.of_routes[route]].step_back)
    }

    pub(in crate::relay) fn turns(&self) -> MutexGuard<'_, Turns> {
        locked(&self.turns)
    }

    pub(in crate::relay) fn set_listening(&self, is_listening: bool) {
        self.is_listening.store(is_listening, Relaxed);
        self.turns().places.clear();
        self.read_soon();
    }

    pub(in crate::relay) fn review_soon(&self) {
        self.review.notify_one();
    }

    /// Signals that the register has changed.
    pub(in crate::relay) fn read_soon(&self) {
        self.is_outdated.store(true, Relaxed);
        self.review_soon();
    }

    pub(in crate::relay) fn report_soon(&self) {
        self.report_due.notify_one();
    }

    /// Records that a heartbeat has stored these reports.
    pub(in crate::relay) fn has_reported(&self, reports: Vec<RouteReport>) {
        *locked(&self.reported) = reports;
        self.review_soon();
    }
}

/// Keeps the view and the reports current.
pub(in crate::relay) async fn run(run: Arc<Run>, done: CancellationToken) {
    let (peers, mut connection) = (&run.peers, run.connection(run.setup.config.store_timeout));
    let (mut announced, mut away) = (Vec::new(), vec![false; peers.workloads.len()]);
    let reviews = async {
        loop {
            let _ = timeout(REVIEW_INTERVAL - LEAST_INTERVAL, peers.review.notified()).await;
            // The heartbeat and the claims report a failing database.
            if let Err(error) = Box::pin(run.exchange(&mut connection, &mut announced)).await {
                tracing::debug!("the view of the other relays is not current: {error}");
            }
            run.review(&mut away);
            sleep(LEAST_INTERVAL).await;
        }
    };
    until_stopped(&done, reviews).await;
    connection.close().await;
}

impl Run {
    /// Reads the register if that is due, and notifies the peers if this relay's entry differs from the `announced` one.
    async fn exchange(
        &self,
        connection: &mut Connection,
        announced: &mut Vec<Participation>,
    ) -> Result<(), Error> {
        let (peers, is_listening) = (&self.peers, self.peers.is_listening.load(Relaxed));
        let parts: Vec<_> = locked(&peers.reported)
            .iter()
            .map(|report| report.part)
            .collect();
        let has_news = self.is_notified() && parts != *announced;
        let max_age = if peers.is_outdated.swap(false, Relaxed) || has_news {
            Duration::ZERO
        } else if peers
            .workloads
            .iter()
            .any(|it| locked(&it.step_back).watches_peers())
        {
            REVIEW_INTERVAL
        } else if is_listening && !self.setup.routes.is_empty() {
            TURNS_INTERVAL
        } else {
            return Ok(());
        };
        let view = self.view(connection, max_age).await?;
        if has_news && !view.relays.is_empty() {
            with_session!(connection, "notifying other relays", |session| session
                .notify_relays())?;
        }
        *announced = parts;
        Ok(())
    }

    /// Applies the decisions to the health, the claiming tasks and the register. `away` has those of the last review.
    fn review(&self, away: &mut [bool]) {
        for (workload, was_away) in self.peers.workloads.iter().zip(away) {
            let (reason, is_away) = {
                let mut step_back = locked(&workload.step_back);
                step_back.update();
                (step_back.reason(), step_back.is_away())
            };
            let result = match reason {
                None => Ok(()),
                Some(Reason::Failures) => Err("its deliveries fail, while those of another relay succeed; either this replica's settings or network are at fault, or it has met a run of bad messages; its errors show which".to_owned()),
                Some(Reason::Version(version)) => Err(format!("it does not read version {version}, and another relay does; update this replica")),
            };
            let route = workload.routes[0];
            let operation = Operation::SharingWork(self.setup.served[route].display_name, route);
            self.setup.health_state.note(
                operation,
                result.map_err(|why| format!("this relay has stepped back: {why}")),
            );
            if std::mem::replace(was_away, is_away) != is_away {
                self.wake.asked();
            }
        }
        let (reported, essence) = (locked(&self.peers.reported).clone(), |it: RouteReport| {
            (it.part, it.failing)
        });
        let current = self.setup.active().map(|route| self.report_on(route));
        if !reported.is_empty()
            && !self.stop.is_cancelled()
            && current.map(essence).ne(reported.into_iter().map(essence))
        {
            self.peers.report_soon();
        }
    }

    pub(in crate::relay) fn report_on(&self, route: usize) -> RouteReport {
        let (peers, step_back) = (&self.peers, self.peers.step_back(route));
        let can_answer = route < self.setup.routes.len()
            && peers.is_listening.load(Relaxed)
            && !peers.cannot_fan_out.load(Relaxed);
        let part = if self.stop.is_cancelled() {
            Participation::Stopping
        } else if step_back.is_away() {
            Participation::SteppedBack
        } else if can_answer && step_back.leaves_work_for().is_none() {
            Participation::TakingTurns
        } else {
            Participation::Serving
        };
        step_back.report(part)
    }

    /// Returns the other relays. Reads the register unless that was done within `max_age`.
    pub(in crate::relay) async fn view(
        &self,
        connection: &mut Connection,
        max_age: Duration,
    ) -> Result<View, Error> {
        let known = locked(&self.peers.view).clone();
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
                .any(|it| it.part == Participation::Stopping)
        };
        relays.retain(|relay| relay.id != self.id && relay.seen < ALIVE / 2 && !is_stopping(relay));
        let view = View {
            read_at,
            relays: relays.into(),
        };
        let mut known = locked(&self.peers.view);
        // Another task may have read the register meanwhile.
        if known.as_ref().is_none_or(|known| known.read_at <= read_at) {
            self.apply(&view);
            if known
                .replace(view.clone())
                .is_some_and(|before| before.relays.len() > view.relays.len())
            {
                // This relay's share of lanes has grown.
                self.wake.asked();
            }
        }
        Ok(view)
    }

    /// Derives the turns, and the peers of each workload.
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
        let served = &self.setup.served;
        let entries = |route: usize| {
            of_queues
                .get(&served[route].route.queue)
                .map_or(&[][..], Vec::as_slice)
        };
        for Workload { routes, step_back } in &self.peers.workloads {
            let own = &served[routes[0]];
            let peers = entries(routes[0])
                .chunk_by(|one, other| one.0.id == other.0.id)
                .filter_map(|of_relay| {
                    let find = |route: &usize| {
                        of_relay
                            .iter()
                            .find(|it| it.1 == served[*route].route.variant)
                    };
                    let &(relay, _, report) = match own.retry.is_ordered {
                        true => of_relay.first()?,
                        false => find(&routes[0])
                            .filter(|_| routes.iter().all(|it| find(it).is_some()))?,
                    };
                    let is_ordered = relay
                        .ordered
                        .iter()
                        .any(|queue| queue.borrowed() == own.route.queue);
                    let versions = of_relay.iter().map(|it| it.1.number());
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
            locked(step_back).set_peers(peers.collect::<Vec<_>>());
        }
        let place = |route: usize| {
            let others = entries(route).iter().filter(|it| {
                it.1 == served[route].route.variant && it.2.part == Participation::TakingTurns
            });
            let takes_turns = self.report_on(route).part == Participation::TakingTurns;
            Place {
                position: takes_turns
                    .then(|| others.clone().filter(|it| it.0.id < self.id).count()),
                others: others.count(),
            }
        };
        if self.peers.is_listening.load(Relaxed) {
            self.peers.turns().places = (0..self.setup.routes().len())
                .map(place)
                .collect::<Vec<_>>();
        }
    }
}
