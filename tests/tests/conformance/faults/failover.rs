//! A replica is promoted under load: what is lost, what is repeated, and where relays go.

use outbox::{Relay, relay::RelayHandle};
use outbox_tests::{
    Db, Proxy, Recorder, Server, each, eventually, on_every_database,
    orders::Orders,
    recorder::{TASK, TASKS, Task},
    relay,
    wait::{LONG, millis, secs},
};

use crate::support::{all_delivered, names, rows_left, troubled};

on_every_database! {
    // These tests use dedicated servers.
    direct: [
        a_synchronous_replica_loses_nothing,
        an_asynchronous_replica_loses_orders_with_their_messages,
        an_old_primary_delivers_until_it_is_fenced_off,
        a_relay_connected_to_a_replica_waits_and_reports_it,
        a_relay_that_all_hosts_refuse_does_not_start,
    ],
}

/// A primary and its replica, and one database on both.
struct Pair {
    primary: Server,
    replica: Server,
    old: Db,
    new: Db,
    /// The replica's connection to the primary.
    stream: Proxy,
}

impl Pair {
    async fn start() -> Self {
        let primary = Server::started();
        let old = Db::on(&primary).await;
        let stream = Proxy::to("127.0.0.1", primary.port()).await;
        let replica = Server::replica_of(stream.port());
        let new = replica.copy_of(&old).await;
        Self {
            primary,
            replica,
            old,
            new,
            stream,
        }
    }

    /// A URL that lists both hosts.
    fn url(&self) -> String {
        self.old
            .url()
            .replace('@', &format!("@127.0.0.1:{},", self.replica.port()))
    }

    async fn relay(&self, recorder: &Recorder) -> RelayHandle {
        let servers = outbox::connect(&self.url()).expect("a URL");
        let builder = Relay::builder("lab", &servers, &TASKS).state(recorder.clone());
        let builder = builder
            .listener(self.url())
            .lease(secs(4))
            .poll_interval(millis(100));
        builder.build().await.expect("builds").spawn()
    }

    async fn promote(&self) {
        assert_eq!(self.new.scalar("SELECT pg_promote()::int::bigint").await, 1);
    }
}

async fn a_synchronous_replica_loses_nothing(_: Db) {
    let (pair, recorder) = (Pair::start().await, Recorder::succeeding());
    pair.old
        .execute("ALTER SYSTEM SET synchronous_standby_names = '*'")
        .await;
    pair.old.execute("SELECT pg_reload_conf()").await;
    let synchronous = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'";
    eventually(
        LONG,
        || pair.old.scalar(synchronous),
        |replicas| *replicas == 1,
    )
    .await;
    // An asynchronous replica would lag by this delay.
    pair.stream.delay(millis(10));
    let relays = [pair.relay(&recorder).await, pair.relay(&recorder).await];
    let (application, proxy) = pair.old.behind_a_proxy().await;
    let orders = Orders::start(&vec![application; 4]).await;
    orders.more(300).await;
    pair.stream.refuse();
    pair.primary.stop();
    troubled(&relays[0], "(a read-only replica)").await;
    pair.promote().await;
    proxy.move_to(pair.replica.port());
    orders.more(300).await;
    let account = orders.account(&pair.new, &recorder).await;
    println!("{account:?}");
    assert_eq!(
        (account.lost_together, account.handled_without_order),
        (0, 0)
    );
    for relay in relays {
        // The listener has moved to the new primary, too.
        eventually(
            LONG,
            async || relay.health(),
            |health| *health == outbox::relay::Health::Live,
        )
        .await;
        relay.shutdown().await.expect("stops");
    }
}

async fn an_asynchronous_replica_loses_orders_with_their_messages(_: Db) {
    let (pair, recorder) = (Pair::start().await, Recorder::succeeding());
    let (application, proxy) = pair.old.behind_a_proxy().await;
    let orders = Orders::start(&vec![application; 4]).await;
    // The replica receives these messages, but not the record of their delivery.
    eventually(LONG, || pair.new.count("1 = 1"), |rows| *rows >= 50).await;
    pair.stream.refuse();
    // These messages are delivered, but never reach the replica.
    orders.more(60).await;
    let written = usize::try_from(pair.old.count("1 = 1").await).expect("a count");
    let relay = pair.relay(&recorder).await;
    recorder.started(written).await;
    // These messages are not delivered, and do not reach the replica either.
    each!(pair.old, pool => pair.old.outbox().pause(pool, TASK, None).await).expect("pauses");
    eventually(
        LONG,
        || pair.old.count("state = 'pending'"),
        |rows| *rows >= 200,
    )
    .await;
    pair.primary.stop();
    pair.promote().await;
    proxy.move_to(pair.replica.port());
    orders.more(100).await;
    let account = orders.account(&pair.new, &recorder).await;
    println!("{account:?}");
    assert!(account.handled_again >= 50, "{account:?}");
    assert!(
        account.handled_without_order > 0 && account.lost_together > 0,
        "{account:?}"
    );
    relay.shutdown().await.expect("stops");
}

async fn an_old_primary_delivers_until_it_is_fenced_off(_: Db) {
    let mut pair = Pair::start().await;
    let (at_old, at_new) = (Recorder::succeeding(), Recorder::succeeding());
    pair.old.publish(&Task::named("before")).await;
    rows_left(&pair.new, 1).await;
    pair.promote().await;
    let (old_relay, new_relay) = (
        relay!(pair.old, TASKS, at_old).spawn(),
        pair.relay(&at_new).await,
    );
    for (db, name) in [(&pair.old, "old"), (&pair.new, "new")] {
        db.publish(&Task::named(name)).await;
        all_delivered(db).await;
    }
    old_relay.shutdown().await.expect("stops");
    assert_eq!(names(&at_old), ["before", "old"]);

    // A relay that has seen the new primary never goes back.
    pair.old.publish(&Task::named("stale")).await;
    pair.replica.stop();
    troubled(&new_relay, "(a former primary)").await;
    pair.replica.start();
    pair.new.publish(&Task::named("newer")).await;
    all_delivered(&pair.new).await;
    new_relay.shutdown().await.expect("stops");
    assert_eq!(names(&at_new), ["before", "new", "newer"]);
}

async fn a_relay_connected_to_a_replica_waits_and_reports_it(_: Db) {
    let (pair, recorder) = (Pair::start().await, Recorder::succeeding());
    pair.old.publish(&Task::named("waits")).await;
    rows_left(&pair.new, 1).await;
    let mut relays = Vec::new();
    for pooling in [false, true] {
        let outbox = pair
            .new
            .outbox_builder()
            .transaction_pooling(pooling)
            .build()
            .expect("builds");
        let relay = relay!(pair.new, TASKS, recorder; outbox(&outbox)).spawn();
        troubled(&relay, "read-only replica").await;
        relays.push(relay);
    }
    assert!(recorder.calls().is_empty());
    pair.primary.stop();
    pair.promote().await;
    all_delivered(&pair.new).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    assert_eq!(names(&recorder), ["waits"]);
}

async fn a_relay_that_all_hosts_refuse_does_not_start(db: Db) {
    let (host, port) = db.server();
    let servers = outbox::connect(&format!(
        "postgres://mistyped@{host}:{port},{host}:{port}/shop"
    ))
    .expect("a URL");
    let built = Relay::builder("lab", &servers, &TASKS)
        .state(Recorder::succeeding())
        .build()
        .await;
    assert!(
        built
            .expect_err("no such role")
            .to_string()
            .contains("mistyped")
    );
}
