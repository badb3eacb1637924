//! Damaged rows, and triggers that fail for individual rows.

use std::time::Instant;

use outbox::relay::{Health, RelayHandle};
use outbox_tests::{
    Db, Recorder, Server,
    accounts::{ACCOUNTS, Judge, change},
    eventually, on_every_database,
    recorder::{ALL, OTHER_TASK, OtherTask, TASK, TASKS, Task},
    relay, trace, try_relay,
    wait::{LONG, millis, secs},
};
use uuid::Uuid;

use crate::support::{delivered, in_state, insert, insert_expired, row};

on_every_database! {
    all: [
        a_row_that_a_trigger_rejects_blocks_no_other_rows,
        an_expired_row_that_a_trigger_rejects_blocks_no_other_rows,
        a_drain_skips_a_rejected_row_and_reports_it,
        a_topic_of_rejected_rows_does_not_flood_the_log,
    ],
    postgres: [
        a_row_with_a_corrupt_value_blocks_no_other_rows,
        an_internal_error_in_one_settle_blocks_no_other_settles,
        a_full_disk_changes_no_outcome,
        a_payload_column_that_becomes_jsonb_blames_no_message,
        a_table_with_children_is_refused,
    ],
    // Runs on a dedicated server.
    direct: [a_damaged_page_stops_no_other_topic]
}

/// Raises an error of this SQLSTATE for each row `WHEN` the condition holds.
async fn raise(db: &Db, on: &str, condition: &str, code: &str) {
    db.execute(&format!(
        "CREATE FUNCTION raise() RETURNS trigger LANGUAGE plpgsql AS \
         $$ BEGIN RAISE EXCEPTION 'this row is cursed' USING ERRCODE = '{code}'; END $$; \
         CREATE TRIGGER raise BEFORE {on} ON outbox FOR EACH ROW WHEN ({condition}) EXECUTE FUNCTION raise()"
    ))
    .await;
}

/// Makes the database reject every update of the row with this number.
pub(crate) async fn curse(db: &Db, number: i64) {
    let payload = db.as_text("NEW.payload");
    let condition = format!("{payload} LIKE '%\"number\":{number}}}'");
    match db {
        // The SQLSTATE that an extension's own trigger raises.
        Db::Postgres(_) => raise(db, "UPDATE", &condition, "XX000").await,
        _ => db.refuse_updates(&condition).await,
    }
}

pub(crate) async fn lift_the_curse(db: &Db) {
    db.execute(db.pick(
        "DROP TRIGGER raise ON outbox",
        "DROP TRIGGER refuse",
        "DROP TRIGGER refuse",
    ))
    .await;
}

/// The problem that the relay reports for a topic.
async fn trouble(relay: &RelayHandle, topic: &str) -> String {
    let troubled = |health: &Health| *health != Health::Live;
    match eventually(LONG, || async { relay.health() }, troubled).await {
        Health::Degraded(troubles) => {
            assert_eq!(troubles.len(), 1, "{troubles:?}");
            assert_eq!(
                troubles[0].doing,
                format!("claiming messages of topic `{topic}`")
            );
            troubles[0].why.clone()
        }
        other => panic!("{other:?}"),
    }
}

async fn live(relay: &RelayHandle) {
    let live = |health: &Health| *health == Health::Live;
    eventually(LONG, || async { relay.health() }, live).await;
}

async fn a_row_that_a_trigger_rejects_blocks_no_other_rows(db: Db) {
    curse(&db, 20).await;
    // One statement: all are due at the same time.
    let ids = db.publish_all(&Task::numbered(60)).await;
    let relay = relay!(db, ALL, Recorder::succeeding()).spawn();
    eventually(LONG, || db.count("1 = 1"), |rows| *rows == 1).await;
    let why = trouble(&relay, TASK).await;
    assert!(
        why.contains(&ids[19].to_string()) && why.contains("cursed"),
        "{why}"
    );
    let left = row(&db, ids[19]).await;
    assert_eq!((&*left.state, left.attempts), ("pending", 0));
    // Later messages are not blocked, in this topic or in another.
    let task = db.publish(&Task::named("later")).await.id;
    let errand = OtherTask {
        name: "later".to_owned(),
        number: 0,
    };
    let errand = db.publish(&errand).await.id;
    delivered(&db, task).await;
    delivered(&db, errand).await;
    assert!(
        trouble(&relay, TASK).await.contains("cursed"),
        "it is still there"
    );

    lift_the_curse(&db).await;
    delivered(&db, ids[19]).await;
    live(&relay).await;
    relay.shutdown().await.expect("stops");
}

async fn an_expired_row_that_a_trigger_rejects_blocks_no_other_rows(db: Db) {
    let (token, expired) = (db.uuid(Uuid::new_v4()), db.ago(secs(1)));
    let columns = [
        ("state", "'processing'"),
        ("attempts", "1"),
        ("unsettled", "1"),
        ("fencing_token", token.as_str()),
        ("leased_until", expired.as_str()),
    ];
    for name in ["one", "two", "cursed", "three", "four"] {
        insert(&db, name, &columns).await;
    }
    // This row needs an isolated run, which cannot start. Other messages must not wait for it.
    let alone = insert_expired(&db, "cursed").await;
    let payload = db.as_text("NEW.payload");
    db.refuse_updates(&format!("{payload} LIKE '%cursed%'"))
        .await;
    let relay = relay!(db, ALL, Recorder::succeeding(); lease(secs(1))).spawn();
    eventually(LONG, || db.count("1 = 1"), |rows| *rows == 2).await;
    for n in 0..3 {
        let errand = OtherTask {
            name: "later".to_owned(),
            number: n,
        };
        let errand = db.publish(&errand).await.id;
        delivered(&db, errand).await;
    }
    assert_eq!(row(&db, alone).await.unsettled, 2);
    relay.shutdown().await.expect("stops");
}

async fn a_drain_skips_a_rejected_row_and_reports_it(db: Db) {
    curse(&db, 3).await;
    let ids = db.publish_all(&Task::numbered(10)).await;
    let drained = relay!(db, TASKS, Recorder::succeeding()).drain().await;
    let error = drained.expect_err("one is left").to_string();
    assert!(error.contains("cursed"), "{error}");
    assert_eq!(db.count("1 = 1").await, 1);
    assert_eq!(row(&db, ids[2]).await.attempts, 0);
}

async fn a_topic_of_rejected_rows_does_not_flood_the_log(db: Db) {
    let start = Instant::now();
    let run = move || async move {
        let db = db.reopened().await;
        db.refuse_updates("NEW.topic = 'lab.task'").await;
        db.publish_all(&Task::numbered(300)).await;
        let relay = relay!(db, ALL, Recorder::succeeding()).spawn();
        trouble(&relay, TASK).await;
        for n in 0..20 {
            let errand = OtherTask {
                name: "errand".to_owned(),
                number: n,
            };
            let errand = db.publish(&errand).await.id;
            delivered(&db, errand).await;
        }
        tokio::time::sleep(secs(2)).await;
        db.execute(db.pick(
            "DROP TRIGGER refuse ON outbox",
            "DROP TRIGGER refuse",
            "DROP TRIGGER refuse",
        ))
        .await;
        eventually(LONG, || db.count("1 = 1"), |rows| *rows == 0).await;
        live(&relay).await;
        relay.shutdown().await.expect("stops");
    };
    let ((), said) = trace::listened(run).await;
    let most = 15 + 2 * start.elapsed().as_secs();
    assert!(said.len() as u64 <= most, "{said:#?}");
    assert!(said.iter().any(|text| text.contains("cursed")), "{said:#?}");
}

async fn a_row_with_a_corrupt_value_blocks_no_other_rows(db: Db) {
    let mut errands: Vec<_> = (0..12)
        .map(|number| OtherTask {
            name: "short".to_owned(),
            number,
        })
        .collect();
    // Too long to be stored inline in its row, and almost incompressible.
    errands[4].name = (0..400).map(|_| Uuid::new_v4().to_string()).collect();
    let ids = db.publish_all(&errands).await;
    db.execute(
        "SET allow_system_table_mods = on; \
         DO $$ DECLARE toast regclass; BEGIN \
         SELECT reltoastrelid INTO toast FROM pg_class WHERE oid = 'outbox'::regclass; \
         UPDATE pg_class SET relkind = 'r' WHERE oid = toast; \
         EXECUTE format('TRUNCATE %s', toast); \
         UPDATE pg_class SET relkind = 't' WHERE oid = toast; END $$; \
         RESET allow_system_table_mods",
    )
    .await;
    let relay = relay!(db, ALL, Recorder::succeeding()).spawn();
    eventually(LONG, || db.count("1 = 1"), |rows| *rows == 1).await;
    let why = trouble(&relay, OTHER_TASK).await;
    assert!(
        why.contains(&ids[4].to_string()) && why.contains("toast value"),
        "{why}"
    );
    // An operator eventually removes the rows by hand.
    db.execute("DELETE FROM outbox").await;
    live(&relay).await;
    relay.shutdown().await.expect("stops");
}

async fn an_internal_error_in_one_settle_blocks_no_other_settles(db: Db) {
    raise(
        &db,
        "DELETE",
        "OLD.payload::text LIKE '%\"number\":7}'",
        "XX000",
    )
    .await;
    let ids = db.publish_all(&Task::numbered(20)).await;
    let relay = relay!(db, TASKS, Recorder::succeeding(); lease(secs(600))).spawn();
    in_state(&db, ids[6], "delivered").await;
    eventually(LONG, || db.count("1 = 1"), |rows| *rows == 1).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (20, 0));
}

async fn a_full_disk_changes_no_outcome(db: Db) {
    raise(&db, "DELETE", "true", "53100").await;
    let ids = db.publish_all(&Task::numbered(3)).await;
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; lease(secs(600))).spawn();
    recorder.started(3).await;
    let troubled = |health: &Health| *health != Health::Live;
    eventually(LONG, || async { relay.health() }, troubled).await;
    tokio::time::sleep(millis(500)).await;
    assert_eq!(db.count("state = 'processing'").await, 3);
    db.execute("DROP TRIGGER raise ON outbox").await;
    for id in ids {
        delivered(&db, id).await;
    }
    relay.shutdown().await.expect("stops");
    assert_eq!(recorder.calls().len(), 3);
}

async fn a_damaged_page_stops_no_other_topic(like: Db) {
    let mut server = Server::like(&like);
    let db = Db::on(&server).await;
    let errands: Vec<_> = (0..300)
        .map(|number| OtherTask {
            name: "errand".to_owned(),
            number,
        })
        .collect();
    db.publish_all(&errands).await;
    let tasks = db.publish_all(&Task::numbered(3)).await;
    // The target is the first page, which the server keeps in memory until it restarts.
    db.execute("CHECKPOINT").await;
    db.execute(
        "DO $$ BEGIN EXECUTE format('COPY (SELECT 1) TO PROGRAM %L', format( \
         'cat > /dev/null; head -c 4096 /dev/zero | tr ''\\0'' x | dd of=%s conv=notrunc 2> /dev/null', \
         pg_relation_filepath('outbox'))); END $$",
    )
    .await;
    server.stop();
    server.start();
    let fresh = db.another_pool(2).await;
    let relay = relay!(fresh, ALL, Recorder::succeeding()).spawn();
    for id in tasks {
        let there = format!("topic = 'lab.task' AND id = {}", db.uuid(id));
        eventually(LONG, || db.count(&there), |rows| *rows == 0).await;
    }
    assert!(trouble(&relay, OTHER_TASK).await.contains("page"));
    relay.shutdown().await.expect("stops");
}

async fn a_payload_column_that_becomes_jsonb_blames_no_message(db: Db) {
    let (recorder, judge) = (Recorder::succeeding(), Judge::content());
    let tasks = relay!(db, TASKS, recorder).spawn();
    let accounts = relay!(db, ACCOUNTS, judge; lease(secs(2))).spawn();
    for number in [1, 2] {
        // This key begins like a `jsonb` value on the wire.
        db.publish(&Task::named("\u{1}task")).await;
        change(&db, &["a"], number..=number).await;
        eventually(LONG, || db.count("state <> 'dead'"), |left| *left == 0).await;
        db.execute("ALTER TABLE outbox ALTER COLUMN payload TYPE jsonb")
            .await;
    }
    for relay in [tasks, accounts] {
        assert_eq!(relay.shutdown().await.expect("stops").dead, 0);
    }
    assert_eq!(judge.done()["a"], [1, 2]);
    let calls = recorder.calls();
    assert_eq!(calls.len(), 2);
    assert_eq!(calls[1].delivery.key(), Some("\u{1}task"));
}

async fn a_table_with_children_is_refused(db: Db) {
    db.execute("CREATE TABLE mails () INHERITS (outbox)").await;
    let error = try_relay!(db, TASKS, Recorder::succeeding()).expect_err("is refused");
    assert!(
        error.is_config()
            && error
                .to_string()
                .contains("is partitioned or has child tables"),
        "{error}"
    );
    db.execute("DROP TABLE mails").await;
    assert!(try_relay!(db, TASKS, Recorder::succeeding()).is_ok());
}
