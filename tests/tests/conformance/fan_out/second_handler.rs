//! A deployed topic gets a second handler: two builds run side by side, and the deploy is rolled back.

use outbox::{Delivery, HandlerError, Router, State};
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database, recorder::Task, relay, trace::listened,
    wait::LONG,
};

use crate::support::{all_delivered, subscribers};

on_every_database![
    naming_only_the_new_handler_sends_each_mail_once,
    naming_a_deployed_handler_warns_with_a_command_that_ends_the_duplicates,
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

async fn naming_a_deployed_handler_warns_with_a_command_that_ends_the_duplicates(db: Db) {
    let ((), log) = listened(move || async move {
        let (db, mails) = (db.reopened().await, Recorder::succeeding());
        let old = relay!(db, deployed::ROUTER, mails).spawn();
        registered(&db).await;
        let new = relay!(db, both_named::ROUTER, mails).spawn();
        sign_ups(&db, "none").await;
        let before = mails.calls().len();
        each!(db, pool => db.outbox().transfer(pool, "lab.task@", "mail").await)
            .expect("transfers");
        db.publish_all(&Task::numbered(3)).await;
        all_delivered(&db).await;
        assert_eq!(mails.calls().len(), before + 3);
        assert_eq!(subscribers(&db).await.len(), 2);
        for relay in [old, new] {
            relay.shutdown().await.expect("stops");
        }
    })
    .await;
    let [warning] = renames(&log)[..] else {
        panic!("{log:#?}")
    };
    assert!(
        warning.contains("`outbox unsubscribe lab.task@ --to=mail`"),
        "{warning}"
    );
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
