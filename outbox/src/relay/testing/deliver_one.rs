//! Delivers one row that the test kit has chosen. It uses the relay's delivery code, without renewals, rate limits or backoff.

use std::{sync::Arc, time::Duration};

use tokio::{sync::mpsc, time::Instant};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{
    Error,
    error::Context as _,
    relay::{
        Mode, Relay,
        connection::with_session,
        deliver::{dispatch, settle, workers::Workers},
        ordered::{self, deliver::gate},
        run::{Common, Run},
        scheduler::limits::Limiter,
        setup::served::Part,
    },
    row::route::{Queue, Route},
    store::{Claim, Claimed, OrderedRow, Verdict, Watermark, testing::StoredRow},
};

/// Nothing renews the lease, so it has to outlast any handler.
const LEASE: Duration = Duration::from_hours(24);

/// The handler or sink that receives a row.
#[derive(Clone, Copy)]
pub(crate) struct Receiver {
    pub(crate) name: &'static str,
    pub(crate) max_attempts: u32,
    /// The indexes in `Setup::served` and `Setup::ordered`.
    served: usize,
    ordered: Option<usize>,
}

impl Receiver {
    pub(crate) fn is_ordered(self) -> bool {
        self.ordered.is_some()
    }
}

impl Relay {
    pub(crate) fn has_many_outboxes(&self) -> bool {
        self.many.is_some()
    }

    /// Returns the receiver of a route, if this relay serves it.
    pub(crate) fn receiver(&self, route: &Route<String>) -> Option<Receiver> {
        let setup = &self.setup;
        let version = route.variant.number();
        let route = route.borrowed();
        let ordered = setup.ordered.iter().position(|lanes| {
            lanes.queue == route.queue
                && lanes.versions.contains(&version)
                && lanes.part != Part::Published { has_handler: false }
        });
        let served = match ordered {
            Some(topic) => setup.ordered[topic].route_of(version),
            None => setup.routes.iter().position(|own| *own == route)?,
        };
        Some(Receiver {
            name: setup.served[served].handler,
            max_attempts: setup.served[served].retry.max_attempts,
            served,
            ordered,
        })
    }

    /// Assigns lanes to the due rows of an ordered queue that have none. Returns their number.
    pub(crate) async fn assign_lanes(&self, queue: Queue<&str>) -> Result<u64, Error> {
        let mut connection = self.setup.connection(self.setup.config.store_timeout);
        let moved = with_session!(connection, "moving messages into lanes", |session| session
            .spread(queue, 1_000));
        connection.close().await;
        moved
    }

    /// Claims and delivers a row, and returns whether the relay judged the attempt a success, and the number of panics. A failed or
    /// postponed message is due at once.
    ///
    /// With `loses_lease`, the receiver runs as in a relay that has not noticed the loss: it can't settle the message in its own
    /// transaction, and its outcome is not recorded.
    pub(crate) async fn deliver_one(
        &self,
        row: &StoredRow,
        receiver: Receiver,
        loses_lease: bool,
    ) -> Result<(bool, u64), Error> {
        let mut setup = self.on(Arc::clone(self.store()), |_| LEASE).setup;
        // A test must not wait for a rate limit.
        for served in Arc::get_mut(&mut setup)
            .into_iter()
            .flat_map(|setup| &mut setup.served)
        {
            served.limiter = Arc::new(Limiter::new(Some(1), None, 1, 1));
        }
        let done = CancellationToken::new();
        let common = Common::new(&setup, Arc::default(), done.clone());
        let (run, mut outcomes) = Run::new(&setup, Mode::Drain, common);
        let admin = setup.store.admin();
        let served = &setup.served[receiver.served];
        let claim = Claim {
            route: served.route,
            relay: run.context.id,
            limit: 1,
            bytes: 1,
            token: Uuid::new_v4(),
            lease: LEASE,
            watermark: Watermark::default(),
            cutoff: None,
            gives_way: false,
            is_unprobed: false,
        };
        let claimed = admin.take_one(&claim, &served.retry, row.message.id).await;
        let claimed = claimed.context("claiming a message")?.rows.pop().ok_or_else(|| {
            Error::config(format!(
                "can't claim a message of topic `{}`; stop other relays on this outbox, and end the scenario's transactions",
                served.display_name
            ))
        })?;
        let token = if loses_lease {
            Uuid::new_v4()
        } else {
            claim.token
        };
        start(&run, receiver, row, claimed, token);

        let (to_settle, settlements) = mpsc::unbounded_channel();
        let delivery = async {
            let _done_at_the_end = done.clone().drop_guard();
            let outcome = tokio::select! {
                biased;
                outcome = outcomes.recv() => outcome,
                () = run.admission.in_flight.emptied() => None,
            };
            let Some(mut outcome) = outcome else {
                return false;
            };
            if let Verdict::PostponedByHandler { delay, .. } = &mut outcome.verdict {
                *delay = Duration::ZERO;
            }
            let is_success = matches!(
                outcome.verdict,
                Verdict::Delivered | Verdict::Kept | Verdict::Remembered
            );
            if !loses_lease && to_settle.send(outcome.without_backoff()).is_ok() {
                run.admission.in_flight.emptied().await;
            }
            is_success
        };
        let settler = Box::pin(settle::run(
            &run.context,
            &run.admission.in_flight,
            &run.deliveries.reporter,
            settlements,
            &done,
        ));
        let groups = Box::pin(gate::run(&run.context, &run.ordered.gate, &done));
        let (is_success, (), ()) = tokio::join!(delivery, settler, groups);
        run.deliveries.tasks.close();
        run.deliveries.tasks.wait().await;
        run.close_connections().await;
        if loses_lease {
            // A reclaim grants one more run after a last attempt that was lost.
            let attempts = (row.message.attempts + 1).min(receiver.max_attempts - 1);
            admin
                .forget_claim(row.message.id, attempts)
                .await
                .context("ending a lease")?;
        }
        Ok((is_success, run.context.counters.read().panicked))
    }
}

fn start(run: &Run, receiver: Receiver, stored: &StoredRow, row: Claimed, token: Uuid) {
    let Some(topic) = receiver.ordered else {
        let workers = Workers::new(&run.deliveries.tasks);
        return dispatch::spawn(
            &run.deliveries,
            receiver.served,
            &workers,
            vec![row],
            1,
            token,
            Instant::now(),
        );
    };
    let variant = stored.message.route.variant;
    let row = OrderedRow {
        ends_early: false,
        version: variant.number(),
        // The row runs alone anyway, so its lost attempts need not count as crashes.
        failed: row.attempts,
        sealed: variant.sealed,
        seq: stored.seq,
        token,
        snapshot: None,
        row,
    };
    ordered::deliver::spawn_one(&run.ordered, topic, row);
}
