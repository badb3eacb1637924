//! Handlers that block their thread do not starve renewals and settles.

use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{MIXED, OrderedTask, Task},
    relay,
    wait::{SAFE_LEASE, millis, secs, within},
};

on_every_database! {
    unpooled: [
        blocking_handlers_lose_no_lease,
        ordered_handlers_that_block_after_a_wait_lose_no_lease,
    ],
    direct: [blocking_handlers_lose_no_lease_on_a_single_thread],
}

/// Together, the calls block both threads for more than two leases.
const MESSAGES: usize = 48;

fn blocking(waits_first: bool) -> Recorder {
    Recorder::new(move |_| async move {
        if waits_first {
            tokio::time::sleep(millis(20)).await;
        }
        std::thread::sleep(millis(400));
        Ok(())
    })
}

async fn each_runs_once(db: &Db, recorder: Recorder, messages: usize) {
    let relay = relay!(db, MIXED, recorder; lease(SAFE_LEASE));
    let counts = within(secs(90), relay.drain()).await.expect("drains");
    assert_eq!((counts.lease_lost, counts.delivered), (0, messages as u64));
    assert_eq!(recorder.calls().len(), messages);
}

async fn blocking_handlers_lose_no_lease(db: Db) {
    db.publish_all(&Task::numbered(MESSAGES)).await;
    each_runs_once(&db, blocking(false), MESSAGES).await;
}

async fn ordered_handlers_that_block_after_a_wait_lose_no_lease(db: Db) {
    let tasks = (0..MESSAGES).map(|n| OrderedTask {
        name: n.to_string(),
        number: 0,
    });
    db.publish_all(&Vec::from_iter(tasks)).await;
    each_runs_once(&db, blocking(true), MESSAGES).await;
}

async fn blocking_handlers_lose_no_lease_on_a_single_thread(db: Db) {
    db.publish_all(&Task::numbered(MESSAGES / 2)).await;
    let address = db.address();
    let drained = tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.expect("starts").block_on(async {
            each_runs_once(&Db::open(&address).await, blocking(true), MESSAGES / 2).await;
        });
    });
    drained.await.expect("no lease is lost");
}
