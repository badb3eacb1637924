//! Notifications of commits between polls, and the ways in which they can fail. The relays here poll so rarely that a timely delivery
//! proves that a notification arrived. Some also have a very long lease, because a relay probes for messages when a lease that it has
//! seen expires.

use std::collections::BTreeSet;

use outbox::{HandlerError, relay::ListenerAddress};
use outbox_tests::{
    Call, Db, Recorder, each, eventually, on_every_database,
    proxy::Proxy,
    recorder::{OTHER_TASKS, OtherTask, TASKS, Task},
    relay, try_relay,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, SAFE_TIMEOUT, millis, secs, within},
};

use crate::support::{delivered, in_state, until};

on_every_database! {
    all: [an_invalid_listener_address_is_rejected_without_being_quoted],
    postgres: [
        a_commit_notifies_an_idle_relay,
        a_batch_and_a_delayed_message_also_notify_the_relay,
        a_redrive_notifies_the_relay,
        a_terminated_listener_is_replaced_each_time,
        a_busy_listener_is_not_mistaken_for_an_unresponsive_one,
        a_message_committed_while_the_listener_is_down_is_found_on_reconnect,
        a_listener_whose_connection_is_dead_is_replaced,
        a_relay_polls_when_notifications_are_lost,
        no_notification_is_sent_when_notifications_are_disabled,
        a_stop_does_not_wait_for_the_listener,
        the_listener_connects_to_an_ipv6_address,
    ]
}

fn address(db: &Db) -> ListenerAddress {
    db.url().into()
}

/// The backend process ids of the listeners in this database.
async fn listeners(db: &Db) -> Vec<i64> {
    db.scalars(
            "SELECT pid::bigint FROM pg_stat_activity \
             WHERE application_name = 'outbox listener' AND datname = current_database() AND query NOT LIKE 'UNLISTEN%'",
        )
        .await
}

/// Publishes a task, and waits until it is delivered.
async fn arrives(db: &Db, name: &str) {
    let id = db.publish(&Task::named(name)).await.id;
    delivered(db, id).await;
}

/// Waits until a relay is listening and has made the probe that follows. From then on, it finds messages only through notifications.
async fn listens(db: &Db) {
    eventually(LONG, || listeners(db), |pids| pids.len() == 1).await;
    arrives(db, "heard").await;
    last_look().await;
}

/// Up to a second after a notification, a relay probes once more for late commits. That probe also finds messages for which it
/// received no notification.
async fn last_look() {
    tokio::time::sleep(millis(1_500)).await;
}

async fn a_commit_notifies_an_idle_relay(db: Db) {
    let recorder = Recorder::succeeding();
    let relay =
        relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), lease(HARDLY_EVER), listener(address(&db))).spawn();
    listens(&db).await;
    for name in ["first", "second"] {
        arrives(&db, name).await;
        last_look().await;
    }
    relay.shutdown().await.expect("stops");
}

async fn a_batch_and_a_delayed_message_also_notify_the_relay(db: Db) {
    let recorder = Recorder::succeeding();
    let relay =
        relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), lease(HARDLY_EVER), listener(address(&db))).spawn();
    listens(&db).await;
    for id in db.publish_all(&Task::numbered(10)).await {
        delivered(&db, id).await;
    }
    last_look().await;
    let task = Task::named("delayed");
    let mut tx = db.begin().await;
    let delayed = task
        .publication()
        .delay(millis(300))
        .to(&db.outbox())
        .publish(&mut tx)
        .await;
    tx.commit().await;
    delivered(&db, delayed.expect("publishes").id).await;
    relay.shutdown().await.expect("stops");
}

async fn a_redrive_notifies_the_relay(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        match call.name.as_str() {
            "heard" => Ok(()),
            _ => Err(HandlerError::dead_letter("refused")),
        }
    });
    let relay =
        relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), lease(HARDLY_EVER), listener(address(&db))).spawn();
    listens(&db).await;
    let id = db.publish(&Task::named("refused")).await.id;
    in_state(&db, id, "dead").await;
    last_look().await;
    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive(id).await);
    assert!(redriven.expect("redrives"));
    until(&db, id, |row| row.state == "dead" && row.redrives == 1).await;
    relay.shutdown().await.expect("stops");
}

async fn a_terminated_listener_is_replaced_each_time(db: Db) {
    let recorder = Recorder::succeeding();
    let relay =
        relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), listener(address(&db))).spawn();
    let mut seen = BTreeSet::new();
    for n in 0..20 {
        let here = eventually(
            LONG,
            || listeners(&db),
            |pids| pids.len() == 1 && !seen.contains(&pids[0]),
        )
        .await;
        seen.insert(here[0]);
        arrives(&db, &format!("heard {n}")).await;
        db.execute(&format!("SELECT pg_terminate_backend({})", here[0]))
            .await;
        arrives(&db, &format!("meanwhile {n}")).await;
    }
    assert_eq!(seen.len(), 20, "one listener after the other");
    relay.shutdown().await.expect("stops");
}

async fn a_busy_listener_is_not_mistaken_for_an_unresponsive_one(db: Db) {
    let recorder = Recorder::succeeding();
    // The server ends a silent session after three heartbeat intervals, which is three seconds here.
    let relay = relay!(db, TASKS, recorder;
        poll_interval(HARDLY_EVER), lease(secs(3)), listener(address(&db)))
    .spawn();
    arrives(&db, "heard").await;
    let here = eventually(LONG, || listeners(&db), |pids| pids.len() == 1).await;
    let begun = std::time::Instant::now();
    let mut n = 0;
    while begun.elapsed() < secs(6) {
        arrives(&db, &format!("busy {n}")).await;
        n += 1;
        // Ten notifications for each heartbeat keep the listener busy.
        tokio::time::sleep(millis(100)).await;
    }
    assert_eq!(
        listeners(&db).await,
        here,
        "the same session after {n} messages"
    );
    relay.shutdown().await.expect("stops");
}

async fn a_message_committed_while_the_listener_is_down_is_found_on_reconnect(db: Db) {
    let (recorder, server) = (Recorder::succeeding(), db.server());
    let proxy = Proxy::to(server.0, server.1).await;
    // The notify leader for both relays. It serves a different topic from the other relay.
    let leader =
        relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), listener(db.url())).spawn();
    listens(&db).await;
    let relay =
        relay!(db, OTHER_TASKS, recorder; poll_interval(HARDLY_EVER), lease(HARDLY_EVER), listener(db.through(&proxy)))
            .spawn();
    let errand = |name: &str| OtherTask {
        name: name.to_owned(),
        number: 0,
    };
    let heard = db.publish(&errand("heard")).await.id;
    delivered(&db, heard).await;
    let before = proxy.accepted();
    proxy.refuse();
    // The listener tries to reconnect, and fails.
    eventually(
        LONG,
        || async { proxy.accepted() },
        |accepted| *accepted > before,
    )
    .await;
    // The relay's follow-up probe may run late and find one message, but it cannot find all of them.
    let unheard = async || {
        last_look().await;
        let id = db.publish(&errand("unheard")).await.id;
        // By then the notify leader has notified all listeners.
        tokio::time::sleep(millis(500)).await;
        db.row(id).await.filter(|row| row.state == "pending")
    };
    let id = eventually(LONG, unheard, Option::is_some)
        .await
        .expect("it waits")
        .id;
    proxy.admit();
    delivered(&db, id).await;
    relay.shutdown().await.expect("stops");
    leader.shutdown().await.expect("stops");
}

async fn a_listener_whose_connection_is_dead_is_replaced(db: Db) {
    let (recorder, server) = (Recorder::succeeding(), db.server());
    let proxy = Proxy::to(server.0, server.1).await;
    let relay = relay!(db, TASKS, recorder;
        poll_interval(HARDLY_EVER), lease(SAFE_LEASE), store_timeout(SAFE_TIMEOUT), listener(db.through(&proxy)))
    .spawn();
    listens(&db).await;
    let before = proxy.accepted();
    // Neither end of the connection sees an error.
    proxy.swallow();
    let id = db.publish(&Task::named("swallowed")).await.id;
    delivered(&db, id).await;
    eventually(LONG, || async { proxy.accepted() }, |now| *now > before).await;
    // The server itself ends the session of the disconnected listener.
    eventually(LONG, || listeners(&db), |pids| pids.len() == 1).await;
    relay.shutdown().await.expect("stops");
}

async fn a_relay_polls_when_notifications_are_lost(db: Db) {
    let (recorder, elsewhere) = (Recorder::succeeding(), db.empty().await);
    // The listener connects to a database that gets no notifications, which simulates listening through a pooler.
    let relay = relay!(db, TASKS, recorder;
        poll_interval(millis(50)), store_timeout(SAFE_TIMEOUT), listener(address(&elsewhere)))
    .spawn();
    eventually(LONG, || listeners(&elsewhere), |pids| pids.len() == 1).await;
    // The relay detects that the listener receives nothing, and closes it.
    eventually(LONG, || listeners(&elsewhere), Vec::is_empty).await;
    arrives(&db, "polled").await;
    relay.shutdown().await.expect("stops");
    elsewhere.remove().await;
}

async fn no_notification_is_sent_when_notifications_are_disabled(db: Db) {
    let recorder = Recorder::succeeding();
    let relay =
        relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), listener(address(&db))).spawn();
    listens(&db).await;
    let silent = db.outbox_builder().wake(false).build().expect("an outbox");
    // The relay may happen to be probing anyway, but not in every round.
    let mut asleep = None;
    for _ in 0..3 {
        let id = db.publish_to(&silent, &Task::named("silent")).await.id;
        // Long enough for a notification, which takes milliseconds. The next poll is ten minutes away.
        tokio::time::sleep(millis(500)).await;
        if db.count("state = 'pending'").await == 1 {
            asleep = Some(id);
            break;
        }
    }
    let id = asleep.expect("nobody was woken");
    arrives(&db, "loud again").await;
    delivered(&db, id).await;
    relay.shutdown().await.expect("stops");
}

async fn a_stop_does_not_wait_for_the_listener(db: Db) {
    let (recorder, server) = (Recorder::succeeding(), db.server());
    let proxy = Proxy::to(server.0, server.1).await;
    let relay =
        relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), store_timeout(HARDLY_EVER), grace(HARDLY_EVER), listener(db.through(&proxy)))
            .spawn();
    listens(&db).await;
    proxy.swallow();
    within(LONG, relay.shutdown()).await.expect("stops");
}

async fn an_invalid_listener_address_is_rejected_without_being_quoted(db: Db) {
    let recorder = Recorder::succeeding();
    let error = try_relay!(db, TASKS, recorder; listener("mysql://me:secret@host/db"))
        .expect_err("no address of Postgres");
    assert!(error.is_config(), "{error}");
    assert!(
        !format!("{error:?} {error}").contains("secret"),
        "{error:?}"
    );
}

async fn the_listener_connects_to_an_ipv6_address(db: Db) {
    let (address, proxy) = db.by_ipv6().await;
    let relay =
        relay!(db, TASKS, Recorder::succeeding(); poll_interval(HARDLY_EVER), listener(&*address));
    let running = relay.spawn();
    listens(&db).await;
    arrives(&db, "over version 6").await;
    assert!(proxy.accepted() > 0, "it listens there");
    running.shutdown().await.expect("stops");
}
