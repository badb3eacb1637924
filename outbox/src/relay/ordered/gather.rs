//! Batches the messages of an ordered topic across keys. Each key has at most one message in a call, which preserves its order.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard},
    time::Instant,
};

use tokio::sync::oneshot;

use crate::{
    relay::{
        Run,
        deliver::{call, in_flight::locked, leased::Leased, rows::Joining},
    },
    router::Callee,
    store::Verdict,
};

/// The messages for the next call.
pub(crate) struct Gathered<S: 'static>(Mutex<Vec<Joining<S>>>);

impl<S: 'static> Default for Gathered<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S: 'static> Gathered<S> {
    fn all(&self) -> MutexGuard<'_, Vec<Joining<S>>> {
        locked(&self.0)
    }
}

/// Delivers a message of an ordered topic in a batch with messages of other keys. Returns the message and its verdict, or `None` if
/// its lease was lost or the relay has to stop.
pub(super) async fn joined<S: Send + Sync + 'static>(
    run: &Arc<Run<S>>,
    topic: usize,
    leased: Box<Leased<S>>,
    callee: Callee<S>,
    claimed_at: Instant,
) -> Option<(Box<Leased<S>>, Verdict)> {
    let (judged, verdict) = oneshot::channel();
    let is_first = {
        let mut gathered = run.hands[topic].gathered.all();
        gathered.push(Joining::new(leased, claimed_at, Some(judged)));
        gathered.len() == 1
    };
    if is_first {
        run.deliveries.spawn(leave(Arc::clone(run), topic, callee));
    }
    verdict.await.ok()
}

/// Starts the calls for all gathered messages.
async fn leave<S: Send + Sync + 'static>(run: Arc<Run<S>>, topic: usize, callee: Callee<S>) {
    // The keys of one claim, or of one finished call, arrive in quick succession. Yield so that they join this batch.
    tokio::task::yield_now().await;
    let gathered = mem::take(&mut *run.hands[topic].gathered.all());
    let served = &run.setup.served[run.setup.ordered[topic].first];
    call::spawn(&run.deliveries, served, callee, gathered);
}
