//! A Galera cluster with publishers and relays on each of its three nodes. Locks are local to a node, so conflicting claims are
//! detected only at commit.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use outbox_tests::{
    Db, Recorder, Server, eventually, on_every_database,
    orders::Orders,
    recorder::{TASKS, Task},
    relay,
    wait::secs,
};

use crate::support::troubled;

on_every_database! {
    mariadb: [a_cluster_conflict_causes_no_loss_and_no_duplicate],
}

/// A single test, because a cluster is slow to start.
async fn a_cluster_conflict_causes_no_loss_and_no_duplicate(_: Db) {
    let mut servers = Server::galera();
    let db = Db::on(&servers[0]).await;
    let nodes = Server::in_cluster(&servers, &db).await;
    claims_meet(&nodes).await;
    nodes_leave_and_come_back(&mut servers, &nodes).await;
}

async fn conflicts(nodes: &[Db]) -> i64 {
    const CONFLICTS: &str = "SELECT CAST(SUM(variable_value) AS SIGNED) FROM information_schema.global_status \
        WHERE variable_name IN ('wsrep_local_cert_failures', 'wsrep_local_bf_aborts')";
    join_all(nodes.iter().map(|node| node.scalar(CONFLICTS)))
        .await
        .iter()
        .sum()
}

async fn claims_meet(nodes: &[Db]) {
    let recorder = Recorder::succeeding();
    let relays = join_all(
        nodes
            .iter()
            .map(async |node| relay!(node, TASKS, recorder).spawn()),
    )
    .await;
    let mut published = BTreeSet::new();
    while conflicts(nodes).await < 10 {
        assert!(published.len() < 100_000, "no claims meet");
        published.extend(nodes[0].publish_all(&Task::numbered(2_000)).await);
        eventually(secs(120), || nodes[0].count("1 = 1"), |left| *left == 0).await;
    }
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    let calls = recorder.calls();
    assert_eq!(calls.len(), published.len());
    assert!(
        calls
            .iter()
            .all(|call| call.delivery.attempt() == 1 && published.remove(&call.delivery.id()))
    );
}

async fn nodes_leave_and_come_back(servers: &mut [Server], nodes: &[Db]) {
    let recorder = Recorder::succeeding();
    let relays = join_all(
        nodes
            .iter()
            .map(async |node| relay!(node, TASKS, recorder; lease(secs(10))).spawn()),
    )
    .await;
    let delivers = async |node: usize| {
        let before = relays[node].counts().delivered;
        eventually(
            secs(120),
            async || relays[node].counts().delivered,
            |now| *now > before,
        )
        .await;
    };
    let orders = Orders::start(nodes).await;
    orders.more(200).await;

    servers[2].stop();
    orders.more(200).await;
    servers[2].start();
    delivers(2).await;

    nodes[1]
        .execute("SET GLOBAL wsrep_provider_options = 'gmcast.isolate=1'")
        .await;
    troubled(&relays[1], "WSREP").await;
    orders.more(200).await;
    nodes[1]
        .execute("SET GLOBAL wsrep_provider_options = 'gmcast.isolate=0'")
        .await;
    delivers(1).await;

    let account = orders.account(&nodes[0], &recorder).await;
    println!("{account:?}");
    assert_eq!(
        (account.lost_together, account.handled_without_order),
        (0, 0)
    );
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}
