//! A server that is slow, frozen, in an alarm, or without a queue's majority.

use std::process::Command;

use lapin::types::{AMQPValue, FieldTable};
use outbox::relay::RelayHandle;
use outbox_rabbitmq::RabbitMq;
use outbox_tests::{
    Db, Proxy, eventually,
    forwarding::{ends, unavailable},
    recorder::{OTHER_TASK, TASK},
    relay, stuck,
    wait::{LONG, secs},
};

use crate::{BOTH, ROUTER, client::Client, server::Server, to};

/// How long the sink waits for a confirmation.
const TIMEOUT: std::time::Duration = secs(30);

fn through(port: u16, queue: &'static str) -> RabbitMq {
    RabbitMq::new(format!("amqp://127.0.0.1:{port}")).routing_key(move |_| queue.to_owned())
}

impl Server {
    pub(crate) fn signal(&self, signal: &str) {
        let group = format!("-{}", self.process.id());
        let sent = Command::new("kill").args([signal, "--", &group]).status();
        assert!(sent.expect("kill runs").success());
    }
}

pub(crate) async fn a_slow_server_gets_each_message_once(server: &Server) {
    let (db, client) = (Db::sqlite().await, Client::of(server).await);
    client.queue("slow").await;
    let (port, is_slow) = stuck::slow_proxy(server.ports[0]).await;
    stuck::slow(&db, through(port, "slow"), || is_slow.open()).await;
    db.remove().await;
}

pub(crate) async fn unusual_keys_are_delivered(server: &Server) {
    let (db, client) = (Db::sqlite().await, Client::of(server).await);
    client.queue("keys").await;
    stuck::send_unusual_keys(&db, to(server, "keys"), 2).await;
    db.remove().await;
}

/// The server's limit is 20 MB.
pub(crate) async fn the_server_decides_whether_a_message_is_too_large(server: &Server) {
    let (db, client) = (Db::sqlite().await, Client::of(server).await);
    client.queue("large").await;
    db.insert_tasks(TASK, 10).await;
    let rows = db.rows("1 = 1").await;
    db.enlarge_task(rows[3].id, 17_000_000).await;
    db.enlarge_task(rows[6].id, 21_000_000).await;
    let relay = relay!(db, ROUTER, to(server, "large"); max_attempts(1));
    ends(&db, relay.spawn(), 9, 1).await;
    assert_eq!(client.received("large", 0).await.len(), 9, "no duplicates");
    db.remove().await;
}

pub(crate) async fn ten_topics_on_a_frozen_server_leave_room_for_others(server: &Server) {
    let db = Db::sqlite().await;
    Client::of(server).await.queue("frozen").await;
    let freeze = async || server.signal("-STOP");
    let thaw = async |_: &RelayHandle| server.signal("-CONT");
    stuck::frozen(&db, to(server, "frozen"), TIMEOUT, freeze, thaw).await;
    db.remove().await;
}

pub(crate) async fn an_alarm_is_named_and_holds_up_only_its_topics(server: &Server) {
    let db = Db::sqlite().await;
    Client::of(server).await.queue("alarm").await;
    let proxy = Proxy::to("127.0.0.1", server.ports[0]).await;
    let raise = async || server.control("set_vm_memory_high_watermark 0").await;
    let clear = async |relay: &RelayHandle| {
        let health = format!("{:?}", relay.health());
        server.control("set_vm_memory_high_watermark 0.4").await;
        assert!(health.contains("memory or disk alarm"), "{health}");
    };
    stuck::frozen_with_many_topics(&db, through(proxy.port(), "alarm"), raise, clear).await;
    // One for the startup checks and the alarm, and its replacement.
    assert!(proxy.accepted() <= 2, "{} connections", proxy.accepted());
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "belongs to a job; run scripts/test --full brokers"]
async fn full_a_queue_without_a_majority_holds_up_only_its_topic() {
    let (db, first) = (Db::sqlite().await, Server::new().await);
    let mut second = first.join().await;
    let client = Client::of(&first).await;
    let mut quorum = FieldTable::default();
    quorum.insert(
        "x-queue-type".into(),
        AMQPValue::LongString("quorum".into()),
    );
    client.queue_with(OTHER_TASK, quorum).await;
    client.queue(TASK).await;
    // This node keeps the cluster's majority, and has no replica of the queue.
    let _third = first.join().await;
    let proxy = Proxy::to("127.0.0.1", first.ports[0]).await;
    let rabbitmq = RabbitMq::new(format!("amqp://127.0.0.1:{}", proxy.port()));
    let relay = relay!(db, BOTH, rabbitmq; max_attempts(1)).spawn();

    second.kill();
    db.insert_tasks(OTHER_TASK, 1_000).await;
    let health = async || format!("{:?}", relay.health());
    eventually(LONG + TIMEOUT, health, |health| health.contains(OTHER_TASK)).await;
    // The stuck topic's trials continue meanwhile, and each lasts a whole timeout.
    for _ in 0..45 {
        db.insert_tasks(TASK, 10).await;
        let left = || db.count("topic = 'lab.task'");
        eventually(TIMEOUT / 2, left, |left| *left == 0).await;
        tokio::time::sleep(secs(1)).await;
    }
    unavailable(&relay, "majority").await;
    assert!(proxy.accepted() <= 5, "{} connections", proxy.accepted());
    second.restart().await;
    ends(&db, relay, 1_450, 0).await;
    assert_eq!(client.received(TASK, 0).await.len(), 450, "no duplicates");
    db.remove().await;
}
