//! Postgres behind a pooler in transaction mode. The rest of the suite also runs through the pooler. These tests cover the
//! configuration that it requires, and what goes wrong without that configuration.

use std::{net::SocketAddr, sync::Arc};

use outbox::{Outbox, relay::Health};
use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay, try_relay,
    wait::LONG,
};
use sqlx::{Connection as _, Executor as _, PgConnection};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream},
    sync::Mutex,
};

use crate::support::{all_delivered, delivered};

on_every_database! {
    all: [],
    postgres: [
        a_session_may_change_with_each_transaction,
        prepared_statements_are_not_cached_behind_a_pooler,
    ],
    direct: [
        without_the_pooler_mode_statements_get_mixed_up,
        a_listener_through_a_pooler_does_not_listen,
        a_pooler_is_recognized_although_another_client_shifts_its_rotation,
        a_relay_behind_an_undeclared_pooler_does_not_start,
        a_proxy_that_rejects_settings_is_treated_as_a_pooler,
    ]
}

/// Counts the prepared statements in the database's sessions, by querying each of the pooler's server connections in turn.
async fn prepared(db: &Db) -> i64 {
    let mut prepared = 0;
    for _ in 0..20 {
        let mut tx = db.begin().await;
        prepared += tx
            .scalar("SELECT count(*) FROM pg_prepared_statements")
            .await;
        tx.commit().await;
    }
    prepared
}

async fn prepared_statements_are_not_cached_behind_a_pooler(db: Db) {
    let id = db.publish(&Task::named("by a configured outbox")).await.id;
    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    delivered(&db, id).await;
    relay.shutdown().await.expect("stops");
    // On a direct connection, prepared statements are cached for reuse.
    assert_eq!(prepared(&db).await > 0, !db.pooled());
}

async fn a_session_may_change_with_each_transaction(db: Db) {
    // The pooler opens one session per concurrent transaction, and afterwards uses those sessions in rotation.
    let mut held = Vec::new();
    for _ in 0..outbox_tests::db::POOL {
        held.push(db.begin().await);
    }
    let mut sessions = Vec::new();
    for mut tx in held {
        sessions.push(tx.scalar("SELECT pg_backend_pid()::bigint").await);
        tx.commit().await;
    }
    sessions.dedup();
    assert_eq!(sessions.len(), outbox_tests::db::POOL as usize);

    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    for _ in 0..10 {
        db.publish_all(&Task::numbered(10)).await;
    }
    all_delivered(&db).await;
    assert_eq!(relay.health(), Health::Live);
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (100, 0));
}

async fn without_the_pooler_mode_statements_get_mixed_up(direct: Db) {
    let db = direct.through_the_pooler();
    // Clients connect one after the other and get whichever session is free. Each client numbers its own prepared statements, and
    // refers to them by those numbers.
    let publish = async |outbox: &Outbox| {
        let client = db.another_pool(1).await;
        let mut tx = client.begin().await;
        let published = Task::named("mixed up")
            .publication()
            .to(outbox)
            .publish(&mut tx)
            .await;
        tx.rollback().await;
        published
    };
    let unaware = Outbox::default();
    publish(&unaware).await.expect("nobody was there before");
    let mut text = String::new();
    for _ in 0..20 {
        if let Err(error) = publish(&unaware).await {
            text = error.to_string();
            break;
        }
    }
    assert!(
        text.contains("prepared statement") && text.contains("already exists"),
        "{text}"
    );
    assert!(
        text.contains("`Outbox::builder().transaction_pooling(true)`"),
        "what to do about it: {text}"
    );
    for _ in 0..2 {
        publish(&db.outbox()).await.expect("told of the pooler");
    }
}

async fn a_listener_through_a_pooler_does_not_listen(direct: Db) {
    let db = direct.through_the_pooler();
    let Db::Postgres(inner) = &db else {
        unreachable!("this test is for Postgres")
    };
    let pooler = (*inner.pool.connect_options()).clone();
    let relay = relay!(db, TASKS, Recorder::succeeding(); listener(pooler)).spawn();
    let id = db.publish(&Task::named("polled")).await.id;
    delivered(&db, id).await;
    let degraded = |health: &Health| matches!(health, Health::Degraded(_));
    let health = eventually(LONG, || async { relay.health() }, degraded).await;
    assert!(
        format!("{health:?}").contains("the listener's address is a connection pooler"),
        "{health:?}"
    );
    assert_eq!(
        direct
            .scalar(
                "SELECT count(*) FROM pg_stat_activity \
                 WHERE datname = current_database() AND query LIKE 'LISTEN%'"
            )
            .await,
        0,
        "a LISTEN would stay with a session that others use"
    );
    relay.shutdown().await.expect("stops");
}

/// Forwards a client to the pooler. Before the client asks for its session's id for the second time, `other` runs a statement.
async fn interfere(
    client: TcpStream,
    pooler: (String, u16),
    other: Arc<Mutex<PgConnection>>,
) -> std::io::Result<()> {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_pooler, mut to_pooler) = TcpStream::connect(pooler).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_pooler, &mut to_client).await });
    let (mut request, mut questions) = (vec![0; 4_096], 0);
    while let length @ 1.. = from_client.read(&mut request).await? {
        if String::from_utf8_lossy(&request[..length]).contains("pg_backend_pid") {
            questions += 1;
            if questions == 2 {
                let mut other = other.lock().await;
                other.execute("SELECT 1").await.expect("runs");
            }
        }
        to_pooler.write_all(&request[..length]).await?;
    }
    Ok(())
}

/// A pooler that rotates two sessions gives each of two clients the same one again, as long as they take turns.
async fn a_pooler_is_recognized_although_another_client_shifts_its_rotation(direct: Db) {
    let pooled = direct.through_the_pooler();
    let Db::Postgres(inner) = &pooled else {
        unreachable!("this test is for Postgres")
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("an address").port();
    let options = (*inner.pool.connect_options()).clone();
    let pooler = (options.get_host().to_owned(), options.get_port());
    let connect = async || {
        PgConnection::connect_with(&options)
            .await
            .expect("connects")
    };
    let (mut one, mut other) = (connect().await, connect().await);
    for statement in ["BEGIN", "ROLLBACK"] {
        one.execute(statement).await.expect("runs");
        other.execute(statement).await.expect("runs");
    }
    let other = Arc::new(Mutex::new(other));
    let proxy = tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(interfere(client, pooler.clone(), other.clone()));
        }
    });
    let address = options.host("127.0.0.1").port(port);
    let relay = relay!(direct, TASKS, Recorder::succeeding(); listener(address)).spawn();
    let degraded = |health: &Health| matches!(health, Health::Degraded(_));
    let health = eventually(LONG, async || relay.health(), degraded).await;
    assert!(
        format!("{health:?}").contains("the listener's address is a connection pooler"),
        "{health:?}"
    );
    relay.shutdown().await.expect("stops");
    proxy.abort();
}

async fn a_relay_behind_an_undeclared_pooler_does_not_start(direct: Db) {
    let db = direct.through_the_pooler();
    let refused = try_relay!(db, TASKS, Recorder::succeeding(); outbox(&Outbox::default()));
    let error = refused.expect_err("its sessions are the pooler's");
    assert!(error.is_config(), "{error}");
    assert!(
        error
            .to_string()
            .contains("`Outbox::builder().transaction_pooling(true)`"),
        "what to do about it: {error}"
    );
}

/// The error that Amazon's RDS Proxy returns to a client whose startup packet has the parameter `options`.
const REFUSAL: &str =
    "Feature not supported: RDS Proxy currently doesn\u{2019}t support command-line options.";

/// Rejects a client as that proxy does, and forwards all other clients to the server.
async fn refuse_options(mut client: TcpStream, server: (String, u16)) -> std::io::Result<()> {
    let mut length = client.read_u32().await?;
    if length == 8 {
        // Decline the client's request for TLS.
        client.read_u32().await?;
        client.write_u8(b'N').await?;
        length = client.read_u32().await?;
    }
    let mut parameters = vec![0; length as usize - 4];
    client.read_exact(&mut parameters).await?;
    if parameters.windows(9).any(|part| part == b"\0options\0") {
        let fields = format!("SFATAL\0VFATAL\0C0A000\0M{REFUSAL}\0\0");
        client.write_u8(b'E').await?;
        client
            .write_u32(u32::try_from(fields.len() + 4).expect("short"))
            .await?;
        return client.write_all(fields.as_bytes()).await;
    }
    let mut server = TcpStream::connect(server).await?;
    server.write_u32(length).await?;
    server.write_all(&parameters).await?;
    copy_bidirectional(&mut client, &mut server).await?;
    Ok(())
}

async fn a_proxy_that_rejects_settings_is_treated_as_a_pooler(db: Db) {
    let Db::Postgres(inner) = &db else {
        unreachable!("this test is for Postgres")
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let SocketAddr::V4(address) = listener.local_addr().expect("an address") else {
        unreachable!("it was bound to one of version 4")
    };
    let server = db.server();
    let proxy = tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(refuse_options(client, server.clone()));
        }
    });
    let options = (*inner.pool.connect_options()).clone();
    let pool = sqlx::PgPool::connect_lazy_with(options.host("127.0.0.1").port(address.port()));
    let error = outbox::Relay::builder("lab", &pool, &TASKS)
        .state(Recorder::succeeding())
        .build()
        .await
        .expect_err("its sessions have settings");
    assert!(error.is_config(), "{error}");
    assert!(
        error
            .to_string()
            .contains("`Outbox::builder().transaction_pooling(true)`"),
        "what to do about it: {error}"
    );
    proxy.abort();
}
