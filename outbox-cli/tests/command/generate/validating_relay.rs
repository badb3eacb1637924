//! `outbox relay --schemas`.

use outbox_tests::{Db, eventually, wait::LONG};

use super::project::repository;
use crate::{
    command, outbox,
    relay::{Running, config, hooks, topics},
};

#[tokio::test]
async fn rows_that_break_their_schema_are_dead_lettered_and_others_are_forwarded() {
    let db = Db::sqlite().await;
    let deep = format!(
        "{{\"tree\":{}{}}}",
        "{\"children\":[".repeat(63),
        "]}".repeat(63)
    );
    for (topic, version, payload) in [
        (
            "ledger.posted",
            1,
            r#"{"account":18446744073709551615,"by":""}"#,
        ),
        ("ledger.posted", 1, r#"{"account":"secret","by":""}"#),
        (
            "ledger.posted",
            1,
            r#""{\"account\":1,\"by\":\"encoded twice\"}""#,
        ),
        ("ledger.posted", 2, "1"),
        ("ledger.posted", 2, "2"),
        ("corpus.shapes", 1, &deep),
        ("orders.shipped", 1, "{}"),
    ] {
        db.execute(&format!("INSERT INTO outbox (topic, version, payload) VALUES ('{topic}', {version}, '{payload}')")).await;
    }
    let (hooks, received) = hooks().await;
    let text = format!("[forward]\n\"*\" = \"http.hooks\"\n{hooks}");
    let schemas = repository()
        .join("tests/schemas/schemas")
        .display()
        .to_string();
    let relay = Running::with(&text, |args| {
        command(&db, &[args, &["--schemas", &schemas]].concat())
    });
    eventually(LONG, || db.count("state <> 'dead'"), |left| *left == 0).await;
    let log = relay.stop().await;
    assert_eq!(
        topics(&received),
        [
            "corpus.shapes",
            "ledger.posted",
            "ledger.posted",
            "ledger.posted"
        ]
    );
    assert_eq!(
        log.matches("ledger.posted version 2 has no schema").count(),
        1,
        "{log}"
    );
    assert!(log.contains("is ordered in its schema"), "{log}");
    let dead = db.rows("state = 'dead' AND attempts = 1").await;
    let errors = Vec::from_iter(dead.iter().map(|row| row.last_text())).join("\n");
    for expected in [
        "ledger.posted version 1: `account` must be an integer",
        "the value must be an object",
        "is missing",
    ] {
        assert!(errors.contains(expected), "{errors}");
    }
    assert!(!errors.contains("secret") && !log.contains("secret"));

    let files = [config(&text), config("{")];
    let [file, broken] = files
        .each_ref()
        .map(|file| file.path().to_str().expect("a path"));
    let ran = outbox(
        &db,
        &["relay", "--config", file, "--schemas", broken, "--dry-run"],
    )
    .await;
    assert!(ran.fails(2).contains("not valid JSON"));
    db.remove().await;
}
