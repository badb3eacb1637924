//! The command while many keys are blocked.

use std::collections::BTreeSet;

use outbox_tests::{Db, accounts::block_keys, on_every_database};

use crate::{Ran, command, outbox, run_with, settled};

on_every_database! {
    unpooled: [
        thousands_of_keys_take_few_statements,
        the_pages_have_each_key_once,
        a_dead_letter_says_how_many_messages_it_blocks,
    ],
    mariadb: [small_and_large_routes_are_each_counted_once],
    sqlite: [odd_keys_and_reasons_are_shortened_and_escaped],
}

/// Runs the command, and asserts that it sends few requests to a server.
async fn with_few_requests(db: &Db, args: &[&str]) -> Ran {
    if matches!(db, Db::Sqlite(_)) {
        return outbox(db, args).await;
    }
    let ((_, proxy), mut command) = (db.behind_a_proxy().await, command(db, args));
    command.env("OUTBOX_DATABASE_URL", db.url_through(&proxy));
    let ran = run_with(command, args, "").await;
    assert!(proxy.requests() < 250, "{args:?}: {}", proxy.requests());
    ran
}

async fn thousands_of_keys_take_few_statements(db: Db) {
    block_keys(&db, 3_000).await;
    let stats = with_few_requests(&db, &["stats", "--json"]).await.json();
    let counts = ["held_up_keys", "dead", "failing", "due"].map(|name| &stats["routes"][0][name]);
    assert_eq!(counts, [3_000, 1_500, 1_500, 7_500]);
    let page = with_few_requests(&db, &["keys", "lab.account"]).await;
    assert!(page.err.contains("100 of 3,000 keys"), "{}", page.err);
    let all = with_few_requests(&db, &["keys", "lab.account", "--json"])
        .await
        .json();
    let all = all.as_array().expect("a list");
    assert_eq!(all.len(), 3_000);
    for key in all {
        assert_eq!(key["error"], "refused");
        assert_eq!(key["waiting"], if key["dead"] == true { 2 } else { 3 });
    }
    with_few_requests(&db, &["dead", "list", "--limit", "1000"])
        .await
        .ok();
}

async fn the_pages_have_each_key_once(db: Db) {
    block_keys(&db, 200).await;
    let first = outbox(&db, &["keys", "lab.account"]).await;
    let mut hint = first.err.split(' ').skip_while(|word| *word != "--after");
    let cursor = hint.nth(1).expect("a cursor");
    db.execute("DELETE FROM outbox WHERE blocked_key <= 100")
        .await;
    let second = outbox(&db, &["keys", "lab.account", "--after", cursor]).await;
    assert_eq!(second.err, "");
    let lines = first.ok().lines().chain(second.ok().lines());
    let keys: Vec<u32> = lines
        .filter_map(|line| line.split(' ').next()?.parse().ok())
        .collect();
    assert_eq!(keys.len(), 200);
    assert_eq!(BTreeSet::from_iter(keys), (1..=200).collect());
    let wrong = outbox(&db, &["keys", "lab.account", "--after", "42"]).await;
    assert!(wrong.fails(2).contains("start again from the first page"));
}

async fn a_dead_letter_says_how_many_messages_it_blocks(db: Db) {
    block_keys(&db, 2).await;
    db.execute("INSERT INTO outbox (topic, payload, version, lane, blocked_key) VALUES ('lab.account', '{}', 2, 3, 2)").await;
    settled(&db, "dead", "lab.account", "2", "skipped").await;
    let letters = outbox(&db, &["dead", "list", "--json"]).await.json();
    assert_eq!(letters[0]["waiting_behind"], 3);
    assert!(letters[1]["waiting_behind"].is_null());
    outbox(&db, &["dead", "list"]).await.has("yes, 3 waiting");
    let id = letters[0]["id"].as_str().expect("an id");
    for args in [&["dead", "show", id][..], &["show", id]] {
        outbox(&db, args)
            .await
            .has("blocks     its key; 3 messages wait behind it");
    }
}

/// One key has more rows than MySQL reads together with other routes.
async fn small_and_large_routes_are_each_counted_once(db: Db) {
    block_keys(&db, 300).await;
    db.execute(&format!(
        "INSERT INTO outbox (topic, payload, lane, blocked_key) SELECT 'lab.account', '{{}}', 8, 7 FROM {}",
        db.numbers(30_000)
    ))
    .await;
    for (args, due) in [
        (&["stats", "--json"][..], 10_747),
        (&["stats", "--json", "--exact"], 30_750),
    ] {
        let stats = with_few_requests(&db, args).await.json();
        let counts = ["held_up_keys", "failing", "due"].map(|name| &stats["routes"][0][name]);
        assert_eq!(counts, [300, 150, due]);
    }
    outbox(&db, &["keys", "lab.account"]).await.has("10000+");
    let count = ["cancel", "--topic", "lab.account", "--all", "--dry-run"];
    outbox(&db, &count).await.has("30,750 messages");
}

async fn odd_keys_and_reasons_are_shortened_and_escaped(db: Db) {
    block_keys(&db, 2).await;
    let key = format!("{}\u{202e}\u{85}", "k".repeat(1_000));
    db.execute(&format!("UPDATE outbox SET key = '{key}'"))
        .await;
    let reason = "r".repeat(10_000);
    outbox(&db, &["pause", "lab.account", "--reason", &reason])
        .await
        .ok();
    let keys = outbox(&db, &["keys", "lab.account", "--json"]).await;
    assert_eq!(keys.json()[0]["key"], key);
    let faults = [
        keys.ok().contains(['\u{202e}', '\u{85}']),
        outbox(&db, &["dead", "list"]).await.ok().len() > 500,
        outbox(&db, &["stats"]).await.ok().len() > 3_000,
    ];
    assert_eq!(faults, [false; 3]);
}
