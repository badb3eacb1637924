//! The hooks around handlers and at each publish.

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, Mutex},
};

use futures_util::FutureExt as _;
use outbox::{HandlerError, Router, handle::Call};
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{MIXED, OrderedTask, TASKS, Task},
    relay,
    wait::{LONG, secs, within},
};

use crate::support::{drained, in_state, names, row};

on_every_database! {
    all: [],
    direct: [
        a_task_local_travels_from_the_publisher_to_the_handler,
        a_header_hook_that_sets_a_reserved_name_or_panics_fails_the_publish,
        a_hook_can_fail_an_attempt_but_cannot_make_it_succeed,
        a_hook_cannot_settle_the_message,
        a_call_in_another_task_ends_with_its_attempt,
        a_hook_around_a_batch_keeps_the_outcome_of_each_message,
    ],
}

tokio::task_local! {
    static HEADER: (&'static str, String);
}

/// The hook belongs to the process, so it must leave the other tests alone.
fn install_header_hook() {
    outbox::publish::set_header_hook(|headers| {
        if let Ok((name, value)) = HEADER.try_with(Clone::clone) {
            assert_ne!(name, "panic");
            headers.insert(name, value);
        }
    });
}

async fn a_task_local_travels_from_the_publisher_to_the_handler(db: Db) {
    install_header_hook();
    HEADER
        .scope(("tenant", "a".to_owned()), async {
            db.publish_all(&[OrderedTask {
                name: "a".to_owned(),
                number: 1,
            }])
            .await;
            db.publish(&Task::named("b").publication().header("tenant", "b"))
                .await;
        })
        .await;
    let recorder = Recorder::new(|call| async move {
        assert_eq!(HEADER.get(), ("inner", call.name));
        Ok(())
    });
    let outer = |call: Call| {
        HEADER.scope(
            ("outer", call.header("tenant").expect("is set").to_owned()),
            call.run(),
        )
    };
    let inner = |call: Call| HEADER.scope(("inner", HEADER.get().1), call.run());
    assert_eq!(
        drained(&relay!(db, MIXED, recorder; around(outer), around(inner)))
            .await
            .delivered,
        2
    );
}

async fn a_header_hook_that_sets_a_reserved_name_or_panics_fails_the_publish(db: Db) {
    install_header_hook();
    let mut tx = db.begin().await;
    for name in ["outbox-correlation-id", "Outbox-Topic", "panic"] {
        let published = HEADER.scope((name, "a".to_owned()), async {
            Task::named("a").publish(&mut tx).await
        });
        let error = published.await.expect_err("is refused");
        assert!(
            error.is_config() && error.to_string().contains(name),
            "{error}"
        );
    }
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn misbehave(call: Call) -> Result<(), HandlerError> {
    match call.header("hook").unwrap_or_default() {
        "skips" => Ok(()),
        "refuses" => Err(HandlerError::dead_letter("no such tenant")),
        "panics" => panic!("in the hook"),
        "hangs" => std::future::pending().await,
        "fails afterwards" => {
            let _ = call.run().await;
            Err(HandlerError::retry("not flushed"))
        }
        "ignores" => {
            let _ = AssertUnwindSafe(call.run()).catch_unwind().await;
            Ok(())
        }
        _ => Ok(call.run().await?),
    }
}

async fn a_hook_can_fail_an_attempt_but_cannot_make_it_succeed(db: Db) {
    let recorder = Recorder::new(|call| async move {
        match &*call.name {
            "fails" => Err(HandlerError::dead_letter("declined")),
            "panics" => panic!("in the handler"),
            _ => Ok(()),
        }
    });
    let relay =
        relay!(db, TASKS, recorder; around(misbehave), max_attempts(2), handler_timeout(secs(1)))
            .spawn();
    for (hook, handler, calls, attempts, error) in [
        ("skips", "succeeds", 0, 2, "await `call.run()`"),
        ("refuses", "succeeds", 0, 1, "no such tenant"),
        ("panics", "succeeds", 0, 2, "in the hook"),
        ("hangs", "succeeds", 0, 2, "timed out"),
        ("fails afterwards", "succeeds", 2, 2, "not flushed"),
        ("fails afterwards", "fails", 1, 1, "declined"),
        ("ignores", "fails", 1, 1, "declined"),
        ("ignores", "panics", 2, 2, "before the handler had finished"),
        ("passes on", "fails", 1, 1, "declined"),
    ] {
        let id = db
            .publish(&Task::named(handler).publication().header("hook", hook))
            .await
            .id;
        let dead = in_state(&db, id, "dead").await;
        assert_eq!(
            (recorder.starts(id), dead.attempts),
            (calls, attempts),
            "{hook}, {handler}"
        );
        assert!(
            dead.last_text().contains(error),
            "{hook}, {handler}: {}",
            dead.last_text()
        );
    }
    relay.shutdown().await.expect("stops");
}

async fn a_hook_cannot_settle_the_message(db: Db) {
    let settle = {
        let db = db.clone();
        move |call: Call| {
            let (db, delivery) = (db.clone(), call.deliveries()[0].clone());
            async move {
                let mut tx = db.begin().await;
                delivery.settle_in(&mut tx).await.expect("does nothing");
                tx.commit().await;
            }
        }
    };
    let id = db.publish(&Task::named("a")).await.id;
    drained(&relay!(db, TASKS, Recorder::succeeding(); around(settle), max_attempts(1))).await;
    assert!(
        row(&db, id)
            .await
            .last_text()
            .contains("await `call.run()`")
    );
}

async fn a_call_in_another_task_ends_with_its_attempt(db: Db) {
    let (recorder, task) = (
        Recorder::new(|_| std::future::pending()),
        Arc::new(Mutex::new(None)),
    );
    let detach = {
        let (recorder, task) = (recorder.clone(), Arc::clone(&task));
        move |call: Call| {
            *task.lock().expect("not poisoned") = Some(tokio::spawn(call.run()));
            recorder.started(1).map(drop)
        }
    };
    db.publish(&Task::named("a")).await;
    assert_eq!(
        drained(&relay!(db, TASKS, recorder; around(detach), max_attempts(1)))
            .await
            .delivered,
        0
    );
    let task = task
        .lock()
        .expect("not poisoned")
        .take()
        .expect("was spawned");
    assert!(within(LONG, task).await.expect("ends").is_err());
    assert_eq!(names(&recorder), ["a"]);
}

#[outbox::handler(batch = 10)]
async fn in_batches(tasks: Vec<Task>) -> Vec<Result<(), HandlerError>> {
    tasks
        .iter()
        .map(|task| {
            if task.name == "fails" {
                Err(HandlerError::dead_letter("declined"))
            } else {
                Ok(())
            }
        })
        .collect()
}

static BATCHES: Router = outbox::router![in_batches];

async fn a_hook_around_a_batch_keeps_the_outcome_of_each_message(db: Db) {
    let broken = db.publish(&Task::named("broken")).await.id;
    db.execute("UPDATE outbox SET payload = '{}'").await;
    // The messages disagree on the header, so the hook does not see it.
    db.publish(&Task::named("a").publication().header("hook", "skips"))
        .await;
    let ids = db.publish_all(&["fails", "b"].map(Task::named)).await;
    let relay = relay!(db, BATCHES, (); around(misbehave));
    assert_eq!(drained(&relay).await.delivered, 2);
    assert!(
        row(&db, broken)
            .await
            .last_text()
            .contains("can't be decoded")
    );
    assert_eq!(row(&db, ids[0]).await.last_text(), "declined");

    let task = Task::named("c");
    let ids = db
        .publish_all(&[0, 1].map(|_| task.publication().header("hook", "fails afterwards")))
        .await;
    assert_eq!(drained(&relay).await.delivered, 0);
    assert_eq!(row(&db, ids[1]).await.last_text(), "not flushed");
}
