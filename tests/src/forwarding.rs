//! Wait and shutdown helpers that the tests of all sinks share.

use outbox::relay::{Counts, Health, RelayHandle};

use crate::{
    Db, eventually,
    process::Process,
    wait::{LONG, secs},
};

/// Waits until the relay has delivered more than `more_than` messages.
pub async fn delivers(relay: &RelayHandle, more_than: u64) {
    let delivered = || async { relay.counts().delivered };
    eventually(LONG, delivered, |delivered| *delivered > more_than).await;
}

/// Waits until the relay reports that the sink is unavailable, with a reason that contains `why`.
pub async fn unavailable(relay: &RelayHandle, why: &str) {
    let health = || async { relay.health() };
    eventually(LONG, health, |health| {
        matches!(health, Health::Degraded(_)) && format!("{health:?}").contains(why)
    })
    .await;
}

async fn left(db: &Db) -> i64 {
    db.count("state <> 'dead'").await
}

/// Waits until only dead letters are left.
pub async fn forwarded(db: &Db) {
    eventually(LONG * 6, || left(db), |left| *left == 0).await;
}

/// Stops the relay once only dead letters are left, and checks the numbers of delivered and dead-lettered messages.
///
/// # Panics
///
/// If the numbers differ from the expected ones.
pub async fn ends(db: &Db, relay: RelayHandle, delivered: usize, dead: usize) -> Counts {
    let state = async || (left(db).await, relay.health(), relay.counts());
    eventually(LONG * 6, state, |(left, ..)| *left == 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, counts.dead),
        (delivered as u64, dead as u64),
        "{counts:?}"
    );
    counts
}

/// Kills a relay after the broker has received its messages, but before the relay can settle them. Another relay may resend them at
/// once.
pub async fn killed_unrecorded(db: &Db, mut relay: Process, arrived: impl Future<Output = ()>) {
    // While this transaction is open, the relay can't write.
    let transaction = db.begin().await;
    arrived.await;
    relay.kill();
    transaction.rollback().await;
    let over = db.ago(secs(1));
    db.execute(&format!("UPDATE outbox SET leased_until = {over}"))
        .await;
}
