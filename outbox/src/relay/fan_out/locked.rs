//! Waits for [rows that stay locked](crate::relay::scheduler::locked_rows), beside the other fan-outs.

use tokio::{
    sync::{Mutex, mpsc},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::FanningOut;
use crate::{
    relay::{
        connection::with_session,
        state::{context::RunContext, wake::Wake},
    },
    row::route::Route,
    store::{FanOut, Probe, Watermark},
};

impl FanningOut<'_> {
    /// Looks for locked rows in the result of a full scan.
    pub(super) fn look_for_locked(&mut self, probe: &Probe) {
        let Some(to_wait_for) = &self.to_wait_for else {
            return;
        };
        let due = probe
            .due
            .iter()
            .map(|(route, at)| (self.routes[*route], *at));
        for route in self.locked_rows.scanned(due, Instant::now()) {
            // If the queue is full, a later scan finds the row again.
            let _ = to_wait_for.try_send(route);
        }
    }
}

/// Fans out the oldest message of each route that is sent, until the sender is dropped.
pub(super) async fn fan_out_each(
    run: &RunContext,
    wake: &Wake,
    mut routes: mpsc::Receiver<Route>,
    done: &CancellationToken,
) {
    while let Some(route) = routes.recv().await
        && !done.is_cancelled()
    {
        let fan_out = Mutex::new(FanOut {
            route,
            watermark: Watermark::default(),
            limit: 1,
            expired: false,
            waits: true,
            own: run.own_subscribers(route.queue.topic),
            except: Vec::new(),
            found: Vec::new(),
        });
        let mut connection = run.connection_for_waiting();
        let fanned_out = with_session!(connection, "waiting for a locked message", |session| {
            async { session.fan_out(&mut *fan_out.lock().await).await }
        });
        run.registration.fanned_out(&fan_out.into_inner().own);
        match fanned_out {
            Ok(_) => {
                wake.fanned_out();
                wake.claims.look();
            }
            // Other failures also fail the ordinary fan-outs, which report them.
            Err(error) => tracing::debug!(topic = route.queue.topic, "{error}"),
        }
        connection.close().await;
    }
}
