//! A server that is stuck or slow.

use outbox_redis::Redis;
use outbox_tests::{Db, stuck, wait::secs};

use crate::{Server, client};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn ten_topics_on_a_frozen_server_leave_room_for_others() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let freeze = async || server.process.freeze();
    // The test of the old connection takes 10 s, and the attempt to open a new one 5 s.
    stuck::frozen(&db, server.sink(), secs(15), freeze, async |_| {
        server.process.thaw()
    })
    .await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_slow_server_gets_each_message_once() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    let (port, is_slow) = stuck::slow_proxy(server.port).await;
    stuck::slow(&db, Redis::new(client(port)), || is_slow.open()).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn unusual_keys_are_delivered() {
    let (db, server) = (Db::sqlite().await, Server::new().await);
    stuck::send_unusual_keys(&db, server.sink(), 2).await;
    db.remove().await;
}
