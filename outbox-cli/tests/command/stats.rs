//! `outbox stats` shows rates and causes within 100 columns.

use outbox_tests::{Db, wait::secs};
use serde_json::{Value, json};

use crate::{outbox, settled};

#[tokio::test]
async fn rates_and_causes_fit_100_columns() {
    let db = Db::sqlite().await;
    let long = "warehouse.inventory.reservations.confirmed-by-supplier";
    for topic in [long, &"x".repeat(255)] {
        settled(&db, "dead", topic, "key", "no").await;
    }
    db.insert_tasks("orders.placed", 10_001).await;
    outbox(
        &db,
        &["pause", long, "--reason", &"a long reason ".repeat(20)],
    )
    .await
    .ok();
    let topics = (0..20)
        .map(|n| format!("{long}-{n}"))
        .chain(["orders.placed".to_owned()]);
    let routes = Value::from_iter(topics.map(|topic| json!({"topic": topic, "subscriber": "", "version": 1, "sealed": false, "share": 0})));
    let endpoints =
        json!([{"topic": "orders.placed", "role": "source", "name": "shop", "error": "WRONGPASS"}]);
    let activity = json!([{"topic": "orders.placed", "period_ms": 30_000, "delivered": 60, "failed": 3, "calls": 10, "calls_us": 25_000_000}]);
    for host in ["web-1", "\u{1b}[2J"] {
        db.execute(&format!(
            "INSERT INTO outbox_relays (id, routes, name, host, endpoints, activity, seen_at) \
             VALUES ('{}', '{routes}', '{long} {long}', '{host}', '{endpoints}', '{activity}', {})",
            uuid::Uuid::now_v7(),
            db.ahead(secs(600))
        ))
        .await;
    }

    let ran = outbox(&db, &["stats"]).await;
    let shown = ran.ok();
    // A command stays on one line, so that it can be pasted.
    assert!(
        shown
            .lines()
            .all(|line| line.chars().count() <= 100 || line.starts_with("  outbox ")),
        "{shown}"
    );
    let command = format!("outbox dead reasons --topic {long}\n");
    for text in [
        "10000+",
        "4.0/s",
        "12/min",
        "takes 2.5s",
        "WRONGPASS",
        "host: web-1",
        "host: \\u{1b}[2J",
        &command,
    ] {
        assert_eq!(shown.matches(text).count(), 1, "{text}: {shown}");
    }
    let json: Value =
        serde_json::from_str(outbox(&db, &["stats", "--json"]).await.ok()).expect("JSON");
    assert_eq!(
        (
            &json["rates"][0]["delivered_per_second"],
            &json["rates"][0]["slow"]
        ),
        (&json!(4.0), &json!(true))
    );
    assert_eq!(json["relays"][0]["endpoints"], endpoints);
    db.remove().await;
}
