//! Order groups: the topics of a group share one order for each key.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use outbox::{
    Delivery, HandlerError, Router, State,
    operator::Standing,
    sink::{Outgoing, Sink},
    testing::Kit,
};
use outbox_tests::{
    Call, Db, Gate, Recorder, each, eventually, on_every_database, relay, scaled, try_relay,
    wait::{LONG, millis, within},
};
use uuid::Uuid;

use crate::support::{all_delivered, drained, in_state, rows_left};

on_every_database! {
    all: [
        interleaved_topics_are_delivered_in_order_with_little_room,
        two_services_and_a_subscriber_keep_the_order,
        a_dead_letter_blocks_its_key_in_the_other_topic,
        a_paused_or_unserved_topic_blocks_only_the_keys_that_it_has,
        a_relay_that_disagrees_about_the_group_is_refused,
        a_drain_counts_a_waiting_message_as_unfinished,
    ],
    direct: [
        a_subscriber_does_not_wait_for_a_topic_that_it_does_not_read,
        a_drain_waits_for_a_slow_earlier_message,
        a_drain_does_not_claim_a_waiting_key_again,
        the_test_kit_settles_while_several_messages_wait_for_a_paused_topic,
        forwards_to_several_destinations_are_refused_unless_declared,
    ],
}

#[outbox::message(topic = "lab.placed", ordered(group = "orders"))]
struct Placed {
    #[outbox(key)]
    order: String,
    step: i64,
}

#[outbox::message(topic = "lab.cancelled", ordered(group = "orders"))]
struct Cancelled {
    #[outbox(key)]
    order: String,
    step: i64,
}

#[derive(outbox::Event)]
enum Step {
    Placed(Placed),
    Cancelled(Cancelled),
}

/// Odd steps are in one topic, and even steps in the other.
fn step(order: &str, step: i64) -> Step {
    let order = order.to_owned();
    match step % 2 {
        1 => Step::Placed(Placed { order, step }),
        _ => Step::Cancelled(Cancelled { order, step }),
    }
}

macro_rules! handlers {
    ($($name:ident($message:ty $(, $subscriber:literal)?);)+) => {$(
        #[outbox::handler($(subscriber = $subscriber)?)]
        async fn $name(message: $message, State(recorder): State<Recorder>, delivery: Delivery) -> Result<(), HandlerError> {
            recorder.run(message.order, message.step, delivery).await
        }
    )+};
}

handlers! {
    place(Placed);
    cancel(Cancelled);
    audit_placed(Placed, "audit");
    audit_cancelled(Cancelled, "audit");
    cancel_alone(Ungrouped);
}

static BOTH: Router<Recorder> = outbox::router![place, cancel];
static PLACES: Router<Recorder> = outbox::router![place];
static CANCELS: Router<Recorder> = outbox::router![cancel];
static AUDITS: Router<Recorder> = outbox::router![audit_placed, audit_cancelled];
static AUDITS_CANCELS: Router<Recorder> = outbox::router![audit_cancelled];

/// The steps of each order, as their handlers started.
fn steps(recorder: &Recorder) -> BTreeMap<String, Vec<i64>> {
    let mut steps = BTreeMap::<_, Vec<_>>::new();
    for Call { name, number, .. } in recorder.calls() {
        steps.entry(name).or_default().push(number);
    }
    steps
}

/// Publishes steps 1 to `last` of these orders in one transaction, and returns what `steps` must return for them.
async fn publish(db: &Db, orders: usize, last: i64) -> BTreeMap<String, Vec<i64>> {
    let orders = Vec::from_iter((0..orders).map(|order| format!("order-{order}")));
    let all = (1..=last).flat_map(|n| orders.iter().map(move |order| step(order, n)));
    db.publish_all(&Vec::from_iter(all)).await;
    let steps = Vec::from_iter(1..=last);
    BTreeMap::from_iter(orders.into_iter().map(|order| (order, steps.clone())))
}

async fn standing(db: &Db, id: Uuid) -> Standing {
    let story = each!(db, pool => db.outbox().story(pool, id).await);
    story.expect("reads").expect("it is there").standing
}

async fn waits_for(db: &Db, id: Uuid, earlier: Uuid) {
    let is_it = |standing: &Standing| matches!(standing, Standing::WaitingInGroup { by, .. } if *by == earlier);
    eventually(LONG, || standing(db, id), is_it).await;
}

async fn interleaved_topics_are_delivered_in_order_with_little_room(db: Db) {
    let expected = publish(&db, scaled(12, 200), 6).await;
    let recorder = Recorder::succeeding();
    let relay = relay!(db, BOTH, recorder; prefetch(8), concurrency(4)).spawn();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(steps(&recorder), expected);
}

async fn two_services_and_a_subscriber_keep_the_order(db: Db) {
    let (services, auditor) = (Recorder::succeeding(), Recorder::succeeding());
    let relays = [
        relay!(db, CANCELS, services),
        relay!(db, PLACES, services),
        relay!(db, AUDITS, auditor),
    ];
    let mut expected = publish(&db, scaled(6, 100), 4).await;
    db.execute(r#"INSERT INTO outbox (topic, "key", payload) VALUES ('lab.placed', 'plain', '{"order":"plain","step":1}')"#).await;
    db.publish(&step("plain", 2)).await;
    expected.insert("plain".to_owned(), vec![1, 2]);
    let relays = relays.map(|relay| relay.spawn());
    all_delivered(&db).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    assert_eq!(steps(&services), expected);
    assert_eq!(steps(&auditor), expected);
}

async fn a_dead_letter_blocks_its_key_in_the_other_topic(db: Db) {
    let mended = Gate::closed();
    let recorder = Recorder::new({
        let mended = mended.clone();
        move |call| {
            let fails = call.name == "bad" && !mended.is_open();
            async move {
                if fails {
                    Err(HandlerError::dead_letter("no such customer"))
                } else {
                    Ok(())
                }
            }
        }
    });
    let all = [("bad", 1), ("bad", 2), ("bad", 3), ("good", 1), ("good", 2)];
    let ids = db.publish_all(&all.map(|(order, n)| step(order, n))).await;
    let relay = relay!(db, BOTH, recorder).spawn();
    in_state(&db, ids[0], "dead").await;
    waits_for(&db, ids[1], ids[0]).await;
    rows_left(&db, 3).await;
    assert_eq!(steps(&recorder)["bad"], [1]);
    assert_eq!(steps(&recorder)["good"], [1, 2]);
    let blocked = || async {
        each!(db, pool => db.outbox().blocked_keys(pool, "lab.cancelled").await).expect("lists")
    };
    let dead = ids[0].to_string();
    eventually(LONG, blocked, |keys| {
        keys.iter().any(|key| key.error.contains(&dead))
    })
    .await;

    mended.open();
    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive(ids[0]).await);
    assert!(redriven.expect("redrives"));
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(steps(&recorder)["bad"], [1, 1, 2, 3]);
    let calls = recorder.calls();
    assert!(
        calls.iter().all(|call| call.delivery.attempt() == 1),
        "waiting is no attempt"
    );
}

async fn a_paused_or_unserved_topic_blocks_only_the_keys_that_it_has(db: Db) {
    let recorder = Recorder::succeeding();
    let (places, cancels) = (relay!(db, PLACES, recorder), relay!(db, CANCELS, recorder));
    let ids = db
        .publish_all(&[step("a", 1), step("a", 2), step("b", 2)])
        .await;
    let cancels = cancels.spawn();
    waits_for(&db, ids[1], ids[0]).await;
    rows_left(&db, 2).await;

    each!(db, pool => db.outbox().pause(pool, "lab.placed", None).await).expect("pauses");
    let places = places.spawn();
    let ids = db
        .publish_all(&[step("c", 1), step("c", 2), step("d", 2)])
        .await;
    waits_for(&db, ids[1], ids[0]).await;
    rows_left(&db, 4).await;
    assert_eq!(Vec::from_iter(steps(&recorder).into_keys()), ["b", "d"]);

    each!(db, pool => db.outbox().resume(pool, "lab.placed").await).expect("resumes");
    all_delivered(&db).await;
    for relay in [places, cancels] {
        relay.shutdown().await.expect("stops");
    }
    assert_eq!(steps(&recorder)["a"], [1, 2]);
    assert_eq!(steps(&recorder)["c"], [1, 2]);
}

async fn a_subscriber_does_not_wait_for_a_topic_that_it_does_not_read(db: Db) {
    let auditor = Recorder::succeeding();
    let _never_runs = relay!(db, BOTH, Recorder::succeeding());
    let audits = relay!(db, AUDITS_CANCELS, auditor);
    db.publish_all(&[step("a", 1), step("a", 2)]).await;
    assert_eq!(drained(&audits).await.delivered, 1);
    assert_eq!(steps(&auditor)["a"], [2]);
}

async fn a_drain_does_not_claim_a_waiting_key_again(db: Db) {
    // This handler keeps the drain running for longer than a key is blocked at a time.
    let recorder = Recorder::new(|_| async {
        tokio::time::sleep(millis(7_000)).await;
        Ok(())
    });
    db.publish_all(&[step("waits", 1), step("waits", 2), step("slow", 2)])
        .await;
    each!(db, pool => db.outbox().pause(pool, "lab.placed", None).await).expect("pauses");
    let counts = drained(&relay!(db, BOTH, recorder)).await;
    assert_eq!((counts.claimed, counts.delivered), (2, 1));
}

async fn a_drain_counts_a_waiting_message_as_unfinished(db: Db) {
    db.publish_all(&[step("waits", 1), step("waits", 2), step("free", 2)])
        .await;
    each!(db, pool => db.outbox().pause(pool, "lab.placed", None).await).expect("pauses");
    let counts = drained(&relay!(db, BOTH, Recorder::succeeding())).await;
    assert_eq!((counts.delivered, counts.unfinished), (1, 1));
}

async fn a_drain_waits_for_a_slow_earlier_message(db: Db) {
    static FIRST_IS_DONE: AtomicBool = AtomicBool::new(false);
    let recorder = Recorder::new(|call| async move {
        if call.number == 1 {
            // Longer than a message waits for one that is not in flight.
            tokio::time::sleep(millis(2_500)).await;
            FIRST_IS_DONE.store(true, Relaxed);
        }
        if FIRST_IS_DONE.load(Relaxed) {
            Ok(())
        } else {
            Err(HandlerError::dead_letter(
                "started before the first step was done",
            ))
        }
    });
    let expected = publish(&db, 1, 3).await;
    assert_eq!(drained(&relay!(db, BOTH, recorder)).await.delivered, 3);
    assert_eq!(steps(&recorder), expected);
}

#[outbox::message(topic = "lab.cancelled", ordered)]
struct Ungrouped {
    #[outbox(key)]
    order: String,
    step: i64,
}

static UNGROUPED: Router<Recorder> = outbox::router![cancel_alone];

async fn the_test_kit_settles_while_several_messages_wait_for_a_paused_topic(db: Db) {
    let recorder = Recorder::succeeding();
    let kit = Kit::new(relay!(db, BOTH, recorder));
    // With this many keys, one of them is always due again before the others have been checked.
    let orders = (0..200).map(|n| format!("order-{n}"));
    let all = orders.flat_map(|order| [1, 2, 4].map(|n| step(&order, n)));
    db.publish_all(&Vec::from_iter(all)).await;
    each!(db, pool => db.outbox().pause(pool, "lab.placed", None).await).expect("pauses");
    let counts = within(LONG * 3, kit.settle()).await;
    assert_eq!(counts.expect("settles").delivered, 0);
    each!(db, pool => db.outbox().resume(pool, "lab.placed").await).expect("resumes");
    kit.settle().await.expect("settles");
    let steps = Vec::from_iter(steps(&recorder).into_values());
    assert_eq!(steps, [[1, 2, 4]; 200]);
}

async fn a_relay_that_disagrees_about_the_group_is_refused(db: Db) {
    let recorder = Recorder::succeeding();
    drop(relay!(db, BOTH, recorder));
    let refused = try_relay!(db, UNGROUPED, recorder).expect_err("is refused");
    assert!(refused.is_config(), "{refused}");
    let text = refused.to_string();
    assert!(
        text.contains("group `orders`") && text.contains("outbox ungroup lab.cancelled"),
        "{text}"
    );

    for was_in_group in [true, false] {
        let left = each!(db, pool => db.outbox().ungroup(pool, "lab.cancelled").await);
        assert_eq!(left.expect("runs"), was_in_group);
    }
    db.publish_all(&[step("a", 1), step("a", 2)]).await;
    assert_eq!(drained(&relay!(db, UNGROUPED, recorder)).await.delivered, 1);
}

/// A sink that has a queue for each topic, or one for all.
#[derive(Clone)]
struct Queues {
    is_one: bool,
}

impl Sink for Queues {
    fn destination(&self, topic: &str) -> String {
        if self.is_one { "orders" } else { topic }.to_owned()
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        messages.into_iter().for_each(Outgoing::ack);
    }
}

static FORWARDS: Router<Queues> = outbox::router![Step => Queues];

static SPLIT: Router<Queues> = outbox::router![Step => Queues(order_per_topic)];

async fn forwards_to_several_destinations_are_refused_unless_declared(db: Db) {
    let error = try_relay!(db, FORWARDS, Queues { is_one: false }).expect_err("is refused");
    let text = error.to_string();
    assert!(
        error.is_config()
            && text.contains("several destinations")
            && text.contains("(order_per_topic)"),
        "{text}"
    );
    for (router, is_one) in [(FORWARDS, true), (SPLIT, false)] {
        db.publish_all(&[step("a", 1), step("a", 2)]).await;
        let counts = drained(&relay!(db, router, Queues { is_one })).await;
        assert_eq!(counts.delivered, 2);
    }
}
