//! The copies of an order group are claimed as one too. An event that still waits for its fan-out is in no subscriber's queue yet.

use std::collections::BTreeMap;

use outbox::{Delivery, HandlerError, Router, State};
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database, relay,
    rng::Rng,
    scaled,
    wait::{LONG, millis, secs},
};

use super::group_claims::{
    Step, StepA, TOPICS, is_blocked, numbers, on_any, publish_changed, step,
};
use crate::{
    relay::trickles::calls,
    support::{all_delivered, pause, resume, rows_left},
};

on_every_database! {
    all: [a_copy_waits_for_an_earlier_one_that_is_paused],
    unpooled: [
        #[ignore = "takes long; run scripts/test --full sqlite"]
        a_copy_waits_for_an_earlier_event_that_is_not_fanned_out,
        #[ignore = "takes long; run scripts/test --full sqlite"]
        random_deploys_pauses_and_failures_keep_each_subscribers_order,
    ],
    direct: [
        the_subscribers_of_a_group_need_no_checks,
        a_subscriber_of_one_variant_causes_no_checks_for_the_others,
    ],
}

/// Records the call under the name `subscriber/key`.
async fn record(
    subscriber: &str,
    event: Step,
    recorder: Recorder,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let (Step::A { name, number }
    | Step::B { name, number }
    | Step::C { name, number }
    | Step::D { name, number }) = event;
    let name = format!("{subscriber}/{name}");
    recorder.run(name, number, delivery).await
}

#[outbox::handler(subscriber = "audit")]
async fn audit(
    event: Step,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    record("audit", event, recorder, delivery).await
}

#[outbox::handler(subscriber = "books")]
async fn books(
    event: Step,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    record("books", event, recorder, delivery).await
}

#[outbox::handler(subscriber = "mail")]
async fn mail(_: StepA) {}

static THREE: Router<Recorder> = outbox::router![on_any, audit, books];
static WITH_MAIL: Router<Recorder> = outbox::router![on_any, mail];

/// What the handlers of [`THREE`] put before a key.
const READERS: [&str; 3] = ["", "audit/", "books/"];

fn assert_each_reader_got(recorder: &Recorder, key: &str, expected: &[i64]) {
    for reader in READERS {
        let name = format!("{reader}{key}");
        assert_eq!(numbers(recorder, &name), expected, "{name}");
    }
}

/// Publishes 50 events for each of 20 keys.
async fn publish_backlog(db: &Db) {
    let mut rng = Rng::from_env();
    let backlog = (0..1_000).map(|n| step(rng.index(4), &(n % 20).to_string(), n / 20));
    db.publish_all(&Vec::from_iter(backlog)).await;
}

async fn the_subscribers_of_a_group_need_no_checks(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, THREE, recorder);
    publish_backlog(&db).await;
    let relay = relay.spawn();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    for key in 0..20 {
        assert_each_reader_got(&recorder, &key.to_string(), &Vec::from_iter(0..50));
    }
    assert_eq!(calls(&db, "%undelivered AS (%").await, 0);
}

async fn a_subscriber_of_one_variant_causes_no_checks_for_the_others(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, WITH_MAIL, recorder).spawn();
    // The relay has noticed the subscriber, and holds all lanes.
    db.publish(&step(0, "first", 0)).await;
    all_delivered(&db).await;
    publish_backlog(&db).await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    for key in 0..20 {
        assert_eq!(numbers(&recorder, &key.to_string()), Vec::from_iter(0..50));
    }
    // Events that are claimed before the first fan-out need a check. Without a merge, there are several hundred.
    let checks = calls(&db, "%undelivered AS (%").await;
    assert!(checks < 100, "{checks} checks");
}

/// Another relay holds the lanes in which the first variant is fanned out.
async fn a_copy_waits_for_an_earlier_event_that_is_not_fanned_out(db: Db) {
    // In the last case, an earlier lane has more events than a claim reads.
    for (change, others) in [
        ("attempts = 0", 0),
        ("fencing_token = NULL", 0),
        ("lane = 0, fencing_token = NULL", 0),
        ("attempts = 0", 1_100),
    ] {
        let recorder = Recorder::succeeding();
        let relay = relay!(db, THREE, recorder).spawn();
        db.publish_all(&[step(0, "d", 0), step(1, "d", 1)]).await;
        all_delivered(&db).await;
        let of_fan_out = "topic = 'lab.a' AND subscriber = ''";
        let (other, later) = (db.uuid(uuid::Uuid::now_v7()), db.ahead(secs(3_600)));
        db.execute(&format!(
            "UPDATE outbox_lanes SET holder = {other}, held_until = {later} WHERE {of_fan_out}"
        ))
        .await;
        let crowd = (0..others).map(|n| step(0, "crowd", n));
        db.publish_all(&Vec::from_iter(crowd)).await;
        publish_changed(&db, &[step(0, "d", 2), step(1, "d", 3)], change).await;
        let blocked = "topic = 'lab.b' AND blocked_key <> 0";
        eventually(LONG, || db.count(blocked), |rows| *rows == 3).await;

        // Other keys continue, whatever their lanes.
        let free = (0..40).map(|n| step(2, &format!("free {n}"), 0));
        db.publish_all(&Vec::from_iter(free)).await;
        rows_left(&db, others + 4).await;

        let now = db.now();
        db.execute(&format!(
            "UPDATE outbox_lanes SET held_until = {now} WHERE {of_fan_out}"
        ))
        .await;
        all_delivered(&db).await;
        relay.shutdown().await.expect("stops");
        assert_each_reader_got(&recorder, "d", &[0, 1, 2, 3]);
    }
}

async fn a_copy_waits_for_an_earlier_one_that_is_paused(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, THREE, recorder).spawn();
    pause(&db, "lab.a@audit").await;
    db.publish_all(&[step(0, "a", 1), step(1, "a", 2), step(2, "free", 1)])
        .await;
    is_blocked(&db, "lab.b").await;
    rows_left(&db, 2).await;
    assert_eq!(numbers(&recorder, "audit/a"), [0; 0]);
    resume(&db, "lab.a@audit").await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_each_reader_got(&recorder, "a", &[1, 2]);
}

async fn random_deploys_pauses_and_failures_keep_each_subscribers_order(db: Db) {
    let mut rng = Rng::from_env();
    let fails = |delivery: &Delivery| delivery.id().as_bytes()[15] < 8 && delivery.attempt() == 1;
    let recorder = Recorder::new(move |call| async move {
        if fails(&call.delivery) {
            return Err(HandlerError::retry("the first attempt fails"));
        }
        Ok(())
    });
    let mut relays = vec![relay!(db, THREE, recorder).spawn()];
    let mut published = BTreeMap::<_, Vec<_>>::new();
    let queue = |topic: &str| format!("{topic}@audit");
    for round in 0..scaled(40, 600) {
        let topic = queue(TOPICS[rng.index(4)]);
        match rng.index(12) {
            0 if relays.len() < 3 => relays.push(relay!(db, THREE, recorder).spawn()),
            1 if relays.len() > 1 => drop(relays.remove(0).shutdown().await.expect("stops")),
            2 => drop(pause(&db, &topic).await),
            _ => drop(each!(db, pool => db.outbox().resume(pool, &topic).await).expect("resumes")),
        }
        let steps = Vec::from_iter((0..=rng.index(12)).map(|_| {
            let name = (round / 4 + rng.index(8)).to_string();
            let numbers = published.entry(name.clone()).or_default();
            numbers.push(numbers.len() as i64);
            step(rng.index(4), &name, numbers.len() as i64 - 1)
        }));
        if rng.one_in(10) {
            publish_changed(&db, &steps, "lane = 0, fencing_token = NULL").await;
        } else {
            db.publish_all(&steps).await;
        }
        tokio::time::sleep(millis(rng.between(0, 100))).await;
    }
    for topic in TOPICS.map(queue) {
        each!(db, pool => db.outbox().resume(pool, &topic).await).expect("resumes");
    }
    eventually(LONG * 6, || db.count("1 = 1"), |rows| *rows == 0).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    let mut done = BTreeMap::<_, Vec<_>>::new();
    for call in recorder.calls() {
        if !fails(&call.delivery) {
            done.entry(call.name).or_default().push(call.number);
        }
    }
    for (key, numbers) in &published {
        for reader in READERS {
            assert_eq!(&done[&format!("{reader}{key}")], numbers, "{reader}{key}");
        }
    }
}
