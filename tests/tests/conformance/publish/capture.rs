//! Change data capture: a reader of the change stream sees each message once, and none of the changes that relays make.

use std::time::Duration;

use outbox::{Outbox, Router};
use outbox_tests::{
    Db, Recorder, Server,
    accounts::AccountChanged,
    each, eventually, on_every_database,
    readers::{ALL, Readers},
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, within},
};
use serde_json::Value;
use sqlx::{PgPool, Row as _};
use uuid::Uuid;

on_every_database! {
    all: [
        captured_messages_are_not_claimed_by_relays,
        captured_messages_are_purged,
        a_captured_message_can_not_be_delayed,
        a_captured_message_gets_no_lane_and_no_share,
    ],
    direct: [
        the_function_publishes_to_the_table_that_the_session_calls_captured,
        pgoutput_has_each_message_once,
        wal2json_has_each_message_once,
        a_row_filter_has_each_message_once_with_order_subscribers_and_tenants,
    ]
}

#[outbox::message(topic = "lab.mail")]
struct Mail {
    #[outbox(tenant)]
    tenant: String,
}

#[outbox::handler(subscriber = "archive")]
async fn archive(_mail: Mail) {}

#[outbox::handler(subscriber = "sender")]
async fn send(_mail: Mail) {}

static MAILS: Router<Readers> = outbox::router![archive, send];

/// Publishes six messages of an ordered topic and six of tenants. Returns their ids and topics, sorted.
async fn publish_ordered_and_tenants(db: &Db, outbox: &Outbox) -> Vec<(Uuid, String)> {
    let mut published = Vec::new();
    for number in 1..=3 {
        for name in ["a", "b"] {
            let (account, tenant) = (name.to_owned(), name.to_owned());
            let change = AccountChanged { account, number };
            let change = db.publish_to(outbox, &change).await;
            let mail = db.publish_to(outbox, &Mail { tenant }).await;
            published.push((change.id, "lab.account".to_owned()));
            published.push((mail.id, "lab.mail".to_owned()));
        }
    }
    published.sort();
    published
}

async fn a_captured_message_gets_no_lane_and_no_share(db: Db) {
    publish_ordered_and_tenants(&db, &captured(&db)).await;
    let plain = "topic IN ('lab.account', 'lab.mail') AND version = 1 AND lane = 0 AND share = 0 AND fencing_token IS NULL";
    assert_eq!(db.count(plain).await, 12);
}

fn captured(db: &Db) -> Outbox {
    let builder = db.outbox_builder().captured(true);
    builder.build().expect("an outbox")
}

async fn captured_messages_are_not_claimed_by_relays(db: Db) {
    let outbox = captured(&db);
    db.publish_to(&outbox, &Task::named("one")).await;
    let mut tx = db.begin().await;
    let many = outbox.publish_all(Task::numbered(100), &mut tx).await;
    assert_eq!(many.expect("publishes").len(), 100);
    let keyed = Task::named("keyed");
    for fresh in [true, false] {
        let publication = outbox::Publish::publication(&keyed)
            .dedup_key("once", Duration::from_millis(1))
            .to(&outbox);
        let published = publication.publish(&mut tx).await.expect("publishes");
        assert_eq!(published.fate == outbox::publish::Fate::New, fresh);
    }
    tx.commit().await;

    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    within(LONG, relay.drain()).await.expect("drains");
    assert!(recorder.calls().is_empty(), "no relay handles them");
    let rows = db.rows("state = 'delivered'").await;
    assert_eq!(rows.len(), 102);
    for row in rows {
        let settled = row.settled_at.expect("since they were written");
        assert_eq!((row.attempts, row.available_at <= settled), (0, true));
    }
    // Timestamps are read with millisecond precision, but the rows of a batch are a microsecond apart.
    assert_eq!(db.count("available_at > settled_at").await, 0);
    // The same holds for messages published with plain SQL.
    let told = each!(db, pool => outbox.plain_sql(pool)).expect("the statement");
    db.execute(&told).await;
    assert_eq!(
        db.count("state = 'delivered' AND settled_at IS NOT NULL")
            .await,
        103
    );
}

async fn captured_messages_are_purged(db: Db) {
    let outbox = captured(&db);
    let mut tx = db.begin().await;
    outbox
        .publish_all(Task::numbered(20), &mut tx)
        .await
        .expect("publishes");
    tx.commit().await;
    let purge = |age: Duration| each!(db, pool => outbox.purge(pool)).delivered(age);
    let kept = purge(LONG * 10).run().await.expect("purges");
    assert_eq!((kept, db.count("1 = 1").await), (0, 20), "too young");
    let purged = purge(Duration::ZERO).run().await.expect("purges");
    assert_eq!((purged, db.count("1 = 1").await), (20, 0));
}

async fn a_captured_message_can_not_be_delayed(db: Db) {
    let outbox = captured(&db);
    let task = Task::named("late");
    let mut tx = db.begin().await;
    let late = outbox::Publish::publication(&task).delay(LONG).to(&outbox);
    let refused = late.publish(&mut tx).await.expect_err("refused");
    assert!(refused.is_config(), "{refused}");
    let sooner = outbox::Publish::publication(&task).to(&outbox);
    sooner.publish(&mut tx).await.expect("at once");
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 1);
}

async fn the_function_publishes_to_the_table_that_the_session_calls_captured(db: Db) {
    let publish = |captured: &str, options: &str| {
        let call = format!("SELECT outbox_publish('lab.task', '{{}}'{options})");
        super::plain_sql::run(&db, &format!("SET outbox.captured = '{captured}'; {call}"))
    };
    for _ in 0..2 {
        let keyed = ", key => 'k', dedup_key => 'once', dedup_window => '1 day'";
        publish("public.outbox", keyed).expect("publishes");
    }
    for (captured, options, named) in [
        ("outbox", ", delay => '1 hour'", "delay"),
        ("outbox", ", expires_after => '1 hour'", "expires_after"),
        ("outbox", ", dedup_key => 'k'", "dedup_window"),
        ("outbx", "", "outbx"),
    ] {
        let error = publish(captured, options).expect_err(named);
        assert!(error.contains(named), "{error}");
    }
    for other in ["", "outbox_topics"] {
        publish(other, ", delay => '1 hour'").expect("publishes");
    }
    let delivered = db.count("state = 'delivered' AND settled_at >= available_at");
    assert_eq!(
        (delivered.await, db.count("state = 'pending'").await),
        (1, 2)
    );
}

/// Starts a server with logical replication enabled, and returns it together with a database that has an outbox.
async fn streaming() -> (Server, Db) {
    let server = Server::started_with(&["wal_level=logical"]);
    let db = Db::on(&server).await;
    (server, db)
}

/// Publishes messages that are delivered, dead-lettered or rolled back. Returns the ids of the committed ones.
async fn a_busy_life(db: &Db) -> Vec<Uuid> {
    let mut ids = db.publish_all(&Task::numbered(30)).await;
    let doomed = Task::named("doomed");
    ids.push(db.publish(&doomed).await.id);
    let mut tx = db.begin().await;
    outbox::Publish::publication(&Task::named("never"))
        .to(&db.outbox())
        .publish(&mut tx)
        .await
        .expect("publishes");
    tx.rollback().await;
    let recorder = Recorder::new(|call: outbox_tests::Call| async move {
        match call.name.as_str() {
            "doomed" => Err(outbox::HandlerError::dead_letter("as it was meant to")),
            _ => Ok(()),
        }
    });
    let relay = relay!(db, TASKS, recorder; keep_delivered(true));
    within(LONG, relay.drain()).await.expect("drains");
    eventually(LONG, || db.count("state = 'delivered'"), |n| *n == 30).await;
    // Redriving, discarding and purging cause further row changes.
    let letters = each!(*db, pool => db.outbox().dead_letters(pool));
    letters.discard(ids[30], "seen").await.expect("runs");
    ids.sort();
    ids
}

async fn pgoutput_has_each_message_once(_: Db) {
    let (_server, db) = streaming().await;
    let Db::Postgres(postgres) = &db else {
        panic!("a test of Postgres");
    };
    let pool = &postgres.pool;
    run(pool, r#"CREATE PUBLICATION outbox_messages FOR TABLE "public"."outbox" WITH (publish = 'insert')"#).await;
    run(
        pool,
        "SELECT pg_create_logical_replication_slot('reader', 'pgoutput')",
    )
    .await;
    let published = a_busy_life(&db).await;
    let changes = sqlx::query(
        "SELECT data FROM pg_logical_slot_get_binary_changes('reader', NULL, NULL, \
         'proto_version', '1', 'publication_names', 'outbox_messages')",
    )
    .fetch_all(pool)
    .await
    .expect("the stream");
    let mut seen = Vec::new();
    for change in &changes {
        let data: Vec<u8> = change.get(0);
        match data[0] {
            b'I' => seen.push(id_and_topic(&data).0),
            // Protocol framing: begin, commit, and descriptions of the table.
            b'B' | b'C' | b'R' | b'Y' => {}
            other => panic!("a change that is no INSERT: {}", char::from(other)),
        }
    }
    seen.sort();
    assert_eq!(seen, published, "each once");
    db.remove().await;
}

/// Extracts the id and the topic of an inserted row from a logical replication message. The layout is `I`, the relation's id, `N`,
/// the number of columns, and then the kind, length and text of each column.
fn id_and_topic(insert: &[u8]) -> (Uuid, String) {
    assert_eq!(insert[5], b'N');
    let mut rest = &insert[8..];
    let mut column = || {
        assert_eq!(rest[0], b't');
        let length = u32::from_be_bytes(rest[1..5].try_into().expect("four bytes"));
        let (text, later) = rest[5..].split_at(length as usize);
        rest = later;
        String::from_utf8(text.to_vec()).expect("a text")
    };
    // In a new table, the topic follows the columns of fixed width.
    let [id, .., topic]: [String; 13] = std::array::from_fn(|_| column());
    (id.parse().expect("an id"), topic)
}

async fn a_row_filter_has_each_message_once_with_order_subscribers_and_tenants(_: Db) {
    let (_server, db) = streaming().await;
    let Db::Postgres(postgres) = &db else {
        panic!("a test of Postgres");
    };
    let (pool, outbox) = (&postgres.pool, db.outbox());
    run(pool, r#"CREATE PUBLICATION outbox_messages FOR TABLE "public"."outbox" WITH (publish = 'insert')"#).await;
    let checked = outbox.check_capture(pool).await;
    checked.expect("there are no copies without subscribers");

    let readers = Readers::content();
    let relays = [relay!(db, ALL, readers), relay!(db, MAILS, readers)];
    for relay in &relays {
        within(LONG, relay.drain()).await.expect("subscribes");
    }
    let warning = outbox
        .check_capture(pool)
        .await
        .expect_err("it would see the copies");
    assert!(
        warning.to_string().contains("`outbox_messages`"),
        "{warning}"
    );
    run(
        pool,
        r#"ALTER PUBLICATION outbox_messages SET TABLE "public"."outbox" WHERE (subscriber = '')"#,
    )
    .await;
    outbox.check_capture(pool).await.expect("it has the filter");
    run(
        pool,
        "SELECT pg_create_logical_replication_slot('reader', 'pgoutput')",
    )
    .await;

    let published = publish_ordered_and_tenants(&db, &outbox).await;
    for relay in &relays {
        within(LONG, relay.drain()).await.expect("drains");
    }
    assert_eq!((readers.counts(), db.count("1 = 1").await), ([6; 3], 0));
    let changes: Vec<Vec<u8>> = sqlx::query_scalar(
        "SELECT data FROM pg_logical_slot_get_binary_changes('reader', NULL, NULL, \
         'proto_version', '1', 'publication_names', 'outbox_messages')",
    )
    .fetch_all(pool)
    .await
    .expect("the stream");
    let inserts = changes.iter().filter(|change| change[0] == b'I');
    let mut seen = Vec::from_iter(inserts.map(|insert| id_and_topic(insert)));
    seen.sort();
    assert_eq!(seen, published, "each once, under its own topic");
    db.remove().await;
}

async fn wal2json_has_each_message_once(_: Db) {
    let (_server, db) = streaming().await;
    // Use a single session, because each session reloads the server's settings at a different time.
    let session = db.another_pool(1).await;
    let Db::Postgres(postgres) = &session else {
        panic!("a test of Postgres");
    };
    let pool = &postgres.pool;
    // Since 15.20, the server has a list of allowed output plugins.
    let listed = "SELECT count(*) FROM pg_settings WHERE name = 'output_plugin_libraries'";
    if session.scalar(listed).await == 1 {
        run(pool, "ALTER SYSTEM SET output_plugin_libraries = wal2json").await;
        run(pool, "SELECT pg_reload_conf()").await;
        let allowed = "SELECT count(*) FROM pg_settings WHERE setting = 'wal2json'";
        eventually(LONG, || session.scalar(allowed), |allowed| *allowed == 1).await;
    }
    run(
        pool,
        "SELECT pg_create_logical_replication_slot('reader', 'wal2json')",
    )
    .await;
    let published = a_busy_life(&db).await;
    let changes = sqlx::query(
        "SELECT data FROM pg_logical_slot_get_changes('reader', NULL, NULL, 'format-version', '2', \
         'actions', 'insert', 'add-tables', 'public.outbox', 'include-transaction', 'false')",
    )
    .fetch_all(pool)
    .await
    .expect("the stream");
    let mut seen = Vec::new();
    for change in &changes {
        let change: Value = serde_json::from_str(change.get(0)).expect("JSON");
        assert_eq!(
            (&change["action"], &change["table"]),
            (&"I".into(), &"outbox".into())
        );
        let column = |name: &str| {
            let columns = change["columns"].as_array().expect("columns");
            let found = columns.iter().find(|column| column["name"] == name);
            found.expect("it is there")["value"].clone()
        };
        assert_eq!(column("topic"), "lab.task");
        assert_eq!(column("state"), "pending", "as it was published");
        let id = column("id");
        seen.push(id.as_str().expect("a text").parse::<Uuid>().expect("an id"));
    }
    seen.sort();
    assert_eq!(seen, published, "each once");
    db.remove().await;
}

async fn run(pool: &PgPool, sql: &'static str) {
    sqlx::query(sql).execute(pool).await.expect("runs");
}
