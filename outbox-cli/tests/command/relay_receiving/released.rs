//! Released relays beside current ones, in a consumer group on Apache Kafka and in an order group. Run these tests
//! with `scripts/test --full released`.

use outbox_tests::{Db, eventually, wait::LONG};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, NewTopic, TopicReplication},
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{FutureProducer, FutureRecord},
};

use super::{arrived, health, numbers};
use crate::{
    program,
    relay::{Running, hooks},
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "belongs to a job; run scripts/test --full released"]
async fn a_released_relay_and_a_current_one_recognize_each_others_positions() {
    let [servers, released] =
        ["OUTBOX_TEST_KAFKA", "OUTBOX_TEST_RELEASED"].map(|name| std::env::var(name).expect(name));
    let (db, (hooks, received), name) = (
        Db::postgres().await,
        hooks().await,
        uuid::Uuid::new_v4().to_string(),
    );
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", &servers)
        .set("group.id", &name);
    let admin: AdminClient<_> = config.create().expect("a client");
    let topic = NewTopic::new(&name, 2, TopicReplication::Fixed(-1));
    admin
        .create_topics([&topic], &AdminOptions::new())
        .await
        .expect("creates");
    let (producer, mut sent): (FutureProducer, _) = (config.create().expect("a client"), 0);
    let mut send = async || {
        for number in sent..sent + 10 {
            for (partition, account) in [(0, "a"), (1, "b")] {
                let body = serde_json::json!({"account": account, "number": number}).to_string();
                let record = FutureRecord::to(&name)
                    .partition(partition)
                    .key(account)
                    .payload(&body);
                producer.send(record, LONG).await.expect("sends");
            }
        }
        sent += 10;
        arrived(&received, 2 * sent).await;
    };
    let text = format!(
        "[receive.in]
        topics = ['a']
        fixed_topic = 'a'
        id_from = 'position'
        kafka.subscribe = ['{name}']
        kafka.config = {{ bootstrap.servers = '{servers}', group.id = '{name}', session.timeout.ms = 6000, heartbeat.interval.ms = 300 }}
        [forward]
        a = {{ to = 'http.hooks', ordered = true }}
        {hooks}"
    );
    let start = async |path| {
        let relay = Running::with(&text, |args| {
            let mut command = program(path, args);
            command.env("OUTBOX_DATABASE_URL", db.pool_url());
            command
        });
        health(&relay, |health| {
            health["sources"]["in"]["state"] == "reading"
        })
        .await;
        relay
    };
    let (old, new) = (&*format!("{released}/outbox"), env!("CARGO_BIN_EXE_outbox"));
    for (first, second) in [(old, new), (new, old), (old, new)] {
        let first = start(first).await;
        send().await;
        let second = start(second).await;
        send().await;
        first.stop().await;
        send().await;
        second.stop().await;

        // The next relay reads everything again, as after commits that a rebalance has refused.
        let (consumer, mut starts): (BaseConsumer, _) = (
            config.create().expect("a client"),
            TopicPartitionList::new(),
        );
        starts.add_partition_range(&name, 0, 1);
        starts
            .set_all_offsets(Offset::Offset(0))
            .expect("an offset");
        eventually(
            LONG,
            async || consumer.commit(&starts, CommitMode::Sync),
            Result::is_ok,
        )
        .await
        .expect("rewinds");
    }
    for account in ["a", "b"] {
        assert_eq!(numbers(&received, account), Vec::from_iter(0..90));
    }
    assert!(db.scalar("SELECT records FROM outbox_sources").await >= 360);
    db.remove().await;
}

#[outbox::event(prefix = "step", ordered)]
enum Step {
    A {
        #[outbox(key)]
        account: String,
        number: i64,
    },
    B {
        #[outbox(key)]
        account: String,
        number: i64,
    },
    C {
        #[outbox(key)]
        account: String,
        number: i64,
    },
}

#[outbox::handler]
async fn on_step(_: Step) {}

static STEPS: outbox::Router = outbox::router![on_step];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "belongs to a job; run scripts/test --full released"]
async fn a_released_relay_and_current_ones_keep_the_order_of_a_group() {
    const KEYS: i64 = 30;
    let (db, (hooks, received)) = (Db::postgres().await, hooks().await);
    // This records the group, which the forwards then follow.
    let _unused =
        outbox_tests::each!(db, pool => outbox::Relay::builder("forwarder", pool, &STEPS).build().await)
            .expect("builds");
    let forwards = ["a", "b", "c"]
        .map(|step| format!("'step.{step}' = {{ to = 'http.hooks', ordered = true }}\n"));
    let text = format!("[forward]\n{}{hooks}", forwards.concat());
    let old = std::env::var("OUTBOX_TEST_RELEASED").expect("scripts/test sets it") + "/outbox";
    let (new, mut rng) = (
        env!("CARGO_BIN_EXE_outbox"),
        outbox_tests::rng::Rng::from_env(),
    );
    let (mut relays, mut number) = (Vec::new(), 0);
    for path in [&*old, new, &old, new, new] {
        relays.push(Running::with(&text, |args| {
            let mut command = program(path, args);
            command.env("OUTBOX_DATABASE_URL", db.pool_url());
            command
        }));
        // Long enough for lanes to move.
        for _ in 0..40 {
            let steps = (0..KEYS)
                .map(|key| key.to_string())
                .map(|account| match rng.index(3) {
                    0 => Step::A { account, number },
                    1 => Step::B { account, number },
                    _ => Step::C { account, number },
                });
            db.publish_all(&Vec::from_iter(steps)).await;
            number += 1;
            tokio::time::sleep(outbox_tests::wait::millis(300)).await;
        }
        if relays.len() > 2 {
            relays.remove(0).stop().await;
        }
    }
    // A busy machine needs minutes for the backlog, so only a lack of progress is a failure.
    let mut left = db.count("1 = 1").await;
    while left > 0 {
        tokio::time::sleep(outbox_tests::wait::secs(1)).await;
        left = eventually(LONG * 2, || db.count("1 = 1"), |rows| *rows < left).await;
    }
    for relay in relays {
        relay.stop().await;
    }
    for key in 0..KEYS {
        assert_eq!(
            numbers(&received, &key.to_string()),
            Vec::from_iter(0..200),
            "key {key}"
        );
    }
    db.remove().await;
}
