//! Counters at the maximum value that the tables allow stay at that value and do not block delivery.

use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::TASKS,
    relay,
    wait::{LONG, secs, within},
};
use uuid::Uuid;

use crate::support::{insert, row};

on_every_database! {
    all: [
        a_message_with_no_attempts_left_blocks_no_others,
        an_expired_lease_is_reclaimed_even_with_maximal_counters,
        a_dead_letter_can_be_redriven_whatever_its_redrive_count,
    ],
}

/// The greatest value of `attempts`, `unsettled` and `redrives`.
const GREATEST: &str = "2000000000";

async fn a_message_with_no_attempts_left_blocks_no_others(db: Db) {
    let used_up = insert(&db, "used up", &[("attempts", GREATEST)]).await;
    let neighbour = insert(&db, "neighbour", &[]).await;
    let recorder = Recorder::succeeding();
    let counts = within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!((counts.delivered, counts.dead), (1, 1), "{counts:?}");
    assert_eq!(
        (recorder.starts(used_up), recorder.starts(neighbour)),
        (0, 1)
    );
    let dead = row(&db, used_up).await;
    assert_eq!(dead.attempts, 2_000_000_000);
    assert!(
        dead.last_text().contains("attempts are used up"),
        "{dead:?}"
    );
}

/// Inserts a row in this state whose lease expired.
async fn expired(db: &Db, state: &str, attempts: &str, unsettled: &str) -> Uuid {
    let state = format!("'{state}'");
    let leased_until = db.ago(secs(1));
    let columns = [
        ("state", &*state),
        ("attempts", attempts),
        ("unsettled", unsettled),
        ("leased_until", &leased_until),
    ];
    insert(db, "expired", &columns).await
}

async fn an_expired_lease_is_reclaimed_even_with_maximal_counters(db: Db) {
    let mut run = Vec::new();
    for state in ["processing", "pending"] {
        run.push(expired(&db, state, "1", GREATEST).await);
        run.push(expired(&db, state, GREATEST, "1").await);
    }
    let given_up = expired(&db, "processing", GREATEST, GREATEST).await;
    run.push(insert(&db, "neighbour", &[]).await);
    let recorder = Recorder::succeeding();
    let counts = within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!((counts.delivered, counts.dead), (5, 1), "{counts:?}");
    assert!(run.iter().all(|id| recorder.starts(*id) == 1));
    assert_eq!(row(&db, given_up).await.state, "dead");
}

async fn a_dead_letter_can_be_redriven_whatever_its_redrive_count(db: Db) {
    let mut dead = Vec::new();
    for redrives in [GREATEST, "0", GREATEST] {
        let columns = [("state", "'dead'"), ("redrives", redrives)];
        dead.push(insert(&db, "dead", &columns).await);
    }
    let letters = || each!(db, pool => db.outbox().dead_letters(pool));
    assert!(letters().redrive(dead[0]).await.expect("redrives"));
    assert_eq!(letters().redrive_all().await.expect("redrives"), 2);
    let mut redrives = Vec::new();
    for id in dead {
        let row = row(&db, id).await;
        assert_eq!(row.state, "pending");
        redrives.push(row.redrives);
    }
    assert_eq!(redrives, [2_000_000_000, 1, 2_000_000_000]);
}
