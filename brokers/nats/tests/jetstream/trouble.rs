//! A server that is stuck or slow.

use outbox_nats::Nats;
use outbox_tests::{Db, forwarding::unavailable, stuck, wait::secs};

use crate::{Server, stored};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn ten_topics_on_a_frozen_server_leave_room_for_others() {
    let db = Db::sqlite().await;
    let (server, nats, _) = Server::with_stream().await;
    let freeze = async || server.process.freeze();
    stuck::frozen(&db, nats, secs(10), freeze, async |_| server.process.thaw()).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_slow_server_gets_each_message_once() {
    let db = Db::sqlite().await;
    let (server, ..) = Server::with_stream().await;
    let (port, is_slow) = stuck::slow_proxy(server.port).await;
    let client = async_nats::connect(format!("127.0.0.1:{port}")).await;
    stuck::slow(&db, Nats::new(client.expect("connects")), || is_slow.open()).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_timeout_lists_a_missing_permission_among_its_causes() {
    let db = Db::sqlite().await;
    let (server, ..) = Server::with_stream().await;
    let nats = Nats::new(crate::client(server.port, "limited").await);
    db.insert_tasks("lab.task", 1).await;
    let relay = outbox_tests::relay!(db, crate::PATIENT, nats).spawn();
    unavailable(&relay, "no permission to publish to `lab.task`").await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn unusual_keys_are_delivered() {
    let db = Db::sqlite().await;
    let (_server, nats, context) = Server::with_stream().await;
    stuck::send_unusual_keys(&db, nats, 2).await;
    assert_eq!(
        stored(&context).await,
        2 * stuck::unusual_keys().len() as u64
    );
    db.remove().await;
}
