//! Renews the leases of rows that are in flight.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::FutureExt as _;
use tokio::{sync::Notify, task::JoinSet, time::Instant};
use tokio_util::sync::CancellationToken;

use super::{hanging::HangWatch, heartbeat::Heartbeat, stranded};
use crate::{
    Error,
    relay::{
        connection::{Connection, until_stopped, with_session},
        state::{admission::Admission, context::RunContext, in_flight::InFlight, tally::Tallies},
        status::health::Operation,
        support::unwrapped,
    },
    store::Fault,
};

/// The most leases that one statement renews.
const RENEW_BATCH: usize = 500;

/// Renews leases when they are half over. Uses its own connection, so that no claim or settle can block it.
pub(crate) async fn run(
    run: &Arc<RunContext>,
    admission: &Admission,
    tallies: &Tallies,
    done: &CancellationToken,
) {
    let Admission {
        in_flight, peers, ..
    } = admission;
    let lease = run.setup.config.lease;
    // Leaves time for a second try before the deadline.
    let timeout = run.setup.config.store_timeout.min(lease / 4);
    let mut connection = match run.setup.one_of_many {
        Some(_) => run.connection(timeout),
        None => run.setup.connection(timeout),
    };
    let mut heartbeat = Heartbeat::new(run, peers, tallies);
    // Checked every eighth of a lease, so a lease is renewed with at least three eighths left.
    let mut tick = tokio::time::interval(lease / 8);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let health = &run.setup.health_state;
    let has_registered = Arc::new(Notify::new());
    let mut checks = JoinSet::new();
    checks.spawn(stranded::run(Arc::clone(run), Arc::clone(&has_registered), done.clone()).boxed());
    let upkeep = async {
        // While heartbeats fail, further ones would only delay the renewals.
        let mut is_registered = false;
        // A check is late after one and a half ticks. The leases then have five sixteenths of their time left.
        let expect_check = || run.setup.breaks.expect(Instant::now() + lease * 3 / 16);
        let mut check = expect_check();
        let mut hangs = HangWatch::new(&run.setup, &admission.slots);
        loop {
            let has_news = tokio::select! {
                biased;
                _ = tick.tick() => false,
                () = heartbeat.due() => false,
                () = peers.report_due.notified(), if is_registered => true,
            };
            health.note(
                Operation::Renewing,
                renew(in_flight, &mut connection, lease).await,
            );
            drop(std::mem::replace(&mut check, expect_check()));
            if hangs.look() {
                peers.report_soon();
            }
            if heartbeat.is_due() {
                let sent = heartbeat.send(&mut connection).await;
                is_registered = sent.is_ok();
                if is_registered {
                    has_registered.notify_one();
                }
                health.note(Operation::Registering, sent);
            } else if has_news {
                is_registered = Box::pin(heartbeat.register(&mut connection)).await.is_ok();
            }
            if done.is_cancelled() {
                // `end` reports the traffic, after the relay has left the register.
                return;
            }
            Box::pin(heartbeat.report_traffic(&mut connection)).await;
        }
    };
    until_stopped(done, upkeep).await;
    Box::pin(heartbeat.end(&mut connection)).await;
    connection.close().await;
    if let Some(ended) = checks.join_next().await {
        unwrapped(ended).await;
    }
}

/// Renews the leases that have less than half of their time left.
async fn renew(
    in_flight: &InFlight,
    connection: &mut Connection,
    life: Duration,
) -> Result<(), Error> {
    let leases = in_flight.ending_before(Instant::now() + life / 2);
    if leases.is_empty() {
        in_flight.renews_late.store(false, Ordering::Relaxed);
    }
    let mut batches: Vec<_> = leases.chunks(RENEW_BATCH).collect();
    let mut result = Ok(());
    while let Some(batch) = batches.pop() {
        let ids: Vec<_> = batch.iter().map(|row| row.lease).collect();
        // Computed before the renewal is sent, so it is never later than the deadline in the row.
        let deadline = Instant::now() + life;
        let renewed = match with_session!(connection, "renewing leases", |session| session
            .renew(&ids, life))
        {
            Ok(renewed) => renewed,
            Err(error)
                if matches!(
                    connection.fault(&error),
                    Fault::Connection | Fault::Busy | Fault::Storage
                ) =>
            {
                return Err(error);
            }
            Err(error) => {
                // Bisect the batch, so that one refused row does not cost the other rows their leases.
                if batch.len() > 1 {
                    batches.extend(<[_; 2]>::from(batch.split_at(batch.len() / 2)));
                }
                result = Err(error);
                continue;
            }
        };
        in_flight
            .renews_late
            .store(!renewed.kept.is_empty(), Ordering::Relaxed);
        for (row, lease) in batch.iter().zip(&ids) {
            if renewed.kept.contains(lease) {
                in_flight.keep(*row, life);
            } else if renewed.moved.contains(lease) {
                in_flight.extend(*row, deadline);
            } else if renewed.locked.contains(lease) {
                in_flight.extend_settling(*row, deadline);
            } else {
                in_flight.taken(*row, deadline);
            }
        }
    }
    result
}
