//! The database becomes unreachable or stops responding. The relay waits, reports the problem briefly, and then continues.

use std::{assert_matches, time::Instant};

use outbox::{Outbox, Relay, relay::Health};
use outbox_tests::{
    Call, Db, Gate, Recorder, Server, each, eventually, on_every_database,
    recorder::{End, TASKS, Task},
    relay, scaled, trace,
    wait::{LONG, SAFE_LEASE, SAFE_TIMEOUT, millis, secs, within},
};

use crate::support::{all_delivered, delivered};

on_every_database! {
    all: [a_hundred_lost_leases_do_not_flood_the_log],
    servers: [
        an_unanswered_claim_is_abandoned_and_its_rows_are_reclaimed,
        connections_that_are_reset_cost_no_delivery,
        a_relay_that_is_cut_off_drops_its_handlers_in_time,
        claims_stop_while_settles_wait,
        a_publish_to_a_silent_server_times_out,
    ],
    // Each of these tests stops a dedicated server.
    direct: [an_outage_is_survived, a_server_that_is_down_at_the_start_is_waited_for],
    mariadb: [an_outage_is_survived, a_server_that_is_down_at_the_start_is_waited_for]
}

/// Runs a relay, publishes, stops the server for a while and starts it again.
async fn outage(like: Db, length: std::time::Duration) {
    let mut server = Server::like(&like);
    let db = Db::on(&server).await;
    let recorder = Recorder::succeeding();
    let relay = match db {
        Db::Postgres(_) => relay!(db, TASKS, recorder; poll_interval(secs(1)), listener(db.url())),
        _ => relay!(db, TASKS, recorder; poll_interval(secs(1))),
    };
    let handle = relay.spawn();
    let before = db.publish(&Task::named("before")).await.id;
    delivered(&db, before).await;
    // This message becomes due while the server is down.
    let mut tx = db.begin().await;
    let task = Task::named("meanwhile");
    let publication = task.publication().delay(length / 2);
    let meanwhile = publication.publish(&mut tx).await.expect("publishes").id;
    tx.commit().await;

    server.stop();
    tokio::time::sleep(length).await;
    assert_matches!(relay.health(), Health::Degraded(_));
    server.start();
    eventually(
        LONG,
        || async { recorder.starts(meanwhile) },
        |starts| *starts == 1,
    )
    .await;
    all_delivered(&db).await;
    eventually(
        LONG,
        || async { relay.health() },
        |health| *health == Health::Live,
    )
    .await;
    let counts = handle.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (2, 0));
}

async fn an_outage_is_survived(db: Db) {
    let length = secs(scaled(4, 30) as u64);
    let start = Instant::now();
    let ((), said) = trace::listened(move || outage(db, length)).await;
    let lines = u64::try_from(said.len()).expect("few lines");
    assert!(lines > 0, "it says what is wrong");
    assert!(
        lines <= 2 * start.elapsed().as_secs().max(1),
        "less than two lines a second: {said:#?}"
    );
}

async fn a_server_that_is_down_at_the_start_is_waited_for(db: Db) {
    let mut server = Server::like(&db);
    let db = Db::on(&server).await;
    let id = db.publish(&Task::named("waits")).await.id;
    server.stop();
    let fresh = db.another_pool(2).await;
    let recorder = Recorder::succeeding();
    let relay = each!(fresh, pool => {
        let relay = Relay::builder("lab", pool, &TASKS).state(recorder.clone()).build();
        within(LONG, relay).await.expect("a server may still come")
    });
    let handle = relay.spawn();
    let degraded = |health: &Health| matches!(health, Health::Degraded(_));
    eventually(LONG, || async { relay.health() }, degraded).await;
    server.start();
    eventually(
        LONG,
        || async { recorder.starts(id) },
        |starts| *starts == 1,
    )
    .await;
    eventually(
        LONG,
        || async { relay.health() },
        |health| *health == Health::Live,
    )
    .await;
    handle.shutdown().await.expect("stops");
}

/// Blocks the first attempt of messages with this name for ever. All other attempts succeed.
fn held_once(name: &'static str) -> Recorder {
    Recorder::new(move |call: Call| async move {
        if call.name == name && call.delivery.attempt() == 1 {
            std::future::pending::<()>().await;
        }
        Ok(())
    })
}

async fn an_unanswered_claim_is_abandoned_and_its_rows_are_reclaimed(db: Db) {
    let (far, proxy) = db.behind_a_proxy().await;
    let recorder = Recorder::succeeding();
    let relay = relay!(far, TASKS, recorder; lease(SAFE_LEASE), store_timeout(SAFE_TIMEOUT));
    let handle = relay.spawn();
    let first = db.publish(&Task::named("first")).await.id;
    delivered(&db, first).await;

    // The server still commits the relay's statements, but its responses are lost.
    proxy.mute();
    // Without this the relay could recover before the test has seen it degraded.
    proxy.refuse_new();
    let id = db.publish(&Task::named("claimed unheard")).await.id;
    let degraded = |health: &Health| matches!(health, Health::Degraded(_));
    eventually(LONG, || async { relay.health() }, degraded).await;
    let accepted = proxy.accepted();
    proxy.admit();
    delivered(&db, id).await;
    assert!(proxy.accepted() > accepted, "on another connection");
    eventually(
        LONG,
        || async { relay.health() },
        |health| *health == Health::Live,
    )
    .await;
    let counts = handle.shutdown().await.expect("stops");
    assert_eq!(recorder.starts(id), 1, "{counts:?}");
}

async fn connections_that_are_reset_cost_no_delivery(db: Db) {
    let (far, proxy) = db.behind_a_proxy().await;
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |_| {
            let gate = gate.clone();
            async move {
                gate.pass().await;
                Ok(())
            }
        }
    });
    db.publish_all(&Task::numbered(20)).await;
    let relay = relay!(far, TASKS, recorder; lease(secs(10))).spawn();
    recorder.started(20).await;
    // Reset the connections between the claim and the settle, and again during the settle.
    proxy.reset();
    gate.open();
    proxy.reset();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered + counts.lease_lost, recorder.calls().len()),
        (20, 20),
        "{counts:?}"
    );
}

async fn a_relay_that_is_cut_off_drops_its_handlers_in_time(db: Db) {
    let (far, proxy) = db.behind_a_proxy().await;
    let recorder = held_once("cut off");
    let cut_off = relay!(far, TASKS, recorder; lease(SAFE_LEASE)).spawn();
    let id = db.publish(&Task::named("cut off")).await.id;
    let call = recorder.started(1).await.remove(0);
    proxy.refuse();
    within(LONG, call.delivery.cancellation().cancelled()).await;
    assert!(Instant::now() >= call.delivery.lease_deadline());
    eventually(
        LONG,
        || async { recorder.ends(id) },
        |ends| *ends == [End::Dropped],
    )
    .await;
    eventually(
        LONG,
        || async { cut_off.counts().lease_lost },
        |lost| *lost == 1,
    )
    .await;

    // Another relay reclaims the message. The disconnected relay must not undo anything when it reconnects.
    let other = relay!(db, TASKS, recorder).spawn();
    delivered(&db, id).await;
    proxy.admit();
    let later = db.publish(&Task::named("later")).await.id;
    eventually(
        LONG,
        || async { recorder.starts(later) },
        |starts| *starts > 0,
    )
    .await;
    all_delivered(&db).await;
    let counts = cut_off.shutdown().await.expect("stops");
    other.shutdown().await.expect("stops");
    assert_eq!((counts.lease_lost, counts.failed, counts.dead), (1, 0, 0));
    assert_eq!(recorder.ends(id), [End::Dropped, End::Returned]);
}

async fn claims_stop_while_settles_wait(db: Db) {
    let window = 16;
    let recorder = Recorder::succeeding();
    db.publish_all(&Task::numbered(200)).await;
    // The trigger below makes deletes from the outbox table wait for a lock. Claims are not affected.
    let relay = relay!(db, TASKS, recorder; prefetch(window), concurrency(4), lease(secs(600)), store_timeout(secs(20)));
    db.execute("CREATE TABLE gate (number integer PRIMARY KEY); INSERT INTO gate VALUES (1)")
        .await;
    db.execute(db.pick(
        "CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
         PERFORM number FROM gate FOR UPDATE; RETURN OLD; END $$; \
         CREATE TRIGGER wait BEFORE DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION wait()",
        "CREATE TRIGGER wait BEFORE DELETE ON outbox FOR EACH ROW UPDATE gate SET number = 1",
        "of no use here",
    ))
    .await;
    let mut blocker = db.begin().await;
    blocker.execute("SELECT number FROM gate FOR UPDATE").await;
    let handle = relay.spawn();
    recorder.started(window).await;
    // Long enough for many more claims.
    tokio::time::sleep(secs(1)).await;
    assert_eq!(handle.counts().claimed, window as u64);
    assert_eq!(recorder.calls().len(), window);
    blocker.rollback().await;
    all_delivered(&db).await;
    handle.shutdown().await.expect("stops");
    assert_eq!(recorder.calls().len(), 200, "each once");
}

async fn a_publish_to_a_silent_server_times_out(db: Db) {
    let (far, proxy) = db.behind_a_proxy().await;
    let outbox: Outbox = db
        .outbox_builder()
        .publish_timeout(millis(300))
        .build()
        .expect("an outbox");
    db.execute("CREATE TABLE business (id integer PRIMARY KEY)")
        .await;
    let mut tx = far.begin().await;
    tx.execute("INSERT INTO business VALUES (1)").await;
    proxy.swallow();
    let published = within(LONG, outbox.publish(&Task::named("lost"), &mut tx)).await;
    let error = published.expect_err("nobody answers");
    assert!(
        error.is_timeout() && error.to_string().contains("300ms"),
        "{error}"
    );
    // Dropping the transaction does not wait for the statement that is pending on its connection.
    drop(tx);
    let mut next = within(LONG, far.begin()).await;
    db.outbox()
        .publish(&Task::named("arrives"), &mut next)
        .await
        .expect("on another connection");
    within(LONG, next.commit()).await;
    proxy.cut();
    let business = "SELECT count(*) FROM business";
    assert_eq!(db.scalar(business).await, 0, "the business is rolled back");
    assert_eq!(db.count("1 = 1").await, 1, "and its message with it");
}

async fn a_hundred_lost_leases_do_not_flood_the_log(db: Db) {
    let ((), said) = trace::listened(move || async move {
        let db = db.reopened().await;
        let recorder = held_once("task");
        db.publish_all(&Task::numbered(100)).await;
        let relay =
            relay!(db, TASKS, recorder; concurrency(100), lease(SAFE_LEASE), max_attempts(100))
                .spawn();
        recorder.started(100).await;
        // Simulate another relay reclaiming all the messages.
        db.execute(&format!(
            "UPDATE outbox SET fencing_token = {}",
            db.uuid(uuid::Uuid::new_v4())
        ))
        .await;
        eventually(
            LONG,
            || async { relay.counts().lease_lost },
            |lost| *lost == 100,
        )
        .await;
        all_delivered(&db).await;
        relay.shutdown().await.expect("stops");
    })
    .await;
    let lost = said
        .iter()
        .filter(|text| text.starts_with("lease lost"))
        .count();
    assert_eq!(lost, 10, "{said:#?}");
    let more = said
        .iter()
        .filter(|text| text.starts_with("suppressing further log lines about lost leases"));
    assert_eq!(more.count(), 1, "{said:#?}");
}
