//! A stream with interest retention, which discards the messages that no consumer wants.

use async_nats::jetstream::{
    Context, consumer,
    stream::{Config, RetentionPolicy, Stream},
};
use futures_util::future::join_all;
use outbox::sink::Sink as _;
use outbox_nats::Nats;
use outbox_tests::{
    Db,
    forwarding::{ends, unavailable},
    recorder::{TASK, Task},
    relay, try_relay,
    wait::{LONG, secs},
};
use serde_json::{Value, json};

use crate::{PATIENT, ROUTER, Server, client, start_denying, stored, tasks};

async fn recreate(context: &Context) -> Stream {
    context.delete_stream("TASKS").await.expect("deletes");
    let config = Config {
        retention: RetentionPolicy::Interest,
        ..tasks()
    };
    context.create_stream(config).await.expect("creates")
}

async fn consume(stream: &Stream, name: &str, filter: &str) {
    let mut config = consumer::Config::from(name);
    config.filter_subject = filter.to_owned();
    stream.create_consumer(config).await.expect("creates");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn messages_wait_until_their_subject_has_a_consumer() {
    let db = Db::sqlite().await;
    let (_server, _, context) = Server::with_stream().await;
    for (check_stream, filter) in [(true, ""), (false, "lab.*")] {
        let stream = recreate(&context).await;
        let nats = Nats::new(context.client()).check_stream(check_stream);
        let relay = relay!(db, PATIENT, nats; max_attempts(1)).spawn();
        db.publish_all(&Task::numbered(10)).await;
        unavailable(&relay, "no consumer for `lab.task`").await;
        assert_eq!(relay.counts().delivered, 0);
        consume(&stream, "billing", filter).await;
        ends(&db, relay, 10, 0).await;
        assert_eq!(stored(&context).await, 10);
    }
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn the_check_counts_only_consumers_whose_filter_matches() {
    let (_server, _, context) = Server::with_stream().await;
    for (filter, matches) in [
        ("lab.other", false),
        ("lab.task.>", false),
        ("lab.*.x", false),
        ("lab.task", true),
        ("lab.>", true),
    ] {
        consume(&recreate(&context).await, "billing", filter).await;
        let refusal = Nats::new(context.client()).check(TASK).await.err();
        assert_eq!(refusal.is_none(), matches, "{filter}: {refusal:?}");
        if let Some(error) = refusal {
            assert!(error.is_unavailable(), "{error}");
            assert!(error.to_string().contains("`allow_loss`"), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_denied_check_fails_the_start_unless_loss_is_allowed() {
    let cases = [
        ("$JS.API.>", "STREAM.NAMES", true),
        ("$JS.API.>", "STREAM.NAMES", false),
        ("$JS.API.CONSUMER.>", "CONSUMER.LIST.TASKS", true),
    ];
    join_all(cases.map(async |(denied, named, check_stream)| {
        let db = Db::sqlite().await;
        let (mut server, _, context) = Server::with_stream().await;
        recreate(&context).await;
        server.process.kill();
        server.process = start_denying(server.folder.path(), server.port, denied);
        let nats = Nats::new(client(server.port, "limited").await).check_stream(check_stream);
        let refused = try_relay!(db, ROUTER, nats.clone(); sink_check_timeout(LONG));
        let error = refused.expect_err("is refused").to_string();
        assert!(
            error.contains(&format!("`$JS.API.{named}`")) && error.contains("`allow_loss`"),
            "{error}"
        );
        db.publish(&Task::named("allowed")).await;
        ends(&db, relay!(db, ROUTER, nats.allow_loss(true)).spawn(), 1, 0).await;
        db.remove().await;
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn the_silence_of_a_dead_connection_is_no_denial() {
    let db = Db::sqlite().await;
    let (server, _, _) = Server::with_stream().await;
    // With its default ping interval, this client does not notice that the server is frozen.
    let client = async_nats::connect(format!("127.0.0.1:{}", server.port)).await;
    let nats = Nats::new(client.expect("connects"));
    server.process.freeze();
    let relay = relay!(db, PATIENT, nats; max_attempts(1)).spawn();
    db.publish(&Task::named("waits")).await;
    server.process.thaw();
    ends(&db, relay, 1, 0).await;
    db.remove().await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn messages_wait_once_only_an_ephemeral_consumer_is_left() {
    let db = Db::sqlite().await;
    let (server, _, context) = Server::with_stream().await;
    let stream = recreate(&context).await;
    consume(&stream, "billing", "").await;
    let ephemeral = consumer::pull::Config {
        inactive_threshold: secs(3_600),
        ..consumer::pull::Config::default()
    };
    stream.create_consumer(ephemeral).await.expect("creates");
    // The other clients ping so often that they would reconnect when the clock jumps.
    let client = async_nats::connect(format!("127.0.0.1:{}", server.port)).await;
    let relay = relay!(db, PATIENT, Nats::new(client.expect("connects")); max_attempts(1));
    stream.delete_consumer("billing").await.expect("deletes");
    tokio::time::pause();
    tokio::time::advance(secs(30)).await;
    tokio::time::resume();
    db.publish(&Task::named("waits")).await;
    let relay = relay.spawn();
    unavailable(&relay, "no consumer for `lab.task`").await;
    assert_eq!(relay.counts().delivered, 0);
    relay.shutdown().await.expect("stops");
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_consumer_counts_for_the_subject_that_the_stream_stores() {
    let (_server, _, context) = Server::with_stream().await;
    for filter in ["lab.task", "lab.new.task"] {
        context.delete_stream("TASKS").await.expect("deletes");
        let transform = json!({ "src": "lab.>", "dest": "lab.new.>" });
        let config = json!({ "name": "TASKS", "subjects": ["lab.>"], "retention": "interest", "subject_transform": transform });
        let created: Value = context
            .request("STREAM.CREATE.TASKS", &config)
            .await
            .expect("creates");
        // Servers before 2.10 ignore the transform.
        let stored = match created["config"]["subject_transform"] {
            Value::Null => "lab.task",
            _ => "lab.new.task",
        };
        consume(
            &context.get_stream("TASKS").await.expect("exists"),
            "billing",
            filter,
        )
        .await;
        let checked = Nats::new(context.client()).check(TASK).await;
        assert_eq!(checked.is_ok(), filter == stored, "{filter}: {checked:?}");
    }
}
