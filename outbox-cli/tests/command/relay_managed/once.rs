//! `outbox relay --once`, and destinations that are down.

use outbox_tests::{Db, Proxy, accounts, on_every_database, process::free_port, wait::secs};

use super::{FORWARD, shows};
use crate::{
    Ran, outbox,
    relay::{Running, config, hooks, topics},
    waiting,
};

on_every_database! {
    all: [once_delivers_what_is_due_and_exits, a_destination_that_is_down_affects_neither_once_nor_readiness],
}

async fn once(db: &Db, text: &str) -> Ran {
    let file = config(text);
    outbox(
        db,
        &[
            "relay",
            "--once",
            "--config",
            file.path().to_str().expect("a path"),
        ],
    )
    .await
}

async fn once_delivers_what_is_due_and_exits(db: Db) {
    let (hooks, received) = hooks().await;
    let text = format!(
        "[forward]\n\"lab.*\" = ['http.hooks', 'http.other']\n{hooks}{}",
        hooks.replace("http.hooks", "http.other")
    );
    assert!(once(&db, &text).await.ok().starts_with("0 delivered"));
    waiting(&db, "lab.later", &db.ahead(secs(3_600))).await;
    // The second run finds the lanes free.
    for numbers in [1..=3, 4..=6] {
        waiting(&db, "lab.plain", &db.ago(secs(1))).await;
        accounts::change(&db, &["a", "b"], numbers).await;
        assert_eq!(
            once(&db, &text).await.ok(),
            "14 delivered, 0 to be retried, 0 dead-lettered, 0 expired\n"
        );
    }
    assert_eq!(
        (
            topics(&received).len(),
            db.count("topic <> 'lab.later'").await
        ),
        (28, 0)
    );
}

async fn a_destination_that_is_down_affects_neither_once_nor_readiness(db: Db) {
    let down = Proxy::to("127.0.0.1", free_port()).await;
    down.refuse();
    let text = format!(
        "{FORWARD}[http.hooks]\nurl = 'http://127.0.0.1:{}'\nallow_plain_http = true\n",
        down.port()
    );
    waiting(&db, "lab.plain", &db.ago(secs(1))).await;
    accounts::change(&db, &["a"], 1..=2).await;
    assert!(once(&db, &text).await.ok().starts_with("0 delivered"));
    assert_eq!(db.count("state = 'pending'").await, 3);

    let relay = Running::start(&db, &text);
    shows(&relay, "/health", "delivering messages of topic").await;
    shows(&relay, "/ready", "true").await;
    relay.stop().await;
}
