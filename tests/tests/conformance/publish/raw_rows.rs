//! Rows written with plain SQL are delivered, dead-lettered with a reason, or rejected by the table.

use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{ALL, OtherTask, TASKS, Task},
    relay,
    wait::{LONG, within},
};

use crate::support::{delivered, in_state, insert, row};

on_every_database! {
    all: [
        the_table_rejects_rows_that_no_relay_could_read,
        a_row_with_non_string_headers_is_dead_lettered,
        a_row_with_no_attempts_left_is_dead_lettered,
        a_refused_claim_does_not_stop_other_topics,
        a_row_that_cannot_be_deleted_is_marked_delivered_and_frees_its_slot,
        decode_errors_do_not_quote_map_keys,
    ],
    postgres: [an_error_about_another_table_is_not_attributed_to_the_outbox],
    sqlite: [a_text_that_is_not_utf8_is_a_dead_letter, a_file_that_may_only_be_read_is_refused]
}

async fn the_table_rejects_rows_that_no_relay_could_read(db: Db) {
    let far = db.pick("'infinity'", "'9999-12-31 23:59:59'", "9e18");
    let early = db.pick("'-infinity'", "'1969-12-31 23:59:59'", "-1");
    let cases = [
        ("available_at", far),
        ("available_at", early),
        ("created_at", far),
        ("leased_until", far),
        ("settled_at", early),
        ("errors", "'{}'"),
        ("headers", "'[]'"),
        ("attempts", "-1"),
        ("unsettled", "-1"),
        ("unsettled", "1"),
        ("version", "0"),
        ("state", "'waiting'"),
        ("payload", "'{'"),
        // Any sixteen bytes are a valid id.
        (
            "id",
            db.pick("'NO-UUID'", "'NOT ONE OF SIXTEEN'", "'NO-UUID'"),
        ),
    ];
    for (column, value) in cases {
        let sql = match column {
            "payload" => {
                format!("INSERT INTO outbox (topic, payload) VALUES ('lab.task', {value})")
            }
            _ => format!(
                "INSERT INTO outbox (topic, payload, {column}) VALUES ('lab.task', '{{}}', {value})"
            ),
        };
        let written = each!(db, pool => sqlx::raw_sql(sqlx::AssertSqlSafe(sql.clone())).execute(pool).await.is_ok());
        assert!(!written, "{sql}");
    }
    // As a result, the table has no malformed row that could break a relay.
    let good = insert(&db, "good", &[]).await;
    let recorder = Recorder::succeeding();
    within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(recorder.starts(good), 1);
}

async fn a_row_with_non_string_headers_is_dead_lettered(db: Db) {
    let bad = insert(&db, "bad", &[("headers", r#"'{"tenant": 4711}'"#)]).await;
    let good = insert(&db, "good", &[("headers", r#"'{"tenant": "a"}'"#)]).await;
    let recorder = Recorder::succeeding();
    let counts = within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!((counts.dead, counts.delivered), (1, 1), "{counts:?}");
    let dead = row(&db, bad).await;
    assert!(
        dead.last_text().contains("headers") && !dead.last_text().contains("4711"),
        "{dead:?}"
    );
    assert_eq!(recorder.starts(good), 1);
}

async fn a_row_with_no_attempts_left_is_dead_lettered(db: Db) {
    // Simulate an attempt limit that was lowered after the message's last attempt.
    let id = insert(&db, "tired", &[("attempts", "5")]).await;
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; max_attempts(5));
    let counts = within(LONG, relay.drain()).await.expect("drains");
    assert_eq!((counts.dead, recorder.starts(id)), (1, 0), "{counts:?}");
    assert!(row(&db, id).await.last_text().contains("all 5 attempts"));
}

async fn a_refused_claim_does_not_stop_other_topics(db: Db) {
    // Simulate a user's trigger that prevents every task from being claimed.
    db.refuse_updates("NEW.topic = 'lab.task'").await;
    insert(&db, "refused", &[]).await;
    let recorder = Recorder::succeeding();
    let running = relay!(db, ALL, recorder).spawn();
    for number in 0..3 {
        let name = "errand".to_owned();
        let errand = db.publish(&OtherTask { name, number }).await.id;
        delivered(&db, errand).await;
    }
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, db.count("state = 'pending'").await),
        (3, 1)
    );
}

async fn a_row_that_cannot_be_deleted_is_marked_delivered_and_frees_its_slot(db: Db) {
    db.refuse_deletes().await;
    let ids = db.publish_all(&Task::numbered(4)).await;
    let recorder = Recorder::succeeding();
    let running = relay!(db, TASKS, recorder; concurrency(2), prefetch(2)).spawn();
    // A row that cannot be deleted is marked as delivered instead. That frees its slot, so all four messages are handled.
    for id in &ids {
        in_state(&db, *id, "delivered").await;
    }
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, recorder.calls().len()),
        (4, 4),
        "{counts:?}"
    );
}

#[outbox::message(topic = "by-hand.map")]
struct ByCard {
    by_card: std::collections::BTreeMap<String, u32>,
}

#[outbox::handler]
async fn on_map(message: ByCard) {
    drop(message.by_card);
}

static MAPS: outbox::Router = outbox::router![on_map];

async fn decode_errors_do_not_quote_map_keys(db: Db) {
    db.execute(
        r#"INSERT INTO outbox (topic, payload) VALUES ('by-hand.map', '{"by_card": {"4111-1111": "x"}}')"#,
    )
    .await;
    let relay = each!(db, pool => outbox::Relay::builder("lab", pool, &MAPS).outbox(&db.outbox()).build().await);
    within(LONG, relay.expect("builds").drain())
        .await
        .expect("drains");
    let dead = db.rows("state = 'dead'").await.pop().expect("it is dead");
    assert!(
        dead.last_text().contains("`by_card.*`"),
        "{}",
        dead.last_text()
    );
}

async fn an_error_about_another_table_is_not_attributed_to_the_outbox(db: Db) {
    db.execute(
        "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS \
         $$ BEGIN INSERT INTO audit_log VALUES (NEW.id); RETURN NEW; END $$",
    )
    .await;
    db.execute(
        "CREATE TRIGGER audit BEFORE INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION audit()",
    )
    .await;
    let mut tx = db.begin().await;
    let error = db
        .outbox()
        .publish(&Task::named("audited"), &mut tx)
        .await
        .expect_err("the trigger fails");
    tx.rollback().await;
    assert!(
        !error.is_schema_mismatch() && error.to_string().contains("audit_log"),
        "{error}"
    );
}

async fn a_text_that_is_not_utf8_is_a_dead_letter(db: Db) {
    let bad = insert(&db, "bad", &[("key", "CAST(x'41ff42' AS TEXT)")]).await;
    let expired = db.ago(std::time::Duration::from_secs(1));
    let worse = insert(
        &db,
        "worse",
        &[
            ("key", "CAST(x'ff' AS TEXT)"),
            ("state", "'processing'"),
            ("unsettled", "1"),
            ("attempts", "1"),
            ("leased_until", &expired),
        ],
    )
    .await;
    let good = insert(&db, "good", &[]).await;
    let recorder = Recorder::succeeding();
    let counts = within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(
        (counts.dead, counts.delivered, recorder.starts(good)),
        (2, 1, 1),
        "{counts:?}"
    );
    let letters = each!(db, pool => db.outbox().dead_letters(pool).list().await);
    let letters = letters.expect("lists");
    assert!(
        letters
            .iter()
            .all(|letter| letter.id == bad || letter.id == worse)
    );
    assert!(letters[0].errors[0].text.contains("UTF-8"), "{letters:?}");
}

async fn a_file_that_may_only_be_read_is_refused(db: Db) {
    let Db::Sqlite(file) = &db else {
        unreachable!("this test is for SQLite")
    };
    let path = file.pool.connect_options().get_filename().to_owned();
    let options = sqlx::sqlite::SqliteConnectOptions::new()
        .filename(path)
        .read_only(true);
    let pool = sqlx::SqlitePool::connect_with(options)
        .await
        .expect("opens");
    let error = outbox::Relay::builder("lab", &pool, &TASKS)
        .state(Recorder::succeeding())
        .build()
        .await;
    let error = error.expect_err("no relay can work on it");
    assert!(error.is_config(), "{error}");
}
