//! Tests that forward messages from a database to RabbitMQ queues.
//!
//! RabbitMQ takes a lot of CPU time to start, and each test runs in its own process. A single test therefore starts one server and
//! runs all scenarios against it. `OUTBOX_TEST_RABBITMQ` is the path of `rabbitmq-server`, and defaults to Debian's.

mod destinations;
mod rabbitmq_source;
mod trouble;

use std::{
    collections::HashSet,
    ffi::OsStr,
    os::unix::process::CommandExt as _,
    panic::AssertUnwindSafe,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::join_all};
use lapin::{
    Channel, Connection, ConnectionProperties, ExchangeKind,
    message::Delivery,
    options::{BasicConsumeOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions},
    types::{AMQPValue, FieldTable},
};
use outbox::sink::{Outgoing, Sink};
use outbox_rabbitmq::RabbitMq;
use outbox_tests::{
    Db, Proxy, eventually,
    forwarding::{delivers, ends, forwarded, unavailable},
    process::{Process, free_port},
    recorder::{OtherTask, TASK, Task},
    relay, try_relay,
    wait::{LONG, millis, secs, within},
};

static ROUTER: outbox::Router<RabbitMq> = outbox::router![Task => RabbitMq];

/// Uses a short timeout.
static HURRIED: outbox::Router<RabbitMq> = outbox::router![Task => RabbitMq(timeout = "2s")];

static BOTH: outbox::Router<RabbitMq> = outbox::router![Task => RabbitMq, OtherTask => RabbitMq];

/// Runs scenarios concurrently, each with its own queues, and returns the names of those that panicked.
macro_rules! failures {
    ($server:expr; $($scenario:path),* $(,)?) => {{
        let scenarios = [$(
            AssertUnwindSafe($scenario($server))
                .catch_unwind()
                .map(|ended| ended.is_err().then_some(stringify!($scenario)))
                .boxed_local()
        ),*];
        join_all(scenarios).await.into_iter().flatten().collect::<Vec<_>>()
    }};
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn all_scenarios_pass_on_one_server() {
    let mut server = Server::new().await;
    let mut failed = failures!(
        &server;
        a_message_arrives_through_an_exchange_with_its_properties_and_headers,
        a_missing_destination_fails_the_startup_check,
        destinations::an_ordered_enum_needs_one_queue_or_an_exchange,
        unroutable_messages_wait_until_the_queue_exists,
        an_oversized_message_is_dead_lettered,
        headers_that_exceed_a_frame_are_dead_lettered_and_disturb_no_other_message,
        a_lost_confirmation_causes_a_duplicate_with_the_same_id,
        messages_wait_while_the_queue_is_full,
        a_missing_exchange_or_permission_costs_no_attempt,
        an_unavailable_topic_does_not_block_other_topics,
        a_routing_key_that_is_too_long_is_reported_and_costs_no_attempt,
        trouble::a_slow_server_gets_each_message_once,
        trouble::unusual_keys_are_delivered,
        trouble::the_server_decides_whether_a_message_is_too_large,
    );
    failed.extend(failures!(
        &server;
        rabbitmq_source::a_relay_starts_while_rabbitmq_is_down_and_receives_what_the_sink_sends,
        rabbitmq_source::a_full_backlog_keeps_its_place,
        rabbitmq_source::a_reader_waits_for_the_messages_that_a_stale_reader_holds,
        rabbitmq_source::every_record_of_another_client_is_accounted_for,
        rabbitmq_source::an_unreadable_message_is_reported_and_costs_no_other_message,
        rabbitmq_source::slow_draining_does_not_use_up_the_delivery_limit,
        rabbitmq_source::no_more_is_prefetched_than_the_backlog_holds,
        rabbitmq_source::foreign_messages_are_read,
        rabbitmq_source::a_source_refuses_unsafe_queues_and_wrong_settings,
    ));
    failed.extend(failures!(&server; trouble::ten_topics_on_a_frozen_server_leave_room_for_others));
    // A scenario that has failed may have left the server frozen, or in an alarm.
    server.signal("-CONT");
    failed.extend(failures!(&server; trouble::an_alarm_is_named_and_holds_up_only_its_topics));
    server.control("set_vm_memory_high_watermark 0.4").await;
    failed.extend(failures!(
        &mut server;
        no_message_is_lost_and_a_relay_can_start_after_the_server_is_killed,
    ));
    assert!(failed.is_empty(), "these scenarios failed: {failed:#?}");
}

fn server_program() -> PathBuf {
    let chosen = std::env::var_os("OUTBOX_TEST_RABBITMQ");
    chosen.map_or_else(
        || "/usr/lib/rabbitmq/bin/rabbitmq-server".into(),
        PathBuf::from,
    )
}

/// Looks for the program in the server's directory first, because a standalone installation keeps its Erlang there.
fn installed(program: impl AsRef<OsStr>) -> Command {
    let beside = server_program().with_file_name("");
    let system = std::env::var_os("PATH").unwrap_or_default();
    let path = std::iter::once(beside).chain(std::env::split_paths(&system));
    let mut command = Command::new(program);
    command.env("PATH", std::env::join_paths(path).expect("a search path"));
    command
}

/// Erlang flags that save CPU time: a single scheduler that is not bound to a core, and no busy waiting.
const FRUGAL: &str = "+S 1 +stbt u +sbwt none +sbwtdcpu none +sbwtdio none";

/// A server with its own directory and its own Erlang port mapper (`epmd`).
struct Server {
    folder: tempfile::TempDir,
    ports: [u16; 3],
    /// The port mapper, which is stopped after the server. The nodes of a cluster share that of the first.
    _register: Option<Process>,
    process: Child,
}

fn start(folder: &Path, ports: [u16; 3]) -> Child {
    std::fs::write(folder.join("plugins"), "[].").expect("a file");
    let settings = "max_message_size = 20000000\n";
    std::fs::write(folder.join("rabbitmq.conf"), settings).expect("a file");
    command(server_program(), folder, ports)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        // The script starts child processes, which must be killed with it.
        .process_group(0)
        .spawn()
        .expect("rabbitmq-server, which scripts/setup installs")
}

/// Builds a command that runs one of RabbitMQ's programs for the server in `folder`.
fn command(
    program: impl AsRef<OsStr>,
    folder: &Path,
    [port, of_the_node, of_the_register]: [u16; 3],
) -> Command {
    let within = |name: &str| folder.join(name);
    let mut command = installed(program);
    command
        .env("HOME", folder)
        .env("RABBITMQ_NODENAME", format!("outbox{port}@localhost"))
        .env("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1")
        .env("RABBITMQ_NODE_PORT", port.to_string())
        .env("RABBITMQ_DIST_PORT", of_the_node.to_string())
        .env("ERL_EPMD_ADDRESS", "127.0.0.1")
        .env("ERL_EPMD_PORT", of_the_register.to_string())
        .env(
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
            format!("{FRUGAL} -kernel inet_dist_use_interface {{127,0,0,1}}"),
        )
        .env("RABBITMQ_CTL_ERL_ARGS", FRUGAL)
        .env("RABBITMQ_MNESIA_BASE", within("mnesia"))
        .env("RABBITMQ_LOG_BASE", within("log"))
        .env("RABBITMQ_PID_FILE", within("pid"))
        .env("RABBITMQ_CONFIG_FILE", within("rabbitmq"))
        .env("RABBITMQ_CONF_ENV_FILE", within("none"))
        .env("RABBITMQ_ENABLED_PLUGINS_FILE", within("plugins"));
    command
}

impl Server {
    async fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let ports = [(); 3].map(|()| free_port());
        let register = Process::start(installed("epmd").args([
            "-address",
            "127.0.0.1",
            "-port",
            &ports[2].to_string(),
        ]));
        Self::start(folder, ports, Some(register)).await
    }

    /// Starts another node, which joins this one's cluster.
    async fn join(&self) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let [ours, theirs] =
            [&self.folder, &folder].map(|folder| folder.path().join(".erlang.cookie"));
        std::fs::copy(ours, theirs).expect("a cookie");
        let node = Self::start(folder, [free_port(), free_port(), self.ports[2]], None).await;
        let join = format!("join_cluster outbox{}@localhost", self.ports[0]);
        for words in ["stop_app", &join, "start_app"] {
            node.control(words).await;
        }
        node
    }

    async fn start(folder: tempfile::TempDir, ports: [u16; 3], register: Option<Process>) -> Self {
        let process = start(folder.path(), ports);
        let server = Self {
            folder,
            ports,
            _register: register,
            process,
        };
        server.answers().await;
        server
    }

    fn address(&self) -> String {
        format!("amqp://127.0.0.1:{}", self.ports[0])
    }

    async fn answers(&self) {
        let address = self.address();
        let connects = async || {
            // Each attempt starts threads, which would take processor time from the server.
            tokio::time::sleep(millis(250)).await;
            let connected = Connection::connect(&address, ConnectionProperties::default());
            // A server that is starting may accept a connection and never respond on it.
            let connected = tokio::time::timeout(secs(5), connected).await;
            connected.is_ok_and(|connected| connected.is_ok())
        };
        // Erlang starts very slowly on a busy machine.
        eventually(secs(300), connects, |answers| *answers).await;
    }

    /// Runs `rabbitmqctl` with the given space-separated arguments.
    async fn control(&self, words: &str) {
        let mut command = command("rabbitmqctl", self.folder.path(), self.ports);
        command.args(words.split(' '));
        let done = tokio::process::Command::from(command).output().await;
        let done = done.expect("rabbitmqctl, which scripts/setup installs");
        assert!(done.status.success(), "{words}: {done:?}");
    }

    fn kill(&mut self) {
        let group = format!("-{}", self.process.id());
        let _ = Command::new("kill").args(["-KILL", "--", &group]).status();
        let _ = self.process.wait();
    }

    async fn restart(&mut self) {
        self.process = start(self.folder.path(), self.ports);
        self.answers().await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

struct Client {
    channel: Channel,
    _connection: Connection,
}

impl Client {
    async fn of(server: &Server) -> Self {
        let address = server.address();
        let connection = Connection::connect(&address, ConnectionProperties::default());
        let connection = connection.await.expect("connects");
        Self {
            channel: connection.create_channel().await.expect("a channel"),
            _connection: connection,
        }
    }

    async fn queue(&self, name: &str) {
        self.queue_with(name, FieldTable::default()).await;
    }

    async fn queue_with(&self, name: &str, arguments: FieldTable) {
        let options = QueueDeclareOptions {
            durable: true,
            ..QueueDeclareOptions::default()
        };
        let made = self.channel.queue_declare(name.into(), options, arguments);
        made.await.expect("declares the queue");
    }

    /// Declares an exchange that routes all messages to `queue`.
    async fn exchange(&self, name: &str, queue: &str) {
        let (options, none) = (ExchangeDeclareOptions::default(), FieldTable::default);
        let kind = ExchangeKind::Topic;
        let made = self
            .channel
            .exchange_declare(name.into(), kind, options, none());
        made.await.expect("declares the exchange");
        let (key, options) = ("#".into(), QueueBindOptions::default());
        let bound = self
            .channel
            .queue_bind(queue.into(), name.into(), key, options, none());
        bound.await.expect("binds the queue");
    }

    /// Consumes all messages in a queue. If the queue has fewer than `expected`, waits for the rest.
    async fn received(&self, queue: &str, expected: u32) -> Vec<Delivery> {
        let options = QueueDeclareOptions {
            passive: true,
            ..QueueDeclareOptions::default()
        };
        let (name, none) = (|| queue.into(), FieldTable::default);
        let asked = self.channel.queue_declare(name(), options, none());
        let expected = expected.max(asked.await.expect("the queue").message_count());
        let options = BasicConsumeOptions {
            no_ack: true,
            ..BasicConsumeOptions::default()
        };
        let consumer = self.channel.basic_consume(name(), name(), options, none());
        let consumer = consumer.await.expect("consumes").take(expected as usize);
        let all = within(secs(90), consumer.try_collect::<Vec<_>>());
        let all = all.await.expect("messages");
        let end = self.channel.basic_cancel(name(), Default::default());
        end.await.expect("cancels the consumer");
        all
    }
}

fn to(server: &Server, queue: &'static str) -> RabbitMq {
    RabbitMq::new(server.address()).routing_key(move |_| queue.to_owned())
}

async fn a_message_arrives_through_an_exchange_with_its_properties_and_headers(server: &Server) {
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

async fn a_missing_destination_fails_the_startup_check(server: &Server) {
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

async fn unroutable_messages_wait_until_the_queue_exists(server: &Server) {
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

async fn an_oversized_message_is_dead_lettered(server: &Server) {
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

async fn headers_that_exceed_a_frame_are_dead_lettered_and_disturb_no_other_message(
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
async fn a_routing_key_that_is_too_long_is_reported_and_costs_no_attempt(server: &Server) {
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

async fn a_lost_confirmation_causes_a_duplicate_with_the_same_id(server: &Server) {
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

async fn messages_wait_while_the_queue_is_full(server: &Server) {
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

async fn a_missing_exchange_or_permission_costs_no_attempt(server: &Server) {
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

async fn an_unavailable_topic_does_not_block_other_topics(server: &Server) {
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

async fn no_message_is_lost_and_a_relay_can_start_after_the_server_is_killed(server: &mut Server) {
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
