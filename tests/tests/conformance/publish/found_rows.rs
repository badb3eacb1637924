//! The state that library calls leave on the application's connections, and how the connections' options affect those calls.

use std::{
    future::{Future, poll_fn},
    task::Poll,
    time::{Duration, SystemTime},
};

use outbox::{Fate, MessageRef, Relay, Rescheduling};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay,
    wait::{LONG, secs, within},
};
use sqlx::mysql::MySqlPoolOptions;

use crate::support::{insert, row};

on_every_database! {
    all: [writes_after_a_dropped_call_are_committed],
    mariadb: [results_do_not_depend_on_the_found_rows_option, topics_and_keys_are_compared_by_their_bytes],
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

const CALLS: usize = 15;

/// Makes one of the calls that take a pool. All of them are expected to succeed.
async fn call(db: &Db, n: usize, tables: &str, dead: uuid::Uuid) {
    let outbox = db.outbox();
    let gone = Duration::ZERO;
    each!(db, pool => match n {
        0 => outbox.migrate(pool).await.expect("migrates"),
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
        CALLS.. => unreachable!("there are no more"),
        _ => {
            let relay = Relay::builder(pool, &TASKS).state(Recorder::succeeding()).outbox(&outbox);
            drop(relay.build().await.expect("builds"));
        }
    });
}

/// Drops each call at each of its await points.
async fn writes_after_a_dropped_call_are_committed(db: Db) {
    db.execute("CREATE TABLE business (id integer PRIMARY KEY)")
        .await;
    // With a single connection, the application's next statement uses the connection that the dropped call used.
    let app = db.another_pool(1).await;
    let mut written = 0;
    for n in 0..CALLS {
        for polls in 1.. {
            let dead = insert(&db, "dead", &[("state", "'dead'")]).await;
            let tables = format!("t{polls}");
            let over = polled(polls, call(&app, n, &tables, dead)).await;
            written += 1;
            let insert = format!("INSERT INTO business VALUES ({written})");
            let inserted = each!(app, pool => {
                let insert = sqlx::raw_sql(sqlx::AssertSqlSafe(insert)).execute(pool);
                within(LONG, insert).await.map(|done| done.rows_affected())
            });
            assert_eq!(inserted.expect("inserts"), 1);
            let committed = db.scalar("SELECT count(*) FROM business").await;
            assert_eq!(
                committed, written,
                "the row after call {n} that was dropped at its poll {polls}"
            );
            if over {
                break;
            }
        }
    }
    each!(app, pool => pool.close().await);
}

async fn results_do_not_depend_on_the_found_rows_option(db: Db) {
    let mut app = db.clone();
    if let Db::Mysql(inner) = &mut app {
        let options = (*inner.pool.connect_options()).clone();
        inner.pool = MySqlPoolOptions::new().connect_lazy_with(options.found_rows(false));
    }
    let outbox = app.outbox();
    let later = SystemTime::now() + secs(3_600);
    let named = Task::named("later");
    let task = named.publication().dedup_key("once").at(later);
    let id = app.publish(&task).await.id;
    for message in [id.into(), MessageRef::dedup_key::<Task>("once")] {
        for time in [later, later, SystemTime::UNIX_EPOCH + secs(4_000_000_000)] {
            let mut tx = app.begin().await;
            let outcome = outbox.reschedule_at(message.clone(), time, &mut tx).await;
            assert_eq!(outcome.expect("answers"), Rescheduling::Rescheduled);
            tx.commit().await;
        }
    }
    assert!(matches!(
        app.publish(&task).await.fate,
        Fate::Duplicate { .. }
    ));

    let dead = insert(&db, "dead", &[("state", "'dead'")]).await;
    each!(app, pool => {
        assert!(outbox.dead_letters(pool).redrive(dead).await.expect("redrives"));
        assert!(!outbox.dead_letters(pool).redrive(dead).await.expect("is not dead"));
        assert!(outbox.pause(pool, TASK, None).await.expect("pauses"));
        assert!(!outbox.pause(pool, TASK, None).await.expect("is paused"));
        assert!(outbox.resume(pool, TASK).await.expect("resumes"));
        assert!(!outbox.resume(pool, TASK).await.expect("is not paused"));
    });
    let drained = within(LONG, relay!(app, TASKS, Recorder::succeeding()).drain()).await;
    assert_eq!(drained.expect("drains").delivered, 1);
    each!(app, pool => pool.close().await);
}

async fn topics_and_keys_are_compared_by_their_bytes(db: Db) {
    // Each of these keys equals another one under some collation.
    let keys = [
        "key",
        "Key",
        "key ",
        "k\u{e9}y",
        "ke\u{301}y",
        "stra\u{df}e",
        "strasse",
        "\u{1f980}",
        "\u{1f99e}",
    ];
    for fate_is_new in [true, false] {
        for key in keys {
            let task = Task::named("keyed");
            let published = db.publish(&task.publication().dedup_key(key)).await;
            assert_eq!(published.fate == Fate::New, fate_is_new, "{key:?}");
        }
    }
    let other = [("topic", "'LAB.TASK'"), ("dedup_key", "'key'")];
    let other = insert(&db, "other", &other).await;
    db.execute("INSERT INTO outbox_pauses (topic) VALUES ('LAB.TASK')")
        .await;
    let drained = within(LONG, relay!(db, TASKS, Recorder::succeeding()).drain()).await;
    assert_eq!(drained.expect("drains").delivered, keys.len() as u64);
    let other = row(&db, other).await;
    assert!(other.last_text().contains("LAB.TASK"), "{other:?}");
}
