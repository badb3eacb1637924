//! `outbox adopt`.

use outbox_tests::{Db, on_every_database, wait::secs};

use crate::{outbox, waiting};

on_every_database![tables_are_assigned_to_an_environment];

async fn tables_are_assigned_to_an_environment(db: Db) {
    assert_eq!(
        outbox(&db, &["adopt", "prod"]).await.ok(),
        "the tables belong to prod\n"
    );
    let ran = outbox(&db, &["adopt", "prod"]).await;
    assert!(
        ran.fails(3).contains("already belong to prod"),
        "{}",
        ran.shown()
    );
    waiting(&db, "orders.placed", &db.ago(secs(5))).await;
    let ran = outbox(&db, &["adopt", "staging"]).await;
    let asks = "let relays deliver 1 message";
    assert!(ran.fails(2).contains(asks), "{}", ran.shown());
    assert_eq!(
        outbox(&db, &["--as", "ann", "adopt", "staging", "--yes"])
            .await
            .ok(),
        "the tables belong to staging (previously prod)\n"
    );
    let stats = outbox(&db, &["stats", "--json"]).await;
    let stats: serde_json::Value = serde_json::from_str(stats.ok()).expect("JSON");
    assert_eq!(stats["environment"], "staging");
    let journal = outbox(&db, &["journal"]).await;
    let entry = journal.ok().lines().nth(1).unwrap_or_default();
    for told in ["ann", "adopt", r#"{"environment":"staging"}"#] {
        assert!(entry.contains(told), "{told}: {}", journal.shown());
    }
}
