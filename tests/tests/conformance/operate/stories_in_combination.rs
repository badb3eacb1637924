//! Statistics and message histories of topics that are ordered or have subscribers.

use std::{
    assert_matches,
    time::{Duration, SystemTime},
};

use outbox::{
    HandlerError,
    operator::{MessageRef, RouteStats, Standing, Story},
    relay::Retention,
};
use outbox_tests::{
    Db, Gate, Recorder,
    accounts::{ACCOUNTS, AccountChanged, Judge, change},
    each, eventually, on_every_database,
    recorder::TASK,
    relay,
    team::{self, Search, Team},
    wait::{LONG, secs, within},
};
use uuid::Uuid;

use crate::support::insert;

on_every_database![
    ordered_messages_are_unrouted_for_a_relay_without_order,
    a_published_id_reports_the_copy_that_needs_attention,
    a_delayed_message_of_a_topic_with_subscribers_is_scheduled,
    an_ordered_message_in_flight_is_running_and_counted,
    a_key_with_only_retained_messages_is_not_blocked,
    a_blocked_key_is_counted_once_and_names_its_failed_message,
    unorder_removes_the_record_of_the_order,
    a_search_pages_through_messages_with_the_same_time,
];

async fn routes(db: &Db) -> Vec<RouteStats> {
    let stats = each!(db, pool => db.outbox().stats(pool).await);
    stats.expect("counts").routes
}

async fn story(db: &Db, message: impl Into<MessageRef>) -> Story {
    let message = message.into();
    let story = each!(db, pool => db.outbox().story(pool, message).await);
    story.expect("reads").expect("the message is there")
}

async fn standing(db: &Db, id: Uuid) -> Standing {
    story(db, id).await.standing
}

async fn publish_change(db: &Db, number: u32) -> Uuid {
    let account = "a".to_owned();
    db.publish(&AccountChanged { account, number }).await.id
}

async fn has_a_live_relay(db: &Db) {
    let stats = async || each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    eventually(LONG, stats, |stats| !stats.relays.is_empty()).await;
}

/// `AccountChanged` in a service whose type lacks `ordered`.
#[outbox::message(topic = "lab.account")]
struct Unordered {}

#[outbox::handler]
async fn in_any_order(_: Unordered) {}

static UNORDERED: outbox::Router<Recorder> = outbox::router![in_any_order];

async fn ordered_messages_are_unrouted_for_a_relay_without_order(db: Db) {
    let id = publish_change(&db, 1).await;
    let relay = relay!(db, UNORDERED, Recorder::succeeding()).spawn();
    has_a_live_relay(&db).await;
    let route = routes(&db).await.remove(0);
    assert_eq!((route.due, route.ordered, route.unrouted), (1, true, true));
    assert_eq!(standing(&db, id).await, Standing::Unrouted);
    relay.shutdown().await.expect("stops");
}

async fn a_published_id_reports_the_copy_that_needs_attention(db: Db) {
    let dying = Recorder::new(|_| async { Err(HandlerError::dead_letter("no index")) });
    let team = Team {
        search: Search(dying),
        ..Team::succeeding()
    };
    let keeping = Retention::new().delivered(secs(3_600));
    let relay = relay!(db, team::ALL, team; retention(keeping));
    let id = insert(&db, "task", &[("dedup_key", "'once'")]).await;
    within(LONG, relay.drain()).await.expect("drains");

    let dead = story(&db, id).await;
    assert!(matches!(dead.standing, Standing::Dead { .. }), "{dead:?}");
    assert_eq!((&*dead.topic, dead.message_id), ("lab.task@search", id));
    let topics: Vec<_> = dead.copies.iter().map(|copy| &*copy.topic).collect();
    assert_eq!(topics, ["lab.task@", "lab.task@mailer", "lab.task@search"]);
    assert_eq!(
        story(&db, MessageRef::dedup_key_of(TASK, "once")).await,
        dead
    );

    let mailed = story(&db, dead.copies[1].id).await;
    assert!(
        matches!(mailed.standing, Standing::Delivered { .. }),
        "{mailed:?}"
    );
    assert_eq!(mailed.copies, dead.copies);

    // Without retention, no row with the published id is left.
    db.execute("DELETE FROM outbox WHERE state = 'delivered'")
        .await;
    assert_eq!(story(&db, id).await.id, dead.id);
    let contents = each!(db, pool => db.outbox().contents(pool, id).await).expect("reads");
    assert!(contents.is_some_and(|contents| contents.payload.contains("task")));

    each!(db, pool => db.outbox().dead_letters(pool).discard(dead.id, "obsolete").await)
        .expect("discards");
    let discarded = story(&db, id).await;
    assert!(
        matches!(discarded.standing, Standing::Discarded { .. }),
        "{discarded:?}"
    );
    assert_eq!((discarded.id, discarded.message_id), (dead.id, id));
}

async fn a_delayed_message_of_a_topic_with_subscribers_is_scheduled(db: Db) {
    let relay = relay!(db, team::MAILER, Team::succeeding()).spawn();
    let id = insert(&db, "later", &[("available_at", &db.ahead(secs(3_600)))]).await;
    has_a_live_relay(&db).await;
    let standing = standing(&db, id).await;
    assert_matches!(standing, Standing::Scheduled { .. });
    relay.shutdown().await.expect("stops");
}

async fn an_ordered_message_in_flight_is_running_and_counted(db: Db) {
    let gate = Gate::closed();
    let id = publish_change(&db, 1).await;
    let relay = relay!(db, ACCOUNTS, Judge::gated(&gate, Duration::ZERO)).spawn();
    let is_running =
        |story: &Story| matches!(story.standing, Standing::Running { relay: Some(_), .. });
    let running = eventually(LONG, || story(&db, id), is_running).await;
    assert_eq!(running.attempts, 1);
    let route = routes(&db).await.remove(0);
    assert_eq!((route.due, route.processing, route.unrouted), (0, 1, false));
    gate.open();
    relay.shutdown().await.expect("stops");
}

async fn a_key_with_only_retained_messages_is_not_blocked(db: Db) {
    let judge = Judge::new(Duration::ZERO, |_, number, attempt| {
        match (number, attempt) {
            (1, 1) => Err(HandlerError::retry("not yet")),
            _ => Ok(()),
        }
    });
    change(&db, &["a"], 1..=2).await;
    let keeping = Retention::new().delivered(secs(3_600));
    let relay = relay!(db, ACCOUNTS, judge; retention(keeping)).spawn();
    let kept = async || db.count("state = 'delivered'").await;
    eventually(LONG, kept, |kept| *kept == 2).await;
    assert_eq!(routes(&db).await[0].blocked_keys, 0);
    relay.shutdown().await.expect("stops");
}

async fn a_blocked_key_is_counted_once_and_names_its_failed_message(db: Db) {
    let judge = Judge::new(Duration::ZERO, |_, _, _| Err(HandlerError::retry("no")));
    let (first, second) = (publish_change(&db, 1).await, publish_change(&db, 2).await);
    let relay = relay!(db, ACCOUNTS, judge; backoff(secs(3_600), secs(3_600)), jitter(0.0)).spawn();
    let blocked = Standing::Blocked {
        by: first,
        is_dead: false,
    };
    eventually(
        LONG,
        || standing(&db, second),
        |standing| *standing == blocked,
    )
    .await;
    has_a_live_relay(&db).await;
    let failing = standing(&db, first).await;
    let later = SystemTime::now() + secs(3_000);
    assert_matches!(failing, Standing::Failing { until } if until > later);
    relay.shutdown().await.expect("stops");

    // The failed message has a later version than the message behind it.
    db.execute(&format!(
        "UPDATE outbox SET version = 2 WHERE id = {}",
        db.uuid(first)
    ))
    .await;
    let counts = routes(&db).await.into_iter();
    let counts = counts.map(|route| (route.version, route.blocked_keys, route.failing));
    assert_eq!(counts.collect::<Vec<_>>(), [(1, 0, 0), (2, 1, 1)]);
    let keys =
        each!(db, pool => db.outbox().blocked_keys(pool, "lab.account").await).expect("lists");
    let keys: Vec<_> = keys
        .iter()
        .map(|key| (key.id, &*key.error, key.waiting))
        .collect();
    assert_eq!(keys, [(first, "no", 2)]);
    assert_eq!(standing(&db, second).await, blocked);
    assert_eq!(standing(&db, first).await, Standing::Unrouted);
}

async fn unorder_removes_the_record_of_the_order(db: Db) {
    let relay = relay!(db, ACCOUNTS, Judge::content());
    within(LONG, relay.drain()).await.expect("drains");
    insert(&db, "plain", &[("topic", "'lab.account'")]).await;
    assert!(
        routes(&db).await[0].ordered,
        "no row is in a lane, but the topic is recorded"
    );
    each!(db, pool => db.outbox().unorder(pool, "lab.account").await).expect("unorders");
    assert!(!routes(&db).await[0].ordered);
}

async fn a_search_pages_through_messages_with_the_same_time(db: Db) {
    // One statement of a search scans 20,000 rows.
    db.execute(&format!(
        "INSERT INTO outbox (topic, \"key\", payload, available_at) SELECT '{TASK}', 'common', '{{}}', {} FROM {}",
        db.pick("'2020-01-01'", "'2020-01-01'", "1577836800000"),
        db.numbers(20_500)
    ))
    .await;
    let erased = each!(db, pool => db.outbox().erase(pool, TASK, "common").waiting(true).dry_run(true).await);
    assert_eq!(erased.expect("counts").discarded, 20_500);
}
