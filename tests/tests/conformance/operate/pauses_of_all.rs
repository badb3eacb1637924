//! Pausing all topics at once, for example during a release. This does not affect topics that an operator has paused by name.

use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS, Judge, change},
    each, on_every_database,
    recorder::{self, OTHER_TASK, OTHER_TASKS, OtherTask, TASK, Task},
    relay,
    team::{ALL, MAILER, Team, once},
    wait::{LONG, millis, within},
};

use crate::support::{drained, pause, resume, rows_left};

on_every_database! {
    all: [
        pause_all_covers_existing_and_future_topics,
        resume_all_keeps_topics_that_were_paused_individually,
        individual_pauses_can_be_added_and_removed_during_pause_all,
        pause_all_covers_ordered_topics,
        pause_all_covers_subscribers,
        subscribing_and_unsubscribing_do_not_affect_pause_all,
        pause_all_is_reported_and_journaled,
        any_text_can_be_the_reason_for_a_pause,
    ],
    servers: [two_subscribers_of_a_paused_topic_can_be_resumed_concurrently]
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
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_pauses").await, 0);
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
    let rows = "SELECT count(*) FROM outbox_pauses";
    assert_eq!(db.scalar(rows).await, 2, "of all topics, and of one");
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

async fn pause_all_covers_subscribers(db: Db) {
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
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_pauses").await, 1);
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
    db.publish(&Task::named("two")).await;
    assert_eq!(finds(&db).await, 0);
    assert!(resume_all(&db).await);
    assert_eq!(finds(&db).await, 1);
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

async fn any_text_can_be_the_reason_for_a_pause(db: Db) {
    let reason = r#"it's "1\2" {é}"#;
    assert!(pause_all(&db, Some(reason)).await);
    let other = "delivered to subscribers";
    let paused = each!(db, pool => db.outbox().pause(pool, TASK, Some(other)).await);
    assert!(paused.expect("pauses"));
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    assert_eq!(stats.paused[0].reason.as_deref(), Some(other));
    let of_all = stats.all_paused.and_then(|all| all.reason);
    assert_eq!(of_all.as_deref(), Some(reason));
}

/// The first call replaces the topic's pause by pauses of the other subscribers. The second call must end one of those.
async fn two_subscribers_of_a_paused_topic_can_be_resumed_concurrently(db: Db) {
    drop(relay!(db, ALL, Team::succeeding()));
    assert!(pause(&db, TASK).await);
    let mut held = db.begin().await;
    held.execute("UPDATE outbox_pauses SET reason = 'held'")
        .await;
    let calls = ["lab.task@mailer", "lab.task@search"].map(|subscriber| {
        let operator = db.clone();
        tokio::spawn(async move { resume(&operator, subscriber).await })
    });
    tokio::time::sleep(millis(300)).await;
    assert!(calls.iter().all(|call| !call.is_finished()));
    held.commit().await;
    for call in calls {
        assert!(within(LONG, call).await.expect("runs"));
    }
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    let paused = stats.paused.iter().map(|paused| &*paused.topic);
    assert_eq!(Vec::from_iter(paused), ["lab.task@"]);
}
