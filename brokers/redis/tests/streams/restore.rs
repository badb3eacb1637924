//! The source follows its database, and not its group.

use outbox_redis::RedisSource;
use outbox_tests::{eventually, sources::restore::Pair, wait::LONG};

use crate::{Server, client};

async fn pair(server: &Server) -> Pair {
    let source = RedisSource::new("tasks", client(server.port), "billing");
    Pair::new(server.sink(), source.streams(["lab.account", "quiet"])).await
}

/// Waits until the group is at the end of the stream.
async fn acknowledged(server: &Server, stream: &str) {
    let last = format!("XREVRANGE {stream} + - COUNT 1");
    let last: Vec<(String, redis::Value)> = server.says(&last).await;
    let command = format!("XINFO GROUPS {stream}");
    let groups = async || format!("{:?}", server.says::<redis::Value>(&command).await);
    eventually(LONG, groups, |groups| groups.contains(&last[0].0)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_restored_database_gets_exactly_the_entries_that_it_lacks() {
    let server = Server::new().await;
    let mut pair = pair(&server).await;
    pair.follows_restores(async |_| acknowledged(&server, "lab.account").await)
        .await;

    // This stream has had no entry before the backup.
    pair.back_up().await;
    let entry = r#"XADD quiet * id q topic lab.account payload {"account":"b","number":70}"#;
    server.says::<()>(entry).await;
    pair.start().await;
    pair.handles(70..=70).await;
    acknowledged(&server, "quiet").await;
    pair.stop().await;
    pair.restore().await;
    pair.start().await;
    pair.start().await;
    pair.handles(70..=70).await;
    pair.pass(10..=10).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_backup_from_before_the_first_entry_gets_the_entries_that_it_lacks() {
    let server = Server::new().await;
    let mut pair = pair(&server).await;
    pair.follows_restores_of_its_start(async |_| acknowledged(&server, "lab.account").await)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_lost_group_repeats_nothing_and_a_cleared_position_skips_a_backlog() {
    let server = Server::new().await;
    let mut pair = pair(&server).await;
    pair.start().await;
    pair.pass(1..=3).await;
    pair.stop().await;
    pair.forget_ids().await;
    server
        .says::<()>("XGROUP DESTROY lab.account billing")
        .await;
    pair.start().await;
    pair.pass(4..=4).await;
    pair.stop().await;

    pair.send(5..=6).await;
    server
        .says::<()>("XGROUP SETID lab.account billing $")
        .await;
    let skip = "UPDATE outbox_sources SET position = NULL WHERE name = 'tasks'";
    pair.to.execute(skip).await;
    pair.start().await;
    pair.pass(7..=7).await;
    assert_eq!(pair.to.scalar("SELECT gaps FROM outbox_sources").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn the_position_of_an_older_release_is_followed_and_trimmed_entries_are_a_gap() {
    let server = Server::new().await;
    let mut pair = pair(&server).await;
    pair.start().await;
    pair.pass(1..=4).await;
    acknowledged(&server, "lab.account").await;
    pair.stop().await;
    let first: Vec<(String, redis::Value)> = server.says("XRANGE lab.account - + COUNT 1").await;
    let restore = format!(
        "UPDATE outbox_sources SET position = 'lab.account/{}'",
        first[0].0
    );
    pair.to.execute(&restore).await;
    pair.forget_ids().await;
    server.says::<()>("XTRIM lab.account MAXLEN 2").await;
    pair.start().await;
    pair.handles(3..=4).await;
    assert_eq!(pair.to.scalar("SELECT gaps FROM outbox_sources").await, 1);
}
