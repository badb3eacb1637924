//! While the server's queue of notifications is full, every transaction that notifies fails at its commit.

use outbox::relay::Health;
use outbox_tests::{
    Db, Recorder, Server, eventually, on_every_database,
    recorder::{MIXED, Task},
    relay,
    wait::LONG,
};
use sqlx::{Connection as _, Executor as _, PgConnection};

use super::handover::held_lanes;
use crate::{
    relay::wakes::armed,
    support::{delivered, troubled},
};

on_every_database! {
    direct: [notifications_are_off_while_their_queue_is_full],
}

/// Before Postgres 17, the queue always has 8 GB. There, these functions simulate a full one while the table has a row.
const SMALL_QUEUE: &str = "
    CREATE TABLE is_full ();
    CREATE FUNCTION public.pg_notification_queue_usage() RETURNS float8 LANGUAGE sql AS 'SELECT count(*)::float8 FROM is_full';
    CREATE FUNCTION public.pg_notify(text, text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
        IF EXISTS (SELECT FROM is_full) THEN RAISE 'too many notifications in the NOTIFY queue'; END IF;
        PERFORM pg_catalog.pg_notify($1, $2);
    END $$;
    ALTER ROLE postgres SET search_path = public, pg_catalog";

async fn notifications_are_off_while_their_queue_is_full(like: Db) {
    let has_setting = like
        .scalar("SELECT count(*) FROM pg_settings WHERE name = 'max_notify_queue_pages'")
        .await
        == 1;
    let server = Server::started_with(if has_setting {
        &["max_notify_queue_pages=64"]
    } else {
        &[]
    });
    let db = Db::on(&server).await;
    db.execute(if has_setting {
        "CREATE TABLE is_full ()"
    } else {
        SMALL_QUEUE
    })
    .await;
    let db = db.reopened().await;
    let relay = relay!(db, MIXED, Recorder::succeeding(); listener(db.url()));
    let running = relay.spawn();
    armed(&db).await;

    let connect = async || PgConnection::connect(&db.url()).await.expect("connects");
    let (mut stalled, mut sender) = (connect().await, connect().await);
    for statement in [
        "INSERT INTO is_full DEFAULT VALUES",
        "LISTEN other",
        "BEGIN",
    ] {
        stalled.execute(statement).await.expect("runs");
    }
    while sender
        .execute("SELECT pg_notify('other', repeat('x', 7000))")
        .await
        .is_ok()
    {}
    troubled(&running, "queue of notifications").await;
    let locks = || {
        db.scalar(
            "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND mode = 'ExclusiveLock'",
        )
    };
    eventually(LONG, locks, |locks| *locks == 0).await;
    delivered(&db, db.publish(&Task::named("task")).await.id).await;
    running.shutdown().await.expect("stops");
    assert_eq!(held_lanes(&db).await, 0);

    let running = relay.spawn();
    troubled(&running, "queue of notifications").await;
    stalled
        .execute("DELETE FROM is_full; COMMIT; UNLISTEN other")
        .await
        .expect("runs");
    armed(&db).await;
    eventually(
        LONG,
        async || running.health(),
        |health| *health == Health::Live,
    )
    .await;
    running.shutdown().await.expect("stops");
}
