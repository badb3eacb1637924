//! Calls that are in flight together can report different waits, and one wait can follow another.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::SystemTime,
};

use outbox::{HandlerError, relay::RelayHandle};
use outbox_tests::{
    Call, Db, Gate, Recorder, each, eventually, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay,
    wait::{LONG, millis, secs},
};

use crate::support::all_delivered;

on_every_database![
    resume_releases_messages_that_failed_during_the_wait,
    a_concurrent_call_can_ask_for_a_longer_wait,
    an_outage_that_continues_after_resume_is_backed_off,
];

fn rate_limited() -> HandlerError {
    HandlerError::unavailable("too many requests").until(SystemTime::now() + secs(600))
}

async fn postponed(relay: &RelayHandle, messages: u64) {
    let postponed = async || relay.counts().released;
    eventually(LONG, postponed, |count| *count >= messages).await;
}

/// Resumes the topic as soon as the relay has recorded its wait.
async fn resume(db: &Db) {
    let resumed =
        async || each!(db, pool => db.outbox().resume(pool, TASK).await).expect("resumes");
    eventually(LONG, resumed, |resumed| *resumed).await;
}

/// Starts two calls together, and fails them one after the other. Later calls succeed.
async fn fail_in_turn(db: &Db, errors: [fn() -> HandlerError; 2]) -> RelayHandle {
    let gates = [Gate::closed(), Gate::closed()];
    let recorder = Recorder::new({
        let gates = gates.clone();
        move |call: Call| {
            let index = usize::from(call.name == "second");
            let gate = gates[index].clone();
            let is_repeat = gate.is_open();
            async move {
                gate.pass().await;
                if is_repeat {
                    Ok(())
                } else {
                    Err(errors[index]())
                }
            }
        }
    });
    db.publish_all(&[Task::named("first"), Task::named("second")])
        .await;
    let relay = relay!(db, TASKS, recorder).spawn();
    recorder.started(2).await;
    for (gate, count) in gates.iter().zip(1..) {
        gate.open();
        postponed(&relay, count).await;
    }
    relay
}

async fn resume_releases_messages_that_failed_during_the_wait(db: Db) {
    let unreachable = || HandlerError::unavailable("no connection");
    let relay = fail_in_turn(&db, [rate_limited, unreachable]).await;
    resume(&db).await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_concurrent_call_can_ask_for_a_longer_wait(db: Db) {
    let short = || HandlerError::unavailable_for(secs(120), "busy");
    let long = || HandlerError::unavailable_for(secs(1_800), "busy");
    let relay = fail_in_turn(&db, [short, long]).await;
    relay.shutdown().await.expect("stops");
    let due_later = format!("available_at > {}", db.ahead(secs(900)));
    assert_eq!(db.count(&due_later).await, 1);
}

async fn an_outage_that_continues_after_resume_is_backed_off(db: Db) {
    let is_first = AtomicBool::new(true);
    let recorder = Recorder::new(move |_| {
        let error = if is_first.swap(false, Ordering::Relaxed) {
            rate_limited()
        } else {
            HandlerError::unavailable("no connection")
        };
        async { Err::<(), _>(error) }
    });
    db.publish(&Task::named("one")).await;
    let relay = relay!(db, TASKS, recorder).spawn();
    resume(&db).await;
    recorder.started(3).await;
    relay.shutdown().await.expect("stops");
    let calls = recorder.calls();
    // Load can only make the pause longer.
    let pause = calls[2].at - calls[1].at;
    assert!(pause >= millis(250), "{pause:?}");
}
