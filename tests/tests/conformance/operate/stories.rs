//! The message history: a message's status, the reason for it, and how to find the message.

use std::{
    assert_matches,
    time::{Duration, SystemTime},
};

use outbox::{
    HandlerError,
    operator::{MessageRef, Standing, Story},
};
use outbox_tests::{
    Call, Db, Gate, Recorder,
    accounts::{ACCOUNTS, AccountChanged, Judge, change},
    each, eventually, on_every_database,
    recorder::{ALL, OTHER_TASKS, TASK, TASKS, Task},
    relay,
    wait::{LONG, millis, secs, within},
};
use uuid::Uuid;

use crate::support::{in_state, insert, insert_expired};

on_every_database! {
    all: [
        message_history_reports_the_current_state,
        a_running_message_names_its_relay,
        a_blocked_message_names_the_failed_message_ahead_of_it,
        a_failing_handler_is_seen_in_the_stats,
        a_failing_ordered_message_is_not_counted_as_delayed,
        an_outage_appears_in_message_history_and_stats,
        messages_are_found_by_their_key,
        a_search_by_key_takes_bounded_time,
    ],
    postgres: [a_message_search_finds_messages_despite_network_latency]
}

async fn story(db: &Db, message: impl Into<MessageRef>) -> Option<Story> {
    let message = message.into();
    each!(db, pool => db.outbox().story(pool, message).await).expect("a story")
}

async fn standing(db: &Db, id: Uuid) -> Standing {
    story(db, id).await.expect("the message is there").standing
}

fn is_about_now(time: SystemTime) -> bool {
    let now = SystemTime::now();
    let apart = now.duration_since(time);
    apart.unwrap_or_else(|error| error.duration()) < LONG
}

async fn message_history_reports_the_current_state(db: Db) {
    let plain = db.publish(&Task::named("plain")).await.id;
    assert_eq!(standing(&db, plain).await, Standing::Unrouted);

    // A relay that serves the topic, but claims nothing more while its only handler is blocked.
    let gate = Gate::closed();
    let held = gate.clone();
    let recorder = Recorder::new(move |call: Call| {
        let held = held.clone();
        async move {
            match &*call.name {
                "fails" => Err(HandlerError::retry("the mail server is down")),
                "dies" => Err(HandlerError::dead_letter("no such customer")),
                _ => {
                    held.pass().await;
                    Ok(())
                }
            }
        }
    });
    let relay =
        relay!(db, TASKS, recorder; backoff(secs(600), secs(600)), jitter(0.0), concurrency(1), prefetch(1))
            .spawn();
    recorder.started(1).await;
    let due = db.publish(&Task::named("due")).await.id;
    // The relay's only slot is occupied. It may not have sent its first heartbeat yet.
    let is_routed = |standing: &Standing| *standing != Standing::Unrouted;
    let Standing::Due { since } = eventually(LONG, || standing(&db, due), is_routed).await else {
        panic!("{:?}", standing(&db, due).await);
    };
    assert!(is_about_now(since));
    each!(db, pool => db.outbox().pause(pool, TASK, Some("a release")).await).expect("pauses");
    let reason = Some("a release".to_owned());
    assert_eq!(standing(&db, due).await, Standing::Paused { reason });
    each!(db, pool => db.outbox().resume(pool, TASK).await).expect("resumes");

    let later = db.ahead(secs(3_600));
    let delayed = insert(&db, "delayed", &[("available_at", &later)]).await;
    let Standing::Scheduled { until } = standing(&db, delayed).await else {
        panic!("{:?}", standing(&db, delayed).await);
    };
    assert!(until > SystemTime::now() + secs(3_000));
    gate.open();

    let fails = db.publish(&Task::named("fails")).await.id;
    let dies = db.publish(&Task::named("dies")).await.id;
    in_state(&db, dies, "dead").await;
    let failing = eventually(
        LONG,
        || story(&db, fails),
        |story| {
            let standing = story.as_ref().map(|story| &story.standing);
            matches!(standing, Some(Standing::Failing { .. }))
        },
    );
    let failing = failing.await.expect("it is there");
    assert_eq!((failing.attempts, failing.errors.len()), (1, 1));
    assert_eq!(failing.errors[0].text, "the mail server is down");
    assert_eq!(
        (&*failing.topic, failing.key.as_deref()),
        (TASK, Some("fails"))
    );
    assert_matches!(standing(&db, dies).await, Standing::Dead { at } if is_about_now(at));
    assert!(
        story(&db, plain).await.is_none(),
        "it was delivered and deleted"
    );

    each!(db, pool => db.outbox().dead_letters(pool).discard(dies, "she has left").await)
        .expect("discards");
    let discarded = story(&db, dies).await.expect("there is a note");
    assert_eq!(discarded.errors[0].text, "no such customer");
    let Standing::Discarded { at, reason } = discarded.standing else {
        panic!("{discarded:?}");
    };
    assert!(is_about_now(at) && reason == "she has left");
    relay.shutdown().await.expect("stops");
}

async fn a_running_message_names_its_relay(db: Db) {
    let gate = Gate::closed();
    let held = gate.clone();
    let recorder = Recorder::new(move |_| {
        let held = held.clone();
        async move {
            held.pass().await;
            Ok(())
        }
    });
    let abandoned = insert_expired(&db, "abandoned").await;
    assert_matches!(standing(&db, abandoned).await, Standing::Abandoned { since } if is_about_now(since));
    db.execute("DELETE FROM outbox").await;

    let idle = relay!(db, OTHER_TASKS, Recorder::succeeding()).spawn();
    let relay = relay!(db, TASKS, recorder).spawn();
    let id = db.publish(&Task::named("runs")).await.id;
    recorder.started(1).await;
    // A relay can claim before it has sent its first heartbeat.
    let named = |standing: &Standing| matches!(standing, Standing::Running { relay: Some(_), .. });
    let running = eventually(LONG, || standing(&db, id), named).await;
    let Standing::Running {
        relay: has_it,
        until,
    } = running
    else {
        unreachable!("it was waited for");
    };
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("statistics");
    let serves =
        |relay: &&outbox::operator::LiveRelay| relay.routes.iter().any(|(topic, _)| topic == TASK);
    let of_topic = stats.relays.iter().find(serves).expect("it lives");
    assert_eq!(has_it, Some(of_topic.id));
    assert!(until > SystemTime::now());
    gate.open();
    for relay in [idle, relay] {
        relay.shutdown().await.expect("stops");
    }
}

async fn a_blocked_message_names_the_failed_message_ahead_of_it(db: Db) {
    let judge = Judge::new(Duration::ZERO, |_, number, _| match number {
        1 => Err(HandlerError::dead_letter("no use")),
        _ => Ok(()),
    });
    let change = |number| AccountChanged {
        account: "a".to_owned(),
        number,
    };
    let first = db.publish(&change(1)).await.id;
    let second = db.publish(&change(2)).await.id;
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    let blocked = Standing::Blocked {
        by: first,
        is_dead: true,
    };
    eventually(
        LONG,
        || standing(&db, second),
        |standing| *standing == blocked,
    )
    .await;
    let found =
        each!(db, pool => db.outbox().find_by_key(pool, "lab.account", "a").await).expect("looks");
    let mut ids: Vec<_> = found.messages.iter().map(|story| story.id).collect();
    ids.sort();
    assert_eq!((ids, found.complete), (vec![first, second], true));
    assert!(
        found
            .messages
            .iter()
            .all(|story| story.topic == "lab.account")
    );
    relay.shutdown().await.expect("stops");
}

async fn a_failing_handler_is_seen_in_the_stats(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        Err(HandlerError::retry(format!(
            "no connection for {}",
            call.name
        )))
    });
    let later = db.ahead(secs(3_600));
    insert(&db, "a reminder", &[("available_at", &later)]).await;
    let relay = relay!(db, ALL, recorder; backoff(secs(600), secs(600))).spawn();
    let mut last = None;
    for name in ["one", "two"] {
        let id = db.publish(&Task::named(name)).await.id;
        last = Some(id);
        crate::support::until(&db, id, |row| row.state == "pending" && row.attempts == 1).await;
    }
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("statistics");
    let [route] = &stats.routes[..] else {
        panic!("{stats:?}");
    };
    assert_eq!((route.scheduled, route.failing, route.delayed), (3, 2, 1));
    assert_eq!(route.last_error.as_deref(), Some("no connection for two"));
    assert_eq!(route.last_failed, last);
    assert!(route.failing_since.is_some_and(is_about_now));
    relay.shutdown().await.expect("stops");

    // Errors that were written by hand may have any shape.
    for errors in ["'[{\"at\": \"noon\", \"text\": 7}]'", "'[1, \"\"]'", "'[]'"] {
        insert(
            &db,
            "by hand",
            &[
                ("available_at", &later),
                ("attempts", "3"),
                ("errors", errors),
            ],
        )
        .await;
    }
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("statistics");
    assert_eq!(stats.routes[0].failing, 5);
}

async fn a_failing_ordered_message_is_not_counted_as_delayed(db: Db) {
    let judge = Judge::new(Duration::ZERO, |_, _, _| Err(HandlerError::retry("no")));
    change(&db, &["a"], 1..=1).await;
    let relay = relay!(db, ACCOUNTS, judge; backoff(secs(600), secs(600))).spawn();
    let stats = async || each!(db, pool => db.outbox().stats(pool).await).expect("statistics");
    eventually(LONG, stats, |stats| stats.routes[0].failing == 1).await;
    relay.shutdown().await.expect("stops");
    let later = db.ahead(secs(3_600));
    let columns = [("topic", "'lab.account'"), ("available_at", &later)];
    insert(&db, "a reminder", &columns).await;
    let stats = stats().await;
    assert_eq!((stats.routes[0].failing, stats.routes[0].delayed), (1, 1));
}

async fn an_outage_appears_in_message_history_and_stats(db: Db) {
    let gate = Gate::closed();
    let there = gate.clone();
    let recorder = Recorder::new(move |_| {
        let there = there.is_open();
        async move {
            if there {
                Ok(())
            } else {
                Err(HandlerError::unavailable("the bank/lacks \"power\""))
            }
        }
    });
    let id = db.publish(&Task::named("waits")).await.id;
    let relay = relay!(db, TASKS, recorder).spawn();
    let lacks = |standing: &Standing| matches!(standing, Standing::Unavailable { .. });
    // The relay reports this with its next heartbeat.
    let standing = eventually(secs(60), || standing(&db, id), lacks).await;
    let Standing::Unavailable { why, since, .. } = standing else {
        unreachable!("it was waited for");
    };
    assert!(
        why == "the bank/lacks \"power\"" && is_about_now(since),
        "{why}"
    );
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("statistics");
    let lacks = stats.routes[0]
        .unavailable
        .as_ref()
        .expect("it is unavailable");
    assert_eq!((&*lacks.topic, &lacks.why), (TASK, &why));
    assert_eq!(stats.relays[0].routes, [(TASK.to_owned(), 1)]);
    gate.open();
    crate::support::delivered(&db, id).await;
    relay.shutdown().await.expect("stops");
}

async fn messages_are_found_by_their_key(db: Db) {
    let mut expected = Vec::new();
    for state in ["pending", "dead", "delivered"] {
        for key in ["7", "8"] {
            let (key, state) = (format!("'{key}'"), format!("'{state}'"));
            let id = insert(&db, "keyed", &[("key", &key), ("state", &state)]).await;
            expected.extend((key == "'7'").then_some(id));
        }
    }
    insert(&db, "without", &[]).await;
    let found = |topic: &'static str, key: &'static str| {
        let db = db.clone();
        async move {
            let found =
                each!(db, pool => db.outbox().find_by_key(pool, topic, key).await).expect("looks");
            assert!(found.complete);
            let mut ids: Vec<_> = found.messages.iter().map(|story| story.id).collect();
            ids.sort();
            (ids, found.looked_at)
        }
    };
    expected.sort();
    assert_eq!(found(TASK, "7").await, (expected, 7));
    assert_eq!(found(TASK, "").await, (Vec::new(), 7));
    assert_eq!(found("lab.errand", "7").await, (Vec::new(), 0));

    let dedup = insert(&db, "once", &[("dedup_key", "'order-42'")]).await;
    let by = |topic: &str| MessageRef::dedup_key_of(topic, "order-42");
    assert_eq!(
        story(&db, by(TASK)).await.map(|story| story.id),
        Some(dedup)
    );
    assert!(story(&db, by("lab.errand")).await.is_none());
}

/// The full-size test has a million pending messages and a million dead letters.
async fn a_search_by_key_takes_bounded_time(db: Db) {
    let rows = match std::env::var_os("OUTBOX_TEST_FULL") {
        Some(_) => 1_000_000,
        None => 30_000,
    };
    db.insert_tasks(TASK, rows).await;
    db.execute(&format!(
        "INSERT INTO outbox (topic, payload, state) SELECT '{TASK}', {}, 'dead' FROM {}",
        db.payload_of("number"),
        db.numbers(rows)
    ))
    .await;
    let id = insert(&db, "last", &[("key", "'rare'"), ("dedup_key", "'rare'")]).await;
    for message in [id.into(), MessageRef::dedup_key_of(TASK, "rare")] {
        let began = std::time::Instant::now();
        let looked = within(LONG, story(&db, message)).await;
        println!(
            "one of {} told its story in {:?}",
            2 * rows,
            began.elapsed()
        );
        assert_eq!(looked.map(|story| story.id), Some(id));
    }
    let found =
        each!(db, pool => within(LONG, db.outbox().find_by_key(pool, TASK, "absent")).await)
            .expect("looks");
    assert!(found.messages.is_empty());
    // An incomplete search reports that it is incomplete.
    assert!(!found.complete || found.looked_at == 2 * rows as u64 + 1);
}

async fn a_message_search_finds_messages_despite_network_latency(db: Db) {
    // Delivered messages are searched last.
    let id = insert(&db, "kept", &[("state", "'delivered'")]).await;
    let (far, proxy) = db.behind_a_proxy().await;
    proxy.delay(millis(10));
    let found = each!(far, pool => db.outbox().some_messages(pool, TASK).await).expect("looks");
    let ids: Vec<_> = found.messages.iter().map(|story| story.id).collect();
    assert_eq!(ids, [id]);
}
