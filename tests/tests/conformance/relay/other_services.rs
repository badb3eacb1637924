//! A relay does not start if it would take a part of another service's messages.

use outbox::{
    Relay, Router,
    relay::RelayHandle,
    sink::{Outgoing, Sink},
};
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database,
    recorder::{OtherTask, Task, run_errand, run_task},
    relay,
    trace::listened,
    try_relay,
    wait::{LONG, secs},
};

on_every_database! {
    all: [
        a_newcomer_that_would_take_messages_is_refused,
        forwards_of_other_topics_to_one_type_of_sink_do_not_make_one_service,
        a_handler_replaces_a_forward_and_is_rolled_back,
        a_relay_that_is_still_in_the_register_starts,
    ],
    sqlite: [
        builds_of_one_service_and_other_subscribers_start,
        a_relay_reports_an_overlap_that_the_register_cannot_prove,
    ],
}

#[derive(Clone)]
struct Broker;

impl Sink for Broker {
    async fn deliver(&self, messages: Vec<Outgoing>) {
        messages.into_iter().for_each(Outgoing::ack);
    }
}

#[derive(Clone, outbox::FromRef)]
struct App {
    broker: Broker,
    recorder: Recorder,
}

fn app() -> App {
    App {
        broker: Broker,
        recorder: Recorder::succeeding(),
    }
}

#[outbox::handler]
async fn bill(_: Task) {}

#[outbox::handler]
async fn charge(_: Task) {}

#[outbox::handler(subscriber = "audit")]
async fn audit(_: Task) {}

static FORWARDS: Router<App> = outbox::router![Task => Broker];
static HANDLES: Router<App> = outbox::router![run_task];
static BILLS: Router<App> = outbox::router![bill];

async fn running(relay: Relay<App>) -> RelayHandle {
    let relay = relay.spawn();
    eventually(LONG, async || relay.is_ready(), |is_ready| *is_ready).await;
    relay
}

#[track_caller]
fn assert_refused(built: Result<Relay<App>, outbox::Error>, other: &str) {
    let error = built.map(drop).expect_err("it would take messages");
    assert!(error.is_config(), "{error}");
    for part in [
        "`lab.task`",
        other,
        "`subscriber`",
        r#"`shared_topic("lab.task")`"#,
    ] {
        assert!(error.to_string().contains(part), "{part}: {error}");
    }
}

async fn a_newcomer_that_would_take_messages_is_refused(db: Db) {
    let first = running(relay!(db, HANDLES, app())).await;
    assert_refused(try_relay!(db, FORWARDS, app()), r#"handler "run_task""#);
    assert_refused(try_relay!(db, BILLS, app()), r#"handler "run_task""#);
    let dry_run = each!(db, pool => Relay::builder(pool, &FORWARDS)).outbox(&db.outbox());
    let error = dry_run.state(app()).check().await.expect_err("refuses too");
    assert!(error.to_string().contains("shared_topic"), "{error}");
    first.shutdown().await.expect("stops");

    let first = running(relay!(db, FORWARDS, app())).await;
    assert_refused(try_relay!(db, HANDLES, app()), r#"destination "Broker""#);
    let mistyped = try_relay!(db, HANDLES, app(); shared_topic("lab.tsak")).map(drop);
    assert!(
        mistyped
            .expect_err("not served")
            .to_string()
            .contains("lab.tsak")
    );
    first.shutdown().await.expect("stops");
}

async fn forwards_of_other_topics_to_one_type_of_sink_do_not_make_one_service(db: Db) {
    static SHOP: Router<App> = outbox::router![run_task, OtherTask => Broker];
    static NEXT_SHOP: Router<App> = outbox::router![Task => Broker, OtherTask => Broker];
    let shop = running(relay!(db, SHOP, app())).await;
    assert_refused(try_relay!(db, FORWARDS, app()), r#"handler "run_task""#);

    // A build that keeps one of the forwards is deployed, and rolled back.
    let next = running(relay!(db, NEXT_SHOP, app())).await;
    shop.shutdown().await.expect("stops");
    let shop = running(relay!(db, SHOP, app())).await;
    for relay in [shop, next] {
        relay.shutdown().await.expect("stops");
    }
}

async fn a_handler_replaces_a_forward_and_is_rolled_back(db: Db) {
    let old = running(relay!(db, FORWARDS, app())).await;
    let new = running(relay!(db, HANDLES, app(); shared_topic("lab.task"))).await;
    old.shutdown().await.expect("stops");
    let old = running(relay!(db, FORWARDS, app())).await;
    for relay in [old, new] {
        relay.shutdown().await.expect("stops");
    }

    let old = running(relay!(db, FORWARDS, app(); name("shop"))).await;
    let new = running(relay!(db, HANDLES, app(); name("shop"))).await;
    old.shutdown().await.expect("stops");
    let old = running(relay!(db, FORWARDS, app(); name("shop"))).await;
    for relay in [old, new] {
        relay.shutdown().await.expect("stops");
    }
}

async fn a_relay_that_is_still_in_the_register_starts(db: Db) {
    // A copy of the row stays behind, as the row of a killed process would.
    let killed = running(relay!(db, FORWARDS, app())).await;
    let (id, long_ago) = (db.uuid(uuid::Uuid::now_v7()), db.ago(secs(3_600)));
    db.execute(&format!(
        "INSERT INTO outbox_relays (id, routes, endpoints, seen_at) SELECT {id}, routes, endpoints, {long_ago} FROM outbox_relays"
    ))
    .await;
    killed.shutdown().await.expect("stops");
    let other = running(relay!(db, HANDLES, app())).await;
    let ((), log) = listened({
        let db = db.reopened().await;
        move || async move { drop(relay!(db.reopened().await, FORWARDS, app())) }
    })
    .await;
    assert!(
        log.iter()
            .any(|line| line.contains("only a part of the messages")),
        "{log:#?}"
    );
    db.execute(&format!("DELETE FROM outbox_relays WHERE id = {id}"))
        .await;
    assert_refused(try_relay!(db, FORWARDS, app()), "run_task");
    other.shutdown().await.expect("stops");
}

#[outbox::message(topic = "lab.task", version = 2, from = none)]
struct LaterTask {}

async fn builds_of_one_service_and_other_subscribers_start(db: Db) {
    static OLD: Router<App> = outbox::router![run_errand, Task => Broker];
    static NEW: Router<App> = outbox::router![run_errand, run_task];
    static AUDITS: Router<App> = outbox::router![audit];
    static LATER: Router<App> = outbox::router![later];

    #[outbox::handler]
    async fn later(_: LaterTask) {}

    let ((), log) = listened(move || async move {
        let db = db.reopened().await;
        let old = running(relay!(db, OLD, app())).await;
        for router in [&OLD, &NEW, &FORWARDS, &LATER, &AUDITS] {
            drop(relay!(db, *router, app()));
        }
        old.shutdown().await.expect("stops");
    })
    .await;
    assert!(
        log.iter().all(|line| !line.contains("shared_topic")),
        "{log:#?}"
    );
}

async fn a_relay_reports_an_overlap_that_the_register_cannot_prove(db: Db) {
    static RENAMED: Router<App> = outbox::router![charge];
    let ((), log) = listened(move || async move {
        let db = db.reopened().await;
        let old = running(relay!(db, BILLS, app())).await;
        drop(relay!(db, RENAMED, app()));
        old.shutdown().await.expect("stops");
        // This is the row of a relay of 0.1.5.
        db.execute(&format!(
            r#"INSERT INTO outbox_relays (id, routes, endpoints) VALUES ({},
               '[{{"topic":"lab.task","subscriber":"","version":1,"sealed":false,"share":0}}]',
               '[{{"topic":"lab.task","role":"destination","name":"Kafka"}}]')"#,
            db.uuid(uuid::Uuid::now_v7())
        ))
        .await;
        drop(relay!(db, HANDLES, app()));
    })
    .await;
    let doubts = log
        .iter()
        .filter(|line| line.contains("unless both are builds of one service"));
    assert_eq!(doubts.count(), 2, "{log:#?}");
}
