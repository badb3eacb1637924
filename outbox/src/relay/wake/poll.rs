//! Waiting while there is nothing to claim. Correctness relies on polling; notifications only reduce latency.

use tokio::time::Instant;

use crate::relay::{
    Run,
    connection::{Connection, with_session},
    scheduler::Claimant,
    wake::Reasons,
};

/// Waits until the time `until`, or until the store detects a commit, a handler's limits let one of the `held_back` routes start
/// another row, or one of this relay's own retries is due. If a wake signal ended the wait, returns its reason.
pub(crate) async fn idle(
    run: &Run,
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
        woken = noticed(run, connection, until) => woken,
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

/// Waits until the store detects a commit. Never completes if the store does not watch for commits.
pub(crate) async fn committed(run: &Run, connection: &mut Connection) {
    let Some(interval) = run.setup.store.watch_interval() else {
        return std::future::pending().await;
    };
    loop {
        tokio::time::sleep(interval).await;
        let changed = with_session!(connection, "watching for messages", |session| session
            .changed());
        // If this is an error, the next probe reports it.
        if !matches!(changed, Ok(false)) {
            return;
        }
    }
}

/// Waits until the time `until`, or until a commit is detected.
async fn noticed(run: &Run, connection: &mut Connection, until: Instant) -> Option<Reasons<usize>> {
    let Some(interval) = run.setup.store.watch_interval() else {
        let woken = tokio::time::timeout_at(until, run.wake.claims.next());
        return woken.await.ok();
    };
    while Instant::now() < until {
        match with_session!(connection, "watching for messages", |session| session
            .changed())
        {
            Ok(false) => {}
            // If this is an error, the next probe reports it.
            Ok(true) | Err(_) => break,
        }
        let wait = (Instant::now() + interval).min(until);
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(wait) => {}
            // The store does not detect a commit that another task made on the same connection.
            woken = run.wake.claims.next(), if run.setup.one_of_many.is_some() => return Some(woken),
        }
    }
    None
}
