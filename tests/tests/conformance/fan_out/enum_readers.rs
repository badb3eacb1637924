//! The services that read an ordered enum change: it gets a variant, and a reader is added, renamed, moved, split and retired.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI64, Ordering::SeqCst},
    },
};

use outbox::{Delivery, HandlerError, Router, State, relay::RelayHandle};
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database, relay, try_relay,
    wait::{LONG, millis},
};

use crate::support::{all_delivered, drained, subscribers};

on_every_database![
    a_reader_of_the_whole_enum_gets_a_new_variant_from_its_first_message,
    a_new_variant_reaches_no_reader_of_some_variants_or_of_another_enum,
    the_upgrade_gives_no_reader_a_variant_that_it_has_left_out,
    a_subscriber_is_paused_and_resumed_on_all_variants,
    #[ignore = "takes long; run scripts/test --full sqlite"]
    the_steps_of_the_manual_keep_every_message_and_its_order,
];

/// Declares a build that knows these variants.
macro_rules! build {
    ($name:ident: $($variant:ident),+) => {
        mod $name {
            #![allow(dead_code, reason = "each test uses a part of a build")]

            use super::*;

            #[outbox::event(prefix = "orders", ordered)]
            pub(super) enum Order {
                $($variant { #[outbox(key)] id: String, number: i64 }),+
            }

            async fn record(order: Order, delivery: Delivery, recorder: Recorder) -> Result<(), HandlerError> {
                let ($(Order::$variant { id, number })|+) = order;
                recorder.run(id, number, delivery).await
            }

            #[outbox::handler]
            async fn ship(order: Order, delivery: Delivery, State(recorder): State<Recorder>) -> Result<(), HandlerError> {
                record(order, delivery, recorder).await
            }

            #[outbox::handler(subscriber = "mailer")]
            async fn mail(order: Order, delivery: Delivery, State(recorder): State<Recorder>) -> Result<(), HandlerError> {
                record(order, delivery, recorder).await
            }

            pub(super) static SHIPS: Router<Recorder> = outbox::router![ship];
            pub(super) static MAILS: Router<Recorder> = outbox::router![mail];
        }
    };
}

build!(old: Placed, Paid);
build!(new: Placed, Paid, Returned);

fn numbers(recorder: &Recorder) -> BTreeMap<String, Vec<i64>> {
    let mut numbers = BTreeMap::<_, Vec<_>>::new();
    for call in recorder.calls() {
        numbers.entry(call.name).or_default().push(call.number);
    }
    numbers
}

/// Publishes the variants of the new build in turn.
async fn publish(db: &Db, id: &str, number: i64) {
    let id = id.to_owned();
    let order = match number % 3 {
        0 => new::Order::Placed { id, number },
        1 => new::Order::Paid { id, number },
        _ => new::Order::Returned { id, number },
    };
    let mut tx = db.begin().await;
    db.outbox()
        .publish(&order, &mut tx)
        .await
        .expect("publishes");
    tx.commit().await;
}

async fn a_reader_of_the_whole_enum_gets_a_new_variant_from_its_first_message(db: Db) {
    // Each of the two services is the first to be deployed once.
    let (shop, mail) = (
        ("shop", &old::SHIPS, &new::SHIPS),
        ("mail", &old::MAILS, &new::MAILS),
    );
    for (first, second) in [(shop, mail), (mail, shop)] {
        db.execute("DELETE FROM outbox_topics; DELETE FROM outbox_subscribers")
            .await;
        let (early, late) = (Recorder::succeeding(), Recorder::succeeding());
        drop(relay!(db, *first.1, early, first.0));
        let behind = relay!(db, *second.1, late, second.0).spawn();
        let ahead = relay!(db, *first.2, early, first.0).spawn();
        for number in 0..6 {
            publish(&db, "a", number).await;
        }
        early.started(6).await;
        late.started(2).await;
        behind.shutdown().await.expect("stops");
        let caught_up = relay!(db, *second.2, late, second.0).spawn();
        all_delivered(&db).await;
        stop([ahead, caught_up]).await;
        for recorder in [early, late] {
            assert_eq!(
                numbers(&recorder)["a"],
                [0, 1, 2, 3, 4, 5],
                "{} first",
                first.0
            );
        }
    }
}

async fn a_new_variant_reaches_no_reader_of_some_variants_or_of_another_enum(db: Db) {
    #[outbox::handler(subscriber = "single")]
    async fn placed(_: old::OrderPlaced) {}
    #[outbox::handler(subscriber = "single")]
    async fn paid(_: old::OrderPaid) {}
    #[derive(outbox::Event)]
    enum Selection {
        Placed(old::OrderPlaced),
    }
    #[outbox::handler(subscriber = "selection")]
    async fn selected(_: Selection) {}
    static PARTS: Router = outbox::router![placed, paid, selected];

    drop(relay!(db, PARTS, (), "parts"));
    drop(relay!(db, new::SHIPS, Recorder::succeeding()));
    publish(&db, "a", 2).await;
    assert!(
        subscribers(&db)
            .await
            .iter()
            .all(|queue| !queue.starts_with("orders.returned"))
    );
    assert_eq!(
        drained(&relay!(db, new::SHIPS, Recorder::succeeding()))
            .await
            .delivered,
        1
    );
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn the_upgrade_gives_no_reader_a_variant_that_it_has_left_out(db: Db) {
    let recorder = Recorder::succeeding();
    drop(relay!(db, new::SHIPS, recorder, "shop"));
    drop(relay!(db, old::MAILS, recorder, "mail"));
    db.execute("UPDATE outbox_topics SET services = NULL").await;
    drop(relay!(db, old::MAILS, recorder, "mail"));
    drop(relay!(db, new::SHIPS, recorder, "shop"));
    let mut mailed = subscribers(&db).await;
    mailed.retain(|queue| queue.ends_with("@mailer"));
    assert_eq!(mailed, ["orders.paid@mailer", "orders.placed@mailer"]);
}

async fn a_subscriber_is_paused_and_resumed_on_all_variants(db: Db) {
    let (shipped, mailed, outbox) = (Recorder::succeeding(), Recorder::succeeding(), db.outbox());
    let (ships, mails) = (
        relay!(db, new::SHIPS, shipped, "shop"),
        relay!(db, new::MAILS, mailed, "mail"),
    );
    let pause = async |queues: &str| each!(db, pool => outbox.pause(pool, queues, None).await);
    for mistyped in [
        "orders.*@mailr",
        "ordrs.*@mailer",
        "orders.*@Mailer",
        "orders.*.x*@mailer",
    ] {
        assert!(pause(mistyped).await.expect_err(mistyped).is_config());
    }
    assert!(pause("orders.*@mailer").await.expect("pauses"));
    assert!(!pause("*@mailer").await.expect("is paused"));
    for number in 0..3 {
        publish(&db, "a", number).await;
    }
    let relays = [ships.spawn(), mails.spawn()];
    eventually(
        LONG,
        || db.count("subscriber = 'mailer'"),
        |copies| *copies == 3,
    )
    .await;
    shipped.started(3).await;
    assert_eq!(mailed.calls().len(), 0);
    assert!(each!(db, pool => outbox.resume(pool, "orders.*@mailer").await).expect("resumes"));
    all_delivered(&db).await;
    stop(relays).await;
    assert_eq!(numbers(&mailed)["a"], [0, 1, 2]);
}

async fn stop(relays: impl IntoIterator<Item = RelayHandle>) {
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}

/// A subscriber name is a part of a handler's attribute, so a test can only give one function two names through the type of a sink.
#[derive(Clone)]
struct Mailer(Arc<Mutex<BTreeMap<String, Vec<i64>>>>);

impl outbox::sink::Sink for Mailer {
    async fn deliver(&self, messages: Vec<outbox::sink::Outgoing>) {
        for message in messages {
            let order: serde_json::Value = serde_json::from_slice(message.body()).expect("JSON");
            let id = order["id"].as_str().expect("an id").to_owned();
            self.0
                .lock()
                .expect("not poisoned")
                .entry(id)
                .or_default()
                .extend(order["number"].as_i64());
            message.ack();
        }
    }
}

impl Mailer {
    fn sent(&self) -> usize {
        self.0
            .lock()
            .expect("not poisoned")
            .values()
            .flatten()
            .count()
    }

    /// Waits until a further round of messages has been sent.
    async fn continues(&self) {
        let before = self.sent();
        eventually(LONG, async || self.sent(), |sent| *sent >= before + 6).await;
    }
}

async fn the_steps_of_the_manual_keep_every_message_and_its_order(db: Db) {
    static UNNAMED: Router<Mailer> = outbox::router![new::Order => Mailer];
    static MAILER: Router<Mailer> = outbox::router![new::Order => Mailer(subscriber = "mailer")];
    static POST: Router<Mailer> = outbox::router![new::Order => Mailer(subscriber = "post")];
    const KEYS: [&str; 3] = ["a", "b", "c"];

    let (mailer, shipped, outbox) = (Mailer(Arc::default()), Recorder::succeeding(), db.outbox());
    let (is_over, round) = (AtomicBool::new(false), AtomicI64::new(0));
    let traffic = async {
        while !is_over.load(SeqCst) {
            for key in KEYS {
                publish(&db, key, round.load(SeqCst)).await;
            }
            round.fetch_add(1, SeqCst);
            tokio::time::sleep(millis(40)).await;
        }
        round.load(SeqCst)
    };
    let transfer =
        async |from: &str, to: &str| each!(db, pool => outbox.transfer(pool, from, to).await);
    let refusal = async |router: &Router<Mailer>| {
        try_relay!(db, *router, mailer, "shop")
            .map(drop)
            .expect_err("refused")
            .to_string()
    };
    let running = async |relay: outbox::Relay<Mailer>| {
        let relay = relay.spawn();
        eventually(LONG, async || relay.is_ready(), |is_ready| *is_ready).await;
        mailer.continues().await;
        relay
    };
    let steps = async {
        // Name the only reader of the topics.
        let old = running(relay!(db, UNNAMED, mailer, "shop")).await;
        assert!(
            refusal(&MAILER)
                .await
                .contains("`outbox unsubscribe 'orders.*@' --to=mailer`")
        );
        assert!(
            transfer("orders.*@", "mailer")
                .await
                .expect_err("it is running")
                .is_config()
        );
        stop([old]).await;
        transfer("orders.*@", "mailer").await.expect("transfers");
        assert!(refusal(&UNNAMED).await.contains("'orders.*@mailer' --to=`"));
        let old = running(relay!(db, MAILER, mailer, "shop")).await;

        // Add a service, which keeps fanning out during the rename.
        let ships = relay!(db, new::SHIPS, shipped, "shipping").spawn();
        let joined_in = round.load(SeqCst);
        shipped.started(3).await;
        stop([old]).await;
        eventually(
            LONG,
            || db.count("subscriber = 'mailer'"),
            |copies| *copies >= 9,
        )
        .await;
        transfer("orders.paid@mailer", "post")
            .await
            .expect("transfers");
        assert!(
            refusal(&POST)
                .await
                .contains("`orders.placed`, `orders.returned`")
        );
        transfer("orders.*@mailer", "post")
            .await
            .expect("transfers");
        let old = running(relay!(db, POST, mailer, "shop")).await;

        // Move the reader to a service that is split off, and retire the others.
        let moved =
            running(relay!(db, POST, mailer, "mail"; shares_with("shop", "orders.*"))).await;
        stop([old, ships]).await;
        mailer.continues().await;
        each!(db, pool => outbox.forget_service(pool, "shop", "*").await).expect("forgets");
        each!(db, pool => outbox.unsubscribe(pool, "orders.*@").await).expect("ends");
        is_over.store(true, SeqCst);
        (moved, joined_in)
    };
    let (rounds, (moved, joined_in)) = tokio::join!(traffic, Box::pin(steps));
    all_delivered(&db).await;
    stop([moved]).await;
    let expected = BTreeMap::from(KEYS.map(|key| (key.to_owned(), Vec::from_iter(0..rounds))));
    assert_eq!(*mailer.0.lock().expect("not poisoned"), expected);
    for numbers in numbers(&shipped).values() {
        // Of the earlier events, it gets those whose topics had not fanned them out yet.
        assert!(
            numbers.is_sorted_by(
                |one, next| one + 1 == *next || (one < next && *next <= joined_in + 1)
            ),
            "{numbers:?}"
        );
    }
    let entries = each!(db, pool => outbox.services(pool).await).expect("lists");
    assert!(
        entries
            .iter()
            .all(|entry| (&*entry.service, &*entry.subscriber) == ("mail", "post")),
        "{entries:?}"
    );
}
