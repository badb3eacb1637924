//! A service without any Rust publishes by SQL, and its messages reach the brokers.

use std::{collections::HashMap, path::Path, process::Command};

use aws_sdk_sqs::config::{BehaviorVersion, Credentials, Region};
use outbox_tests::{
    Db, eventually,
    process::{Process, aws, free_port},
    wait::{LONG, within},
};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
};

use crate::{
    command, outbox,
    relay::{Running, config},
    relay_receiving::dry_run,
};

/// A Python service that writes a business row and two messages in one transaction.
const SERVICE: &str = r#"
import json, sqlite3, sys
database = sqlite3.connect(sys.argv[1])
database.execute("CREATE TABLE invoices (id integer PRIMARY KEY, cents integer)")
with database:
    database.execute("INSERT INTO invoices VALUES (42, 1999)")
    for topic in ("invoices.sent", "payments.settled"):
        row = (topic, "42", json.dumps({"invoice": 42, "to": "Zoë"}))
        database.execute("INSERT INTO outbox (topic, key, payload) VALUES (?, ?, ?)", row)
"#;

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn messages_from_python_reach_kafka_and_sqs() {
    let db = Db::sqlite().await;
    let path = db.address();
    let path = path.trim_start_matches("sqlite:").trim_start_matches("//");
    let published = Command::new("python3").args(["-c", SERVICE, path]).status();
    assert!(published.expect("Python runs").success());

    let (kafka, queues) = (free_port(), free_port());
    let _servers = [tansu(kafka), aws(queues)];
    let endpoint = format!("http://127.0.0.1:{queues}");
    let (client, queue) = create_queue(&endpoint, "invoices-sent").await;

    let text = format!(
        r#"
        [forward]
        "payments.*" = "kafka.events"
        "invoices.*" = "sqs.queues"

        [kafka.events]
        topic = "shop.{{topic}}"
        config.bootstrap.servers = "127.0.0.1:{kafka}"

        [sqs.queues]
        url = "{endpoint}/000000000000/{{topic}}"
        dots = "-"
        region = "eu-central-1"
        endpoint = "{endpoint}"
        "#
    );
    let relay = Running::with(&text, |args| with_aws(&db, args));
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;

    let received = client
        .receive_message()
        .queue_url(queue)
        .message_attribute_names("All");
    let received = received
        .send()
        .await
        .expect("receives")
        .messages
        .expect("a message");
    let expected = r#"{"invoice": 42, "to": "Zo\u00eb"}"#;
    assert_eq!(received[0].body.as_deref(), Some(expected));
    let (key, payload) = record(kafka, "shop.payments.settled");
    assert_eq!((&*key, &*payload), ("42", expected));
    relay.stop().await;
    db.remove().await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn large_messages_reach_redis_within_256_mib() {
    let (db, folder, port) = (
        Db::postgres().await,
        tempfile::tempdir().expect("a folder"),
        free_port(),
    );
    let _redis = Process::start(
        Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
            .args(["--save", "", "--dir"])
            .arg(folder.path()),
    );
    db.insert_tasks("to.redis", 600).await;
    db.execute("UPDATE outbox SET payload = to_json(repeat('x', 1048000))")
        .await;
    // An append-only file would take another 600 MiB.
    let text = format!(
        "[forward]\n'to.redis' = 'redis.cache'\n[redis.cache]\nurl = 'redis://127.0.0.1:{port}'\nallow_loss = true"
    );
    let relay = Running::start(&db, &text);
    eventually(LONG * 6, || db.count("1 = 1"), |left| *left == 0).await;
    let peak = relay.peak_memory();
    assert!(peak < 256, "{peak} MiB");
    relay.stop().await;
    db.remove().await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn a_redis_without_appendonly_fails_a_start_and_a_dry_run() {
    let (db, folder) = (Db::sqlite().await, tempfile::tempdir().expect("a folder"));
    let port = free_port();
    let _redis = Process::start(
        Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir"])
            .arg(folder.path()),
    );
    let connects = async || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
    eventually(LONG, connects, |answers| *answers).await;
    // The pattern matches no topic yet.
    for topic in ["to.redis", "to.*"] {
        let text = format!(
            "[relay]\nlisten = false\n[forward]\n'{topic}' = 'redis.cache'\n[redis.cache]\nurl = 'redis://127.0.0.1:{port}'\n"
        );
        let file = config(&text);
        let args = ["relay", "--config", file.path().to_str().expect("a path")];
        for ran in [
            dry_run(&db, &text).await,
            within(LONG, outbox(&db, &args)).await,
        ] {
            assert!(
                ran.code != 0 && ran.shown().contains("`allow_loss`"),
                "{}",
                ran.shown()
            );
        }
        let allowed = dry_run(&db, &(text + "allow_loss = true")).await;
        assert_eq!(allowed.code, 0, "{}", allowed.shown());
    }
    db.remove().await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn stats_name_a_missing_permission_on_nats() {
    let cause = "the user has no permission to publish to `to.nats`";
    stats_name(r#"publish: { deny: "to.>" }"#, cause).await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn stats_name_a_missing_permission_for_the_inbox_on_nats() {
    let cause = "the user has no permission to subscribe to `_INBOX.>`";
    stats_name(r#"subscribe: { deny: "_INBOX.>" }"#, cause).await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn a_pattern_starts_only_if_nats_allows_the_check_against_loss() {
    let (db, folder) = (Db::sqlite().await, tempfile::tempdir().expect("a folder"));
    // These are the subjects that the manual lists.
    let check = r#""$JS.API.STREAM.NAMES", "$JS.API.STREAM.INFO.*", "$JS.API.CONSUMER.LIST.*""#;
    for (more, is_refused) in [("", true), (check, false)] {
        let permissions = format!(r#"publish: {{ allow: ["to.>", {more}] }}"#);
        let (_nats, port) = start_nats(folder.path(), &permissions).await;
        let text = format!(
            "[relay]\nlisten = false\n[forward]\n'to.*' = 'nats.events'\n[nats.events]\nurl = 'nats://relay:none@127.0.0.1:{port}'\n"
        );
        let file = config(&text);
        let args = [
            "relay",
            "--once",
            "--config",
            file.path().to_str().expect("a path"),
        ];
        for ran in [
            dry_run(&db, &text).await,
            within(LONG, outbox(&db, &args)).await,
        ] {
            let names_the_repair = ran.shown().contains("`allow_loss`");
            assert_eq!(
                (ran.code != 0, names_the_repair),
                (is_refused, is_refused),
                "{}",
                ran.shown()
            );
        }
    }
    db.remove().await;
}

/// Starts NATS with the user `relay`, which has these permissions.
async fn start_nats(folder: &Path, permissions: &str) -> (Process, u16) {
    let (port, settings) = (free_port(), folder.join("nats.conf"));
    let user = format!("{{ user: relay, password: none, permissions: {{ {permissions} }} }}");
    std::fs::write(&settings, format!("authorization {{ users: [{user}] }}")).expect("a file");
    let nats = Process::start(
        Command::new("nats-server")
            .args(["-a", "127.0.0.1", "-p", &port.to_string(), "-c"])
            .arg(settings),
    );
    let connects = async || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
    eventually(LONG, connects, |answers| *answers).await;
    (nats, port)
}

/// Forwards to NATS as a user with these permissions, until `outbox stats` shows the cause.
async fn stats_name(permissions: &str, cause: &str) {
    let (db, folder) = (Db::sqlite().await, tempfile::tempdir().expect("a folder"));
    let (_nats, port) = start_nats(folder.path(), permissions).await;
    let text = format!(
        r#"
        [forward]
        "to.nats" = "nats.events"

        [nats.events]
        url = "nats://relay:none@127.0.0.1:{port}"
        check_stream = false
        "#
    );
    db.insert_tasks("to.nats", 1).await;
    let relay = Running::start(&db, &text);
    let stats = async || {
        let output = command(&db, &["stats"]).output().await.expect("runs");
        let wrapped = String::from_utf8_lossy(&output.stdout);
        Vec::from_iter(wrapped.split_whitespace()).join(" ")
    };
    eventually(LONG * 2, stats, |stats| stats.contains(cause)).await;
    relay.stop().await;
    db.remove().await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn the_relay_starts_without_its_destinations_and_applies_their_settings() {
    let (db, folder) = (Db::sqlite().await, tempfile::tempdir().expect("a folder"));
    let (redis, nats) = (free_port(), free_port());
    let text = format!(
        r#"
        [forward]
        "to.redis" = "redis.cache"
        "to.nats" = "nats.late"

        [redis.cache]
        url = "redis://127.0.0.1:{redis}"
        max_len = 0
        allow_eviction = true
        allow_loss = true

        [nats.late]
        url = "nats://127.0.0.1:{nats}"
        check_stream = false
        "#
    );
    db.insert_tasks("to.redis", 20).await;
    db.insert_tasks("to.nats", 1).await;
    // NATS runs from the start but has no stream yet, which only `check_stream = false` lets pass.
    let _nats = Process::start(
        Command::new("nats-server")
            .args(["-a", "127.0.0.1", "-p", &nats.to_string(), "-js", "-sd"])
            .arg(folder.path()),
    );
    let connect = || async_nats::connect(format!("127.0.0.1:{nats}"));
    let client = eventually(LONG, connect, Result::is_ok).await;
    let mut jetstream = async_nats::jetstream::new(client.expect("connects"));
    jetstream.set_timeout(LONG);
    let relay = Running::start(&db, &text);
    // The rows were due before they were inserted, until the relay tries them and postpones them.
    for topic in ["to.redis", "to.nats"] {
        let postponed =
            format!("topic = '{topic}' AND state = 'pending' AND available_at >= created_at");
        eventually(LONG, || db.count(&postponed), |rows| *rows > 0).await;
    }

    let stream = async_nats::jetstream::stream::Config {
        name: "LATE".to_owned(),
        subjects: vec!["to.nats".to_owned()],
        ..Default::default()
    };
    let mut stream = jetstream.create_stream(stream).await.expect("creates");
    let _redis = Process::start(
        Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--port", &redis.to_string()])
            .args(["--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"])
            .args(["--save", "", "--dir"])
            .arg(folder.path()),
    );
    eventually(LONG * 2, || db.count("1 = 1"), |left| *left == 0).await;
    relay.stop().await;
    assert_eq!(stream.info().await.expect("answers").state.messages, 1);
    let client = redis::Client::open(format!("redis://127.0.0.1:{redis}"));
    let mut connection = client
        .expect("an address")
        .get_connection()
        .expect("connects");
    let stored = redis::cmd("XLEN")
        .arg("to.redis")
        .query::<usize>(&mut connection);
    assert_eq!(stored.expect("answers"), 20);
    db.remove().await;
}

/// The first record of a topic.
fn record(port: u16, topic: &str) -> (String, String) {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", format!("127.0.0.1:{port}"));
    config.set("group.id", "test");
    // `poll` returns `None` for the result of an automatic commit, as it does after a timeout.
    config.set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.create().expect("a consumer");
    let metadata = consumer
        .fetch_metadata(Some(topic), LONG)
        .expect("the topic");
    let partitions = metadata.topics()[0].partitions().iter();
    let from: HashMap<_, _> = partitions
        .map(|partition| ((topic.to_owned(), partition.id()), Offset::Beginning))
        .collect();
    let from = TopicPartitionList::from_topic_map(&from).expect("offsets");
    consumer.assign(&from).expect("assigns");
    let record = consumer.poll(LONG).expect("a record").expect("no error");
    let text = |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap_or_default().to_vec());
    let (key, payload) = (text(record.key()), text(record.payload()));
    (key.expect("a text"), payload.expect("a text"))
}

/// Starts a broker with Kafka's protocol.
pub(crate) fn tansu(port: u16) -> Process {
    let url = format!("tcp://127.0.0.1:{port}");
    let program = std::env::var("OUTBOX_TEST_TANSU").expect("run this by scripts/test");
    Process::start(
        Command::new(program)
            .args(["broker", "--storage-engine", "memory://tansu/"])
            .args(["--listener-url", &url, "--advertised-listener-url", &url]),
    )
}

/// Creates an SQS queue, and returns a client and the queue's URL.
pub(crate) async fn create_queue(endpoint: &str, name: &str) -> (aws_sdk_sqs::Client, String) {
    let client = aws_sdk_sqs::Client::from_conf(
        aws_sdk_sqs::Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::new("eu-central-1"))
            .credentials_provider(Credentials::new("test", "test", None, None, "static"))
            .endpoint_url(endpoint)
            .http_client(aws_smithy_http_client::Builder::new().build_http())
            .build(),
    );
    let made = eventually(
        LONG,
        || async { client.create_queue().queue_name(name).send().await.ok() },
        Option::is_some,
    );
    let queue = made.await.and_then(|made| made.queue_url).expect("a URL");
    (client, queue)
}

/// The command, with static AWS credentials.
pub(crate) fn with_aws(db: &Db, args: &[&str]) -> tokio::process::Command {
    let mut command = command(db, args);
    // Keep the AWS client from looking for credentials anywhere else.
    command
        .env("AWS_CONFIG_FILE", "/dev/null")
        .env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
        .env_remove("AWS_CA_BUNDLE")
        .env_remove("AWS_REGION")
        .env_remove("AWS_DEFAULT_REGION")
        .env("AWS_ACCESS_KEY_ID", "test")
        .env("AWS_SECRET_ACCESS_KEY", "test")
        .env("AWS_EC2_METADATA_DISABLED", "true");
    command
}
