//! Generated publishers against real databases and drivers.

use std::{
    sync::{Arc, Mutex},
    time::UNIX_EPOCH,
};

use outbox::{HandlerError, Message, Router, State, operator::Role};
use outbox_tests::{
    Db, each, eventually, on_every_database, relay,
    roles::TestRole,
    wait::{HARDLY_EVER, LONG, millis},
};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, sqlite::SqliteJournalMode};

use super::{
    messages::{Bounced, Changed, Posted, Queued, Tracked},
    project::{LANGUAGES, Language, Project, read, succeeds},
};
use crate::{grants::granted, outbox};

on_every_database! {
    all: [
        #[ignore = "needs Node and Python; run scripts/test"]
        generated_code_writes_the_same_rows_as_rust,
        #[ignore = "needs Node and Python; run scripts/test"]
        three_languages_share_the_order_of_a_key,
        #[ignore = "needs Node and Python; run scripts/test"]
        generated_code_for_a_captured_outbox_writes_delivered_rows_and_refuses_delays,
    ],
    // The tests use the drivers with their defaults, which include named prepared statements.
    unpooled: [
        #[ignore = "needs Node and Python; run scripts/test"]
        generated_code_joins_transactions_and_refuses_autocommit,
    ],
    // A listener needs a direct connection.
    direct: [
        generated_code_wakes_the_relay_of_its_table,
        generated_code_needs_only_the_grants_of_a_publisher,
    ],
    mariadb: [generated_code_needs_only_the_grants_of_a_publisher],
}

/// Node's SQLite driver is the one that needs no compiler, and it can't open a file in WAL mode.
async fn for_node(db: Db) -> Db {
    match db {
        Db::Sqlite(_) => Db::sqlite_with(SqliteJournalMode::Delete).await,
        _ => db,
    }
}

async fn project(language: Language, db: &Db, table: &str) -> Project {
    Project::generated(
        language,
        &[
            "--dialect",
            db.pick("postgres", "mysql", "sqlite"),
            "--table",
            table,
        ],
    )
    .await
}

async fn generated_code_joins_transactions_and_refuses_autocommit(db: Db) {
    let db = for_node(db).await;
    outbox(&db, &["migrate", "--inbox"]).await.ok();
    for language in LANGUAGES {
        succeeds(
            project(language, &db, "outbox")
                .await
                .program("transactions", Some(&db))
                .await,
        )
        .await;
    }
}

const TABLE: &str = "évents";

/// Publishes from Rust, and returns the same request for the other languages.
async fn publish<M: Message>(db: &Db, payload: Value, options: Value) -> Value {
    let message: M = serde_json::from_value(payload.clone()).expect("a message");
    let mut publication = message.publication();
    for (name, value) in options.as_object().expect("options") {
        let (text, span) = (
            value.as_str().unwrap_or_default(),
            millis(value.as_u64().unwrap_or_default()),
        );
        publication = match name.as_str() {
            "key" => publication.key(text),
            "dedup" => publication.dedup_key(
                value["key"].as_str().expect("a key"),
                millis(value["periodMs"].as_u64().expect("a period")),
            ),
            "dedupKey" => publication.dedup_key(
                text,
                millis(options["dedupWindowMs"].as_u64().expect("a window")),
            ),
            "dedupWindowMs" => publication,
            "delayMs" => publication.delay(span),
            "at" => publication.at(UNIX_EPOCH + span),
            "expiresInMs" => publication.expires_in(span),
            _ => value
                .as_object()
                .expect("headers")
                .iter()
                .fold(publication, |all, (name, value)| {
                    all.header(name, value.as_str().expect("text"))
                }),
        };
    }
    db.publish_to(
        &db.outbox_builder().table(TABLE).build().expect("an outbox"),
        &publication,
    )
    .await;
    json!({ "topic": M::TOPIC, "payload": payload.to_string(), "options": options, "end": "COMMIT" })
}

/// Removes the rows, and returns the values of each column that do not depend on the time or on chance.
async fn take_rows(db: &Db) -> Vec<(String, Vec<Option<Value>>)> {
    let plain = "topic version key payload headers state attempts unsettled subscriber lane blocked_key sealed share dedup_key \
                 dedup_window_ms expires_after_ms on_expiry late_replacements message_id settled_at";
    let (due, created) = (db.as_millis("available_at"), db.as_millis("created_at"));
    let derived = [
        "fencing_token IS NULL".to_owned(),
        "expires_from = available_at".to_owned(),
        format!(
            "CASE WHEN {due} >= 4000000000000 THEN {due} ELSE abs(round(({due} - {created}) / 60000.0)) END"
        ),
    ];
    let mut columns = Vec::new();
    for column in plain
        .split(' ')
        .map(|name| format!("o.{name}"))
        .chain(derived)
    {
        let sql = format!(
            "SELECT CAST({column} AS {}) FROM {TABLE} AS o ORDER BY created_at, seq",
            db.pick("text", "CHAR", "text")
        );
        let texts: Vec<Option<String>> = each!(db, pool => {
            let mut tx = pool.begin().await.expect("begins");
            let texts = sqlx::query_scalar(AssertSqlSafe(sql)).persistent(false).fetch_all(&mut *tx).await.expect("reads");
            tx.commit().await.expect("commits");
            texts
        });
        let parse = |text: String| serde_json::from_str(&text).unwrap_or(Value::String(text));
        columns.push((
            column,
            texts.into_iter().map(|text| text.map(parse)).collect(),
        ));
    }
    db.execute(&format!("DELETE FROM {TABLE}")).await;
    columns
}

async fn generated_code_writes_the_same_rows_as_rust(db: Db) {
    let db = for_node(db).await;
    outbox(&db, &["migrate", "--table", TABLE]).await.ok();
    let mut requests = Vec::new();
    for options in [
        json!({}),
        json!({ "key": "other", "dedup": { "key": "é🦀", "periodMs": 5_000 }, "expiresInMs": 1_500 }),
        json!({ "dedup": { "key": "until delivered", "periodMs": 0 } }),
    ] {
        requests.push(
            publish::<Posted>(
                &db,
                json!({ "account": u64::MAX, "by": "\"\\\n🦀" }),
                options,
            )
            .await,
        );
    }
    for (kind, data) in [
        (
            "Opened",
            json!({ "id": "67E5504410B1426F9247BB680E5FE0C8" }),
        ),
        ("Renamed", json!("é🦀")),
        ("Renamed", json!("")),
        ("Moved", json!([true, -7])),
    ] {
        requests
            .push(publish::<Changed>(&db, json!({ "kind": kind, "data": data }), json!({})).await);
    }
    for payload in [json!({ "Hard": { "to": "a" } }), json!({ "Soft": 0 })] {
        requests.push(publish::<Bounced>(&db, payload, json!({})).await);
    }
    for payload in [
        json!({ "kind": "opened", "mailId": 1 }),
        json!({ "kind": "clicked", "link": "a" }),
    ] {
        requests.push(publish::<Tracked>(&db, payload, json!({})).await);
    }
    let trace = json!({ "traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01" });
    for (payload, options) in [
        (json!({ "shop": "a" }), json!({ "delayMs": 3_600_000 })),
        (
            json!({ "shop": "é", "to": "null" }),
            json!({ "at": 4_000_000_000_500_u64, "expiresInMs": 1 }),
        ),
        (
            json!({ "shop": "" }),
            json!({ "at": 1, "headers": { "é": "\"", "outbox-position": "1" }, "trace": trace }),
        ),
    ] {
        requests.push(publish::<Queued>(&db, payload, options).await);
    }
    let expected = take_rows(&db).await;
    assert_eq!(expected[0].1.len(), requests.len());
    for language in LANGUAGES {
        let mut service = project(language, &db, TABLE).await.service(Some(&db)).await;
        for request in &requests {
            service.ask(request).await.expect("it is valid");
        }
        for (column, expected) in take_rows(&db).await.iter().zip(&expected) {
            assert_eq!(column, expected, "{language:?}");
        }
    }
}

type Handled = Arc<Mutex<Vec<String>>>;

#[outbox::handler]
async fn record(posted: Posted, State(handled): State<Handled>) -> Result<(), HandlerError> {
    // Handlers that ran concurrently would finish in another order.
    tokio::time::sleep(millis(if posted.by.starts_with("Rust") { 0 } else { 10 })).await;
    handled.lock().expect("not poisoned").push(posted.by);
    Ok(())
}

static LEDGER: Router<Handled> = outbox::router![record];

fn posted(by: &str, end: &str) -> Value {
    json!({ "topic": Posted::TOPIC, "payload": json!({ "account": u64::MAX, "by": by }).to_string(), "end": end })
}

async fn generated_code_needs_only_the_grants_of_a_publisher(db: Db) {
    let kind = match TestRole::publisher_kind(&db).await {
        Role::Publisher => "publisher",
        _ => "mariadb-publisher",
    };
    let publisher = granted(&db, kind).await.db;
    let keyed = json!({ "dedup": { "key": "once", "periodMs": 3_600_000 } });
    for language in LANGUAGES {
        let project = project(language, &db, "outbox").await;
        let mut service = project.service(Some(&publisher)).await;
        for options in [&json!({ "expiresInMs": 60_000 }), &keyed, &keyed] {
            let mut request = posted("a publisher", "COMMIT");
            request["options"] = options.clone();
            service.ask(&request).await.expect("it is valid");
        }
        assert_eq!(db.execute("DELETE FROM outbox").await, 2, "{language:?}");
    }
}

async fn generated_code_for_a_captured_outbox_writes_delivered_rows_and_refuses_delays(db: Db) {
    let db = for_node(db).await;
    let options = [
        "--captured",
        "--dialect",
        db.pick("postgres", "mysql", "sqlite"),
    ];
    for language in LANGUAGES {
        let project = Project::generated(language, &options).await;
        let mut service = project.service(Some(&db)).await;
        service
            .ask(&posted("captured", "COMMIT"))
            .await
            .expect("it is valid");
        let mut request =
            json!({ "topic": Bounced::TOPIC, "payload": r#"{"Soft":1}"#, "end": "COMMIT" });
        let captured =
            "DELETE FROM outbox WHERE state = 'delivered' AND settled_at IS NOT NULL AND lane = 0";
        for options in [
            json!({ "delayMs": 604_800_000 }),
            json!({ "expiresInMs": 60_000 }),
            json!({ "dedup": { "key": "once", "periodMs": 0 } }),
        ] {
            request["options"] = options;
            let error = service.ask(&request).await.expect_err("is refused");
            assert!(error.contains("change data capture"), "{error}");
        }
        drop(service);
        assert_eq!(db.execute(captured).await, 1, "{language:?}");
    }
}

async fn three_languages_share_the_order_of_a_key(db: Db) {
    let db = for_node(db).await;
    let (mut services, mut committed) = (Vec::new(), Vec::new());
    for language in LANGUAGES {
        services.push((
            language,
            project(language, &db, "outbox")
                .await
                .service(Some(&db))
                .await,
        ));
    }
    for round in 0..9 {
        let commits = round % 3 != 1;
        for (language, service) in &mut services {
            let by = format!("{language:?} {round}");
            service
                .ask(&posted(&by, if commits { "COMMIT" } else { "ROLLBACK" }))
                .await
                .expect("it is valid");
            committed.extend(commits.then_some(by));
        }
        let (mut tx, message) = (
            db.begin().await,
            Posted {
                account: u64::MAX,
                by: format!("Rust {round}"),
            },
        );
        db.outbox()
            .publish(&message, &mut tx)
            .await
            .expect("publishes");
        if commits {
            tx.commit().await
        } else {
            tx.rollback().await
        }
        committed.extend(commits.then_some(message.by));
    }
    assert_eq!(db.count("1 = 1").await, 18);
    let handled = Handled::default();
    relay!(db, LEDGER, handled).drain().await.expect("drains");
    assert_eq!(*handled.lock().expect("not poisoned"), committed);
}

async fn generated_code_wakes_the_relay_of_its_table(db: Db) {
    db.execute("CREATE SCHEMA billing").await;
    outbox(&db, &["migrate", "--table", "billing.events"])
        .await
        .ok();
    let (billing, handled) = (
        db.outbox_builder()
            .table("billing.events")
            .build()
            .expect("an outbox"),
        Handled::default(),
    );
    let relay = relay!(db, LEDGER, handled; outbox(&billing), listener(db.url()), poll_interval(HARDLY_EVER), lease(HARDLY_EVER)).spawn();
    let waits = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND mode = 'ExclusiveLock' AND granted \
                 AND classid = x'6f757462'::int AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    // The relay also claims when it takes or renews a lane, so the delivery alone would not prove the notification.
    let plain_sql = outbox(&db, &["plain-sql", "--table", "billing.events"]).await;
    let channel = plain_sql
        .ok()
        .split('\'')
        .find(|text| text.starts_with("outbox_"))
        .expect("a channel");
    let mut listener = sqlx::postgres::PgListener::connect(&db.url())
        .await
        .expect("connects");
    for (n, language) in LANGUAGES.into_iter().enumerate() {
        let mut service = project(language, &db, "billing.events")
            .await
            .service(Some(&db))
            .await;
        eventually(LONG, || db.scalar(waits), |locks| *locks == 1).await;
        listener.listen(channel).await.expect("listens");
        service
            .ask(&posted("", "COMMIT"))
            .await
            .expect("it is valid");
        outbox_tests::wait::within(LONG, listener.recv())
            .await
            .expect("a notification");
        eventually(
            LONG,
            async || handled.lock().expect("not poisoned").len(),
            |count| *count > n,
        )
        .await;
    }
    relay.shutdown().await.expect("stops");
}

#[test]
fn the_generators_statements_are_those_of_the_library() {
    let fragments = read("outbox/src/store/mysql/sql/fragments.sql");
    let (_, fragment) = fragments
        .split_once("-- name: has_snapshot_isolation\n")
        .expect("the fragment exists");
    let fragment = fragment.lines().find_map(|line| line.strip_suffix(';'));
    let blocks = |path: String| {
        // Generated publishers write only pending rows.
        let text = read(path)
            .replace("<<state>>", "'pending', NULL")
            .replace("{{has_snapshot_isolation}}", fragment.expect("it ends"));
        let blocks = text.split("-- name: ").skip(1);
        Vec::from_iter(blocks.map(|block| {
            Vec::from_iter(block.trim().lines().filter(|line| !line.starts_with("--"))).join("\n")
        }))
    };
    for dialect in ["postgres", "mysql", "sqlite"] {
        let library = blocks(format!("outbox/src/store/by_text/sql/{dialect}.sql"));
        for block in blocks(format!("outbox-generate/sql/{dialect}.sql")) {
            assert!(
                library.contains(&block),
                "copy the library's new statement to outbox-generate/sql/{dialect}.sql:\n{block}"
            );
        }
    }
}
