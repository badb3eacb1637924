//! Scenarios that forward messages to queues.

use std::collections::HashSet;

use lapin::{
    message::Delivery,
    types::{AMQPValue, FieldTable},
};
use outbox::sink::{Outgoing, Sink};
use outbox_rabbitmq::RabbitMq;
use outbox_tests::{
    Db, Proxy, eventually,
    forwarding::{delivers, ends, forwarded, unavailable},
    recorder::{OtherTask, TASK, Task},
    relay, try_relay,
    wait::LONG,
};

use crate::{BOTH, ROUTER, client::Client, server::Server, to};

/// Uses a short timeout.
static HURRIED: outbox::Router<RabbitMq> = outbox::router![Task => RabbitMq(timeout = "2s")];

pub(crate) async fn a_message_arrives_through_an_exchange_with_its_properties_and_headers(
    server: &Server,
) {
    let db = Db::sqlite().await;
    let client = Client::of(server).await;
    client.queue("by-exchange").await;
    client.exchange("events", "by-exchange").await;
    let mut tx = db.begin().await;
    let task = Task::named("Grüße");
    let publication = task.publication().header("tenant", "a");
    let publication = publication.header("type", "forged");
    let id = publication.publish(&mut tx).await.expect("publishes").id;
    tx.commit().await;
    let relay = relay!(
        db,
        ROUTER,
        RabbitMq::new(server.address()).exchange("events")
    );
    assert_eq!(relay.drain().await.expect("drains").delivered, 1);
    let received = client.received("by-exchange", 0).await;
    let [message] = &received[..] else {
        panic!("{received:?}");
    };
    assert_eq!(message.data, r#"{"name":"Grüße","number":0}"#.as_bytes());
    let properties = &message.properties;
    assert_eq!(
        properties.message_id().as_ref().map(|id| id.to_string()),
        Some(id.to_string())
    );
    assert_eq!(
        properties
            .kind()
            .as_ref()
            .map(|kind| kind.to_string())
            .as_deref(),
        Some(TASK)
    );
    let headers = properties.headers().as_ref().expect("headers").inner();
    assert_eq!(headers["tenant"], AMQPValue::LongString("a".into()));
    assert_eq!(headers["key"], AMQPValue::LongString("Grüße".into()));
    // Older Go and Node.js clients can't decode an unsigned integer.
    let id = properties.message_id().as_ref().expect("an id").as_str();
    assert_eq!(
        headers["outbox-message-id"],
        AMQPValue::LongString(id.into())
    );
    assert_eq!(headers["version"], AMQPValue::LongLongInt(1));
    db.remove().await;
}

pub(crate) async fn a_missing_destination_fails_the_startup_check(server: &Server) {
    let db = Db::sqlite().await;
    for (rabbitmq, expected) in [
        (to(server, "nowhere"), "the queue `nowhere`"),
        (to(server, "a").exchange("none"), "the exchange `none`"),
    ] {
        let error = try_relay!(db, ROUTER, rabbitmq)
            .expect_err("is refused")
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
    db.remove().await;
}

pub(crate) async fn unroutable_messages_wait_until_the_queue_exists(server: &Server) {
    let db = Db::sqlite().await;
    let client = Client::of(server).await;
    client.queue("late").await;
    let relay = relay!(db, ROUTER, to(server, "late"); max_attempts(1)).spawn();
    let gone = client
        .channel
        .queue_delete("late".into(), Default::default());
    gone.await.expect("deletes the queue");
    db.publish_all(&Task::numbered(100)).await;
    unavailable(&relay, "no queue matches").await;
    client.queue("late").await;
    ends(&db, relay, 100, 0).await;
    assert_eq!(client.received("late", 0).await.len(), 100);
    db.remove().await;
}

pub(crate) async fn an_oversized_message_is_dead_lettered(server: &Server) {
    let db = Db::sqlite().await;
    let client = Client::of(server).await;
    client.queue("small").await;
    db.publish(&Task::named("small")).await;
    db.publish(&Task::named(&"large".repeat(100))).await;
    let counts = relay!(db, ROUTER, to(server, "small").max_size(400))
        .drain()
        .await;
    let counts = counts.expect("drains");
    assert_eq!((counts.delivered, counts.dead), (1, 1), "{counts:?}");
    db.remove().await;
}

pub(crate) async fn headers_that_exceed_a_frame_are_dead_lettered_and_disturb_no_other_message(
    server: &Server,
) {
    let db = Db::sqlite().await;
    let client = Client::of(server).await;
    client.queue("headers").await;
    let ids = db.publish_all(&Task::numbered(20)).await;
    let set_header = async |n: usize, bytes: usize| {
        let value = format!("substr(hex(zeroblob({bytes})), 1, {bytes})");
        let id = db.uuid(ids[n]);
        let headers = format!(r#"'{{"large":"' || {value} || '"}}'"#);
        db.execute(&format!(
            "UPDATE outbox SET headers = {headers} WHERE id = {id}"
        ))
        .await;
    };
    // The default `frame_max`, minus the size of the rest of a task's header frame.
    let largest = 131_072 - 198;
    set_header(5, largest).await;
    set_header(10, largest + 1).await;
    set_header(15, 200_000).await;
    let relay = relay!(db, ROUTER, to(server, "headers"); max_attempts(1)).spawn();
    ends(&db, relay, 18, 2).await;
    for dead in db.rows("state = 'dead'").await {
        let reason = dead.last_text();
        assert!(
            reason.contains("headers need") && reason.contains("`frame_max` allows 131072"),
            "{reason}"
        );
    }
    // A connection that ended in the middle of the batch would have caused duplicates.
    assert_eq!(client.received("headers", 0).await.len(), 18);
    db.remove().await;
}

/// The ready-made relay does not check topics that match a pattern, so an overlong routing key can reach `deliver`.
pub(crate) async fn a_routing_key_that_is_too_long_is_reported_and_costs_no_attempt(
    server: &Server,
) {
    #[derive(Clone)]
    struct Unchecked(RabbitMq);

    impl Sink for Unchecked {
        async fn deliver(&self, messages: Vec<Outgoing>) {
            self.0.deliver(messages).await;
        }
    }

    static UNCHECKED: outbox::Router<Unchecked> = outbox::router![Task => Unchecked];

    let db = Db::sqlite().await;
    let rabbitmq = RabbitMq::new(server.address()).routing_key(|_| "k".repeat(256));
    let error = rabbitmq.check(TASK).await.expect_err("is refused");
    assert!(!error.is_unavailable(), "{error}");
    db.publish(&Task::named("kept")).await;
    let relay = relay!(db, UNCHECKED, Unchecked(rabbitmq); max_attempts(1)).spawn();
    unavailable(&relay, "the routing key is 256 bytes long").await;
    assert_eq!(relay.shutdown().await.expect("stops").dead, 0);
    db.remove().await;
}

/// Counts the distinct messages among these deliveries.
fn distinct(received: &[Delivery]) -> usize {
    let messages = received
        .iter()
        .map(|message| (message.properties.message_id(), &message.data));
    let messages = messages.map(|(id, data)| (id.as_ref().map(ToString::to_string), data));
    messages.collect::<HashSet<_>>().len()
}

pub(crate) async fn a_lost_confirmation_causes_a_duplicate_with_the_same_id(server: &Server) {
    let db = Db::sqlite().await;
    let client = Client::of(server).await;
    client.queue("twice").await;
    let proxy = Proxy::to("127.0.0.1", server.ports[0]).await;
    let rabbitmq = RabbitMq::new(format!("amqp://127.0.0.1:{}", proxy.port()));
    let rabbitmq = rabbitmq.routing_key(|_| "twice".to_owned());
    let relay = relay!(db, HURRIED, rabbitmq; max_attempts(1)).spawn();
    db.publish(&Task::named("first")).await;
    forwarded(&db).await;
    // On a loaded machine the short timeout can add copies of either message.
    assert_eq!(distinct(&client.received("twice", 0).await), 1);
    proxy.mute();
    db.publish(&Task::named("second")).await;
    ends(&db, relay, 2, 0).await;
    let received = client.received("twice", 0).await;
    assert!(received.len() >= 2, "{received:?}");
    assert_eq!(distinct(&received), 1);
    db.remove().await;
}

pub(crate) async fn messages_wait_while_the_queue_is_full(server: &Server) {
    let db = Db::sqlite().await;
    let client = Client::of(server).await;
    let mut arguments = FieldTable::default();
    arguments.insert("x-max-length".into(), 10.into());
    let refuses = AMQPValue::LongString("reject-publish".into());
    arguments.insert("x-overflow".into(), refuses);
    client.queue_with("full", arguments).await;
    db.publish_all(&Task::numbered(30)).await;
    let relay = relay!(db, ROUTER, to(server, "full"); max_attempts(1)).spawn();
    unavailable(&relay, "a queue may be full").await;
    // Consuming messages makes room in the queue.
    let (received, _) = tokio::join!(client.received("full", 30), ends(&db, relay, 30, 0));
    assert_eq!((received.len(), distinct(&received)), (30, 30));
    db.remove().await;
}

pub(crate) async fn a_missing_exchange_or_permission_costs_no_attempt(server: &Server) {
    let db = Db::sqlite().await;
    let client = Client::of(server).await;
    client.queue("behind").await;
    client.exchange("gone", "behind").await;
    server.control("add_user limited none").await;
    server.control("set_permissions limited .* .* .*").await;
    let address = format!("amqp://limited:none@127.0.0.1:{}", server.ports[0]);
    let rabbitmq = RabbitMq::new(address).exchange("gone");
    let relay = relay!(db, ROUTER, rabbitmq; max_attempts(1)).spawn();
    let gone = client
        .channel
        .exchange_delete("gone".into(), Default::default());
    gone.await.expect("deletes the exchange");
    db.publish_all(&Task::numbered(100)).await;
    unavailable(&relay, "NOT-FOUND").await;
    server.control("set_permissions limited .* none .*").await;
    client.exchange("gone", "behind").await;
    unavailable(&relay, "ACCESS-REFUSED").await;
    server.control("set_permissions limited .* .* .*").await;
    ends(&db, relay, 100, 0).await;
    assert_eq!(distinct(&client.received("behind", 0).await), 100);
    db.remove().await;
}

pub(crate) async fn an_unavailable_topic_does_not_block_other_topics(server: &Server) {
    let db = Db::sqlite().await;
    let client = Client::of(server).await;
    for queue in ["refused.task", "refused.errand"] {
        client.queue(queue).await;
    }
    let rabbitmq = RabbitMq::new(server.address());
    let rabbitmq = rabbitmq.routing_key(|topic| topic.replace("lab", "refused"));
    let relay = relay!(db, BOTH, rabbitmq; max_attempts(1)).spawn();
    let gone = client
        .channel
        .queue_delete("refused.errand".into(), Default::default());
    gone.await.expect("deletes the queue");
    let errands = (0..100).map(|number| OtherTask {
        name: "errand".to_owned(),
        number,
    });
    db.publish_all(&errands.collect::<Vec<_>>()).await;
    unavailable(&relay, "no queue matches").await;
    db.publish_all(&Task::numbered(1_000)).await;
    let tasks = || db.count("topic = 'lab.task'");
    eventually(LONG * 6, tasks, |left| *left == 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.dead), (1_000, 0), "{counts:?}");
    assert_eq!(client.received("refused.task", 0).await.len(), 1_000);
    db.remove().await;
}

pub(crate) async fn no_message_is_lost_and_a_relay_can_start_after_the_server_is_killed(
    server: &mut Server,
) {
    const MANY: usize = 8_000;
    let (db, other_db) = (Db::sqlite().await, Db::sqlite().await);
    let client = Client::of(server).await;
    client.queue("tasks").await;
    client.queue("early").await;
    drop(client);
    db.insert_tasks(TASK, MANY).await;
    let relay = relay!(db, ROUTER, to(server, "tasks"); max_attempts(2)).spawn();
    delivers(&relay, 1_000).await;
    server.kill();

    let rabbitmq = to(server, "early");
    let error = rabbitmq.check(TASK).await.expect_err("nothing listens");
    assert!(error.is_unavailable(), "{error}");
    let started = relay!(other_db, ROUTER, rabbitmq; max_attempts(1)).spawn();
    other_db.publish(&Task::named("early")).await;
    unavailable(&started, "RabbitMQ is unreachable").await;

    server.restart().await;
    ends(&db, relay, MANY, 0).await;
    ends(&other_db, started, 1, 0).await;
    let client = Client::of(server).await;
    let received = client.received("tasks", 0).await;
    assert_eq!(distinct(&received), MANY);
    assert!(received.len() < MANY + 2_000, "{} messages", received.len());
    assert_eq!(client.received("early", 0).await.len(), 1);
    db.remove().await;
    other_db.remove().await;
}
