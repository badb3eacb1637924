//! Managing the subscribers of a topic: subscribing, pausing, transferring, unsubscribing and replaying.

use std::{collections::BTreeSet, time::SystemTime};

use outbox::{Delivery, HandlerError, State, operator::Stats, relay::Retention};
use outbox_tests::{
    Call, Db, Recorder, each, eventually, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay,
    team::{ALL, MAILER, Mailer, PLAIN, SEARCH, Team, once},
    try_relay,
    wait::{LONG, millis, secs},
};

use crate::support::{
    delivered, drained, in_state, insert, pause, record_an_unnamed_handler, resume, rows_at,
    rows_left, subscribers,
};

on_every_database! {
    all: [
        pausing_a_topic_pauses_all_its_subscribers,
        an_existing_pause_applies_to_new_subscribers,
        a_running_relay_notices_a_subscriber_that_joined_during_a_pause,
        an_unnamed_handler_can_join_named_subscribers,
        messages_stay_pending_after_the_last_subscriber_is_removed,
        fan_out_ends_when_only_the_unnamed_handler_remains,
        a_pause_outlives_the_subscriptions,
        an_absent_subscriber_is_reported_and_can_be_unsubscribed,
        a_transfer_moves_messages_to_a_renamed_subscriber,
        a_transfer_does_not_duplicate_copies_that_the_target_has,
        a_transfer_judges_upgraded_copies_by_their_age,
        a_replay_identifies_messages_by_their_ids_and_not_by_a_header,
        retained_messages_are_replayed_once,
    ],
    direct: [the_error_names_the_privileges_that_subscribers_need]
}

async fn stats(db: &Db) -> Stats {
    each!(db, pool => db.outbox().stats(pool).await).expect("counts")
}

async fn paused(db: &Db) -> Vec<String> {
    let paused = stats(db).await.paused.into_iter();
    paused.map(|paused| paused.topic).collect()
}

async fn pausing_a_topic_pauses_all_its_subscribers(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team);
    assert_eq!(paused(&db).await, [""; 0], "no person has paused it");
    assert!(!resume(&db, TASK).await, "nor can one resume it");
    assert!(pause(&db, TASK).await);
    assert!(!pause(&db, TASK).await, "it is paused already");
    assert!(!resume(&db, "lab.task@nobody").await);
    assert_eq!(paused(&db).await, [TASK]);
    db.publish(&Task::named("waits")).await;
    drained(&relay).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&[])));
    assert!(resume(&db, "lab.task@search").await);
    assert_eq!(paused(&db).await, ["lab.task@", "lab.task@mailer"]);
    for pause in stats(&db).await.paused {
        assert_eq!(pause.reason.as_deref(), Some("a bad release"));
    }
    drained(&relay).await;
    assert_eq!(team.starts(), [once(&[]), once(&["waits"]), once(&[])]);
    assert!(resume(&db, TASK).await);
    drained(&relay).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["waits"])));
}

async fn an_existing_pause_applies_to_new_subscribers(db: Db) {
    assert!(pause(&db, TASK).await);
    let team = Team::succeeding();
    drop(relay!(db, MAILER, team));
    let relay = relay!(db, ALL, team);
    assert_eq!(paused(&db).await, [TASK]);
    db.publish(&Task::named("waits")).await;
    drained(&relay).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&[])));
    assert!(resume(&db, TASK).await);
    drained(&relay).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["waits"])));
}

async fn a_running_relay_notices_a_subscriber_that_joined_during_a_pause(db: Db) {
    let team = Team::succeeding();
    let there = relay!(db, PLAIN, team).spawn();
    assert!(pause(&db, TASK).await);
    // The relay notices the change within one poll.
    tokio::time::sleep(millis(500)).await;
    drop(relay!(db, MAILER, team));
    assert!(resume(&db, TASK).await);
    db.publish(&Task::named("one")).await;
    rows_at(&db, "lab.task@mailer", 1).await;
    rows_left(&db, 1).await;
    there.shutdown().await.expect("stops");
    assert_eq!(team.starts()[2], once(&["one"]));
}

#[outbox::message(topic = "lab.task", subscribers)]
struct TaskOfTeams {
    name: String,
}

#[outbox::handler(subscriber = "mailer")]
async fn mail_of_teams(
    task: TaskOfTeams,
    State(Mailer(recorder)): State<Mailer>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, 0, delivery).await
}

static TEAMS: outbox::Router<Team> = outbox::router![mail_of_teams];

async fn an_unnamed_handler_can_join_named_subscribers(db: Db) {
    let team = Team::succeeding();
    // The message type says that all handlers have names, whatever has run before.
    record_an_unnamed_handler(&db).await;
    drop(relay!(db, TEAMS, team));
    assert_eq!(subscribers(&db).await, ["lab.task@mailer"]);
    // A build whose message type does not require named subscribers yet.
    let relay = relay!(db, PLAIN, team).spawn();
    eventually(
        LONG,
        || subscribers(&db),
        |listed| *listed == ["lab.task@", "lab.task@mailer"],
    )
    .await;
    db.publish(&Task::named("one")).await;
    rows_at(&db, "lab.task@mailer", 1).await;
    rows_left(&db, 1).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(team.starts()[2], once(&["one"]));
}

async fn messages_stay_pending_after_the_last_subscriber_is_removed(db: Db) {
    record_an_unnamed_handler(&db).await;
    let team = Team::succeeding();
    let (relay, other) = (relay!(db, MAILER, team).spawn(), relay!(db, MAILER, team));
    for subscriber in ["lab.task@", "lab.task@mailer"] {
        each!(db, pool => db.outbox().unsubscribe(pool, subscriber).await).expect("ends");
    }
    assert_eq!(subscribers(&db).await, [""; 0]);
    assert_eq!(db.count("1 = 1").await, 0);
    let waits = db.publish(&Task::named("waits")).await.id;
    tokio::time::sleep(millis(300)).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(in_state(&db, waits, "pending").await.attempts, 0);
    let stats = stats(&db).await;
    assert!(stats.routes[0].unrouted, "{stats:?}");
    // The topic has a single handler again, regardless of which subscribers another relay polls for.
    let other = other.spawn();
    let plain = relay!(db, PLAIN, team).spawn();
    delivered(&db, waits).await;
    plain.shutdown().await.expect("stops");
    other.shutdown().await.expect("stops");
    assert_eq!(team.starts(), [once(&[]), once(&[]), once(&["waits"])]);
}

async fn fan_out_ends_when_only_the_unnamed_handler_remains(db: Db) {
    record_an_unnamed_handler(&db).await;
    let team = Team::succeeding();
    let mailer = relay!(db, MAILER, team);
    db.publish(&Task::named("one")).await;
    drained(&mailer).await;
    assert_eq!(db.count("subscriber = '(unnamed)'").await, 1);
    let ended = each!(db, pool => db.outbox().unsubscribe(pool, "lab.task@mailer").await);
    assert_eq!(ended.expect("ends"), 0);
    assert_eq!(subscribers(&db).await, [""; 0]);
    let as_published = "subscriber = '' AND message_id IS NULL AND copies IS NULL";
    assert_eq!(db.count(as_published).await, 1);
    drained(&relay!(db, TASKS, team.plain.clone())).await;
    assert_eq!(team.starts(), [once(&["one"]), once(&[]), once(&["one"])]);
}

async fn a_pause_outlives_the_subscriptions(db: Db) {
    let team = Team::succeeding();
    drop(relay!(db, ALL, team));
    for subscriber in ["lab.task@", "lab.task@mailer", "lab.task@search"] {
        assert!(pause(&db, subscriber).await);
    }
    let outbox = db.outbox();
    each!(db, pool => outbox.transfer(pool, "lab.task@mailer", "post").await).expect("ends");
    assert_eq!(
        paused(&db).await,
        ["lab.task@", "lab.task@post", "lab.task@search"]
    );
    each!(db, pool => outbox.unsubscribe_all(pool, TASK).await).expect("ends");
    assert_eq!(paused(&db).await, [TASK]);
    drop(relay!(db, ALL, team));
    each!(db, pool => outbox.unsubscribe_all(pool, TASK).await).expect("ends");
    assert_eq!(paused(&db).await, [TASK]);
    assert!(resume(&db, TASK).await);
    drop(relay!(db, ALL, team));
    assert_eq!(paused(&db).await, [""; 0]);
}

async fn an_absent_subscriber_is_reported_and_can_be_unsubscribed(db: Db) {
    let team = Team::succeeding();
    drop(relay!(db, ALL, team));
    db.publish_all(&Task::numbered(300)).await;
    let relay = relay!(db, MAILER, team).spawn();
    rows_left(&db, 600).await;
    let stats = stats(&db).await;
    let gone = stats.routes.iter().filter(|route| route.unrouted);
    let gone: Vec<_> = gone.map(|route| (&*route.topic, route.due)).collect();
    assert_eq!(gone, [("lab.task@", 300), ("lab.task@search", 300)]);

    let outbox = db.outbox().operated_by("ann");
    let search = "lab.task@search";
    let would_be = each!(db, pool => outbox.unsubscribe(pool, search).dry_run(true).await);
    assert_eq!(would_be.expect("counts"), 300);
    assert_eq!(db.count("subscriber = 'search'").await, 300);
    let ended = each!(db, pool => outbox.unsubscribe(pool, search).await);
    assert_eq!(ended.expect("ends"), 300);
    assert_eq!(subscribers(&db).await, ["lab.task@", "lab.task@mailer"]);
    db.publish(&Task::named("later")).await;
    rows_at(&db, "lab.task@", 301).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(db.count("subscriber = 'search'").await, 0);
    let journal = each!(db, pool => outbox.journal(pool).topic(search).list().await);
    let journal = journal.expect("lists");
    assert_eq!(journal.iter().map(|entry| entry.count).sum::<u64>(), 301);
    assert!(journal.iter().all(|entry| entry.action == "unsubscribe"));

    for text in ["lab.task", "lab.task@A", "@search", ""] {
        let error = each!(db, pool => outbox.unsubscribe(pool, text).await).expect_err("refuses");
        assert!(error.is_config(), "{error}");
    }
}

async fn a_transfer_moves_messages_to_a_renamed_subscriber(db: Db) {
    record_an_unnamed_handler(&db).await;
    let team = Team {
        mailer: Mailer(Recorder::new(|call: Call| async move {
            match call.number {
                1 => Err(HandlerError::dead_letter("never")),
                _ => Err(HandlerError::retry_after(secs(3_600), "later")),
            }
        })),
        ..Team::succeeding()
    };
    let relay = relay!(db, MAILER, team).spawn();
    db.publish_all(&Task::numbered(3)).await;
    let failed = async || relay.counts().dead + relay.counts().failed;
    eventually(LONG, failed, |failed| *failed == 3).await;
    relay.shutdown().await.expect("stops");
    let transferred =
        each!(db, pool => db.outbox().transfer(pool, "lab.task@mailer", "search").await);
    assert_eq!(transferred.expect("hands over"), 3);
    assert_eq!(subscribers(&db).await, ["lab.task@", "lab.task@search"]);
    assert_eq!(db.count("subscriber = 'mailer'").await, 0);
    let letters = each!(db, pool => db.outbox().dead_letters(pool).redrive_all().await);
    assert_eq!(letters.expect("redrives"), 1);
    drained(&relay!(db, SEARCH, team)).await;
    assert_eq!(team.search.0.calls().len(), 1, "the others are due later");
}

async fn a_transfer_does_not_duplicate_copies_that_the_target_has(db: Db) {
    let team = Team::succeeding();
    let old = relay!(db, MAILER, team);
    assert!(pause(&db, "lab.task@mailer").await);
    db.publish(&Task::named("fanned out before")).await;
    drained(&old).await;
    db.publish(&Task::named("published before")).await;
    let new = relay!(db, SEARCH, team);
    db.publish(&Task::named("handled")).await;
    assert_eq!(drained(&new).await.delivered, 2);
    db.publish(&Task::named("waits for both")).await;
    drained(&old).await;
    let transfer = async |name: &str| each!(db, pool => db.outbox().transfer(pool, "lab.task@mailer", name).await);
    assert!(transfer("mailer").await.expect_err("to itself").is_config());
    assert_eq!(transfer("search").await.expect("hands over"), 4);
    assert!(resume(&db, TASK).await);
    drained(&new).await;
    let all = [
        "fanned out before",
        "published before",
        "handled",
        "waits for both",
    ];
    assert_eq!(team.starts()[1], once(&all));
}

/// Copies from before table format 9 do not say which subscribers their fan-out knew.
async fn a_transfer_judges_upgraded_copies_by_their_age(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team);
    let since = db.ago(secs(3_600));
    db.execute(&format!("UPDATE outbox_subscribers SET since = {since}"))
        .await;
    assert!(pause(&db, "lab.task@mailer").await);
    insert(&db, "old", &[("created_at", &db.ago(secs(7_200)))]).await;
    db.publish(&Task::named("new")).await;
    drained(&relay).await;
    db.execute("UPDATE outbox SET copies = NULL, subscribers_as_of = NULL")
        .await;
    let transferred =
        each!(db, pool => db.outbox().transfer(pool, "lab.task@mailer", "search").await);
    assert_eq!(transferred.expect("hands over"), 2);
    assert!(resume(&db, TASK).await);
    drained(&relay!(db, SEARCH, team)).await;
    let twice = [("new", 1), ("old", 2)];
    let twice = twice.map(|(name, starts)| (name.to_owned(), starts));
    assert_eq!(team.starts()[1], twice.into());
}

async fn a_replay_identifies_messages_by_their_ids_and_not_by_a_header(db: Db) {
    let team = Team::succeeding();
    let keeping = relay!(db, MAILER, team; retention(Retention::new().delivered(secs(86_400))));
    let parent = db.publish(&Task::named("parent")).await.id;
    let headers = format!(r#"'{{"outbox-message-id":"{parent}"}}'"#);
    for name in ["one", "two", "three"] {
        insert(&db, name, &[("headers", headers.as_str())]).await;
    }
    assert_eq!(drained(&keeping).await.delivered, 4);
    let relay = relay!(db, SEARCH, team);
    let since = SystemTime::UNIX_EPOCH;
    let replayed = each!(db, pool => db.outbox().replay(pool, "lab.task@search", since).await);
    assert_eq!(replayed.expect("replays"), 4);
    drained(&relay).await;
    assert_eq!(team.starts()[1], once(&["parent", "one", "two", "three"]));
}

async fn retained_messages_are_replayed_once(db: Db) {
    let team = Team::succeeding();
    let keeping = relay!(db, ALL, team; retention(Retention::new().delivered(secs(86_400))));
    let relay = relay!(db, MAILER, team);
    db.publish_all(&[Task::named("one"), Task::named("two")])
        .await;
    let old = insert(&db, "old", &[("created_at", &db.ago(secs(7_200)))]).await;
    let publish = async |name: &str, delay: u64| {
        let mut tx = db.begin().await;
        let task = Task::named(name);
        let publication = task
            .publication()
            .dedup_key(name, secs(60))
            .delay(secs(delay));
        let published = publication.to(&db.outbox()).publish(&mut tx).await;
        tx.commit().await;
        assert!(!published.expect("publishes").is_duplicate());
    };
    publish("keyed", 0).await;
    drained(&keeping).await;
    assert_eq!(
        db.count("state = 'delivered' AND subscriber <> ''").await,
        12
    );
    db.publish(&Task::named("waits")).await;
    assert!(pause(&db, "lab.task@search").await);
    drained(&relay).await;
    publish("delayed", 3_600).await;

    let since = SystemTime::now() - secs(3_600);
    let replay = || each!(db, pool => db.outbox().replay(pool, "lab.task@search", since));
    assert_eq!(replay().dry_run(true).await.expect("counts"), 3);
    assert_eq!(replay().await.expect("replays"), 3);
    assert_eq!(
        replay().await.expect("replays"),
        0,
        "it has them still to handle"
    );
    assert!(resume(&db, TASK).await);
    drained(&keeping).await;
    let [mailer, search, _] = team.starts();
    assert_eq!(mailer, once(&["one", "two", "old", "keyed", "waits"]));
    let twice = [
        ("old", 1),
        ("one", 2),
        ("two", 2),
        ("keyed", 2),
        ("waits", 1),
    ];
    assert_eq!(
        search,
        twice.map(|(name, starts)| (name.to_owned(), starts)).into()
    );
    let calls = team.search.0.calls();
    let ids: BTreeSet<_> = calls
        .iter()
        .map(|call| call.delivery.message_id())
        .collect();
    assert_eq!(
        ids.len(),
        5,
        "each time under the id that it was published by"
    );
    assert!(ids.contains(&old));

    let nobody = each!(db, pool => db.outbox().replay(pool, "lab.task@nobody", since).await);
    assert!(nobody.expect_err("has not subscribed").is_config());
}

async fn the_error_names_the_privileges_that_subscribers_need(db: Db) {
    db.execute(
        "CREATE ROLE relay_of_01 LOGIN; GRANT SELECT, UPDATE, DELETE ON outbox TO relay_of_01; \
         GRANT SELECT ON outbox_history, outbox_pauses, outbox_outages, outbox_settings TO relay_of_01; \
         GRANT SELECT ON outbox_subscribers, outbox_lanes TO relay_of_01; GRANT SELECT, INSERT, UPDATE ON outbox_topics TO relay_of_01; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON outbox_relays TO relay_of_01",
    )
    .await;
    let role = db.as_role("relay_of_01");
    let team = Team::succeeding();
    drop(relay!(role, PLAIN, team));
    let error = try_relay!(role, MAILER, team).expect_err("it may not subscribe");
    let text = error.to_string();
    assert!(text.contains("INSERT on"), "{text}");
    let grants = text.split("run: ").nth(1).expect("it says what helps");
    // Others may subscribe to this relay's topic. It still receives its messages, but leaves the fan-out to relays with the privileges
    // for it.
    drop(relay!(db, MAILER, team));
    db.publish(&Task::named("one")).await;
    let drain = async |relay: outbox::Relay<Team>| drained(&relay).await.delivered;
    assert_eq!(drain(relay!(role, PLAIN, team)).await, 0);
    assert_eq!(drain(relay!(db, MAILER, team)).await, 1);
    assert_eq!(drain(relay!(role, PLAIN, team)).await, 1);
    db.execute(grants).await;
    assert_eq!(drain(relay!(role, MAILER, team)).await, 0);
    db.execute("DROP OWNED BY relay_of_01; DROP ROLE relay_of_01")
        .await;
}
