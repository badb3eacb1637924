//! The view `outbox_status` says what each message is waiting for.

use outbox::HandlerError;
use outbox_tests::{
    Db, Gate,
    accounts::{ACCOUNTS, Judge, change},
    each, eventually, on_every_database,
    recorder::{TASK, Task},
    relay,
    team::{MAILER, Team},
    wait::{LONG, secs},
};

use crate::support::{drained, insert, insert_expired};

on_every_database!(
    the_view_names_what_an_unordered_message_waits_for,
    the_view_names_what_an_ordered_message_waits_for
);

/// Waits until this many rows have a status that starts with the text.
async fn shows(db: &Db, rows: i64, status: &str) {
    let count = format!("SELECT count(*) FROM outbox_status WHERE status LIKE '{status}%'");
    eventually(LONG, || db.scalar(&count), |count| *count == rows).await;
}

async fn the_view_names_what_an_unordered_message_waits_for(db: Db) {
    db.publish(&Task::named("due")).await;
    insert(&db, "later", &[("available_at", &db.ahead(secs(3_600)))]).await;
    insert_expired(&db, "abandoned").await;
    for status in ["due: waiting for a relay", "scheduled", "lease expired"] {
        shows(&db, 1, status).await;
    }
    drop(relay!(db, MAILER, Team::succeeding()));
    shows(&db, 1, "due: waiting to be copied").await;
    each!(db, pool => db.outbox().pause(pool, TASK, None).await).expect("pauses");
    shows(&db, 3, "paused").await;
}

async fn the_view_names_what_an_ordered_message_waits_for(db: Db) {
    change(&db, &["a"], 1..=3).await;
    shows(&db, 3, "due: waiting for its turn").await;
    let refuses = Judge::new(secs(0), |_, _, _| Err(HandlerError::dead_letter("refused")));
    drained(&relay!(db, ACCOUNTS, refuses)).await;
    shows(&db, 1, "dead letter that blocks its key").await;
    shows(&db, 2, "blocked").await;

    change(&db, &["b"], 1..=1).await;
    let gate = Gate::closed();
    let relay = relay!(db, ACCOUNTS, Judge::gated(&gate, secs(0))).spawn();
    shows(&db, 1, "in flight").await;
    gate.open();
    relay.shutdown().await.expect("stops");
}
