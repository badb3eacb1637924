//! Waiting while there is nothing to claim. Correctness relies on polling; notifications only reduce latency.

use tokio::time::Instant;

use super::{Reasons, watch::Watch};
use crate::relay::{Run, connection::Connection, scheduler::Claimant};

/// Waits until the time `until`, or until the store detects a commit, a handler's limits let one of the `held_back` routes start
/// another row, or one of this relay's own retries is due. If a wake signal or a commit ended the wait, returns its reason.
pub(crate) async fn idle(
    run: &Run,
    watch: &mut Watch,
    connection: &mut Connection,
    held_back: &[usize],
    until: Instant,
) -> Option<Reasons<usize>> {
    tokio::select! {
        biased;
        () = run.stop.cancelled() => None,
        () = freed(run, held_back), if !held_back.is_empty() => None,
        () = run.permit_available(Claimant::Unordered) => None,
        () = run.wake.retry() => None,
        woken = watch.committed_or_woken(run, connection, until) => woken,
    }
}

/// Waits until the limits of one of these routes allow another row to start.
pub(crate) async fn freed(run: &Run, held_back: &[usize]) {
    let routes = || held_back.iter().copied();
    let held_back = || routes().all(|route| run.allowance(route) == 0);
    while let ended = run.slots.next_end()
        && held_back()
    {
        let refilled = routes().filter_map(|route| run.refilled(route));
        let refilled = async {
            match refilled.min() {
                Some(wait) => tokio::time::sleep(wait).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = refilled => {}
            () = ended => {}
            () = run.in_flight.left(held_back) => {}
        }
    }
}
