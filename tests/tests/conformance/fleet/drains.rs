//! Relays that deliver the due messages and exit.

use outbox_tests::{
    Db, Recorder, on_every_database, relay,
    wait::{LONG, secs, within},
};

use super::service::{ROUTER, publish_to_each};

on_every_database! {
    all: [a_refused_row_does_not_keep_a_drain_from_other_topics, a_refused_ordered_row_does_not_keep_a_drain_from_other_topics],
}

async fn a_refused_row_does_not_keep_a_drain_from_other_topics(db: Db) {
    drains_all_but(&db, "plain.0").await;
}

async fn a_refused_ordered_row_does_not_keep_a_drain_from_other_topics(db: Db) {
    drains_all_but(&db, "ordered.0").await;
}

async fn drains_all_but(db: &Db, topic: &str) {
    // The refusal comes while later messages of the key still wait for this handler.
    let slow = Recorder::new(|_| async {
        tokio::time::sleep(secs(1)).await;
        Ok(())
    });
    let relay = relay!(db, ROUTER, slow);
    for _ in 0..3 {
        publish_to_each(db, "a", async |_| {}).await;
    }
    db.execute(&format!(
        "DELETE FROM outbox WHERE topic NOT IN ('{topic}', 'ordered.7')"
    ))
    .await;
    // On Postgres, the claim of an ordered row with a token updates nothing.
    db.execute("UPDATE outbox SET fencing_token = NULL").await;
    db.refuse_updates(&format!("NEW.topic = '{topic}'")).await;
    let error = within(LONG, relay.drain())
        .await
        .expect_err("reports the row");
    assert!(error.to_string().contains("cursed"), "{error}");
    assert_eq!(db.count(&format!("topic <> '{topic}'")).await, 0);
}
