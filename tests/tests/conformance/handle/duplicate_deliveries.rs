//! The cases in which a message is delivered or published twice: exactly those that the README describes. The cases caused by a crash,
//! a pause or a shutdown are covered with the other tests of those events.

use std::{assert_matches, time::Duration};

use outbox::publish::Fate;
use outbox_tests::{
    Call, Db, Gate, Recorder, eventually, on_every_database,
    recorder::{End, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, SAFE_TIMEOUT, millis, within},
};
use uuid::Uuid;

use crate::support::{delivered, row};

on_every_database! {
    all: [an_error_after_the_effect_runs_it_again, a_message_is_redelivered_after_an_interrupted_drain],
    servers: [
        a_message_is_redelivered_after_an_interrupted_settle,
        republishing_after_an_unacknowledged_commit_is_a_duplicate_by_id,
    ]
}

async fn an_error_after_the_effect_runs_it_again(db: Db) {
    db.execute("CREATE TABLE effects (attempt integer)").await;
    let recorder = Recorder::new({
        let db = db.clone();
        move |call: Call| {
            let db = db.clone();
            async move {
                let attempt = call.delivery.attempt();
                db.execute(&format!("INSERT INTO effects VALUES ({attempt})"))
                    .await;
                match attempt {
                    1 => Err(outbox::HandlerError::retry("too late")),
                    2 => panic!("too late"),
                    // Run for longer than the handler's timeout.
                    3 => std::future::pending().await,
                    _ => Ok(()),
                }
            }
        }
    });
    let id = db.publish(&Task::named("effective")).await.id;
    let relay = relay!(db, TASKS, recorder; handler_timeout(SAFE_TIMEOUT)).spawn();
    delivered(&db, id).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(db.scalar("SELECT count(*) FROM effects").await, 4);
}

async fn a_message_is_redelivered_after_an_interrupted_drain(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        if call.delivery.attempt() == 1 {
            std::future::pending::<()>().await;
        }
        Ok(())
    });
    let id = db.publish(&Task::named("drained")).await.id;
    let relay = relay!(db, TASKS, recorder; grace(Duration::ZERO), lease(HARDLY_EVER));
    tokio::select! {
        drained = relay.drain() => panic!("the drain ended although its handler never returns: {drained:?}"),
        _ = recorder.started(1) => {}
    }
    eventually(
        LONG,
        || async { recorder.ends(id) },
        |ends| *ends == [End::Dropped],
    )
    .await;
    eventually(LONG, || row(&db, id), |row| row.state == "pending").await;
    db.execute(&format!("UPDATE outbox SET available_at = {}", db.now()))
        .await;
    let next = relay!(db, TASKS, recorder).spawn();
    delivered(&db, id).await;
    next.shutdown().await.expect("stops");
    assert_eq!(recorder.starts(id), 2);
}

async fn a_message_is_redelivered_after_an_interrupted_settle(db: Db) {
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |call: Call| {
            let gate = gate.clone();
            async move {
                if call.delivery.attempt() == 1 {
                    gate.pass().await;
                }
                Ok(())
            }
        }
    });
    let (far, proxy) = db.behind_a_proxy().await;
    let cut_off = relay!(far, TASKS, recorder; lease(SAFE_LEASE)).spawn();
    let id = db.publish(&Task::named("unheard")).await.id;
    recorder.started(1).await;
    proxy.refuse();
    gate.open();
    eventually(
        LONG,
        || async { recorder.ends(id) },
        |ends| *ends == [End::Returned],
    )
    .await;
    let other = relay!(db, TASKS, recorder).spawn();
    delivered(&db, id).await;
    assert_eq!(recorder.ends(id), [End::Returned, End::Returned]);
    eventually(
        LONG,
        || async { cut_off.counts().lease_lost },
        |lost| *lost == 1,
    )
    .await;
    proxy.admit();
    let counts = cut_off.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (0, 1));
    other.shutdown().await.expect("stops");
}

async fn republishing_after_an_unacknowledged_commit_is_a_duplicate_by_id(db: Db) {
    let (far, proxy) = db.behind_a_proxy().await;
    let order = Uuid::now_v7();
    let task = Task::named("ordered");
    let publication = task.publication().id(order).to(&db.outbox());
    let mut tx = far.begin().await;
    publication
        .clone()
        .publish(&mut tx)
        .await
        .expect("publishes");
    proxy.mute();
    let unheard = tokio::time::timeout(millis(500), tx.commit()).await;
    unheard.expect_err("nobody answers");
    eventually(LONG, || db.row(order), Option::is_some).await;

    // The publisher does not know the outcome, and publishes again.
    let mut tx = db.begin().await;
    let again = within(LONG, publication.publish(&mut tx)).await;
    tx.commit().await;
    let fate = again.expect("publishes").fate;
    assert_matches!(fate, Fate::Duplicate { id, .. } if id == order);
    assert_eq!(db.count("1 = 1").await, 1);
}
