//! A consumer group on Apache Kafka with released relays and current ones. Run it with `scripts/test --full released`.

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
async fn a_released_relay_and_a_current_one_recognize_each_others_positions() {
    tokio::join!(take_turns_with("fbb09a8"), take_turns_with("30b6ab5"));
}

async fn take_turns_with(release: &str) {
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
    let (old, new) = (
        &*format!("{released}/{release}/outbox"),
        env!("CARGO_BIN_EXE_outbox"),
    );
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
