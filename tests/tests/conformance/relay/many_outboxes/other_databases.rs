//! Outboxes in other databases than that of the relay's pool.

use std::sync::{Arc, Mutex};

use outbox::relay::{Health, Outboxes};
use outbox_tests::{
    Db, Gate, Recorder, Server, eventually, on_every_database,
    orders::Orders,
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, secs, within},
};

use super::{gated, origins};
use crate::support::{all_delivered, drained, troubled};

on_every_database! {
    // These tests connect to other databases by URL.
    direct: [
        a_database_that_is_down_delays_no_other,
        another_database_has_one_connection_and_none_while_idle,
    ],
    sqlite: [new_databases_are_discovered_while_the_relay_runs],
}

async fn a_database_that_is_down_delays_no_other(db: Db) {
    let mut server = Server::started();
    let shard = Db::on(&server).await;
    let (_, silent) = shard.behind_a_proxy().await;
    silent.silence();
    let all = [
        Outboxes::table("outbox").in_database("a silent one", shard.url_through(&silent)),
        Outboxes::table("outbox").in_database("killed", shard.url()),
        Outboxes::table("outbox").in_database("well", db.url()),
    ];
    let (of_shard, of_others) = (Recorder::succeeding(), Recorder::succeeding());
    let both = (of_shard.clone(), of_others.clone());
    let recorder = Recorder::forgetful(move |call| {
        let database = call.delivery.origin().and_then(|origin| origin.database());
        let recorder = if database == Some("killed") {
            both.0.clone()
        } else {
            both.1.clone()
        };
        async move { recorder.run(call.name, call.number, call.delivery).await }
    });
    let relay = relay!(db, TASKS, recorder; outboxes(all.clone()), outboxes_at_once(1), store_timeout(secs(600)), lease(secs(4))).spawn();
    let orders = Orders::start(&vec![shard.clone(); 3]).await;
    of_shard.started(200).await;
    server.stop();
    troubled(&relay, "killed").await;
    db.publish(&Task::named("meanwhile")).await;
    of_others.started(1).await;
    server.start();
    orders.more(100).await;
    let account = orders.account(&shard, &of_shard).await;
    assert_eq!(
        (account.lost_together, account.handled_without_order),
        (0, 0)
    );
    within(LONG, relay.shutdown()).await.expect("stops");
}

async fn another_database_has_one_connection_and_none_while_idle(db: Db) {
    let ((_, proxy), gate) = (db.behind_a_proxy().await, Gate::closed());
    let recorder = gated(&gate);
    db.publish_all(&[Task::named("slow"), Task::named("quick")])
        .await;
    let other = Outboxes::table("outbox").in_database("other", db.url_through(&proxy));
    let relay = relay!(db, TASKS, recorder; outboxes([other.clone()]));
    let watched = async {
        // The relay has claimed and settled, and holds a lease.
        eventually(LONG, || db.count("1 = 1"), |left| *left == 1).await;
        eventually(LONG, async || proxy.open(), |open| *open == 1).await;
        gate.open();
    };
    assert_eq!(tokio::join!(drained(&relay), watched).0.delivered, 2);

    let relay = relay.spawn();
    db.publish(&Task::named("quick")).await;
    all_delivered(&db).await;
    eventually(LONG, async || proxy.open(), |open| *open == 0).await;
    relay.shutdown().await.expect("stops");
}

async fn new_databases_are_discovered_while_the_relay_runs(db: Db) {
    let (shard, recorder) = (Db::sqlite().await, Recorder::succeeding());
    let directory = Arc::new(Mutex::new(Ok(Vec::new())));
    let answer = |answer: Result<Vec<Outboxes>, &'static str>| {
        *directory.lock().expect("not poisoned") = answer
    };
    let asked = Arc::clone(&directory);
    let find = move || std::future::ready(asked.lock().expect("not poisoned").clone());
    let relay = relay!(db, TASKS, recorder; find_outboxes(find.clone())).spawn();
    shard.publish(&Task::named("found")).await;
    answer(Ok(vec![
        Outboxes::table("outbox").in_database("shard", shard.url()),
        Outboxes::table("no name").in_database("shard", shard.url()),
        Outboxes::table("outbox").in_database("mistyped", "sqlit://x"),
    ]));
    all_delivered(&shard).await;
    troubled(&relay, "database `mistyped` fails: invalid database URL").await;
    troubled(&relay, "no name").await;

    answer(Err("the directory is down"));
    troubled(&relay, "the directory is down").await;
    shard.publish(&Task::named("still")).await;
    all_delivered(&shard).await;
    answer(Ok(Vec::new()));
    eventually(
        LONG,
        async || relay.health(),
        |health| *health == Health::Live,
    )
    .await;
    relay.shutdown().await.expect("stops");
    assert_eq!(origins(&recorder), ["shard/outbox"]);
}
