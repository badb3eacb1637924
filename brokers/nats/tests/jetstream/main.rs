//! Tests that forward messages from a database to a stream while the server is running, down, frozen or killed.

mod destinations;
mod interest;
mod nats_source;
mod restore;
mod trouble;

use std::{path::Path, process::Command, time::Duration};

use async_nats::jetstream::{
    self,
    stream::{Config, DiscardPolicy},
};
use futures_util::StreamExt as _;
use outbox::{relay::Health, sink::Sink as _};
use outbox_nats::Nats;
use outbox_tests::{
    Db, Proxy, eventually,
    forwarding::{delivers, ends, forwarded, killed_unrecorded, unavailable},
    process::{Process, again, free_port, told},
    recorder::{TASK, Task},
    relay, try_relay,
    wait::{LONG, millis, secs},
};

static ROUTER: outbox::Router<Nats> = outbox::router![Task => Nats(timeout = "2s")];

/// Uses the default timeout, so that the NATS client times out first.
static PATIENT: outbox::Router<Nats> = outbox::router![Task => Nats];

/// A server started by the test. It stores acknowledged messages on disk.
struct Server {
    folder: tempfile::TempDir,
    port: u16,
    process: Process,
}

fn start(folder: &Path, port: u16) -> Process {
    start_denying(folder, port, "lab.>")
}

fn start_denying(folder: &Path, port: u16, denied: &str) -> Process {
    configure(folder, denied);
    Process::start(
        Command::new("nats-server")
            .args(["-a", "127.0.0.1", "-p", &port.to_string(), "-c"])
            .arg(folder.join("config")),
    )
}

/// Writes the server's configuration. The user `limited` may not publish to the `denied` subjects. The user `importer` belongs to
/// another account, which imports the task subjects.
fn configure(folder: &Path, denied: &str) {
    let config = format!(
        "max_payload: 2000000
        jetstream: {{ store_dir: \"{}\" }}
        no_auth_user: anybody
        accounts: {{
            LAB: {{
                jetstream: enabled
                exports: [{{ service: \"lab.>\" }}]
                users: [
                    {{ user: anybody, password: none }}
                    {{ user: limited, password: none, permissions: {{ publish: {{ deny: \"{denied}\" }} }} }}
                ]
            }}
            OTHER: {{
                jetstream: enabled
                imports: [{{ service: {{ account: LAB, subject: \"lab.>\" }} }}]
                users: [{{ user: importer, password: none }}]
            }}
        }}",
        folder.display()
    );
    std::fs::write(folder.join("config"), config).expect("a file");
}

/// Returns a client that connects in the background and always reconnects.
async fn client(port: u16, user: &str) -> async_nats::Client {
    async_nats::ConnectOptions::with_user_and_password(user.to_owned(), "none".to_owned())
        .retry_on_initial_connect()
        .max_reconnects(None)
        .reconnect_delay_callback(|_| millis(50))
        // The client needs two or three unanswered pings to notice that the server has stopped responding.
        .ping_interval(secs(1))
        .connect(format!("127.0.0.1:{port}"))
        .await
        .expect("connects in the background")
}

/// The configuration of a stream that stores the task subject.
fn tasks() -> Config {
    Config {
        name: "TASKS".to_owned(),
        subjects: vec!["lab.>".to_owned()],
        max_message_size: 50_000,
        ..Config::default()
    }
}

impl Server {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let port = free_port();
        let process = start(folder.path(), port);
        Self {
            folder,
            port,
            process,
        }
    }

    fn restart(&mut self) {
        self.process = start(self.folder.path(), self.port);
    }

    /// Starts a server with a stream that stores the task subject.
    async fn with_stream() -> (Self, Nats, jetstream::Context) {
        let server = Self::new();
        let client = client(server.port, "anybody").await;
        let context = jetstream::new(client.clone());
        eventually(
            LONG,
            || async { context.create_stream(tasks()).await.is_ok() },
            |created| *created,
        )
        .await;
        (server, Nats::new(client), context)
    }
}

async fn stored(context: &jetstream::Context) -> u64 {
    let stream = context.get_stream("TASKS").await.expect("the stream");
    stream.cached_info().state.messages
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_message_arrives_once_with_its_payload_and_headers() {
    let db = Db::sqlite().await;
    let (_server, nats, context) = Server::with_stream().await;
    let mut tx = db.begin().await;
    let task = Task::named("Grüße");
    let publication = task.publication().header("tenant", "a\r\nb");
    let publication = publication.header("Nats-Msg-Id", "theirs");
    let publication = publication.header("topic", "billing");
    let publication = publication.header("outbox-topic", "forged");
    let publication = publication.header("Outbox-Topic", "forged");
    let id = publication.publish(&mut tx).await.expect("publishes").id;
    tx.commit().await;
    let relay = relay!(db, ROUTER, nats);
    assert_eq!(relay.drain().await.expect("drains").delivered, 1);
    let stream = context.get_stream("TASKS").await.expect("the stream");
    let message = stream.get_raw_message(1).await.expect("the message");
    assert_eq!(message.subject.as_str(), "lab.task");
    assert_eq!(message.payload, r#"{"name":"Grüße","number":0}"#.as_bytes());
    for (name, value) in [
        ("Nats-Msg-Id", &*id.to_string()),
        ("outbox-topic", TASK),
        ("topic", "billing"),
        ("key", "Grüße"),
        ("version", "1"),
        ("tenant", "a%0D%0Ab"),
    ] {
        let found = message.headers.get(name).map(|value| value.as_str());
        assert_eq!(found, Some(value), "{name}");
    }
    let [published, own] =
        ["outbox-message-id", "Nats-Msg-Id"].map(|name| message.headers.get(name));
    assert_eq!(published, own);
    let headers = format!("{:?}", message.headers);
    assert!(!headers.contains("forged"), "{headers}");
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_missing_stream_or_invalid_subject_fails_the_startup_check() {
    let db = Db::sqlite().await;
    let (_server, nats, _) = Server::with_stream().await;
    for (subject, expected) in [
        ("other.task", "no stream stores"),
        ("a..b", "not a valid NATS subject"),
    ] {
        let nats = nats.clone().subject(move |_| subject.to_owned());
        let refused = try_relay!(db, ROUTER, nats).expect_err("is refused");
        let error = refused.to_string();
        assert!(
            error.contains(expected) && error.contains(subject),
            "{error}"
        );
    }
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_subject_imported_from_another_account_works_without_the_stream_check() {
    let db = Db::sqlite().await;
    let (server, _, context) = Server::with_stream().await;
    let nats = Nats::new(client(server.port, "importer").await);
    let missing = nats.check(TASK).await.expect_err("no stream is listed");
    assert!(!missing.is_unavailable(), "{missing}");
    assert!(missing.to_string().contains("`check_stream`"), "{missing}");
    let nats = nats.check_stream(false);
    nats.check(TASK).await.expect("is not checked");
    db.publish(&Task::named("imported")).await;
    ends(&db, relay!(db, ROUTER, nats).spawn(), 1, 0).await;
    assert_eq!(stored(&context).await, 1);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_starts_while_the_server_is_down_and_keeps_a_large_message() {
    let db = Db::sqlite().await;
    let (mut server, _, context) = Server::with_stream().await;
    let unlimited = Config {
        max_message_size: -1,
        ..tasks()
    };
    context.update_stream(unlimited).await.expect("updates");
    server.process.kill();
    // More than the 1 MiB that the client assumes before its first connection, and less than the server accepts.
    let id = db.publish(&Task::named("large")).await.id;
    db.enlarge_task(id, 1_200_000).await;
    let nats = Nats::new(client(server.port, "anybody").await);
    let (checked, relay) = tokio::join!(nats.check(TASK), async {
        relay!(db, ROUTER, nats; max_attempts(1)).spawn()
    });
    let error = checked.expect_err("nothing listens");
    assert!(error.is_unavailable(), "{error}");
    unavailable(&relay, "NATS is unreachable").await;
    assert!(error.to_string().contains("unreachable"), "{error}");
    server.restart();
    ends(&db, relay, 1, 0).await;
    let stream = || async { context.get_stream("TASKS").await.is_ok() };
    eventually(LONG, stream, |reconnected| *reconnected).await;
    assert_eq!(stored(&context).await, 1);
    db.remove().await;
}

/// Only a full replicated stream on NATS 2.10.14 to 2.10.29 sends this reply, and the tests have no such server. A plain subscriber
/// therefore stands in for the stream and sends the same reply to each publish.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_duplicate_without_a_sequence_number_is_not_delivered() {
    let db = Db::sqlite().await;
    let (_server, nats, context) = Server::with_stream().await;
    let client = context.client();
    context.delete_stream("TASKS").await.expect("deletes");
    let mut publishes = client.subscribe(TASK).await.expect("subscribes");
    let nats = nats.check_stream(false);
    let relay = relay!(db, ROUTER, nats; max_attempts(1)).spawn();
    db.publish(&Task::named("kept")).await;
    let stand_in = async {
        while let Some(publish) = publishes.next().await {
            let answer = r#"{"stream":"TASKS","seq":0,"duplicate":true}"#;
            let reply = publish.reply.expect("waits for an acknowledgement");
            client.publish(reply, answer.into()).await.expect("replies");
        }
    };
    tokio::select! {
        () = stand_in => panic!("the subscription ended"),
        () = unavailable(&relay, "has not stored the message") => {}
    }
    assert_eq!(relay.counts().delivered, 0);
    publishes.unsubscribe().await.expect("unsubscribes");
    context.create_stream(tasks()).await.expect("creates");
    ends(&db, relay, 1, 0).await;
    assert_eq!(stored(&context).await, 1);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn an_oversized_message_is_dead_lettered_and_the_others_are_delivered() {
    let db = Db::sqlite().await;
    let (_server, nats, context) = Server::with_stream().await;
    let ids = db.publish_all(&Task::numbered(5)).await;
    // One is too large for the server, and one for the stream.
    db.enlarge_task(ids[1], 2_100_000).await;
    db.enlarge_task(ids[3], 60_000).await;
    let counts = relay!(db, ROUTER, nats).drain().await.expect("drains");
    assert_eq!((counts.delivered, counts.dead), (3, 2), "{counts:?}");
    assert_eq!(stored(&context).await, 3);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_lost_acknowledgement_causes_no_duplicate() {
    let db = Db::sqlite().await;
    let (server, _, context) = Server::with_stream().await;
    let proxy = Proxy::to("127.0.0.1", server.port).await;
    let nats = Nats::new(client(proxy.port(), "anybody").await);
    let relay = relay!(db, ROUTER, nats; max_attempts(1)).spawn();
    db.publish(&Task::named("first")).await;
    forwarded(&db).await;
    proxy.mute();
    db.publish_all(&Task::numbered(20)).await;
    ends(&db, relay, 21, 0).await;
    assert_eq!(stored(&context).await, 21);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_missing_or_full_stream_costs_no_attempt() {
    let db = Db::sqlite().await;
    let (_server, nats, context) = Server::with_stream().await;
    let relay = relay!(db, ROUTER, nats; max_attempts(1)).spawn();
    let gone = context.delete_stream("TASKS").await;
    gone.expect("deletes the stream");
    db.publish_all(&Task::numbered(20)).await;
    unavailable(&relay, "no stream found").await;
    let small = Config {
        max_messages: 10,
        discard: DiscardPolicy::New,
        ..tasks()
    };
    let made = context.create_stream(small).await;
    made.expect("creates a small stream");
    unavailable(&relay, "maximum messages exceeded").await;
    assert_eq!(stored(&context).await, 10);
    let grown = context.update_stream(tasks()).await;
    grown.expect("has room for more");
    ends(&db, relay, 20, 0).await;
    assert_eq!(stored(&context).await, 20);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_missing_permission_costs_no_attempt() {
    let db = Db::sqlite().await;
    let (server, _, context) = Server::with_stream().await;
    let nats = Nats::new(client(server.port, "limited").await);
    let relay = relay!(db, ROUTER, nats; max_attempts(1)).spawn();
    db.publish_all(&Task::numbered(20)).await;
    unavailable(&relay, "did not answer").await;
    configure(server.folder.path(), "none.>");
    server.process.reload();
    ends(&db, relay, 20, 0).await;
    assert_eq!(stored(&context).await, 20);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_killed_before_settling_causes_no_duplicate() {
    if let Some((db, port)) = told().await {
        let relay = relay!(db, ROUTER, Nats::new(client(port, "anybody").await));
        relay.run_until(std::future::pending()).await.expect("runs");
    }
    let db = Db::sqlite().await;
    let (server, nats, context) = Server::with_stream().await;
    let relay = again(
        "a_relay_killed_before_settling_causes_no_duplicate",
        &db,
        server.port,
    );
    db.publish(&Task::named("first")).await;
    forwarded(&db).await;
    server.process.freeze();
    db.publish(&Task::named("second")).await;
    let sending = || db.count("state = 'processing'");
    eventually(LONG, sending, |sending| *sending == 1).await;
    let arrived = async {
        server.process.thaw();
        eventually(LONG, || stored(&context), |stored| *stored == 2).await;
    };
    killed_unrecorded(&db, relay, arrived).await;
    ends(&db, relay!(db, ROUTER, nats).spawn(), 1, 0).await;
    assert_eq!(stored(&context).await, 2);
    db.remove().await;
}

/// Number of messages to forward in the tests that disrupt the server.
const MANY: usize = 20_000;

/// Disrupts the server while a relay is delivering, and checks that no message is lost, dead-lettered or duplicated.
async fn disturbed(disturb: impl AsyncFnOnce(&mut Server)) {
    let db = Db::sqlite().await;
    let (mut server, nats, context) = Server::with_stream().await;
    db.insert_tasks(TASK, MANY).await;
    let relay = relay!(db, ROUTER, nats).spawn();
    delivers(&relay, 1_000).await;
    disturb(&mut server).await;
    ends(&db, relay, MANY, 0).await;
    assert_eq!(stored(&context).await, MANY as u64);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_killed_server_causes_no_message_loss() {
    disturbed(async |server| {
        server.process.kill();
        tokio::time::sleep(secs(2)).await;
        server.restart();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_frozen_server_causes_no_loss_or_duplicates() {
    disturbed(async |server| {
        server.process.freeze();
        tokio::time::sleep(Duration::from_secs(6)).await;
        server.process.thaw();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_server_that_stops_reading_costs_no_attempt() {
    const MANY: usize = 1_000;
    let db = Db::sqlite().await;
    let (server, _, context) = Server::with_stream().await;
    // More data than the connection can buffer while the server is not reading.
    db.insert_tasks("lab.task", MANY).await;
    db.execute(
        r#"UPDATE outbox SET payload = '{"name":"' || hex(zeroblob(10000)) || '","number":9}'"#,
    )
    .await;
    let client = async_nats::ConnectOptions::new().client_capacity(1);
    let client = client.connect(format!("127.0.0.1:{}", server.port)).await;
    let nats = Nats::new(client.expect("a client"));
    let relay = relay!(db, PATIENT, nats; max_attempts(1));
    server.process.freeze();
    let relay = relay.spawn();
    let claimed = || db.count("state = 'processing'");
    // Both states last for as long as the server is frozen, so a slow machine cannot miss them.
    let is_degraded = |health: &Health| matches!(health, Health::Degraded(_));
    eventually(LONG * 4, async || relay.health(), is_degraded).await;
    // At most one message stays in flight, as the trial that tests whether the server has recovered.
    eventually(LONG * 4, claimed, |claimed| *claimed <= 1).await;
    server.process.thaw();
    forwarded(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, counts.dead),
        (MANY as u64, 0),
        "{counts:?}"
    );
    assert_eq!(stored(&context).await, MANY as u64);
    db.remove().await;
}
