//! Lets messages of different keys leave together, where the order of each key is kept: of every key one is on its way.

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

/// Messages that the next call takes.
pub(super) struct Gathered<S: 'static>(Mutex<Vec<Joining<S>>>);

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

/// Delivers a message of an ordered topic together with those of other keys; returns it with the verdict, unless its
/// lease is over or the relay has to stop.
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

/// Starts calls for all that is gathered.
async fn leave<S: Send + Sync + 'static>(run: Arc<Run<S>>, topic: usize, callee: Callee<S>) {
    // The keys of one claim, or of one answer, come right behind each other.
    tokio::task::yield_now().await;
    let gathered = mem::take(&mut *run.hands[topic].gathered.all());
    let served = &run.setup.served[run.setup.ordered[topic].first];
    call::spawn(&run.deliveries, served, callee, gathered);
}
