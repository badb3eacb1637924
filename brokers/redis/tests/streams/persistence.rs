//! A server without an append-only file, which is how Redis comes.

use outbox::source::Source as _;
use outbox_redis::{Redis, RedisSource};
use outbox_tests::{
    Db, eventually,
    forwarding::{ends, forwarded, unavailable},
    recorder::Task,
    relay,
    sources::after,
    try_relay,
    wait::LONG,
};
use redis::Client;

use crate::{ROUTER, Server, client};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_server_without_appendonly_fails_the_start_unless_loss_is_allowed() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    server.says::<()>("CONFIG SET appendonly no").await;
    for redis in [server.sink(), server.sink().allow_eviction(true)] {
        let error = try_relay!(db, ROUTER, redis).expect_err("is refused");
        let error = error.to_string();
        assert!(
            error.contains("`appendonly yes`") && error.contains("`allow_loss`"),
            "{error}"
        );
    }
    // This user cannot see the setting.
    let user = "ACL SETUSER writer on >secret ~* +xadd";
    server.says::<()>(user).await;
    let address = format!("redis://writer:secret@127.0.0.1:{}", server.port);
    let writer = Redis::new(Client::open(address).expect("an address"));
    for redis in [server.sink().allow_loss(true), writer.allow_loss(true)] {
        db.publish(&Task::named("sent")).await;
        ends(&db, relay!(db, ROUTER, redis).spawn(), 1, 0).await;
    }
    let source = RedisSource::new("tasks", client(server.port), "billing");
    source.open(after(None)).await.expect("a source reads");
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn messages_wait_once_appendonly_is_turned_off() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let relay = relay!(db, ROUTER, server.sink(); max_attempts(1)).spawn();
    db.publish(&Task::named("first")).await;
    forwarded(&db).await;
    server.says::<()>("CONFIG SET appendonly no").await;
    db.publish_all(&Task::numbered(20)).await;
    unavailable(&relay, "appendonly no").await;
    assert_eq!(server.stored().await.len(), 1);
    server.says::<()>("CONFIG SET appendonly yes").await;
    ends(&db, relay, 21, 0).await;
    assert_eq!(server.stored().await.len(), 21);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_starts_while_the_server_replays_its_file() {
    let (db, mut server) = (Db::sqlite().await, Server::new().await);
    let mut connection = server.connects().await.expect("connects");
    let mut writes = redis::pipe();
    for _ in 0..50_000 {
        writes.cmd("INCR").arg("counter").ignore();
    }
    writes
        .query_async::<()>(&mut connection)
        .await
        .expect("writes");
    server.process.kill();
    // The server then pauses after each command of the file, and answers its clients in between.
    server.process = Server::start(&server.folder, server.port, &["--key-load-delay", "500"]);
    let info = || async {
        let mut connection = server.connects().await.ok()?;
        redis::cmd("INFO")
            .query_async::<String>(&mut connection)
            .await
            .ok()
    };
    eventually(LONG, info, |info| {
        info.as_ref()
            .is_some_and(|info| info.contains("\nloading:1"))
    })
    .await;
    let relay = relay!(db, ROUTER, server.sink()).spawn();
    db.publish(&Task::named("sent")).await;
    server.says::<()>("CONFIG SET key-load-delay 0").await;
    ends(&db, relay, 1, 0).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_denied_check_fails_the_start_and_later_keeps_the_last_answer() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let user = "ACL SETUSER writer on >secret ~* +@all -@dangerous";
    server.says::<()>(user).await;
    let address = format!("redis://writer:secret@127.0.0.1:{}", server.port);
    let writer = Redis::new(Client::open(address).expect("an address"));
    let error = try_relay!(db, ROUTER, writer.clone()).expect_err("is refused");
    let error = error.to_string();
    assert!(
        error.contains("`+info`") && error.contains("`allow_loss`"),
        "{error}"
    );

    server.says::<()>("ACL SETUSER writer +info").await;
    let relay = relay!(db, ROUTER, writer).spawn();
    server.says::<()>("ACL SETUSER writer -info").await;
    db.publish(&Task::named("sent")).await;
    ends(&db, relay, 1, 0).await;
    db.remove().await;
}
