//! On Postgres, one relay claims from a large backlog on two connections.

use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, secs, within},
};

use crate::support::all_delivered;

on_every_database! {
    // Behind a pooler, a server's process does not identify a connection of the relay.
    direct: [
        the_second_connection_is_closed_after_the_backlog,
        a_refused_second_claim_loses_nothing,
        a_killed_second_claim_loses_nothing,
        a_relay_works_without_a_second_connection,
    ]
}

const BACKLOG: usize = 3_000;

/// Delivers backlogs until a second session has claimed. That session's first claim runs `fault` after it has updated its rows.
async fn deliver_with(db: &Db, fault: &str) {
    for statement in [
        "CREATE TABLE first_session (pid int)",
        // A sequence keeps its value after a rollback.
        "CREATE SEQUENCE second_session",
        &format!("CREATE FUNCTION claimed() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                INSERT INTO first_session SELECT pg_backend_pid() WHERE NOT EXISTS (SELECT FROM first_session);
                IF pg_backend_pid() NOT IN (SELECT pid FROM first_session) AND NOT (SELECT is_called FROM second_session) THEN
                    PERFORM setval('second_session', pg_backend_pid());
                    {fault};
                END IF;
                RETURN NULL;
            END $$"),
        "CREATE TRIGGER claimed AFTER UPDATE OF claimed_by ON outbox EXECUTE FUNCTION claimed()",
    ] {
        db.execute(statement).await;
    }
    let relay =
        relay!(db, TASKS, Recorder::succeeding(); prefetch(1_000), lease(secs(600))).spawn();
    let mut published = 0;
    within(LONG, async {
        while db
            .scalar("SELECT count(*) FROM second_session WHERE is_called")
            .await
            == 0
        {
            published += db.publish_all(&Task::numbered(BACKLOG)).await.len() as u64;
            all_delivered(db).await;
        }
    })
    .await;
    let second = "SELECT count(*) FROM pg_stat_activity JOIN second_session ON pid = last_value";
    eventually(LONG, || db.scalar(second), |open| *open == 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.claimed, counts.delivered), (published, published));
}

async fn the_second_connection_is_closed_after_the_backlog(db: Db) {
    deliver_with(&db, "NULL").await;
}

async fn a_refused_second_claim_loses_nothing(db: Db) {
    deliver_with(&db, "RAISE EXCEPTION 'refused'").await;
}

async fn a_killed_second_claim_loses_nothing(db: Db) {
    deliver_with(
        &db,
        "PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60)",
    )
    .await;
}

async fn a_relay_works_without_a_second_connection(db: Db) {
    let (behind, proxy) = db.behind_a_proxy().await;
    let relay =
        relay!(behind, TASKS, Recorder::succeeding(); prefetch(1_000), lease(secs(600))).spawn();
    db.publish_all(&Task::numbered(1)).await;
    all_delivered(&db).await;
    proxy.refuse_new();
    db.publish_all(&Task::numbered(BACKLOG)).await;
    all_delivered(&db).await;
    proxy.admit();
    assert_eq!(
        relay.shutdown().await.expect("stops").delivered,
        BACKLOG as u64 + 1
    );
}
