//! A relay under strain: a blocked thread, many relays, many messages.

use std::time::Duration;

use outbox_tests::{
    Call, Db, Recorder, each, eventually, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay, scaled, trace,
    wait::{LONG, SAFE_LEASE, millis, secs},
    worker::{Settings, Workers},
};

use crate::support::delivered;

on_every_database! {
    all: [
        a_handler_that_blocks_the_only_thread_is_noticed,
        #[ignore = "takes long, and needs Linux for /proc; run scripts/test --full sqlite"]
        memory_stays_flat,
    ],
    direct: [many_listeners_do_not_slow_each_other, a_relay_has_four_connections_of_its_own]
}

async fn a_handler_that_blocks_the_only_thread_is_noticed(db: Db) {
    let lease = SAFE_LEASE;
    let recorder = Recorder::new(move |call: Call| async move {
        if call.delivery.attempt() == 1 {
            // Nothing else runs on this thread meanwhile: no renewal, no deadline.
            std::thread::sleep(lease * 3 / 2);
        }
        Ok(())
    });
    let id = db.publish(&Task::named("blocks")).await.id;
    // On SQLite, the blocked thread may hold the write lock, without which no relay can be built.
    let other = relay!(db, TASKS, recorder; lease(lease));
    let blocked = tokio::spawn(trace::listened({
        let (db, recorder) = (db.clone(), recorder.clone());
        move || async move {
            let db = db.reopened().await;
            let relay = relay!(db, TASKS, recorder; lease(lease)).spawn();
            eventually(
                LONG,
                || async { relay.counts().lease_lost },
                |lost| *lost == 1,
            )
            .await;
            relay.shutdown().await.expect("stops")
        }
    }));
    recorder.started(1).await;
    let other = other.spawn();
    delivered(&db, id).await;
    let (blocked, said) = blocked.await.expect("the relay whose thread was blocked");
    assert!(
        said.iter().any(|text| text.starts_with("lease lost")),
        "{said:?}"
    );
    let counts = other.shutdown().await.expect("stops");
    // If the thread was blocked inside a transaction on SQLite, which has a single writer, the other relay could not reclaim the
    // message in the meantime. In that case either relay may deliver it.
    assert_eq!(
        (blocked.delivered + counts.delivered, recorder.starts(id)),
        (1, 2),
        "{blocked:?}, {counts:?}"
    );
}

async fn memory_stays_flat(db: Db) {
    let n = scaled(20_000, 1_000_000);
    // A task's number is how long its handler takes.
    db.execute(&format!(
        "INSERT INTO outbox (topic, payload) SELECT '{TASK}', '{{\"name\":\"task\",\"number\":0}}' FROM {}",
        db.numbers(n)
    ))
    .await;
    let workers = Workers::new(env!("CARGO_BIN_EXE_worker"), &db);
    let relay = workers.relay(&Settings {
        lease: secs(60),
        ..Settings::default()
    });
    let left = async || usize::try_from(db.count("1 = 1").await).expect("a number of rows");
    let timeout = LONG * u32::try_from(scaled(4, 60)).expect("a small number");
    eventually(timeout, &left, |left| *left < n * 3 / 4).await;
    let early = relay.memory();
    eventually(timeout, &left, |left| *left == 0).await;
    let late = relay.memory();
    // The allowance is ten times the memory of a full prefetch. Retaining every delivered row would exceed it.
    assert!(
        late < early + 8 * 1024,
        "{early} KiB after a quarter of {n} messages, {late} KiB after all"
    );
}

/// All relays are notified of a message, and one of them claims it.
async fn many_listeners_do_not_slow_each_other(db: Db) {
    db.execute("CREATE EXTENSION pg_stat_statements").await;
    let claims = "SELECT CAST(coalesce(sum(calls), 0) AS bigint) FROM pg_stat_statements \
                  WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database()) \
                  AND query LIKE '%attempts + %'";
    let listening = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() \
                     AND application_name = 'outbox listener' AND query ~ 'pg_try_advisory_lock|SELECT true'";
    let recorder = Recorder::succeeding();
    let (far, proxy) = db.behind_a_proxy().await;
    let late = 5;
    let mut relays = Vec::new();
    for db in std::iter::once(&db).chain(std::iter::repeat_n(&far, late)) {
        let relay =
            relay!(db.clone(), TASKS, recorder; poll_interval(secs(600)), listener(db.url()));
        relays.push(relay.spawn());
    }
    eventually(
        LONG,
        || db.scalar(listening),
        |n| *n == i64::try_from(relays.len()).expect("a few"),
    )
    .await;
    // From here on, these relays are notified as early as the first one, but their claims arrive too late.
    let way = millis(200);
    proxy.delay(way);
    let before = db.scalar(claims).await;
    let messages = 8;
    for n in 0..messages {
        let id = db.publish(&Task::named(&format!("number {n}"))).await.id;
        delivered(&db, id).await;
        // Time for an empty claim and a probe.
        tokio::time::sleep(way * 4).await;
    }
    let claimed = db.scalar(claims).await - before;
    proxy.delay(Duration::ZERO);
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    // Each slow relay makes one empty claim, and from then on probes before claiming.
    assert!(
        (messages..messages * 3).contains(&claimed),
        "{claimed} claims for {messages} messages, with {late} relays that come too late"
    );
}

async fn a_relay_has_four_connections_of_its_own(db: Db) {
    let all = "SELECT count(*) FROM pg_stat_activity \
               WHERE datname = current_database() AND backend_type = 'client backend'";
    let app = db.another_pool(5).await;
    let relay =
        relay!(app, TASKS, Recorder::succeeding(); concurrency(50), max_connections(4), listener(db.url())).spawn();
    // The pools report their own connection counts. The remaining connections belong to the relay.
    let own = async || {
        let all = db.scalar(all).await;
        let pools = [&db, &app].map(|db| each!(*db, pool => pool.size()));
        all - pools.iter().map(|size| i64::from(*size)).sum::<i64>()
    };

    delivered(&db, db.publish(&Task::named("first")).await.id).await;
    eventually(LONG, &own, |own| *own == 4).await;
    for id in db.publish_all(&Task::numbered(200)).await {
        delivered(&db, id).await;
        let own = own().await;
        assert!(
            own <= 4,
            "claims and settles, renewals, the listener and the notify leader: {own} connections"
        );
    }
    eventually(LONG, &own, |own| *own == 4).await;
    relay.shutdown().await.expect("stops");
}
