//! Messages that no relay serves are reported by relays, the doctor and the test kit.

use outbox::{
    operator::Role,
    relay::Counts,
    testing::{self, Kit},
};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{MIXED, OrderedTask, OtherTask, TASKS, Task},
    relay,
    roles::TestRole,
    trace::listened,
    wait::{HARDLY_EVER, SAFE_LEASE, secs},
};

on_every_database![
    #[ignore = "takes long; run scripts/test --full sqlite"]
    a_relay_logs_unrouted_messages_once_and_ignores_a_deploy,
    the_doctor_reports_messages_that_have_had_no_relay_for_minutes,
    the_kit_fails_for_unrouted_messages_unless_they_are_allowed,
    copies_tenants_and_sealed_rows_are_counted_with_their_recent_messages,
];

const ERRANDS: &str =
    "no running relay serves version 1 of topic `lab.errand`, which has 3 due messages";

async fn publish_errands(db: &Db) {
    db.publish_all(&vec![
        OtherTask {
            name: "errand".to_owned(),
            number: 0
        };
        3
    ])
    .await;
}

fn ordered() -> OrderedTask {
    OrderedTask {
        name: "key".to_owned(),
        number: 0,
    }
}

async fn age_all_rows(db: &Db) {
    db.execute(&format!(
        "UPDATE outbox SET available_at = {}",
        db.ago(secs(600))
    ))
    .await;
}

/// The database with only the documented grants.
async fn as_role(db: &Db, role: Role) -> Db {
    if matches!(db, Db::Sqlite(_)) || db.pooled() {
        db.clone()
    } else {
        TestRole::granted(db, &[role]).await.db
    }
}

async fn a_relay_logs_unrouted_messages_once_and_ignores_a_deploy(db: Db) {
    publish_errands(&db).await;
    db.publish(&ordered()).await;
    age_all_rows(&db).await;
    let db = as_role(&db, Role::Relay).await;
    let old = relay!(db, TASKS, Recorder::succeeding(); lease(SAFE_LEASE));
    let new = relay!(db, MIXED, Recorder::succeeding());
    let ((), lines) = listened(async move || {
        // With this lease, the relay checks at each heartbeat, and warns at the third check. The first one also finds the ordered task.
        let old = old.spawn();
        tokio::time::sleep(secs(13)).await;
        assert_eq!(new.drain().await.expect("drains").delivered, 1);
        tokio::time::sleep(secs(42)).await;
        old.shutdown().await.expect("stops");
    })
    .await;
    let warnings = Vec::from_iter(
        lines
            .iter()
            .filter(|line| line.contains("no running relay")),
    );
    assert!(
        matches!(warnings[..], [line] if line.contains(ERRANDS) && line.contains("list a handler")),
        "{lines:#?}"
    );
}

async fn the_doctor_reports_messages_that_have_had_no_relay_for_minutes(db: Db) {
    let problems = async |db: &Db, role| {
        let findings =
            each!(db, pool => db.outbox().doctor(pool, &[role]).await).expect("examines");
        Vec::from_iter(
            findings
                .into_iter()
                .filter(|finding| finding.check == "unrouted")
                .map(|finding| finding.problem),
        )
    };
    let relay = as_role(&db, Role::Relay).await;
    publish_errands(&db).await;
    db.publish_all(&Task::numbered(1_200)).await;
    assert!(problems(&relay, Role::Relay).await.is_empty());
    age_all_rows(&db).await;
    let found = problems(&relay, Role::Relay).await;
    assert!(found[1].contains("or more due messages"), "{found:?}");
    each!(db, pool => db.outbox().pause(pool, "lab.task", None).await).expect("pauses");
    assert_eq!(problems(&relay, Role::Relay).await, [ERRANDS]);
}

async fn the_kit_fails_for_unrouted_messages_unless_they_are_allowed(db: Db) {
    let relay = relay!(db, TASKS, Recorder::succeeding());
    let strict = || Kit::new(relay.clone());
    let delayed = OtherTask {
        name: "later".to_owned(),
        number: 0,
    };
    db.publish(&delayed.publication().delay(HARDLY_EVER)).await;
    db.publish(&Task::named("task")).await;
    assert_eq!(
        strict().settle().await.expect("all are served").delivered,
        1
    );

    publish_errands(&db).await;
    db.publish(&ordered()).await;
    let counts = Kit::new(relay.clone())
        .allow_unrouted()
        .settle()
        .await
        .expect("only reports");
    assert_eq!(counts, Counts::default());
    let named = Vec::from_iter(
        counts
            .unrouted
            .iter()
            .map(|unrouted| (&*unrouted.topic, unrouted.messages)),
    );
    assert_eq!(named, [("lab.errand", 3), ("lab.ordered-task", 1)]);
    let partly = strict()
        .read_elsewhere("lab.err*")
        .settle()
        .await
        .expect_err("denied")
        .to_string();
    assert!(
        partly.contains("lab.ordered-task") && !partly.contains("lab.errand"),
        "{partly}"
    );
    let both = strict()
        .read_elsewhere("lab.errand")
        .read_elsewhere("lab.ordered-task");
    both.settle().await.expect("only reports");
    for error in [
        strict().settle().await.expect_err("denied").to_string(),
        strict().drain().await.expect_err("denied").to_string(),
        testing::explore(async || (strict(), ()), async |()| ())
            .await
            .expect_err("denied")
            .to_string(),
    ] {
        assert!(error.contains(ERRANDS), "{error}");
    }
}

async fn copies_tenants_and_sealed_rows_are_counted_with_their_recent_messages(db: Db) {
    let (old, recent) = (db.ago(secs(600)), db.ago(secs(1)));
    db.execute(&format!(
        "INSERT INTO outbox (topic, subscriber, share, sealed, payload, available_at) VALUES \
         ('lab.errand', '', 1, false, '1', {old}), ('lab.errand', '', 2, false, '1', {recent}), \
         ('lab.errand', '', 0, true, '1', {recent}), ('lab.task', 'mailer', 0, false, '1', {old})"
    ))
    .await;
    let findings =
        each!(db, pool => db.outbox().doctor(pool, &[Role::Relay]).await).expect("examines");
    let found = Vec::from_iter(
        findings
            .iter()
            .filter(|finding| finding.check == "unrouted"),
    );
    assert!(
        matches!(found[..], [errands, copy] if errands.problem == ERRANDS && copy.problem.contains("lab.task@mailer")),
        "{found:?}"
    );
}
