//! A timeout or a disconnecting client can drop a call at any await point. The application's connection must stay usable.

use std::{future::poll_fn, task::Poll, time::Duration};

use outbox::{Delivery, Relay, inbox::Inbox, operator::Correction};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{OtherTask, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, millis, within},
};

use crate::support::insert;

on_every_database! {
    all: [writes_after_a_dropped_call_are_committed, writes_after_a_dropped_handler_are_committed],
}

/// Polls a future at most `times` times and then drops it. Returns whether it completed.
async fn polled(times: usize, future: impl Future) -> bool {
    let mut future = Box::pin(future);
    let mut left = times;
    poll_fn(move |context| {
        left -= 1;
        match future.as_mut().poll(context) {
            Poll::Ready(_) => Poll::Ready(true),
            Poll::Pending if left == 0 => Poll::Ready(false),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}

const CALLS: usize = 16;

/// Makes one of the calls that take a pool.
async fn call(db: &Db, n: usize, tables: &str, dead: uuid::Uuid) {
    let outbox = db.outbox();
    let gone = Duration::ZERO;
    each!(db, pool => match n {
        0 => { outbox.migrate(pool).await.expect("migrates"); }
        1 => {
            let other = db.outbox_builder().table(tables).build().expect("an outbox");
            other.migrate(pool).await.expect("migrates");
        }
        2 => outbox.check(pool).await.expect("checks"),
        3 => drop(outbox.stats(pool).await.expect("counts")),
        4 => drop(outbox.dead_letters(pool).list().await.expect("lists")),
        5 => drop(outbox.dead_letters(pool).inspect(dead).await.expect("reads")),
        6 => drop(outbox.dead_letters(pool).redrive(dead).await.expect("redrives")),
        7 => drop(outbox.dead_letters(pool).redrive_all().await.expect("redrives")),
        8 => drop(outbox.dead_letters(pool).discard(dead, "no").await.expect("discards")),
        9 => drop(outbox.dead_letters(pool).discard_all("no").await.expect("discards")),
        10 => drop(outbox.dead_letters(pool).discarded().await.expect("lists")),
        11 => drop(outbox.purge(pool).dead(gone).discarded(gone).run().await.expect("purges")),
        12 => drop(outbox.pause(pool, "a.topic", None).await.expect("pauses")),
        13 => drop(outbox.resume(pool, "a.topic").await.expect("resumes")),
        14 => {
            // Only the server knows whether it accepts this depth, and MariaDB does not.
            let deep = Correction::new().payload(format!("{}{}", "[".repeat(40), "]".repeat(40)));
            drop(outbox.dead_letters(pool).redrive_corrected(dead, deep).await);
        }
        CALLS.. => unreachable!("there are no more"),
        _ => {
            let relay = Relay::builder("lab", pool, &TASKS).state(Recorder::succeeding()).outbox(&outbox);
            drop(relay.build().await.expect("builds"));
        }
    });
}

/// Returns a pool with a single connection, so that the application's next statement uses the connection of the dropped call.
async fn application(db: &Db) -> Db {
    db.execute("CREATE TABLE business (id integer PRIMARY KEY)")
        .await;
    db.another_pool(1).await
}

/// Inserts a row outside any transaction, and returns whether another connection sees it.
async fn commits(app: &Db, db: &Db) -> bool {
    let count = || db.scalar("SELECT count(*) FROM business");
    let before = count().await;
    let insert = format!("INSERT INTO business VALUES ({before})");
    let inserted = each!(app, pool => {
        let insert = sqlx::raw_sql(sqlx::AssertSqlSafe(insert)).execute(pool);
        within(LONG, insert).await.map(|done| done.rows_affected())
    });
    assert_eq!(inserted.expect("inserts"), 1);
    count().await == before + 1
}

async fn writes_after_a_dropped_call_are_committed(db: Db) {
    let app = application(&db).await;
    for n in 0..CALLS {
        for polls in 1.. {
            let dead = insert(&db, "dead", &[("state", "'dead'")]).await;
            let over = polled(polls, call(&app, n, &format!("t{polls}"), dead)).await;
            assert!(
                commits(&app, &db).await,
                "call {n}, dropped at poll {polls}"
            );
            if over {
                break;
            }
        }
    }
    each!(app, pool => pool.close().await);
}

/// Makes each kind of call that takes a transaction.
async fn handle(app: &Db, delivery: &Delivery) {
    let (outbox, name) = (app.outbox(), delivery.id().to_string());
    let errand = OtherTask {
        name: name.clone(),
        number: 0,
    };
    each!(app, pool => {
        let mut tx = delivery.begin(pool).await.expect("begins");
        assert!(Inbox::new("test").receive(&*name, &mut tx).await.expect("receives").is_first());
        let id = outbox.publish(&errand.publication().dedup_key(&name, Duration::ZERO), &mut tx).await.expect("publishes").id;
        let _ = outbox.reschedule(id, LONG, &mut tx).await.expect("reschedules");
        let _ = outbox.cancel(id, &mut tx).await.expect("cancels");
        let _ = tx.commit().await.expect("commits");
    });
}

async fn writes_after_a_dropped_handler_are_committed(db: Db) {
    each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("creates the inbox");
    let (app, recorder) = (
        application(&db).await,
        Recorder::new(|_| std::future::pending()),
    );
    let relay = relay!(db, TASKS, recorder; concurrency(1_000), lease(HARDLY_EVER), handler_timeout(HARDLY_EVER), grace(millis(1))).spawn();
    for polls in 1.. {
        db.publish(&Task::named("task")).await;
        let call = recorder.started(polls).await.remove(polls - 1);
        let over = polled(polls, handle(&app, &call.delivery)).await;
        assert!(commits(&app, &db).await, "dropped at poll {polls}");
        if over {
            break;
        }
    }
    assert_eq!(
        db.count("topic = 'lab.errand'").await,
        0,
        "half of a transaction was committed"
    );
    relay.shutdown().await.expect("stops");
    each!(app, pool => pool.close().await);
}
