//! What a relay logs at `INFO` and above in ordinary operation.

use outbox::HandlerError;
use outbox_tests::{
    Call, Db, Recorder, on_every_database,
    recorder::{TASKS, Task},
    relay,
    trace::listened,
};

use crate::support::{all_delivered, drained};

on_every_database![
    the_log_shows_the_start_the_first_failure_and_the_stop,
    a_flood_of_dead_letters_is_counted_in_one_line,
];

async fn the_log_shows_the_start_the_first_failure_and_the_stop(db: Db) {
    let ((), log) = listened(move || async move {
        let db = db.reopened().await;
        let recorder = Recorder::new(|call: Call| async move {
            match (call.number, call.delivery.attempt()) {
                (1 | 2, 1) => Err(HandlerError::retry("no mailbox for ann@example.com")),
                _ => Ok(()),
            }
        });
        let relay =
            relay!(db, TASKS, recorder; error_text(|text: &str| text.replace("ann@", "…@")))
                .spawn();
        db.publish_all(&Task::numbered(9)).await;
        all_delivered(&db).await;
        relay.shutdown().await.expect("stops");
    })
    .await;
    let lines = |text: &str| log.iter().filter(|line| line.contains(text)).count();
    assert_eq!(
        ["relay started", "attempt failed", "relay stopped", "ann@"].map(lines),
        [1, 1, 1, 0],
        "{log:#?}"
    );
}

async fn a_flood_of_dead_letters_is_counted_in_one_line(db: Db) {
    let ((), log) = listened(move || async move {
        let db = db.reopened().await;
        db.publish_all(&Task::numbered(250)).await;
        let recorder = Recorder::new(|_| async { Err(HandlerError::dead_letter("bad deploy")) });
        assert_eq!(drained(&relay!(db, TASKS, recorder)).await.dead, 250);
        assert_eq!(db.count("state = 'dead'").await, 250);
    })
    .await;
    let lines = |text: &str| log.iter().filter(|line| line.contains(text)).count();
    assert_eq!(lines("dead letter"), 100 + 1, "{log:#?}");
    assert_eq!(lines("150 further dead letters"), 1, "{log:#?}");
}
