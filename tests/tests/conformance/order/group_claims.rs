//! A relay claims an order group as one. Whatever hides an earlier message from that claim must not break the order.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use outbox::{Delivery, HandlerError, Router, State, relay::RelayHandle};
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database, relay,
    rng::Rng,
    scaled,
    wait::{LONG, millis, secs, within},
};

use crate::{
    relay::trickles::calls,
    support::{all_delivered, rows_left},
};

on_every_database! {
    all: [
        an_event_waits_for_every_kind_of_earlier_one,
        #[ignore = "takes long; run scripts/test --full sqlite"]
        random_deploys_pauses_and_failures_keep_the_order,
    ],
    unpooled: [
        keys_behind_dead_letters_are_not_claimed_until_a_redrive,
        keys_behind_postponed_or_paused_events_are_not_claimed,
        a_late_commit_does_not_make_events_wait_for_each_other,
        an_event_waits_for_an_earlier_one_in_a_lost_lane,
        a_drain_does_not_wait_for_the_rate_after_its_last_event,
    ],
    direct: [
        a_group_that_one_relay_serves_needs_no_checks,
        a_group_whose_handler_commits_needs_no_checks,
        a_backlog_continues_in_order_after_a_restart,
    ],
}

#[outbox::event(prefix = "lab", ordered)]
pub(super) enum Step {
    A {
        #[outbox(key)]
        name: String,
        number: i64,
    },
    B {
        #[outbox(key)]
        name: String,
        number: i64,
    },
    C {
        #[outbox(key)]
        name: String,
        number: i64,
    },
    D {
        #[outbox(key)]
        name: String,
        number: i64,
    },
}

pub(super) const TOPICS: [&str; 4] = ["lab.a", "lab.b", "lab.c", "lab.d"];

pub(super) fn step(variant: usize, name: &str, number: i64) -> Step {
    let name = name.to_owned();
    match variant {
        0 => Step::A { name, number },
        1 => Step::B { name, number },
        2 => Step::C { name, number },
        _ => Step::D { name, number },
    }
}

#[outbox::handler]
pub(super) async fn on_any(
    message: Step,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let (Step::A { name, number }
    | Step::B { name, number }
    | Step::C { name, number }
    | Step::D { name, number }) = message;
    recorder.run(name, number, delivery).await
}

macro_rules! handlers {
    ($($name:ident($message:ty)),+) => {$(
        #[outbox::handler]
        async fn $name(message: $message, State(recorder): State<Recorder>, delivery: Delivery) -> Result<(), HandlerError> {
            recorder.run(message.name, message.number, delivery).await
        }
    )+};
}

handlers!(on_a(StepA), on_b(StepB), on_c(StepC), on_d(StepD));

static WHOLE: Router<Recorder> = outbox::router![on_any];
static OLDER: Router<Recorder> = outbox::router![on_a, on_b, on_c];
static FIRST_HALF: Router<Recorder> = outbox::router![on_a, on_b];
static SECOND_HALF: Router<Recorder> = outbox::router![on_c, on_d];

pub(super) fn numbers(recorder: &Recorder, name: &str) -> Vec<i64> {
    let calls = recorder.calls().into_iter();
    calls
        .filter(|call| call.name == name)
        .map(|call| call.number)
        .collect()
}

/// Publishes these events, and changes the first of them before the commit.
pub(super) async fn publish_changed(db: &Db, steps: &[Step], change: &str) {
    let mut tx = db.begin().await;
    let (first, outbox) = (
        steps[0].publication().dedup_key("changed", Duration::ZERO),
        db.outbox(),
    );
    first.to(&outbox).publish(&mut tx).await.expect("publishes");
    outbox
        .publish_all(&steps[1..], &mut tx)
        .await
        .expect("publishes");
    tx.execute(&format!(
        "UPDATE outbox SET dedup_key = NULL, {change} WHERE dedup_key = 'changed'"
    ))
    .await;
    tx.commit().await;
}

pub(super) async fn is_blocked(db: &Db, topic: &str) {
    let blocked = format!("topic = '{topic}' AND blocked_key <> 0");
    eventually(LONG, || db.count(&blocked), |rows| *rows > 0).await;
}

async fn has_claimed(relay: &RelayHandle, rows: u64) {
    eventually(
        LONG,
        async || relay.counts().claimed,
        |claimed| *claimed >= rows,
    )
    .await;
}

async fn a_group_that_one_relay_serves_needs_no_checks(db: Db) {
    let (recorder, mut rng) = (Recorder::succeeding(), Rng::from_env());
    // Long runs of one variant reach the limit on the rows that a claim reads from a topic.
    let backlog = (0..2_000).map(|n| {
        step(
            if n / 500 == 1 { 0 } else { rng.index(4) },
            &(n % 20).to_string(),
            n / 20,
        )
    });
    db.publish_all(&Vec::from_iter(backlog)).await;
    let relay = relay!(db, WHOLE, recorder).spawn();
    all_delivered(&db).await;
    for key in 0..20 {
        db.publish_all(&[100, 101].map(|n| step(rng.index(4), &key.to_string(), n)))
            .await;
        all_delivered(&db).await;
        assert_eq!(numbers(&recorder, &key.to_string()), Vec::from_iter(0..102));
    }
    relay.shutdown().await.expect("stops");
    assert_eq!(calls(&db, "%undelivered AS (%").await, 0);
}

async fn a_group_whose_handler_commits_needs_no_checks(db: Db) {
    let recorder = Recorder::new({
        let db = db.clone();
        move |call| {
            let db = db.clone();
            async move {
                let _committed =
                    each!(db, pool => call.delivery.begin(pool).await?.commit().await?);
                Ok(())
            }
        }
    });
    db.publish_all(&Vec::from_iter((0..40).map(|n| step(n % 4, "a", n as i64))))
        .await;
    let relay = relay!(db, WHOLE, recorder).spawn();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(numbers(&recorder, "a"), Vec::from_iter(0..40));
    assert_eq!(calls(&db, "%undelivered AS (%").await, 0);
}

async fn a_drain_does_not_wait_for_the_rate_after_its_last_event(db: Db) {
    #[outbox::handler(rate = "1/h")]
    async fn hourly(_: Step) {}
    static HOURLY: Router<Recorder> = outbox::router![hourly];
    db.publish(&step(0, "a", 1)).await;
    let relay = relay!(db, HOURLY, Recorder::succeeding());
    assert_eq!(
        within(LONG, relay.drain()).await.expect("drains").delivered,
        1
    );
}

/// A shutdown releases its prefetched rows, which lose their tokens.
async fn a_backlog_continues_in_order_after_a_restart(db: Db) {
    let (recorder, mut rng) = (Recorder::succeeding(), Rng::from_env());
    let backlog = (0..6_000).map(|n| step(rng.index(16).min(3), &(n % 100).to_string(), n / 100));
    db.publish_all(&Vec::from_iter(backlog)).await;
    db.execute("UPDATE outbox SET fencing_token = NULL WHERE (payload->>'number')::int < 3")
        .await;
    let relay = relay!(db, WHOLE, recorder).spawn();
    eventually(LONG * 4, || db.count("1 = 1"), |rows| *rows == 0).await;
    relay.shutdown().await.expect("stops");
    let mut next = BTreeMap::new();
    for call in recorder.calls() {
        assert_eq!(
            next.insert(call.name, call.number + 1).unwrap_or(0),
            call.number
        );
    }
    assert_eq!(Vec::from_iter(next.into_values()), [60; 100]);
    assert_eq!(calls(&db, "%undelivered AS (%").await, 0);
}

async fn an_event_waits_for_every_kind_of_earlier_one(db: Db) {
    let recorder = Recorder::new(|call| async move {
        if call.name.starts_with("failed") && call.number == 1 && call.delivery.attempt() == 1 {
            Err(HandlerError::retry("not yet"))
        } else {
            Ok(())
        }
    });
    let newer = relay!(db, SECOND_HALF, recorder);
    let relay = relay!(db, OLDER, recorder).spawn();
    db.publish_all(&[step(3, "unserved", 1), step(1, "unserved", 2)])
        .await;
    is_blocked(&db, "lab.b").await;
    newer.drain().await.expect("drains");
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");

    let relay = relay!(db, WHOLE, recorder; backoff(secs(1), secs(1))).spawn();
    let pair = |name| [step(0, name, 1), step(1, name, 2)];
    for (name, change) in [
        ("plain", "lane = 0, fencing_token = NULL"),
        ("released", "fencing_token = NULL"),
    ] {
        publish_changed(&db, &pair(name), change).await;
        all_delivered(&db).await;
    }

    db.publish_all(&pair("failed in flight")).await;
    all_delivered(&db).await;
    db.publish(&step(0, "failed before", 1)).await;
    eventually(LONG, async || relay.counts().failed, |failed| *failed == 2).await;
    db.publish(&step(1, "failed before", 2)).await;
    all_delivered(&db).await;
    for name in ["failed in flight", "failed before"] {
        assert_eq!(numbers(&recorder, name), [1, 1, 2], "{name}");
    }

    each!(db, pool => db.outbox().pause(pool, "lab.a", None).await).expect("pauses");
    db.publish_all(&pair("paused")).await;
    is_blocked(&db, "lab.b").await;
    db.publish_all(&[step(1, "free", 1), step(2, "free", 2)])
        .await;
    rows_left(&db, 2).await;
    each!(db, pool => db.outbox().resume(pool, "lab.a").await).expect("resumes");
    all_delivered(&db).await;

    publish_changed(&db, &pair("unread"), "version = 2").await;
    is_blocked(&db, "lab.b").await;
    db.execute("UPDATE outbox SET version = 1 WHERE version = 2")
        .await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    for name in ["unserved", "plain", "released", "paused", "free", "unread"] {
        assert_eq!(numbers(&recorder, name), [1, 2], "{name}");
    }
}

/// The relay learns of the loss only at its next renewal. By then, the new holder may have claimed the earlier event.
async fn an_event_waits_for_an_earlier_one_in_a_lost_lane(db: Db) {
    for change in [
        "attempts = 0",
        &format!(
            "state = 'processing', unsettled = 1, attempts = 1, leased_until = {}",
            db.now()
        ),
    ] {
        let recorder = Recorder::succeeding();
        let relay = relay!(db, WHOLE, recorder).spawn();
        db.publish(&step(0, "a", 0)).await;
        all_delivered(&db).await;
        let (other, later) = (db.uuid(uuid::Uuid::now_v7()), db.ahead(secs(3_600)));
        db.execute(&format!(
            "UPDATE outbox_lanes SET holder = {other}, held_until = {later} WHERE topic = 'lab.a'"
        ))
        .await;
        publish_changed(&db, &[step(0, "a", 1), step(1, "a", 2)], change).await;
        is_blocked(&db, "lab.b").await;
        db.execute(&format!(
            "UPDATE outbox_lanes SET held_until = {} WHERE topic = 'lab.a'",
            db.now()
        ))
        .await;
        all_delivered(&db).await;
        relay.shutdown().await.expect("stops");
        assert_eq!(numbers(&recorder, "a"), [0, 1, 2], "{change}");
    }
}

async fn keys_behind_dead_letters_are_not_claimed_until_a_redrive(db: Db) {
    let refusing = Recorder::new(|_| async { Err(HandlerError::dead_letter("no such customer")) });
    let all = (0..40).map(|n| step(n / 10, &(n % 10).to_string(), n as i64 / 10));
    let ids = db.publish_all(&Vec::from_iter(all)).await;
    let relay = relay!(db, WHOLE, refusing).spawn();
    eventually(LONG, || db.count("blocked_key <> 0"), |rows| *rows == 40).await;
    relay.shutdown().await.expect("stops");
    db.execute("UPDATE outbox SET retry_at = NULL").await;

    // The second service does not serve the topic of the dead letters.
    let recorder = Recorder::succeeding();
    let relays = [
        relay!(db, FIRST_HALF, recorder).spawn(),
        relay!(db, SECOND_HALF, recorder).spawn(),
    ];
    db.publish_all(&[0, 1, 2, 3].map(|n| step(n, "free", 0)))
        .await;
    rows_left(&db, 40).await;
    assert_eq!(
        relays.each_ref().map(|relay| relay.counts().claimed < 10),
        [true; 2]
    );
    for id in &ids[..10] {
        assert!(
            each!(db, pool => db.outbox().dead_letters(pool).redrive(*id).await).expect("redrives")
        );
    }
    all_delivered(&db).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    (0..10).for_each(|key| assert_eq!(numbers(&recorder, &key.to_string()), [0, 1, 2, 3]));
}

async fn keys_behind_postponed_or_paused_events_are_not_claimed(db: Db) {
    let recorder = Recorder::new(|call| async move {
        match (&*call.name, call.number) {
            ("postponed", 0) => Err(HandlerError::postpone(secs(3_600), "not yet")),
            _ => Ok(()),
        }
    });
    let outbox = db.outbox();
    let relay = relay!(db, WHOLE, recorder).spawn();
    each!(db, pool => outbox.pause(pool, TOPICS[1], None).await).expect("pauses");
    let events = [(0, "postponed"), (1, "paused")]
        .map(|(first, key)| [step(first, key, 0), step(2, key, 1), step(3, key, 2)]);
    let ids = db.publish_all(events.as_flattened()).await;
    eventually(LONG, || db.count("blocked_key <> 0"), |rows| *rows == 5).await;

    // The blocks of the later events run out, and are not renewed.
    let are_over = format!("retry_at < {}", db.ago(secs(2)));
    eventually(LONG, || db.count(&are_over), |rows| *rows == 4).await;

    for id in [ids[0], ids[3]] {
        each!(db, pool => outbox.messages(pool).cancel(id).await).expect("cancels");
    }
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(numbers(&recorder, "postponed"), [0, 1, 2]);
    assert_eq!(numbers(&recorder, "paused"), [1, 2]);
}

/// In its topic, the late event waits behind the last one, which waits for the middle one, which finds the late one in the table.
async fn a_late_commit_does_not_make_events_wait_for_each_other(db: Db) {
    let (gate, recorder) = Recorder::gated();
    // While an unserved topic has a message without a lane, every event is checked in the table.
    drop(relay!(db, WHOLE, recorder));
    let steps = [
        step(3, "other", 0),
        step(0, "a", 1),
        step(2, "a", 3),
        step(1, "a", 4),
    ];
    publish_changed(&db, &steps, "lane = 0, fencing_token = NULL").await;
    let relay = relay!(db, OLDER, recorder).spawn();
    has_claimed(&relay, 3).await;
    recorder.started(1).await;
    let early = match db {
        Db::Sqlite(_) => "1",
        _ => "'2020-01-01'",
    };
    publish_changed(&db, &[step(1, "a", 2)], &format!("available_at = {early}")).await;
    has_claimed(&relay, 4).await;
    gate.open();
    rows_left(&db, 1).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(numbers(&recorder, "a"), [1, 2, 3, 4]);
}

async fn random_deploys_pauses_and_failures_keep_the_order(db: Db) {
    let (mut rng, done) = (
        Rng::from_env(),
        Arc::new(Mutex::new(BTreeMap::<_, Vec<_>>::new())),
    );
    let recorder = Recorder::forgetful({
        let done = Arc::clone(&done);
        move |call| {
            let (done, random) = (Arc::clone(&done), call.delivery.id().as_bytes()[15]);
            async move {
                tokio::time::sleep(millis(u64::from(random % 8))).await;
                if random < 8 && call.delivery.attempt() == 1 {
                    return Err(HandlerError::retry("the first attempt fails"));
                }
                done.lock()
                    .expect("not poisoned")
                    .entry(call.name)
                    .or_default()
                    .push(call.number);
                Ok(())
            }
        }
    });
    let (mut relays, mut variants) = (vec![relay!(db, OLDER, recorder).spawn()], 3);
    let (mut published, rounds) = (BTreeMap::<_, Vec<_>>::new(), scaled(40, 600));
    for round in 0..rounds {
        let topic = TOPICS[rng.index(variants)];
        match rng.index(12) {
            // A deploy adds the fourth variant.
            _ if round == rounds / 4 => {
                relays.push(relay!(db, WHOLE, recorder).spawn());
                variants = 4;
            }
            0 if variants == 4 && relays.len() < 3 => {
                let router = [&WHOLE, &WHOLE, &FIRST_HALF, &SECOND_HALF][rng.index(4)];
                relays.push(relay!(db, *router, recorder).spawn());
            }
            1 if relays.len() > 1 => drop(relays.remove(0).shutdown().await.expect("stops")),
            2 => {
                each!(db, pool => db.outbox().pause(pool, topic, None).await).expect("pauses");
            }
            _ => drop(each!(db, pool => db.outbox().resume(pool, topic).await).expect("resumes")),
        }
        let steps = Vec::from_iter((0..=rng.index(12)).map(|_| {
            let name = (round / 4 + rng.index(8)).to_string();
            let numbers = published.entry(name.clone()).or_default();
            numbers.push(numbers.len() as i64);
            step(rng.index(variants), &name, numbers.len() as i64 - 1)
        }));
        if rng.one_in(10) {
            publish_changed(&db, &steps, "lane = 0, fencing_token = NULL").await
        } else {
            drop(db.publish_all(&steps).await)
        }
        tokio::time::sleep(millis(rng.between(0, 100))).await;
    }
    for topic in TOPICS {
        each!(db, pool => db.outbox().resume(pool, topic).await).expect("resumes");
    }
    relays.push(relay!(db, WHOLE, recorder).spawn());
    eventually(LONG * 6, || db.count("1 = 1"), |rows| *rows == 0).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    assert_eq!(*done.lock().expect("not poisoned"), published);
}
