//! Batches the messages of an ordered topic across keys. Each key has at most one message in a call, which preserves its order.

use std::{mem, sync::Arc};

use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::oneshot, time::Instant};

use super::OrderedDeliveries;
use crate::{
    relay::{
        deliver::{call, leased::Leased, rows::Joining},
        support::spawn_tracked,
    },
    router::Callee,
    store::Verdict,
};

/// The messages for the next call.
#[derive(Default)]
pub(crate) struct Gathered(Mutex<Vec<Joining>>);

impl Gathered {
    fn all(&self) -> MutexGuard<'_, Vec<Joining>> {
        self.0.lock()
    }
}

/// Delivers a message of an ordered topic in a batch with messages of other keys. Returns the message and its verdict, or `None` if
/// its lease was lost or the relay has to stop.
pub(super) async fn joined(
    ordered: &Arc<OrderedDeliveries>,
    topic: usize,
    leased: Box<Leased>,
    callee: Callee,
    claimed_at: Instant,
) -> Option<(Box<Leased>, Verdict)> {
    let (judged, verdict) = oneshot::channel();
    let is_first = {
        let mut gathered = ordered.topics[topic].gathered.all();
        gathered.push(Joining::new(leased, claimed_at, Some(judged)));
        gathered.len() == 1
    };
    if is_first {
        spawn_tracked(
            &ordered.deliveries.tasks,
            leave(Arc::clone(ordered), topic, callee),
        );
    }
    verdict.await.ok()
}

/// Starts the calls for all gathered messages.
async fn leave(ordered: Arc<OrderedDeliveries>, topic: usize, callee: Callee) {
    // The keys of one claim, or of one finished call, arrive in quick succession. Yield so that they join this batch.
    tokio::task::yield_now().await;
    let gathered = mem::take(&mut *ordered.topics[topic].gathered.all());
    let setup = &ordered.deliveries.run.setup;
    let served = &setup.served[setup.ordered[topic].first];
    call::spawn(&ordered.deliveries.tasks, served, callee, gathered);
}
