//! Tests that forward messages from a database to a stream on a Redis server, which each test starts itself.

mod persistence;
mod redis_source;
mod restore;
mod trouble;

use std::{
    collections::{HashMap, HashSet},
    process::Command,
};

use outbox::{relay::RelayHandle, sink::Sink as _};
use outbox_redis::Redis;
use outbox_tests::{
    Db, Proxy, eventually,
    forwarding::{delivers, ends, forwarded, killed_unrecorded, unavailable},
    process::{Process, again, free_port, told},
    recorder::{TASK, Task},
    relay, try_relay,
    wait::{LONG, millis, secs, within},
};
use redis::{AsyncConnectionConfig, Client, FromRedisValue, aio::MultiplexedConnection};

static ROUTER: outbox::Router<Redis> = outbox::router![Task => Redis];

/// Makes the server block all writes until `CLIENT UNPAUSE`.
const PAUSE: &str = "CLIENT PAUSE 600000 WRITE";

/// A server started by the test. It writes each entry to disk before it replies.
struct Server {
    folder: tempfile::TempDir,
    port: u16,
    process: Process,
}

fn client(port: u16) -> Client {
    Client::open(format!("redis://127.0.0.1:{port}")).expect("an address")
}

impl Server {
    async fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let port = free_port();
        let process = Self::start(&folder, port, &[]);
        let server = Self {
            folder,
            port,
            process,
        };
        server.answers().await;
        server
    }

    fn start(folder: &tempfile::TempDir, port: u16, options: &[&str]) -> Process {
        Process::start(
            Command::new("redis-server")
                .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
                .args(["--appendonly", "yes", "--appendfsync", "always"])
                .args(["--save", "", "--proto-max-bulk-len", "1mb", "--dir"])
                .arg(folder.path())
                .args(options),
        )
    }

    async fn restart(&mut self) {
        self.process = Self::start(&self.folder, self.port, &[]);
        self.answers().await;
    }

    async fn answers(&self) {
        let answers = || async {
            let mut connection = self.connects().await?;
            // The server replies with an error while it is loading its data.
            redis::cmd("PING").query_async::<()>(&mut connection).await
        };
        let answered = eventually(LONG, answers, Result::is_ok).await;
        answered.expect("answers");
    }

    async fn connects(&self) -> redis::RedisResult<MultiplexedConnection> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(LONG))
            .set_response_timeout(Some(LONG));
        let client = client(self.port);
        client
            .get_multiplexed_async_connection_with_config(&config)
            .await
    }

    /// Runs a command, given as space-separated words, and returns the reply.
    async fn says<T: FromRedisValue>(&self, command: &str) -> T {
        let mut words = command.split(' ');
        let mut asked = redis::cmd(words.next().expect("a command"));
        asked.arg(words.collect::<Vec<_>>());
        let mut connection = self.connects().await.expect("connects");
        let said = asked.query_async(&mut connection).await;
        said.unwrap_or_else(|error| panic!("{command}: {error}"))
    }

    /// Returns the entries of the task stream.
    async fn stored(&self) -> Vec<HashMap<String, String>> {
        let entries = self.says::<Vec<(String, HashMap<String, String>)>>("XRANGE lab.task - +");
        entries
            .await
            .into_iter()
            .map(|(_, fields)| fields)
            .collect()
    }

    /// Waits until the server, after a [`PAUSE`], is blocking the sink's writes.
    async fn holds_messages(&self) {
        let asked = || self.says::<String>("INFO clients");
        eventually(LONG, asked, |info| info.contains("blocked_clients:1")).await;
    }

    fn sink(&self) -> Redis {
        Redis::new(client(self.port))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn an_entry_has_all_fields_of_the_message() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let mut tx = db.begin().await;
    let task = Task::named("Grüße");
    let publication = task.publication().header("tenant", "a\r\nb");
    let publication = publication.header("payload", "theirs");
    let publication = publication.header("topic", "theirs");
    let id = publication.publish(&mut tx).await.expect("publishes").id;
    tx.commit().await;
    let relay = relay!(db, ROUTER, server.sink());
    assert_eq!(relay.drain().await.expect("drains").delivered, 1);
    let expected = [
        ("id", &*id.to_string()),
        ("topic", TASK),
        ("version", "1"),
        ("key", "Grüße"),
        ("payload", r#"{"name":"Grüße","number":0}"#),
        ("header:outbox-message-id", &*id.to_string()),
        ("header:tenant", "a\r\nb"),
        ("header:payload", "theirs"),
        ("header:topic", "theirs"),
    ];
    let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
    assert_eq!(server.stored().await, [HashMap::from(expected)]);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn max_len_trims_the_stream() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    db.publish_all(&Task::numbered(1_000)).await;
    let relay = relay!(db, ROUTER, server.sink().max_len(100));
    assert_eq!(relay.drain().await.expect("drains").delivered, 1_000);
    let kept: usize = server.says("XLEN lab.task").await;
    assert!((100..1_000).contains(&kept), "{kept}");
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_max_len_of_zero_keeps_all_messages() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    db.publish_all(&Task::numbered(20)).await;
    let relay = relay!(db, ROUTER, server.sink().max_len(0));
    assert_eq!(relay.drain().await.expect("drains").delivered, 20);
    assert_eq!(server.stored().await.len(), 20);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn the_check_refuses_only_a_policy_that_can_evict_a_stream() {
    let server = Server::new().await;
    for (limit, policy, evicts) in [
        ("1gb", "allkeys-lru", true),
        ("1gb", "allkeys-lfu", true),
        ("1gb", "allkeys-random", true),
        ("1gb", "volatile-lru", false),
        ("1gb", "noeviction", false),
        ("0", "allkeys-lru", false),
    ] {
        let settings = format!("CONFIG SET maxmemory {limit} maxmemory-policy {policy}");
        server.says::<()>(&settings).await;
        let refusal = server.sink().check(TASK).await.err();
        assert_eq!(refusal.is_some(), evicts, "{settings}: {refusal:?}");
        if let Some(error) = refusal {
            assert!(error.is_unavailable(), "{error}");
            assert!(error.to_string().contains(policy), "{error}");
        }
        let allowed = server.sink().allow_eviction(true).check(TASK).await;
        allowed.expect("is allowed");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn messages_wait_while_the_server_can_evict_their_stream() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let relay = relay!(db, ROUTER, server.sink(); max_attempts(1)).spawn();
    db.publish(&Task::named("first")).await;
    forwarded(&db).await;
    let evict = "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru";
    server.says::<()>(evict).await;
    db.publish_all(&Task::numbered(20)).await;
    unavailable(&relay, "maxmemory-policy allkeys-lru").await;
    assert_eq!(server.stored().await.len(), 1);
    let keep = "CONFIG SET maxmemory-policy noeviction";
    server.says::<()>(keep).await;
    ends(&db, relay, 21, 0).await;
    assert_eq!(server.stored().await.len(), 21);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_user_who_may_only_add_entries_and_see_the_settings_can_deliver() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let user = "ACL SETUSER writer on >secret ~* +xadd +info";
    server.says::<()>(user).await;
    let address = format!("redis://writer:secret@127.0.0.1:{}", server.port);
    let redis = Redis::new(Client::open(address).expect("an address"));
    db.publish(&Task::named("written")).await;
    ends(&db, relay!(db, ROUTER, redis).spawn(), 1, 0).await;
    assert_eq!(server.stored().await.len(), 1);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn messages_wait_while_the_password_is_missing() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let relay = relay!(db, ROUTER, server.sink(); max_attempts(1)).spawn();
    db.publish(&Task::named("first")).await;
    forwarded(&db).await;
    // This connection stays logged in, and the sink has to open a new one.
    let mut operator = server.connects().await.expect("connects");
    let mut run = async |command: &str, arguments: [&str; 3]| {
        let mut command = redis::cmd(command);
        let done = command.arg(&arguments).exec_async(&mut operator).await;
        done.expect("runs");
    };
    run("CONFIG", ["SET", "requirepass", "secret"]).await;
    run("CLIENT", ["KILL", "TYPE", "normal"]).await;
    db.publish_all(&Task::numbered(20)).await;
    unavailable(&relay, "NOAUTH").await;
    run("CONFIG", ["SET", "requirepass", ""]).await;
    ends(&db, relay, 21, 0).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_starts_while_the_server_is_down() {
    let (db, mut server) = (Db::sqlite().await, Server::new().await);
    server.process.kill();
    let redis = server.sink();
    let error = redis.check(TASK).await.expect_err("nothing listens");
    assert!(error.is_unavailable(), "{error}");
    assert!(error.to_string().contains("unreachable"), "{error}");
    let relay = relay!(db, ROUTER, redis; max_attempts(1)).spawn();
    db.publish(&Task::named("early")).await;
    unavailable(&relay, "unreachable").await;
    server.restart().await;
    ends(&db, relay, 1, 0).await;
    assert_eq!(server.stored().await.len(), 1);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_wrong_key_type_or_bad_credentials_fail_the_startup_check() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    server.says::<()>("SET shop:lab.task 1").await;
    server
        .says::<()>("ACL SETUSER shop on >secret ~* +@all")
        .await;
    let taken = server.sink().stream(|topic| format!("shop:{topic}"));
    let address = |user| format!("redis://{user}@127.0.0.1:{}", server.port);
    let stranger = Client::open(address("shop:guessed")).expect("an address");
    let refused = [
        (taken, "the key `shop:lab.task` holds a string"),
        (Redis::new(stranger), "WRONGPASS"),
    ];
    for (redis, expected) in refused {
        let sink = format!("{redis:?}");
        let error = try_relay!(db, ROUTER, redis).expect_err("is refused");
        let error = format!("{error} {error:?}");
        assert!(error.contains(expected), "{error}");
        assert!(
            !format!("{error} {sink}").contains("guessed"),
            "{error} {sink}"
        );
    }
    let known = Client::open(address("shop:secret")).expect("an address");
    server.says::<()>("ACL SETUSER default resetpass").await;
    let _ = relay!(db, ROUTER, Redis::new(known));
    let error = try_relay!(db, ROUTER, server.sink()).expect_err("is refused");
    assert!(error.to_string().contains("NOAUTH"), "{error}");
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn an_oversized_message_is_dead_lettered_and_the_others_are_delivered() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let ids = db.publish_all(&Task::numbered(20)).await;
    db.enlarge_task(ids[10], 1_200_000).await;
    let relay = relay!(db, ROUTER, server.sink(); max_attempts(1)).spawn();
    ends(&db, relay, 19, 1).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_server_that_rejects_writes_costs_no_attempt() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let proxy = Proxy::to("127.0.0.1", server.port).await;
    let redis = Redis::new(client(proxy.port()));
    let relay = relay!(db, ROUTER, redis; max_attempts(1)).spawn();
    let replica = format!("REPLICAOF 127.0.0.1 {}", free_port());
    for (trouble, end, expected) in [
        ("SET lab.task 1", "DEL lab.task", "WRONGTYPE"),
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "OOM"),
        (
            "ACL SETUSER default -xadd",
            "ACL SETUSER default +xadd",
            "NoPerm",
        ),
        (&replica, "REPLICAOF NO ONE", "ReadOnly"),
    ] {
        let connections = proxy.accepted();
        server.says::<()>(trouble).await;
        db.publish_all(&Task::numbered(100)).await;
        unavailable(&relay, expected).await;
        server.says::<()>(end).await;
        forwarded(&db).await;
        // The sink reconnects, because another server may have become the primary.
        assert!(proxy.accepted() > connections, "{trouble}");
    }
    ends(&db, relay, 400, 0).await;
    assert_eq!(server.stored().await.len(), 400);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_connection_lost_between_batches_is_replaced_before_sending() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let proxy = Proxy::to("127.0.0.1", server.port).await;
    let relay = relay!(db, ROUTER, Redis::new(client(proxy.port())));
    for lose in [Proxy::cut, Proxy::swallow] {
        lose(&proxy);
        db.publish(&Task::named("next")).await;
        // `drain` does not wait for an unavailable sink, so the first send has to succeed.
        assert_eq!(relay.drain().await.expect("drains").delivered, 1);
    }
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_lost_reply_causes_a_duplicate_with_the_same_id() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let proxy = Proxy::to("127.0.0.1", server.port).await;
    let redis = Redis::new(client(proxy.port()));
    let relay = relay!(db, ROUTER, redis; max_attempts(1)).spawn();
    server.says::<()>(PAUSE).await;
    db.publish(&Task::named("twice")).await;
    server.holds_messages().await;
    proxy.mute();
    server.says::<()>("CLIENT UNPAUSE").await;
    ends(&db, relay, 1, 0).await;
    let stored = server.stored().await;
    assert_eq!(stored.len(), 2);
    assert_eq!(stored[0], stored[1]);
    db.remove().await;
}

/// Counts the distinct messages among these entries.
fn distinct(stored: &[HashMap<String, String>]) -> usize {
    let messages = stored
        .iter()
        .map(|fields| (&fields["id"], &fields["payload"]));
    messages.collect::<HashSet<_>>().len()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_message_published_with_plain_sql_is_delivered() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let (id, payload) = (
        "019b3cf0-7a51-7d3e-8f00-0123456789ab",
        r#"{"name":"plain","number":1}"#,
    );
    db.execute(&format!(
        "INSERT INTO outbox (id, topic, payload) VALUES ('{id}', '{TASK}', '{payload}')"
    ))
    .await;
    ends(&db, relay!(db, ROUTER, server.sink()).spawn(), 1, 0).await;
    let stored = server.stored().await;
    let [fields] = &stored[..] else {
        panic!("{stored:?}");
    };
    assert_eq!((&*fields["id"], &*fields["payload"]), (id, payload));
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn shutdown_waits_for_messages_in_flight() {
    const MANY: usize = 2_000;
    let (db, server) = (Db::sqlite().await, Server::new().await);
    db.insert_tasks(TASK, MANY).await;
    server.says::<()>(PAUSE).await;
    let relay = relay!(db, ROUTER, server.sink(); max_attempts(1), grace(LONG)).spawn();
    server.holds_messages().await;
    assert_eq!(relay.counts().delivered, 0);
    let stop = relay.shutdown();
    tokio::pin!(stop);
    let early = tokio::time::timeout(millis(50), &mut stop).await;
    assert!(
        early.is_err(),
        "shutdown must wait for the messages in flight: {early:?}"
    );
    server.says::<()>("CLIENT UNPAUSE").await;
    let counts = within(LONG, stop).await.expect("stops");
    let stored = server.stored().await;
    assert_eq!(counts.delivered, stored.len() as u64, "{counts:?}");
    assert!(!stored.is_empty());
    let left = db.count("state = 'pending' AND attempts = 0").await;
    assert_eq!(left, (MANY - stored.len()) as i64);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn no_message_is_lost_when_a_lease_expires_while_the_server_is_slow() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let relay = relay!(db, ROUTER, server.sink(); lease(secs(1)), store_timeout(millis(500)));
    server.says::<()>(PAUSE).await;
    db.publish_all(&Task::numbered(20)).await;
    let relay = relay.spawn();
    server.holds_messages().await;
    // While this transaction is open, the relay can't renew its leases.
    let transaction = db.begin().await;
    let lost = || async { relay.counts().lease_lost };
    eventually(LONG, lost, |lost| *lost == 20).await;
    transaction.rollback().await;
    server.says::<()>("CLIENT UNPAUSE").await;
    let counts = ends(&db, relay, 20, 0).await;
    assert_eq!(counts.failed, 0, "{counts:?}");
    let stored = server.stored().await;
    assert_eq!((stored.len(), distinct(&stored)), (40, 20));
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_killed_before_settling_causes_a_duplicate_with_the_same_id() {
    if let Some((db, port)) = told().await {
        let relay = relay!(db, ROUTER, Redis::new(client(port)));
        relay.run_until(std::future::pending()).await.expect("runs");
    }
    let (db, server) = (Db::sqlite().await, Server::new().await);
    server.says::<()>(PAUSE).await;
    db.publish(&Task::named("twice")).await;
    let relay = again(
        "a_relay_killed_before_settling_causes_a_duplicate_with_the_same_id",
        &db,
        server.port,
    );
    server.holds_messages().await;
    let arrived = async {
        server.says::<()>("CLIENT UNPAUSE").await;
        eventually(LONG, || server.stored(), |stored| stored.len() == 1).await;
    };
    killed_unrecorded(&db, relay, arrived).await;
    ends(&db, relay!(db, ROUTER, server.sink()).spawn(), 1, 0).await;
    let stored = server.stored().await;
    assert_eq!((stored.len(), distinct(&stored)), (2, 1));
    db.remove().await;
}

/// Disrupts the server while messages are in flight, and checks that none is lost or dead-lettered.
async fn disturbed(disturb: impl AsyncFnOnce(&mut Server, &RelayHandle)) {
    const MANY: usize = 20_000;
    let (db, mut server) = (Db::sqlite().await, Server::new().await);
    db.insert_tasks(TASK, MANY).await;
    // The extra attempt is for a message that times out just as the server starts replying to others again.
    let relay = relay!(db, ROUTER, server.sink(); max_attempts(2)).spawn();
    delivers(&relay, 1_000).await;
    server.says::<()>(PAUSE).await;
    server.holds_messages().await;
    disturb(&mut server, &relay).await;
    server.says::<()>("CLIENT UNPAUSE").await;
    ends(&db, relay, MANY, 0).await;
    let stored = server.stored().await;
    assert_eq!(distinct(&stored), MANY);
    assert!(stored.len() < MANY + 2_000, "{} messages", stored.len());
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_killed_server_causes_no_message_loss() {
    disturbed(async |server, relay| {
        server.process.kill();
        unavailable(relay, "").await;
        server.restart().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_frozen_server_causes_no_message_loss() {
    disturbed(async |server, relay| {
        server.process.freeze();
        unavailable(relay, "").await;
        server.process.thaw();
    })
    .await;
}
