//! A message that its handler has postponed shows as postponed, not as failing or delayed.

use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::TASKS,
    relay,
    wait::{LONG, secs},
};

use crate::outbox;

on_every_database![postponed_messages_have_their_own_status_and_figures];

async fn postponed_messages_have_their_own_status_and_figures(db: Db) {
    let (later, earlier) = (db.ahead(secs(3_600)), db.ago(secs(7_200)));
    let entry = |text| format!(r#"{{"attempt":1,"at":1700000000000,"text":"{text}"}}"#);
    let (failed, postponed) = (
        entry("refused"),
        entry("postponed by its handler: not paid").replace('}', r#","postponed":true}"#),
    );
    let now = db.now();
    db.execute(&format!(
        "INSERT INTO outbox (topic, payload, attempts, errors, created_at, available_at, retry_at, lane, blocked_key) VALUES \
         ('lab.account', '1', 0, '[{postponed}]', {earlier}, {earlier}, {later}, 1, 16), \
         ('lab.task', '1', 0, '[{postponed}]', {earlier}, {later}, NULL, 0, 0), \
         ('lab.task', '1', 1, '[{failed},{postponed}]', {now}, {later}, NULL, 0, 0), \
         ('lab.task', '1', 1, '[{postponed},{failed}]', {now}, {later}, NULL, 0, 0), \
         ('lab.task', '1', 0, '[]', {now}, {later}, NULL, 0, 0)"
    ))
    .await;
    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    let relays = || db.scalar("SELECT count(*) FROM outbox_relays");
    eventually(LONG, relays, |relays| *relays == 1).await;

    let routes = &outbox(&db, &["stats", "--json"]).await.json()["routes"];
    for (route, counts) in [(&routes[0], [1, 0]), (&routes[1], [2, 1])] {
        assert_eq!([&route["postponed"], &route["failing"]], counts);
        let oldest = route["oldest_postponed_seconds"].as_f64();
        assert!((7_199.0..8_000.0).contains(&oldest.expect("an age")));
    }
    assert_eq!(routes[1]["last_error"], "refused");
    let id = routes[1]["last_postponed"].as_str().expect("an id");
    outbox(&db, &["stats"]).await.has("POSTPONED").has(id);
    outbox(&db, &["stats", "--prometheus"])
        .await
        .has(r#"outbox_postponed_messages{topic="lab.task",version="1"} 2"#)
        .has(r#"outbox_oldest_postponed_seconds{topic="lab.task",version="1"} 7"#);
    outbox(&db, &["show", id])
        .await
        .has("status     postponed by its handler: not paid; due at");
    let story = outbox(&db, &["show", id, "--json"]).await.json();
    assert_eq!(story["standing"]["state"], "postponed");
    relay.shutdown().await.expect("stops");
}
