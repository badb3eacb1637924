//! A deployed topic gets a second handler: two builds run side by side, and the deploy is rolled back.

use outbox::{Delivery, HandlerError, Relay, Router, State};
use outbox_tests::{
    Db, Recorder,
    broker::Broker,
    each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    trace::listened,
    try_relay,
    wait::LONG,
};

use crate::support::{all_delivered, subscribers};

on_every_database![
    naming_only_the_new_handler_sends_each_mail_once,
    a_new_name_for_a_handler_with_another_path_starts_with_one_warning,
    a_function_of_the_same_name_in_another_module_starts,
    a_new_name_for_a_forward_is_refused_until_its_transfer,
    a_second_forward_is_deployed_and_rolled_back,
    a_forward_of_another_service_to_the_same_type_of_sink_starts,
    a_subscriber_of_another_service_causes_no_warning,
];

/// Declares a build whose handler `mail` has these arguments, beside any further handlers.
macro_rules! build {
    ($name:ident, mail($($argument:tt)*) $(, $other:ident)?) => {
        mod $name {
            use super::*;

            #[outbox::handler($($argument)*)]
            async fn mail(task: Task, delivery: Delivery, State(mails): State<Recorder>) -> Result<(), HandlerError> {
                mails.run(task.name, task.number, delivery).await
            }

            pub(super) static ROUTER: Router<Recorder> = outbox::router![mail $(, $other)?];
        }
    };
}

#[outbox::handler(subscriber = "crm")]
async fn crm(_: Task) {}

build!(deployed, mail());
build!(as_advised, mail(), crm);
build!(both_named, mail(subscriber = "mail"), crm);

static OTHER_SERVICE: Router<Recorder> = outbox::router![crm];

/// Publishes three messages, and waits until only the copies for these subscribers are left.
async fn sign_ups(db: &Db, left_for: &str) {
    db.publish_all(&Task::numbered(3)).await;
    let condition = format!("subscriber <> '{left_for}'");
    eventually(LONG, || db.count(&condition), |rows| *rows == 0).await;
}

async fn registered(db: &Db) {
    let endpoints = || db.scalar("SELECT count(endpoints) FROM outbox_relays");
    eventually(LONG, endpoints, |relays| *relays == 1).await;
}

fn renames(log: &[String]) -> Vec<&String> {
    log.iter()
        .filter(|line| line.contains("a second time"))
        .collect()
}

async fn naming_only_the_new_handler_sends_each_mail_once(db: Db) {
    let ((), log) = listened(move || async move {
        let (db, mails) = (db.reopened().await, Recorder::succeeding());
        let old = relay!(db, deployed::ROUTER, mails).spawn();
        registered(&db).await;
        let new = relay!(db, as_advised::ROUTER, mails).spawn();
        sign_ups(&db, "none").await;
        old.shutdown().await.expect("stops");
        sign_ups(&db, "none").await;

        let old = relay!(db, deployed::ROUTER, mails).spawn();
        sign_ups(&db, "none").await;
        new.shutdown().await.expect("stops");
        sign_ups(&db, "crm").await;
        each!(db, pool => db.outbox().unsubscribe(pool, "lab.task@crm").await)
            .expect("unsubscribes");
        sign_ups(&db, "none").await;
        old.shutdown().await.expect("stops");
        assert_eq!(mails.calls().len(), 15);
    })
    .await;
    assert!(renames(&log).is_empty(), "{log:#?}");
}

async fn a_new_name_for_a_handler_with_another_path_starts_with_one_warning(db: Db) {
    let ((), log) = listened(move || async move {
        let (db, mails) = (db.reopened().await, Recorder::succeeding());
        drop(relay!(db, deployed::ROUTER, mails));
        db.publish_all(&Task::numbered(3)).await;
        drop(relay!(db, both_named::ROUTER, mails));
        let new = relay!(db, both_named::ROUTER, mails).spawn();
        db.publish_all(&Task::numbered(3)).await;
        mails.started(6).await;
        each!(db, pool => db.outbox().transfer(pool, "lab.task@", "mail").await)
            .expect("transfers");
        all_delivered(&db).await;
        new.shutdown().await.expect("stops");
        assert_eq!(mails.calls().len(), 6);
    })
    .await;
    let warnings = renames(&log).into_iter();
    let warnings = warnings.filter(|line| line.contains("lab.task@ --to=mail"));
    assert_eq!(warnings.count(), 1, "{log:#?}");
}

/// The suite's library has a handler of this name too.
#[outbox::handler(subscriber = "audit")]
async fn run_task(_: Task) {}

static SAME_FUNCTION: Router<Recorder> = outbox::router![run_task];

async fn a_function_of_the_same_name_in_another_module_starts(db: Db) {
    let first = relay!(db, TASKS, Recorder::succeeding()).spawn();
    registered(&db).await;
    drop(relay!(db, SAME_FUNCTION, Recorder::succeeding()));
    assert_eq!(subscribers(&db).await.len(), 2);
    first.shutdown().await.expect("stops");
}

static FORWARD: Router<Broker> = outbox::router![Task => Broker];
static TO_LEDGER: Router<Broker> = outbox::router![Task => Broker(subscriber = "ledger")];
static TO_ARCHIVE: Router<Broker> = outbox::router![Task => Broker(subscriber = "archive")];

#[track_caller]
fn assert_refused_as_rename(built: Result<Relay<Broker>, outbox::Error>, transfer: &str) {
    let error = built.map(drop).expect_err("is refused");
    let text = error.to_string();
    assert!(error.is_config(), "{text}");
    for advice in [transfer, "; keep "] {
        assert!(text.contains(advice), "{text}");
    }
}

async fn a_new_name_for_a_forward_is_refused_until_its_transfer(db: Db) {
    let broker = Broker::willing(1);
    let transfer =
        async |from: &str, to: &str| each!(db, pool => db.outbox().transfer(pool, from, to).await);
    let old = relay!(db, FORWARD, broker).spawn();
    registered(&db).await;
    assert_refused_as_rename(try_relay!(db, TO_LEDGER, broker), "lab.task@ --to=ledger");
    assert!(
        transfer("lab.task@", "ledger")
            .await
            .expect_err("it would subscribe again")
            .is_config()
    );
    old.shutdown().await.expect("stops");
    assert_refused_as_rename(try_relay!(db, TO_LEDGER, broker), "lab.task@ --to=ledger");
    assert_eq!(subscribers(&db).await, [""; 0]);
    assert!(
        transfer("lab.tsak@", "ledger")
            .await
            .expect_err("mistyped")
            .is_config()
    );

    // These are the steps that the error lists, and then their rollback.
    for (from, to, router, other) in [
        ("lab.task@", "ledger", &TO_LEDGER, &FORWARD),
        ("lab.task@ledger", "", &FORWARD, &TO_LEDGER),
    ] {
        db.publish_all(&Task::numbered(3)).await;
        transfer(from, to).await.expect("transfers");
        assert_refused_as_rename(
            try_relay!(db, *other, broker),
            &format!("lab.task@{to} --to="),
        );
        let relay = relay!(db, *router, broker).spawn();
        sign_ups(&db, "none").await;
        relay.shutdown().await.expect("stops");
    }
    assert_eq!(broker.sent().len(), 12);
}

async fn a_second_forward_is_deployed_and_rolled_back(db: Db) {
    static BOTH: Router<Broker> = outbox::router![..FORWARD, ..TO_ARCHIVE];
    let broker = Broker::willing(1);
    let old = relay!(db, FORWARD, broker).spawn();
    registered(&db).await;
    let new = relay!(db, BOTH, broker).spawn();
    old.shutdown().await.expect("stops");
    sign_ups(&db, "none").await;
    registered(&db).await;
    let old = relay!(db, FORWARD, broker).spawn();
    new.shutdown().await.expect("stops");
    sign_ups(&db, "archive").await;
    old.shutdown().await.expect("stops");
    assert_eq!(broker.sent().len(), 9);
}

async fn a_forward_of_another_service_to_the_same_type_of_sink_starts(db: Db) {
    let broker = Broker::willing(1);
    for (service, router) in [
        ("shop", &FORWARD),
        ("ledger", &TO_LEDGER),
        ("archive", &TO_ARCHIVE),
    ] {
        drop(relay!(db, *router, broker, service));
    }
    assert_eq!(subscribers(&db).await.len(), 3);
}

async fn a_subscriber_of_another_service_causes_no_warning(db: Db) {
    let ((), log) = listened(move || async move {
        let (db, mails) = (db.reopened().await, Recorder::succeeding());
        let first = relay!(db, deployed::ROUTER, mails).spawn();
        registered(&db).await;
        let second = relay!(db, OTHER_SERVICE, mails, "crm").spawn();
        sign_ups(&db, "none").await;
        for relay in [first, second] {
            relay.shutdown().await.expect("stops");
        }
    })
    .await;
    assert!(renames(&log).is_empty(), "{log:#?}");
}
