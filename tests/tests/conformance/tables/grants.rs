//! Each kind of role can do its work with exactly the printed grants, and with those of the released manual.

use std::time::SystemTime;

use outbox::{
    HandlerError, Schedule, inbox::Inbox, operator::Role, publish::Fate, relay::Retention,
};
use outbox_tests::{
    Call, Db, Recorder,
    accounts::{ACCOUNTS, AccountChanged, Judge, change},
    each, eventually, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay,
    roles::TestRole,
    team::{MAILER, Team},
    wait::{LONG, millis, secs},
};

use crate::{
    receive::redrives::receive_with_roles,
    support::{
        delivered, drained, in_state, insert, old_traces, pause, record_an_unnamed_handler, resume,
        subscribers,
    },
};

on_every_database! {
    // The pooler connects with a single role.
    direct: [
        the_printed_grants_are_sufficient,
        the_grants_of_the_released_manual_are_sufficient,
        the_printed_grants_cover_an_application,
        the_printed_grants_cover_ordered_topics,
        the_printed_grants_cover_everything_that_a_relay_records,
    ],
    mariadb: [
        the_printed_grants_are_sufficient,
        the_grants_of_the_released_manual_are_sufficient,
        the_printed_grants_cover_an_application,
        the_printed_grants_cover_ordered_topics,
        the_printed_grants_cover_everything_that_a_relay_records,
    ],
}

async fn granted(db: &Db, kinds: &[Role]) -> Db {
    let role = TestRole::granted(db, kinds).await.db;
    each!(role, pool => outbox::check(pool).await).expect("every role can check the tables");
    role
}

async fn the_printed_grants_are_sufficient(db: Db) {
    let roles = [
        granted(&db, &[TestRole::publisher_kind(&db).await]).await,
        granted(&db, &[Role::Relay, Role::JournalPurger]).await,
        granted(&db, &[Role::Operator]).await,
        granted(&db, &[Role::Auditor]).await,
        granted(&db, &[Role::Privacy]).await,
    ];
    Box::pin(work_as(&db, roles)).await;
}

async fn the_grants_of_the_released_manual_are_sufficient(db: Db) {
    let manual = db.pick(
        include_str!("../../../released/fbb09a8/grants-postgres.sql"),
        include_str!("../../../released/fbb09a8/grants-mariadb.sql"),
        "",
    );
    each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("creates the inbox");
    let with_grants_of = async |names: &[&str]| {
        let role = TestRole::new(&db).await;
        for (grant, name) in manual.lines().filter_map(|line| line.split_once(" TO ")) {
            if names.contains(&name.trim_end_matches(';')) {
                db.execute(&format!("{grant} TO {}", role.grantee)).await;
            }
        }
        role.db
    };
    let roles = [
        with_grants_of(&["app"]).await,
        with_grants_of(&["relay"]).await,
        with_grants_of(&["relay", "operator"]).await,
        with_grants_of(&["auditor"]).await,
        with_grants_of(&["relay", "operator", "privacy"]).await,
    ];
    Box::pin(work_as(&db, roles)).await;
}

async fn work_as(db: &Db, [publisher, relay, operator, auditor, privacy]: [Db; 5]) {
    let task = Task::named("ok");
    let keyed = task.publication().dedup_key("once", secs(0));
    let id = publisher.publish(&keyed).await.id;
    let keyed = task.publication().dedup_key("once", secs(60));
    assert_ne!(publisher.publish(&keyed).await.fate, Fate::New);
    let bad = publisher.publish(&Task::named("bad")).await.id;
    let recorder = Recorder::new(|call: Call| async move {
        match call.name.as_str() {
            "bad" => Err(HandlerError::dead_letter("no use")),
            _ => Ok(()),
        }
    });
    let retention = Retention::new().discarded(secs(3_600)).journal(secs(3_600));
    let old = old_traces(db).await;
    assert_eq!(db.scalar(old).await, 3);
    let running = relay!(relay, TASKS, recorder; retention(retention)).spawn();
    delivered(db, id).await;
    in_state(db, bad, "dead").await;
    eventually(LONG, || db.scalar(old), |left| *left == 0).await;
    running.shutdown().await.expect("stops");

    let outbox = db.outbox();
    each!(operator, pool => {
        outbox.stats(pool).await.expect("counts");
        assert!(outbox.dead_letters(pool).redrive(bad).await.expect("redrives"));
        outbox.pause(pool, TASK, None).await.expect("pauses");
        outbox.resume(pool, TASK).await.expect("resumes");
        let dead = insert(db, "dead", &[("state", "'dead'")]).await;
        assert!(outbox.dead_letters(pool).discard(dead, "no").await.expect("discards"));
        outbox.purge(pool).dead(secs(600)).discarded(secs(600)).run().await.expect("purges");
    });
    assert_eq!(
        operator.scalar("SELECT count(*) FROM outbox_status").await,
        1
    );
    let journal = each!(auditor, pool => outbox.journal(pool).list().await);
    assert_eq!(journal.expect("lists").len(), 4);
    subscribe_with_roles(&relay, &operator).await;
    each!(privacy, pool => outbox.erase(pool, TASK, "ok").await).expect("erases");

    db.execute("DELETE FROM outbox; DELETE FROM outbox_pauses")
        .await;
    Box::pin(receive_with_roles(&relay, &operator, &privacy)).await;
}

async fn the_printed_grants_cover_an_application(db: Db) {
    let (app, outbox) = (granted(&db, &[Role::Application]).await, db.outbox());
    let task = Task::named("first");
    let keyed = task.publication().dedup_key("once", secs(60));
    let id = app.publish(&keyed).await.id;
    let ordered = AccountChanged {
        account: "a".to_owned(),
        number: 1,
    };
    let ordered = app.publish(&ordered).await.id;
    let mut tx = app.begin().await;
    let _ = outbox
        .reschedule(id, secs(0), &mut tx)
        .await
        .expect("reschedules");
    let _ = task
        .publication()
        .replace("once", &mut tx)
        .await
        .expect("replaces");
    let _ = outbox.cancel(ordered, &mut tx).await.expect("cancels");
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 1);

    let recorder = Recorder::new(move |call: Call| {
        let app = app.clone();
        async move {
            let mut tx = app.begin().await;
            call.delivery.settle_in(&mut tx).await?;
            let _ = Inbox::new("app").receive("one", &mut tx).await?;
            tx.commit().await;
            Ok(())
        }
    });
    let relay = granted(&db, &[Role::Relay]).await;
    assert_eq!(drained(&relay!(relay, TASKS, recorder)).await.delivered, 1);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_inbox").await, 1);
}

async fn the_printed_grants_cover_ordered_topics(db: Db) {
    const TOPIC: &str = "lab.account";
    change(&granted(&db, &[Role::Publisher]).await, &["a"], 1..=3).await;
    let judge = Judge::new(millis(0), |_, number, _| match number {
        1 => Err(HandlerError::dead_letter("never")),
        _ => Ok(()),
    });
    let relay = granted(&db, &[Role::Relay]).await;
    drained(&relay!(relay, ACCOUNTS, judge)).await;
    let (operator, outbox) = (granted(&db, &[Role::Operator]).await, db.outbox());
    each!(operator, pool => {
        assert_eq!(outbox.blocked_keys(pool, TOPIC).await.expect("lists").len(), 1);
        outbox.pass_over(pool, TOPIC, "a").await.expect("skips");
    });
    let running = relay!(relay, ACCOUNTS, judge).spawn();
    eventually(LONG, async || judge.count(), |count| *count == 2).await;
    running.shutdown().await.expect("stops");
    each!(operator, pool => {
        outbox.ungroup(pool, TOPIC).await.expect("ungroups");
        assert_eq!(outbox.unorder(pool, TOPIC).await.expect("unorders"), 1);
    });
}

/// A relay only logs a warning if it cannot write most of these rows.
async fn the_printed_grants_cover_everything_that_a_relay_records(db: Db) {
    let relay = granted(&db, &[Role::Relay]).await;
    let outbox = db
        .outbox_builder()
        .environment("prod")
        .build()
        .expect("builds");
    let recorder = Recorder::new(|_: Call| async {
        Err(HandlerError::unavailable("busy").until(SystemTime::now() + secs(600)))
    });
    db.publish(&Task::named("waits")).await;
    let yearly = Schedule::default()
        .topic("lab.yearly", "0 0 1 1 *", "UTC")
        .expect("is valid");
    let running = relay!(relay, TASKS, recorder; outbox(&outbox), schedule(yearly)).spawn();
    for rows in [
        "outbox_outages",
        "outbox_schedules",
        "outbox_settings WHERE name = 'environment'",
        "outbox_traffic",
    ] {
        let count = format!("SELECT count(*) FROM {rows}");
        eventually(
            LONG,
            async || (rows, db.scalar(&count).await),
            |found| found.1 > 0,
        )
        .await;
    }
    running.shutdown().await.expect("stops");
}

/// A relay registers a named subscriber and an operator manages it, each with only its own privileges.
async fn subscribe_with_roles(relay: &Db, operator: &Db) {
    record_an_unnamed_handler(relay).await;
    let team = Team::succeeding();
    let mailer = relay!(relay, MAILER, team);
    drained(&mailer).await;
    assert_eq!(
        subscribers(operator).await,
        ["lab.task@", "lab.task@mailer"]
    );
    assert!(pause(operator, TASK).await);
    assert!(resume(operator, TASK).await);
    each!(operator, pool => {
        let outbox = operator.outbox();
        let replay = outbox.replay(pool, "lab.task@mailer", SystemTime::UNIX_EPOCH);
        replay.await.expect("replays");
        outbox.transfer(pool, "lab.task@mailer", "post").await.expect("hands over");
        outbox.unsubscribe(pool, "lab.task@post").await.expect("ends");
        outbox.unsubscribe_all(pool, TASK).await.expect("ends");
    });
    assert_eq!(subscribers(operator).await, [""; 0]);
}
