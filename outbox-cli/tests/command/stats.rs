//! `outbox stats` leads with the problems, and shows rates and causes within 100 columns.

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
    let after_name = shown
        .lines()
        .skip_while(|line| !line.starts_with("  name: "))
        .nth(1);
    assert!(
        after_name.is_some_and(|line| line == "        irmed-by-supplier"),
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

#[tokio::test]
async fn an_incident_takes_a_few_lines_at_the_top() {
    let db = Db::sqlite().await;
    let (mut routes, mut outages) = (Vec::new(), Vec::new());
    let mut serve = |topic: &str, subscriber: &str, why: &str| {
        routes.push(json!({"topic": topic, "subscriber": subscriber, "version": 1, "sealed": false, "share": 0, "ordered": true}));
        outages.push(json!({"topic": topic, "subscriber": subscriber, "reason": why, "since": 1_700_000_000}));
    };
    serve("hooks", "", "HTTP 404");
    for (subscriber, why) in [("mailer", "HTTP 503"), ("partner", "no answer")] {
        for step in ["placed", "paid", "packed", "shipped", "closed"] {
            serve(&format!("orders.{step}"), subscriber, why);
            db.execute(&format!(
                "INSERT INTO outbox (topic, subscriber, payload, lane, blocked_key) VALUES ('orders.{step}', '{subscriber}', '1', 8, 7)"
            ))
            .await;
        }
    }
    settled(&db, "dead", "mails.due", "key", "no").await;
    db.execute(&format!(
        "INSERT INTO outbox_relays (id, routes, unavailable, seen_at) VALUES ('{}', '{}', '{}', {})",
        uuid::Uuid::now_v7(),
        Value::from(routes),
        Value::from(outages),
        db.ahead(secs(600))
    ))
    .await;

    let ran = outbox(&db, &["stats"]).await;
    let shown = ran.ok();
    let problems = shown.split("\n\n").next().unwrap_or_default();
    let lines = Vec::from_iter(
        problems
            .lines()
            .skip(1)
            .filter(|line| !line.starts_with(' ')),
    );
    let expected = [
        ["5 topics of mailer", "HTTP 503"],
        ["5 topics of partner", "no answer"],
        ["5 topics of mailer", "5 keys blocked"],
        ["5 topics of partner", "5 keys blocked"],
        ["mails.due", "1 dead letter"],
        ["hooks", "was unavailable"],
    ];
    assert_eq!(lines.len(), expected.len(), "{shown}");
    for (line, [subject, problem]) in lines.into_iter().zip(expected) {
        assert!(
            line.starts_with(subject) && line.contains(problem),
            "{shown}"
        );
    }
    assert_eq!(shown.matches("outbox keys ").count(), 2, "{shown}");
    db.remove().await;
}
