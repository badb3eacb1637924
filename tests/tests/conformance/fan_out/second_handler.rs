//! A deployed topic gets a second handler: two builds run side by side, and the deploy is rolled back.

use outbox::{Delivery, HandlerError, Relay, Router, State};
use outbox_tests::{
    Db, Recorder,
    broker::Broker,
    each, eventually, on_every_database,
    recorder::{OtherTask, TASKS, Task},
    relay,
    trace::listened,
    try_relay,
    wait::LONG,
};

use crate::support::{all_delivered, subscribers};

on_every_database![
    naming_only_the_new_handler_sends_each_mail_once,
    a_new_name_for_a_running_handler_is_refused_before_it_subscribes,
    a_rollback_starts_until_its_name_has_been_transferred,
    a_function_of_the_same_name_in_another_crate_starts,
    a_service_with_a_name_of_its_own_starts,
    a_new_name_for_a_running_forward_is_refused_before_it_subscribes,
    a_new_name_for_a_forward_is_refused_whatever_the_build_id,
    a_second_forward_is_deployed_and_rolled_back,
    a_forward_of_another_service_to_the_same_type_of_sink_starts,
    a_rename_in_the_steps_of_the_manual_sends_each_mail_once,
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

async fn a_new_name_for_a_running_handler_is_refused_before_it_subscribes(db: Db) {
    let mails = Recorder::succeeding();
    let old = relay!(db, deployed::ROUTER, mails).spawn();
    registered(&db).await;
    let error = try_relay!(db, both_named::ROUTER, mails).expect_err("is refused");
    let text = error.to_string();
    assert!(error.is_config(), "{text}");
    for advice in ["`outbox unsubscribe lab.task@ --to=mail`", "`name(..)`"] {
        assert!(text.contains(advice), "{text}");
    }
    assert_eq!(subscribers(&db).await, [""; 0]);
    sign_ups(&db, "none").await;
    old.shutdown().await.expect("stops");
    assert_eq!(mails.calls().len(), 3);
}

async fn a_rollback_starts_until_its_name_has_been_transferred(db: Db) {
    let mails = Recorder::succeeding();
    drop(relay!(db, deployed::ROUTER, mails));
    let new = relay!(db, both_named::ROUTER, mails).spawn();
    registered(&db).await;
    drop(relay!(db, deployed::ROUTER, mails));

    each!(db, pool => db.outbox().transfer(pool, "lab.task@", "mail").await).expect("transfers");
    let error = try_relay!(db, deployed::ROUTER, mails).expect_err("is refused");
    let advice = "`outbox unsubscribe lab.task@mail --to=`";
    assert!(error.to_string().contains(advice), "{error}");
    new.shutdown().await.expect("stops");
    let old = relay!(db, deployed::ROUTER, mails).spawn();
    each!(db, pool => db.outbox().transfer(pool, "lab.task@mail", "").await).expect("transfers");
    sign_ups(&db, "crm").await;
    old.shutdown().await.expect("stops");
    assert_eq!(mails.calls().len(), 3);
}

/// The suite's library has a handler of this name too.
#[outbox::handler(subscriber = "audit")]
async fn run_task(_: Task) {}

static SAME_FUNCTION: Router<Recorder> = outbox::router![run_task];

async fn a_function_of_the_same_name_in_another_crate_starts(db: Db) {
    let first = relay!(db, TASKS, Recorder::succeeding()).spawn();
    registered(&db).await;
    drop(relay!(db, SAME_FUNCTION, Recorder::succeeding()));
    assert_eq!(subscribers(&db).await.len(), 2);
    first.shutdown().await.expect("stops");
}

async fn a_service_with_a_name_of_its_own_starts(db: Db) {
    let mails = Recorder::succeeding();
    let first = relay!(db, deployed::ROUTER, mails).spawn();
    registered(&db).await;
    drop(relay!(db, both_named::ROUTER, mails; name("newsletter")));
    assert_eq!(subscribers(&db).await.len(), 3);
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
    for advice in [transfer, "keep the forward's name", "`name(..)`"] {
        assert!(text.contains(advice), "{text}");
    }
}

async fn a_new_name_for_a_running_forward_is_refused_before_it_subscribes(db: Db) {
    let broker = Broker::willing(1);
    let old = relay!(db, FORWARD, broker).spawn();
    registered(&db).await;
    assert_refused_as_rename(try_relay!(db, TO_LEDGER, broker), "lab.task@ --to=ledger");
    assert_eq!(subscribers(&db).await, [""; 0]);
    old.shutdown().await.expect("stops");

    // These are the steps that the error lists.
    let new = relay!(db, TO_LEDGER, broker).spawn();
    registered(&db).await;
    each!(db, pool => db.outbox().transfer(pool, "lab.task@", "ledger").await).expect("transfers");
    drop(relay!(db, TO_LEDGER, broker));
    sign_ups(&db, "none").await;
    assert_refused_as_rename(try_relay!(db, FORWARD, broker), "lab.task@ledger --to=`");
    new.shutdown().await.expect("stops");
    assert_eq!(broker.sent().len(), 3);
}

/// A build id of the application's own does not name the program, so a common name or handler has to identify the service.
async fn a_new_name_for_a_forward_is_refused_whatever_the_build_id(db: Db) {
    static OLD: Router<Broker> = outbox::router![tidy, ..FORWARD];
    static NEW: Router<Broker> = outbox::router![tidy, ..TO_LEDGER];

    #[outbox::handler]
    async fn tidy(_: OtherTask) {}

    let (broker, transfer) = (Broker::willing(1), "lab.task@ --to=ledger");
    let old = relay!(db, OLD, broker; build_id("1")).spawn();
    registered(&db).await;
    assert_refused_as_rename(try_relay!(db, NEW, broker; build_id("2")), transfer);
    old.shutdown().await.expect("stops");

    let old = relay!(db, FORWARD, broker; build_id("1"), name("shop")).spawn();
    registered(&db).await;
    let new = try_relay!(db, TO_LEDGER, broker; build_id("2"), name("shop"));
    assert_refused_as_rename(new, transfer);
    old.shutdown().await.expect("stops");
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
    // This is the default build id of another program.
    let first = relay!(db, FORWARD, broker; build_id("shop with outbox 0.1.5")).spawn();
    registered(&db).await;
    let second = relay!(db, TO_LEDGER, broker).spawn();
    first.shutdown().await.expect("stops");
    registered(&db).await;
    drop(relay!(db, TO_ARCHIVE, broker; name("archive")));
    assert_eq!(subscribers(&db).await.len(), 3);
    second.shutdown().await.expect("stops");
}

async fn a_rename_in_the_steps_of_the_manual_sends_each_mail_once(db: Db) {
    let ((), log) = listened(move || async move {
        let (db, mails) = (db.reopened().await, Recorder::succeeding());
        let old = relay!(db, deployed::ROUTER, mails).spawn();
        sign_ups(&db, "none").await;
        old.shutdown().await.expect("stops");
        db.publish_all(&Task::numbered(3)).await;
        let new = relay!(db, both_named::ROUTER, mails).spawn();
        db.publish_all(&Task::numbered(3)).await;
        mails.started(9).await;
        each!(db, pool => db.outbox().transfer(pool, "lab.task@", "mail").await)
            .expect("transfers");
        all_delivered(&db).await;
        new.shutdown().await.expect("stops");
        assert_eq!(mails.calls().len(), 9);
    })
    .await;
    assert!(
        renames(&log)
            .iter()
            .any(|it| it.contains("lab.task@ --to=mail")),
        "{log:#?}"
    );
}

async fn a_subscriber_of_another_service_causes_no_warning(db: Db) {
    let ((), log) = listened(move || async move {
        let (db, mails) = (db.reopened().await, Recorder::succeeding());
        let first = relay!(db, deployed::ROUTER, mails).spawn();
        registered(&db).await;
        let second = relay!(db, OTHER_SERVICE, mails).spawn();
        sign_ups(&db, "none").await;
        for relay in [first, second] {
            relay.shutdown().await.expect("stops");
        }
    })
    .await;
    assert!(renames(&log).is_empty(), "{log:#?}");
}
