//! How the options of the application's connections affect the library's calls.

use std::{
    assert_matches,
    time::{Duration, SystemTime},
};

use outbox::{
    operator::{MessageRef, Rescheduling},
    publish::Fate,
};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay,
    wait::{LONG, secs, within},
};
use sqlx::mysql::MySqlPoolOptions;

use crate::support::{insert, row};

on_every_database! {
    mariadb: [results_do_not_depend_on_the_found_rows_option, topics_and_keys_are_compared_by_their_bytes],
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
    let task = named
        .publication()
        .dedup_key("once", Duration::ZERO)
        .at(later);
    let id = app.publish(&task).await.id;
    for message in [id.into(), MessageRef::dedup_key::<Task>("once")] {
        for time in [later, later, SystemTime::UNIX_EPOCH + secs(4_000_000_000)] {
            let mut tx = app.begin().await;
            let outcome = outbox.reschedule_at(message.clone(), time, &mut tx).await;
            assert_eq!(outcome.expect("answers"), Rescheduling::Rescheduled);
            tx.commit().await;
        }
    }
    assert_matches!(app.publish(&task).await.fate, Fate::Duplicate { .. });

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
            let published = db
                .publish(&task.publication().dedup_key(key, Duration::ZERO))
                .await;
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
