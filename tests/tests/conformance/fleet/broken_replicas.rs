//! Replicas whose handlers fail while those of their peers work. Unless a test says otherwise, all settings are the defaults.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use outbox::{
    HandlerError, Relay,
    operator::Role,
    relay::{Health, RelayHandle},
};
use outbox_tests::{
    Db, Gate, Recorder, each, eventually, on_every_database,
    recorder::{MIXED, OrderedTask, Task},
    relay,
    roles::TestRole,
    wait::{LONG, millis, secs, within},
};

use super::cost::stop;
use crate::support::all_delivered;

on_every_database! {
    all: [
        one_broken_replica_of_two_harms_none_of_a_thousand_messages,
        #[ignore = "takes long; run scripts/test --full sqlite"]
        an_unavailable_replica_gives_up_its_lanes_until_it_recovers,
        a_single_message_reaches_the_sound_replica,
        #[ignore = "takes long; run scripts/test --full sqlite"]
        an_ordered_message_reaches_the_sound_replica_after_its_tenth_attempt,
    ],
    unpooled: [
        #[ignore = "takes long; run scripts/test --full sqlite"]
        a_broken_replica_steps_back_from_a_handler_that_commits,
        a_broken_replica_that_partly_succeeds_kills_no_message,
    ],
    direct: [
        one_broken_replica_of_four_steps_back,
        three_broken_replicas_of_four_step_back,
        sound_replicas_that_commit_and_skip_messages_do_not_step_back,
        one_bad_key_makes_no_replica_step_back,
        messages_use_all_their_attempts_if_all_replicas_fail,
        a_replica_resumes_when_its_peer_stops,
        a_replica_that_has_stepped_back_cannot_make_its_peers_wait,
        a_replica_makes_its_peers_wait_only_once,
        a_rejected_message_does_not_disqualify_the_sound_replica,
    ],
}

/// A relay with default settings, a listener where there are any, and only the documented grants.
async fn start(db: &Db, recorder: &Recorder) -> RelayHandle {
    let db = if matches!(db, Db::Sqlite(_)) || db.pooled() {
        db.clone()
    } else {
        TestRole::granted(db, &[Role::Relay]).await.db
    };
    let mut builder = each!(db, pool => Relay::builder("lab", pool, &MIXED))
        .outbox(&db.outbox())
        .state(recorder.clone());
    if let Db::Postgres(_) = db {
        builder = builder.listener(db.url());
    }
    builder.build().await.expect("builds").spawn()
}

fn broken() -> Recorder {
    Recorder::new(|_| async { Err(HandlerError::retry("wrong password")) })
}

/// Settles each message in a transaction, apart from one in `skips`, for which it returns early.
fn committing(db: &Db, skips: i64) -> Recorder {
    let db = db.clone();
    Recorder::new(move |call| {
        let db = db.clone();
        async move {
            if call.number % skips != skips - 1 {
                let _committed =
                    each!(db, pool => call.delivery.begin(pool).await?.commit().await?);
            }
            Ok(())
        }
    })
}

pub(super) async fn lanes_have_holders(db: &Db, relays: usize) {
    let held = format!(
        "SELECT count(*) FROM outbox_lanes WHERE held_until > {} GROUP BY holder",
        db.now()
    );
    eventually(
        2 * LONG,
        || db.scalars(&held),
        |lanes| lanes.len() == relays && lanes.iter().sum::<i64>() == 16,
    )
    .await;
}

/// The number of topics from which the relay has stepped back.
fn stepped_back(relay: &RelayHandle) -> usize {
    format!("{:?}", relay.health())
        .matches("has stepped back")
        .count()
}

fn ordered(number: i64) -> OrderedTask {
    OrderedTask {
        name: format!("key-{}", number % 50),
        number,
    }
}

/// Publishes to both topics until the condition holds, and returns the number of messages.
async fn trickle_until(db: &Db, condition: impl Fn(usize) -> bool) -> usize {
    let mut published = 0;
    within(3 * LONG, async {
        while !condition(published) {
            db.publish(&Task::named("task")).await;
            db.publish(&ordered(published as i64 / 2)).await;
            published += 2;
            tokio::time::sleep(millis(50)).await;
        }
    })
    .await;
    published
}

fn assert_delivered_in_order(sound: &Recorder, messages: usize) {
    let (calls, mut last) = (sound.calls(), BTreeMap::new());
    assert_eq!(calls.len(), messages);
    for call in calls.iter().filter(|call| call.name != "task") {
        assert!(
            last.insert(&call.name, call.number) < Some(call.number),
            "{call:?}"
        );
    }
}

async fn broken_replicas_step_back(db: &Db, sound_replicas: usize) {
    let (sound, broken, mut relays) = (Recorder::succeeding(), broken(), Vec::new());
    for n in 0..4 {
        relays.push(start(db, if n < sound_replicas { &sound } else { &broken }).await);
    }
    let (good, bad) = relays.split_at(sound_replicas);
    let published = trickle_until(db, |_| bad.iter().all(|relay| stepped_back(relay) == 2)).await;
    all_delivered(db).await;
    assert_delivered_in_order(&sound, published);
    assert!(good.iter().all(|relay| stepped_back(relay) == 0));
    assert!(bad.iter().all(RelayHandle::is_ready));
    stop(relays).await;
}

async fn one_broken_replica_of_four_steps_back(db: Db) {
    broken_replicas_step_back(&db, 3).await;
}

async fn three_broken_replicas_of_four_step_back(db: Db) {
    broken_replicas_step_back(&db, 1).await;
}

async fn one_broken_replica_of_two_harms_none_of_a_thousand_messages(db: Db) {
    let (sound, broken) = (Recorder::succeeding(), broken());
    let relays = vec![start(&db, &sound).await, start(&db, &broken).await];
    lanes_have_holders(&db, 2).await;
    for round in 0..10 {
        db.publish_all(&Task::numbered(100)).await;
        db.publish_all(&Vec::from_iter((0..100).map(|n| ordered(100 * round + n))))
            .await;
        tokio::time::sleep(millis(150)).await;
    }
    all_delivered(&db).await;
    assert_delivered_in_order(&sound, 2_000);
    assert!(!broken.calls().is_empty());
    stop(relays).await;
}

async fn a_broken_replica_steps_back_from_a_handler_that_commits(db: Db) {
    let sound = committing(&db, i64::MAX);
    let relays = vec![start(&db, &sound).await, start(&db, &broken()).await];
    lanes_have_holders(&db, 2).await;
    let published = trickle_until(&db, |_| stepped_back(&relays[1]) == 2).await;
    all_delivered(&db).await;
    assert_delivered_in_order(&sound, published);
    stop(relays).await;
}

async fn sound_replicas_that_commit_and_skip_messages_do_not_step_back(db: Db) {
    let (recorder, mut relays) = (committing(&db, 10), Vec::new());
    for _ in 0..3 {
        relays.push(start(&db, &recorder).await);
    }
    lanes_have_holders(&db, 3).await;
    let published = trickle_until(&db, |published| {
        assert!(relays.iter().all(|relay| stepped_back(relay) == 0));
        published == 400
    })
    .await;
    all_delivered(&db).await;
    assert_delivered_in_order(&recorder, published);
    stop(relays).await;
}

/// The successes follow each other so closely that the broken replica never steps back.
async fn a_broken_replica_that_partly_succeeds_kills_no_message(db: Db) {
    let partly = Recorder::new(|call| async move {
        if call.name.starts_with("no-work") {
            Ok(())
        } else {
            Err(HandlerError::retry("wrong password"))
        }
    });
    let mut relays = Vec::new();
    for recorder in [&partly, &committing(&db, i64::MAX)] {
        let relay =
            relay!(db, MIXED, *recorder; poll_interval(secs(1)), backoff(millis(300), millis(600)));
        relays.push(relay.spawn());
    }
    lanes_have_holders(&db, 2).await;
    let task = |name: String| OrderedTask { name, number: 0 };
    let work = Vec::from_iter((0..64).map(|n| task(format!("work-{n}"))));
    db.publish_all(&work).await;
    db.publish_all(&Task::numbered(64)).await;
    let has_work = format!(
        "{} NOT LIKE '%no-work%'",
        db.pick("payload::text", "payload", "payload")
    );
    within(3 * LONG, async {
        while db.count(&has_work).await > 0 {
            assert_eq!(db.count("state = 'dead'").await, 0);
            let no_work = (0..16).map(|n| task(format!("no-work-{n}")));
            db.publish_all(&Vec::from_iter(no_work)).await;
            db.publish(&Task::named("no-work")).await;
            tokio::time::sleep(millis(100)).await;
        }
    })
    .await;
    assert!(
        partly
            .calls()
            .iter()
            .any(|call| call.delivery.attempt() > 1)
    );
    stop(relays).await;
}

/// One message is no reason to step back, and the idle peer has no success to show.
async fn a_single_message_reaches_the_sound_replica(db: Db) {
    let (sound, broken) = (Recorder::succeeding(), broken());
    let mut relays = vec![start(&db, &broken).await];
    lanes_have_holders(&db, 1).await;
    relays.push(start(&db, &sound).await);
    lanes_have_holders(&db, 2).await;
    for n in 0.. {
        db.publish(&ordered(n)).await;
        all_delivered(&db).await;
        if !broken.calls().is_empty() {
            break;
        }
    }
    assert_eq!(stepped_back(&relays[0]), 0);
    stop(relays).await;
}

/// The message fails on both replicas at first. The one that makes its eleventh attempt never recovers.
async fn an_ordered_message_reaches_the_sound_replica_after_its_tenth_attempt(db: Db) {
    let (broken, mut relays) = (Arc::new(OnceLock::new()), Vec::new());
    for replica in 0..2 {
        let broken = Arc::clone(&broken);
        let recorder = Recorder::new(move |call| {
            let works = call.delivery.attempt() > 10 && *broken.get_or_init(|| replica) != replica;
            std::future::ready(works.then_some(()).ok_or(HandlerError::retry("no route")))
        });
        let relay =
            relay!(db, MIXED, recorder; poll_interval(secs(1)), backoff(millis(300), millis(600)));
        relays.push(relay.spawn());
    }
    lanes_have_holders(&db, 2).await;
    db.publish(&ordered(0)).await;
    eventually(3 * LONG, || db.count("attempts < 20"), |rows| *rows == 0).await;
    assert_eq!(db.count("1 = 1").await, 0, "the message has stayed");
    assert!(relays.iter().all(|relay| stepped_back(relay) == 0));
    stop(relays).await;
}

async fn an_unavailable_replica_gives_up_its_lanes_until_it_recovers(db: Db) {
    let repaired = Gate::closed();
    let cut_off = Recorder::new({
        let repaired = repaired.clone();
        move |_| {
            std::future::ready(
                repaired
                    .is_open()
                    .then_some(())
                    .ok_or(HandlerError::unavailable("no route")),
            )
        }
    });
    let relays = vec![
        start(&db, &cut_off).await,
        start(&db, &Recorder::succeeding()).await,
    ];
    lanes_have_holders(&db, 2).await;
    trickle_until(&db, |published| published >= 100).await;
    all_delivered(&db).await;
    trickle_until(&db, |_| stepped_back(&relays[0]) > 0).await;
    repaired.open();
    trickle_until(&db, |_| relays[0].health() == Health::Live).await;
    lanes_have_holders(&db, 2).await;
    all_delivered(&db).await;
    stop(relays).await;
}

async fn one_bad_key_makes_no_replica_step_back(db: Db) {
    let recorder = Recorder::new(|call| {
        std::future::ready(
            (call.name != "bad")
                .then_some(())
                .ok_or(HandlerError::retry("bad")),
        )
    });
    let mut relays = Vec::new();
    for _ in 0..3 {
        relays.push(
            relay!(db, MIXED, recorder; listener(db.url()), backoff(secs(1), secs(2)), max_attempts(10)).spawn(),
        );
    }
    let bad = OrderedTask {
        name: "bad".to_owned(),
        number: 0,
    };
    let ids = [
        db.publish(&Task::named("bad")).await.id,
        db.publish_all(&vec![bad; 10]).await[0],
    ];
    trickle_until(&db, |_| {
        assert!(relays.iter().all(|relay| stepped_back(relay) == 0));
        relays.iter().map(|relay| relay.counts().dead).sum::<u64>() == 2
    })
    .await;
    assert_eq!(ids.map(|id| recorder.starts(id)), [10, 10]);
    stop(relays).await;
}

async fn messages_use_all_their_attempts_if_all_replicas_fail(db: Db) {
    let broken = broken();
    let relays = vec![
        relay!(db, MIXED, broken; max_attempts(10)).spawn(),
        relay!(db, MIXED, broken; max_attempts(10)).spawn(),
    ];
    lanes_have_holders(&db, 2).await;
    trickle_until(&db, |published| published == 40).await;
    eventually(
        LONG,
        || db.count("state = 'dead' AND attempts = 10"),
        |dead| *dead == 40,
    )
    .await;
    assert_eq!(broken.calls().len(), 400);
    assert!(relays.iter().all(|relay| stepped_back(relay) == 0));
    stop(relays).await;
}

async fn a_replica_resumes_when_its_peer_stops(db: Db) {
    let (bad, good) = (
        start(&db, &broken()).await,
        start(&db, &Recorder::succeeding()).await,
    );
    trickle_until(&db, |_| stepped_back(&bad) == 2).await;
    all_delivered(&db).await;
    good.shutdown().await.expect("stops");
    trickle_until(&db, |published| published == 2).await;
    eventually(LONG, || db.count("attempts >= 3"), |rows| *rows == 2).await;
    assert_eq!(stepped_back(&bad), 0);
    bad.shutdown().await.expect("stops");
}

async fn a_replica_that_has_stepped_back_cannot_make_its_peers_wait(db: Db) {
    let for_long = Gate::closed();
    let over_quota = Recorder::new({
        let for_long = for_long.clone();
        move |_| {
            // Ordinary errors make it step back quickly. During an outage it would offer its lanes, and try only one key in 20 s.
            std::future::ready(Err(if for_long.is_open() {
                HandlerError::unavailable("over quota").until(SystemTime::now() + secs(3_600))
            } else {
                HandlerError::retry("wrong password")
            }))
        }
    });
    let relays = vec![
        start(&db, &over_quota).await,
        start(&db, &Recorder::succeeding()).await,
    ];
    trickle_until(&db, |_| stepped_back(&relays[0]) == 2).await;
    for_long.open();
    let before = over_quota.calls().len();
    trickle_until(&db, |_| over_quota.calls().len() > before).await;
    trickle_until(&db, |published| published == 40).await;
    all_delivered(&db).await;
    stop(relays).await;
}

async fn a_replica_makes_its_peers_wait_only_once(db: Db) {
    let first_end = OnceLock::new();
    let over_quota = Recorder::new(move |_| {
        let now = SystemTime::now();
        let first_end = *first_end.get_or_init(|| now + secs(3));
        let end = if now < first_end {
            first_end
        } else {
            now + secs(3_600)
        };
        std::future::ready(Err(HandlerError::unavailable("over quota").until(end)))
    });
    let relays = vec![
        start(&db, &over_quota).await,
        start(&db, &Recorder::succeeding()).await,
    ];
    while over_quota.calls().len() < 3 {
        db.publish(&Task::named("task")).await;
        all_delivered(&db).await;
    }
    stop(relays).await;
}

async fn a_rejected_message_does_not_disqualify_the_sound_replica(db: Db) {
    let picky = Recorder::new(|call| async move {
        match call.number {
            0 => Err(HandlerError::dead_letter("no such account")),
            _ => Ok(()),
        }
    });
    let mut relays = vec![start(&db, &picky).await];
    db.publish(&ordered(0)).await;
    eventually(
        LONG,
        || db.execute("DELETE FROM outbox WHERE state = 'dead'"),
        |dead| *dead == 1,
    )
    .await;
    let sound: i64 = db
        .scalar("SELECT hashtext(id::text)::bigint FROM outbox_relays")
        .await;
    let broken = broken();
    relays.push(start(&db, &broken).await);
    lanes_have_holders(&db, 2).await;
    tokio::time::sleep(secs(2)).await;
    // Leave one message, in a lane of the broken replica, so that the sound one has no success to show.
    let outbox = db.outbox();
    each!(db, pool => outbox.pause(pool, "lab.ordered-task", None).await).expect("pauses");
    db.publish_all(&Vec::from_iter((1..50).map(ordered))).await;
    db.execute(&format!(
        "DELETE FROM outbox WHERE id <> (SELECT id FROM outbox JOIN outbox_lanes USING (lane) WHERE hashtext(holder::text) <> {sound} LIMIT 1)"
    )).await;
    each!(db, pool => outbox.resume(pool, "lab.ordered-task").await).expect("resumes");
    all_delivered(&db).await;
    assert!(!broken.calls().is_empty());
    stop(relays).await;
}
