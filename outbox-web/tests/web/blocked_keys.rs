//! The pages while keys are blocked.

use outbox_tests::{
    Db,
    accounts::{ACCOUNTS, Judge, block_keys},
    eventually, on_every_database, relay,
    wait::LONG,
};

use crate::{
    forms::{get, post},
    shop::page_for_ann,
};

on_every_database! {
    servers: [the_page_of_a_topic_with_thousands_of_keys_takes_few_statements],
    sqlite: [a_postponed_message_is_not_shown_as_failing],
}

const TOPIC: &str = "/topic?name=lab.account";

async fn the_page_of_a_topic_with_thousands_of_keys_takes_few_statements(db: Db) {
    block_keys(&db, 3_000).await;
    let (proxied, proxy) = db.behind_a_proxy().await;
    let page = page_for_ann(&proxied);
    let first = get(&page, TOPIC).await;
    assert!(proxy.requests() < 250, "{}", proxy.requests());
    first
        .has("Showing 100 of 3,000 keys")
        .has("Reason for pausing");
    let (_, cursor) = first.html.split_once("after=").expect("a next page");
    let second = get(&page, &format!("{TOPIC}&after={}", &cursor[..32])).await;
    second.has("First page").has(">101<");
    assert!(!second.html.contains(">100<"));
    assert_eq!(get(&page, &format!("{TOPIC}&after=x")).await.status, 422);

    let blocks = "Blocks its key: 2 messages wait behind it.";
    let id = get(&page, "/dead").await.has(blocks).ids()[0];
    get(&page, &format!("/messages/{id}")).await.has(blocks);
    post(&page, "/find", &[("topic", "lab.account")])
        .await
        .has("Dead-lettered");
    assert!(proxy.requests() < 2_000, "{}", proxy.requests());
}

async fn a_postponed_message_is_not_shown_as_failing(db: Db) {
    block_keys(&db, 1).await;
    db.execute("UPDATE outbox SET errors = json_set(errors, '$[0].text', '<unpaid>', '$[0].postponed', json('true'))").await;
    let relay = relay!(db, ACCOUNTS, Judge::content()).spawn();
    let relays = || db.scalar("SELECT count(*) FROM outbox_relays");
    eventually(LONG, relays, |relays| *relays == 1).await;
    let page = page_for_ann(&db);
    let topic = get(&page, TOPIC).await;
    topic
        .has("Postponed by the handler: 1.")
        .has(">a postponed message<");
    assert!(!topic.html.contains(">failing<"));
    get(&page, "/waiting?topic=lab.account")
        .await
        .has("Postponed by its handler, due in")
        .has("&lt;unpaid&gt;");
    relay.shutdown().await.expect("stops");
}
