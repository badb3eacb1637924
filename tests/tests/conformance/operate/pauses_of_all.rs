//! Pausing all topics at once, for example during a release. This does not affect topics that an operator has paused by name.

use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS, Judge, change},
    each, on_every_database,
    recorder::{self, OTHER_TASK, OTHER_TASKS, OtherTask, TASK, Task},
    relay,
    team::{ALL, MAILER, Team, once},
    wait::{LONG, millis, within},
    worker::{Settings, Workers},
};

use crate::{
    fan_out::subscriptions::{pause, resume},
    support::{all_delivered, drained, rows_left},
};

on_every_database! {
    all: [
        pause_all_covers_existing_and_future_topics,
        resume_all_keeps_topics_that_were_paused_individually,
        individual_pauses_can_be_added_and_removed_during_pause_all,
        pause_all_covers_ordered_topics,
        pause_all_covers_subscribers_and_keeps_the_fan_out_guard,
        subscribing_and_unsubscribing_do_not_affect_pause_all,
        a_released_relay_respects_pause_all,
        pause_all_is_reported_and_journaled,
        reserved_pause_reasons_are_rejected,
    ],
    servers: [a_topic_resumed_concurrently_with_pause_all_stays_paused]
}

async fn pause_all(db: &Db, reason: Option<&str>) -> bool {
    each!(db, pool => db.outbox().pause_all(pool, reason).await).expect("pauses")
}

async fn resume_all(db: &Db) -> bool {
    each!(db, pool => db.outbox().resume_all(pool).await).expect("resumes")
}

/// How many messages a relay of the topics of [`recorder::ALL`] finds to deliver.
async fn finds(db: &Db) -> u64 {
    let relay = relay!(db, recorder::ALL, Recorder::succeeding());
    drained(&relay).await.delivered
}

fn errand() -> OtherTask {
    OtherTask {
        name: "errand".to_owned(),
        number: 0,
    }
}

async fn pause_all_covers_existing_and_future_topics(db: Db) {
    db.publish(&Task::named("waits")).await;
    assert!(pause_all(&db, Some("release 42")).await);
    assert!(!pause_all(&db, Some("again")).await, "they are already");
    db.publish(&errand()).await;
    assert_eq!(finds(&db).await, 0);
    let relay = relay!(db, OTHER_TASKS, Recorder::succeeding()).spawn();
    tokio::time::sleep(millis(300)).await;
    assert_eq!(db.count("state = 'pending' AND attempts = 0").await, 2);
    assert!(resume_all(&db).await);
    assert!(!resume_all(&db).await, "they are not paused any more");
    rows_left(&db, 1).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(finds(&db).await, 1);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_paused").await, 0);
}

async fn resume_all_keeps_topics_that_were_paused_individually(db: Db) {
    assert!(pause(&db, TASK).await);
    assert!(pause_all(&db, None).await);
    db.publish(&Task::named("waits")).await;
    db.publish(&errand()).await;
    assert!(resume_all(&db).await);
    assert_eq!(finds(&db).await, 1);
    assert!(resume(&db, TASK).await);
    assert_eq!(finds(&db).await, 1);
}

async fn individual_pauses_can_be_added_and_removed_during_pause_all(db: Db) {
    db.publish(&Task::named("one")).await;
    db.publish(&errand()).await;
    assert!(pause(&db, OTHER_TASK).await);
    assert!(pause_all(&db, None).await);
    assert!(!resume(&db, TASK).await, "it was not paused by its name");
    assert!(pause(&db, TASK).await);
    assert!(!pause(&db, TASK).await, "now it is");
    assert!(resume(&db, OTHER_TASK).await);
    assert!(!resume(&db, OTHER_TASK).await, "now it is not");
    let rows = "SELECT count(*) FROM outbox_paused";
    assert_eq!(db.scalar(rows).await, 3, "one of each, for released relays");
    assert_eq!(finds(&db).await, 0);
    assert!(resume_all(&db).await);
    assert_eq!(finds(&db).await, 1);
    assert_eq!(db.count("topic = 'lab.task'").await, 1);
    assert!(resume(&db, TASK).await);
    assert_eq!(finds(&db).await, 1);
}

async fn pause_all_covers_ordered_topics(db: Db) {
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge);
    change(&db, &["a"], 1..=2).await;
    assert!(pause_all(&db, None).await);
    assert_eq!(drained(&relay).await.delivered, 0);
    assert!(resume_all(&db).await);
    assert_eq!(drained(&relay).await.delivered, 2);
}

async fn pause_all_covers_subscribers_and_keeps_the_fan_out_guard(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team);
    assert!(pause_all(&db, None).await);
    assert!(pause(&db, "lab.task@search").await);
    db.publish(&Task::named("one")).await;
    drained(&relay).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&[])));
    assert!(resume_all(&db).await);
    drained(&relay).await;
    assert_eq!(team.starts(), [once(&["one"]), once(&[]), once(&["one"])]);
    let paused = "SELECT count(*) FROM outbox_paused WHERE topic = ";
    let paused = async |topic: &str| db.scalar(&format!("{paused}'{topic}'")).await;
    assert_eq!(paused(TASK).await, 1, "for relays that know no subscribers");
    assert_eq!(paused("lab.task@search").await, 1);
}

async fn subscribing_and_unsubscribing_do_not_affect_pause_all(db: Db) {
    db.publish(&Task::named("one")).await;
    assert!(pause_all(&db, None).await);
    let team = Team::succeeding();
    let relay = relay!(db, MAILER, team);
    drained(&relay).await;
    assert_eq!(team.starts()[0], once(&[]));
    assert!(resume_all(&db).await);
    drained(&relay).await;
    assert_eq!(team.starts()[0], once(&["one"]), "no person has paused it");

    assert!(pause_all(&db, None).await);
    each!(db, pool => db.outbox().unsubscribe_all(pool, TASK).await).expect("ends");
    let paused = "SELECT count(*) FROM outbox_paused WHERE topic = 'lab.task'";
    assert_eq!(db.scalar(paused).await, 1, "for released relays");
    assert!(resume_all(&db).await);
    assert_eq!(db.scalar(paused).await, 0);
}

async fn a_released_relay_respects_pause_all(db: Db) {
    let program = std::env::var("OUTBOX_TEST_RELEASED").expect("scripts/test sets it");
    let released = Workers::new(&program, &db);
    let mut old_relay = released.relay(&Settings::default());
    db.publish(&Task::named("before")).await;
    all_delivered(&db).await;
    // The relay's topic has no messages at this point.
    assert!(pause_all(&db, None).await);
    // The relay notices the change within one poll.
    tokio::time::sleep(millis(500)).await;
    db.publish(&Task::named("after")).await;
    tokio::time::sleep(millis(500)).await;
    assert_eq!(db.count("state = 'pending' AND attempts = 0").await, 1);
    assert!(resume_all(&db).await);
    all_delivered(&db).await;
    assert!(old_relay.runs());
    old_relay.kill();
}

async fn pause_all_is_reported_and_journaled(db: Db) {
    let id = db.publish(&Task::named("waits")).await.id;
    assert!(pause(&db, OTHER_TASK).await);
    let outbox = db.outbox().operated_by("ann");
    each!(db, pool => outbox.pause_all(pool, Some("release 42")).await).expect("pauses");
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    let all = stats.all_paused.expect("they are");
    assert_eq!(all.reason.as_deref(), Some("release 42"));
    let by_name = stats.paused.iter().map(|paused| &*paused.topic);
    assert_eq!(Vec::from_iter(by_name), [OTHER_TASK]);
    assert!(stats.routes.iter().all(|route| route.paused));
    let story = each!(db, pool => db.outbox().story(pool, id).await).expect("reads");
    let standing = story.expect("it is there").standing.to_string();
    assert_eq!(standing, "its topic is paused: release 42");

    each!(db, pool => outbox.resume_all(pool).await).expect("resumes");
    let journal = each!(db, pool => db.outbox().journal(pool).list().await).expect("lists");
    let journal = journal.iter().map(|entry| {
        let by = entry.operator.as_deref();
        (&*entry.action, entry.topic.as_deref(), by)
    });
    assert_eq!(
        Vec::from_iter(journal),
        [
            ("resume", None, Some("ann")),
            ("pause", None, Some("ann")),
            ("pause", Some(OTHER_TASK), None),
        ]
    );
}

async fn reserved_pause_reasons_are_rejected(db: Db) {
    assert!(pause_all(&db, Some(r#"it's "1\2" {é}"#)).await);
    let rows = "SELECT count(*) FROM outbox_paused";
    let before = db.scalar(rows).await;
    for own in [
        "delivered to subscribers",
        "all topics are paused until `outbox resume --all`",
    ] {
        let paused = each!(db, pool => db.outbox().pause(pool, TASK, Some(own)).await);
        let error = paused.expect_err("it would be taken for the library's");
        assert!(error.is_config() && error.to_string().contains("is reserved"));
    }
    assert_eq!(db.scalar(rows).await, before);
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    let reason = stats.all_paused.and_then(|all| all.reason);
    assert_eq!(reason.as_deref(), Some(r#"it's "1\2" {é}"#));
}

/// Another operator resumes a topic that the global pause skipped because it was already paused. The topic must stay paused, or
/// released relays would deliver its messages.
async fn a_topic_resumed_concurrently_with_pause_all_stays_paused(db: Db) {
    db.publish(&errand()).await;
    db.publish(&Task::named("waits")).await;
    assert!(pause(&db, OTHER_TASK).await);
    assert!(pause(&db, TASK).await);
    let mut held = db.begin().await;
    held.execute("UPDATE outbox_paused SET reason = 'held' WHERE topic = 'lab.task'")
        .await;
    let operator = db.clone();
    let pausing = tokio::spawn(async move { pause_all(&operator, None).await });
    // The global pause reaches the locked topic after it has passed the other one.
    tokio::time::sleep(millis(300)).await;
    let operator = db.clone();
    let resuming = tokio::spawn(async move { resume(&operator, OTHER_TASK).await });
    tokio::time::sleep(millis(300)).await;
    assert!(!pausing.is_finished());
    held.commit().await;
    assert!(within(LONG, pausing).await.expect("runs"));
    assert!(within(LONG, resuming).await.expect("runs"));
    let paused = "SELECT count(*) FROM outbox_paused WHERE topic = 'lab.errand'";
    assert_eq!(db.scalar(paused).await, 1);
    assert!(resume_all(&db).await);
    assert_eq!(db.scalar(paused).await, 0);
}
