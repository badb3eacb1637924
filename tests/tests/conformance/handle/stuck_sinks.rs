//! An application's own sink, whose destination hangs for all messages or for some.

use outbox::{
    Relay,
    sink::{Forwards, Outgoing},
};
use outbox_tests::{
    Db, Gate,
    broker::Broker,
    each, eventually, on_every_database, stuck,
    wait::{LONG, secs},
};

on_every_database! {
    all: [
        #[ignore = "takes long; run scripts/test"]
        ten_frozen_topics_leave_room_for_others,
    ],
    sqlite: [hanging_messages_delay_no_good_one_while_the_relay_has_room],
}

async fn ten_frozen_topics_leave_room_for_others(db: Db) {
    let (frozen, thawed) = (Gate::closed(), Gate::closed());
    let gates = (frozen.clone(), thawed.clone());
    let broker = Broker::new(1, move |messages| {
        let (frozen, thawed) = gates.clone();
        async move {
            if frozen.is_open() {
                thawed.pass().await;
            }
            messages.into_iter().for_each(Outgoing::ack);
        }
    });
    let freeze = async || frozen.open();
    stuck::frozen(&db, broker, secs(300), freeze, async |_| thawed.open()).await;
}

async fn hanging_messages_delay_no_good_one_while_the_relay_has_room(db: Db) {
    // First retries that hang get half of their topic's 16 slots, and all of them half of the relay's 64.
    for (topics, hanging, retried) in [(2, 10, 16), (3, 14, 24), (10, 4, 32)] {
        // The calls of the second round outlast the test.
        let is_second_round = Gate::closed();
        let gate = is_second_round.clone();
        let broker = Broker::new(1, move |mut messages| {
            let (message, is_second_round) = (messages.remove(0), gate.is_open());
            async move {
                if message.key() != Some("hangs") {
                    return message.ack();
                }
                tokio::time::sleep(if is_second_round { 2 * LONG } else { secs(2) }).await;
                message.unanswered("timed out");
            }
        });
        let publish = async |key: &str, messages: usize| {
            for topic in stuck::topics(topics) {
                let rows = vec![format!("('{topic}', '{key}', '{{}}')"); messages].join(", ");
                db.execute(&format!(
                    r#"INSERT INTO outbox (topic, "key", payload) VALUES {rows}"#
                ))
                .await;
            }
        };
        let forwards = stuck::topics(topics).try_fold(Forwards::new(), |forwards, topic| {
            forwards.topic(&topic, [1], broker.clone())
        });
        let forwards = forwards.expect("valid topics");
        publish("hangs", hanging).await;
        let relay = each!(db, pool => Relay::forwarding("lab", pool, forwards)).grace(secs(0));
        let relay = relay.build().await.expect("starts").spawn();
        let have_started = async |least: usize| {
            let calls = async || broker.calls().len();
            eventually(LONG, calls, |calls| *calls >= least).await;
        };
        have_started(topics * hanging).await;
        is_second_round.open();
        have_started(topics * hanging + retried).await;

        publish("good", 1).await;
        let delivered = async || relay.counts().delivered;
        eventually(LONG, delivered, |delivered| *delivered == topics as u64).await;
        relay.shutdown().await.expect("stops");
        db.execute("DELETE FROM outbox").await;
    }
}
