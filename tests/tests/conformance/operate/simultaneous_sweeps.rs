//! A bulk change of dead letters locks only its own, so it keeps none from another change.

use outbox::operator::DeadLetters;
use outbox_tests::{
    Db, each, eventually, on_every_database,
    wait::{LONG, secs},
};

on_every_database! {
    servers: [a_redrive_finishes_beside_that_of_another_reason_or_key],
}

async fn a_redrive_finishes_beside_that_of_another_reason_or_key(db: Db) {
    let filters: [fn(DeadLetters, &str) -> DeadLetters; 2] = [
        |letters, state| {
            letters.with_reason(format!("the receiver has refused order <id> as {state}"))
        },
        |letters, state| letters.key(state),
    ];
    for filter in filters {
        db.execute("DELETE FROM outbox").await;
        for state in ["locked", "unpaid"] {
            db.execute(&format!(
                r#"INSERT INTO outbox (topic, "key", payload, state, settled_at, errors) SELECT 'a', '{state}', '1', 'dead', {},
                '[{{"attempt":1,"at":0,"text":"the receiver has refused order 7 as {state}"}}]' FROM {}"#,
                db.ago(secs(60)),
                db.numbers(20)
            ))
            .await;
        }
        let redrive =
            |state| filter(each!(db, pool => db.outbox().dead_letters(pool)), state).redrive_all();

        // The first redrive keeps its locks while it waits to write its journal entry.
        let mut first = redrive("locked");
        let entry = db.uuid(first.journal_entry().expect("an entry"));
        let mut barrier = db.begin().await;
        barrier
            .execute(&format!("INSERT INTO outbox_journal (id, part, action, count) VALUES ({entry}, 0, 'redrive', 1)"))
            .await;
        let first = tokio::spawn(first.into_future());
        eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits == 1).await;
        let second = redrive("unpaid").await.expect("redrives");
        barrier.rollback().await;
        let first = first.await.expect("runs").expect("redrives");
        assert_eq!((first, second), (20, 20));
    }
}
