//! A relay does not start if it would take a part of another service's messages.

use futures_util::future::join_all;
use outbox::{
    Outbox, Relay, Router,
    operator::Role,
    relay::Outboxes,
    sink::{Outgoing, Sink},
};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{OtherTask, Task, run_errand, run_task},
    relay,
    roles::TestRole,
    try_relay,
};

use crate::support::{drained, troubled};

on_every_database! {
    all: [
        a_second_service_is_refused_while_the_owner_is_stopped,
        a_service_starts_after_any_refactoring_and_its_rollback,
        a_renamed_service_starts_once_it_shares_with_its_earlier_name,
        one_of_several_racing_services_starts,
        a_forgotten_service_frees_its_topics,
        a_relay_of_many_outboxes_leaves_the_outbox_of_another_service_alone,
    ],
    servers: [a_relay_that_was_built_during_an_outage_is_refused_before_it_claims],
    direct: [a_relay_that_may_not_add_subscribers_starts_on_a_new_variant],
    mariadb: [a_relay_that_may_not_add_subscribers_starts_on_a_new_variant],
    sqlite: [an_invalid_name_or_pattern_is_refused],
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

static FORWARDS: Router<App> = outbox::router![Task => Broker];
static HANDLES: Router<App> = outbox::router![run_task];
static BOTH: Router<App> = outbox::router![run_task, run_errand];
static BILLS: Router<App> = outbox::router![bill, run_errand];

#[track_caller]
fn assert_refused(built: Result<Relay<App>, outbox::Error>, parts: &[&str]) {
    let error = built.map(drop).expect_err("it would take messages");
    assert!(error.is_config(), "{error}");
    for part in parts {
        assert!(error.to_string().contains(part), "{part}: {error}");
    }
}

async fn services(db: &Db) -> Vec<String> {
    let entries = each!(db, pool => db.outbox().services(pool).await).expect("lists");
    let entries = entries
        .iter()
        .map(|entry| format!("{} {}", entry.service, entry.topic));
    entries.collect()
}

async fn a_second_service_is_refused_while_the_owner_is_stopped(db: Db) {
    drained(&relay!(db, BOTH, app(), "shop")).await;
    db.publish(&Task::named("first")).await;
    let advice = [
        r#"`lab.errand`, `lab.task`, which the service "shop" delivers"#,
        r#"`.shares_with("shop", "lab.*")`"#,
        "`subscriber`",
        "`outbox services --forget shop`",
    ];
    // Neither a handler in common nor the same router makes one service.
    for router in [&BILLS, &BOTH] {
        assert_refused(try_relay!(db, *router, app(), "billing"), &advice);
    }
    assert_refused(
        try_relay!(db, FORWARDS, app(), "billing"),
        &[r#"`.shares_with("shop", "lab.task")`"#],
    );
    assert_refused(
        try_relay!(db, BILLS, app(), "billing"; shares_with("shop", "lab.task")),
        &["deliver `lab.errand`, which"],
    );
    let dry_run =
        each!(db, pool => Relay::builder("billing", pool, &FORWARDS)).outbox(&db.outbox());
    let error = dry_run.state(app()).check().await.expect_err("refuses too");
    assert!(error.to_string().contains("shares_with"), "{error}");

    assert_eq!(services(&db).await, ["shop lab.errand", "shop lab.task"]);
    assert_eq!(drained(&relay!(db, BOTH, app(), "shop")).await.delivered, 1);
}

async fn a_service_starts_after_any_refactoring_and_its_rollback(db: Db) {
    static OTHER_TOPIC: Router<App> = outbox::router![OtherTask => Broker];
    type Alias = Broker;
    static BY_PATH: Router<App> = outbox::router![Task => Alias];
    let running = relay!(db, HANDLES, app()).spawn();
    for router in [&BILLS, &FORWARDS, &BY_PATH, &OTHER_TOPIC, &HANDLES, &BOTH] {
        drop(relay!(db, *router, app()));
    }
    running.shutdown().await.expect("stops");
    assert_eq!(services(&db).await, ["lab lab.errand", "lab lab.task"]);
}

async fn a_renamed_service_starts_once_it_shares_with_its_earlier_name(db: Db) {
    drop(relay!(db, BOTH, app(), "shpo"));
    assert_refused(
        try_relay!(db, BOTH, app(), "shop \u{2013} \u{1f6d2}"),
        &["earlier name"],
    );
    drop(relay!(db, BOTH, app(), "shop \u{2013} \u{1f6d2}"; shares_with("shpo", "*")));
    for name in ["shpo", "shop \u{2013} \u{1f6d2}", "shpo"] {
        drop(relay!(db, BOTH, app(), name));
    }
    assert_refused(
        try_relay!(db, BOTH, app(), "third"; shares_with("shpo", "*")),
        &["\u{1f6d2}"],
    );
}

async fn one_of_several_racing_services_starts(db: Db) {
    // The starts read the empty table, and then wait for this transaction. On SQLite, they would wait before they read.
    let mut barrier = db.begin().await;
    if !matches!(db, Db::Sqlite(_)) {
        barrier
            .execute("INSERT INTO outbox_topics (topic) VALUES ('*')")
            .await;
    }
    let start = async |name: &str| try_relay!(db, BOTH, app(), name);
    let release = async {
        tokio::time::sleep(outbox_tests::wait::secs(1)).await;
        barrier.commit().await;
    };
    let (built, ()) = tokio::join!(join_all(["a", "b", "c", "d"].map(start)), release);
    let (started, refused): (Vec<_>, Vec<_>) = built.into_iter().partition(Result::is_ok);
    assert_eq!(started.len(), 1);
    for built in refused {
        assert_refused(built, &["only a part"]);
    }
    assert_eq!(services(&db).await.len(), 2);
}

async fn a_forgotten_service_frees_its_topics(db: Db) {
    drop(relay!(db, BOTH, app(), "shop"));
    db.publish(&Task::named("first")).await;
    let forget = async |topics: &str| each!(db, pool => db.outbox().forget_service(pool, "shop", topics).await);
    assert!(
        forget("lab.*.task")
            .await
            .expect_err("no pattern")
            .is_config()
    );
    assert_eq!(forget("lab.t*").await.expect("forgets").len(), 1);
    assert_eq!(
        drained(&relay!(db, HANDLES, app(), "billing"))
            .await
            .delivered,
        1
    );
    assert_refused(
        try_relay!(db, BOTH, app(), "shop"),
        &[r#""billing" delivers"#],
    );
    assert_eq!(services(&db).await, ["billing lab.task", "shop lab.errand"]);
    let journaled = "SELECT count(*) FROM outbox_journal WHERE action = 'forget service'";
    assert_eq!(db.scalar(journaled).await, 1);
}

async fn a_relay_of_many_outboxes_leaves_the_outbox_of_another_service_alone(db: Db) {
    let outboxes =
        ["taken", "free"].map(|table| db.outbox_builder().table(table).build().expect("builds"));
    for outbox in &outboxes {
        each!(db, pool => outbox.migrate(pool).await).expect("migrates");
    }
    let publish = async |outbox: &Outbox, name| {
        let mut tx = db.begin().await;
        outbox
            .publish(&Task::named(name), &mut tx)
            .await
            .expect("publishes");
        tx.commit().await;
    };
    let owner = relay!(db, HANDLES, app(), "shop"; outbox(&outboxes[0]));
    publish(&outboxes[0], "taken").await;
    publish(&outboxes[1], "free").await;
    let (state, tables) = (app(), ["taken", "free"].map(Outboxes::table));
    let many = relay!(db, HANDLES, state, "billing"; outboxes(tables)).spawn();
    troubled(&many, r#""shop" delivers"#).await;
    assert_eq!(state.recorder.started(1).await[0].name, "free");
    many.shutdown().await.expect("stops");
    assert_eq!(drained(&owner).await.delivered, 1);
}

async fn a_relay_that_was_built_during_an_outage_is_refused_before_it_claims(db: Db) {
    let owner = relay!(db, HANDLES, app(), "shop");
    db.publish(&Task::named("first")).await;
    let (distant, proxy) = db.behind_a_proxy().await;
    proxy.refuse();
    let second = relay!(distant, HANDLES, app(), "billing").spawn();
    proxy.admit();
    troubled(&second, r#""shop" delivers"#).await;
    second.shutdown().await.expect("stops");
    assert_eq!(drained(&owner).await.delivered, 1);
}

async fn a_relay_that_may_not_add_subscribers_starts_on_a_new_variant(db: Db) {
    #[outbox::event(prefix = "door")]
    enum Earlier {
        Opened,
    }
    #[outbox::event(prefix = "door")]
    enum Later {
        Opened,
        Closed,
    }
    #[outbox::handler(subscriber = "audit")]
    async fn audit(_: Earlier) {}
    #[outbox::handler]
    async fn count(_: Later) {}
    static AUDITS: Router = outbox::router![audit];
    static COUNTS: Router = outbox::router![count];

    drop(relay!(db, AUDITS, (), "audit"));
    let role = TestRole::granted(&db, &[Role::Relay]).await;
    let grantee = &role.grantee;
    db.execute(&format!(
        "REVOKE INSERT ON outbox_subscribers FROM {grantee}"
    ))
    .await;
    drop(relay!(role.db, COUNTS, ()));
    assert!(services(&db).await.contains(&"lab door.closed".to_owned()));
    let closed = "SELECT count(*) FROM outbox_subscribers WHERE topic = 'door.closed'";
    assert_eq!(db.scalar(closed).await, 0);
    drop(relay!(db, AUDITS, (), "audit"));
}

async fn an_invalid_name_or_pattern_is_refused(db: Db) {
    for name in ["", "shop\n", " shop", "\u{feff}shop", &"s".repeat(101)] {
        assert_refused(
            try_relay!(db, HANDLES, app(), name),
            &["not a valid name for a service"],
        );
    }
    assert_refused(
        try_relay!(db, HANDLES, app(); shares_with("shop", "lab.*.x")),
        &["neither a topic nor a pattern"],
    );
    assert_eq!(services(&db).await, [""; 0]);
}
