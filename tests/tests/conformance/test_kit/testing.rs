//! The test kit: delivering messages and advancing time in a user's own tests.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use outbox::{
    HandlerError,
    publish::Enlist as _,
    relay::Counts,
    testing::{Kit, Outcome, undelivered_in},
};
use outbox_tests::{
    Call, Db, Recorder, each, on_every_database,
    recorder::{ALL, Line, OTHER_TASKS, Order, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, secs, within},
};
use uuid::Uuid;

use crate::{
    support::{insert, insert_expired, row},
    test_kit::testing_published::{committed, errand, seen},
};

on_every_database! {
    all: [
        another_outbox_has_a_kit_of_its_own,
        the_kit_delivers_a_chosen_message_ahead_of_others,
        the_kit_reports_the_outcome_of_each_delivery,
        the_kit_reclaims_a_message_whose_lease_expired,
        the_kit_rejects_messages_that_its_relay_does_not_serve,
        advancing_the_clock_makes_a_delayed_message_due,
        advancing_the_clock_retries_a_message_until_it_is_dead_lettered,
        advancing_the_clock_shifts_all_timestamps_together,
        a_lost_lease_delivers_again,
        a_message_is_delivered_twice,
        a_running_handler_is_notified_that_its_lease_is_lost,
    ],
    servers: [a_locked_message_is_left_alone]
}

/// A kit for a router, whose relay makes three attempts, a minute apart.
macro_rules! kit {
    ($db:expr, $router:expr, $recorder:expr) => {
        Kit::new(relay!($db, $router, $recorder; backoff(secs(60), secs(60)), jitter(0.0), max_attempts(3)))
    };
}

async fn one(kit: &Kit<Recorder>, id: Uuid) -> Outcome {
    within(LONG, kit.deliver_one(id)).await.expect("delivers")
}

async fn drain(kit: &Kit<Recorder>) -> Counts {
    within(LONG, kit.drain()).await.expect("drains")
}

async fn advance(kit: &Kit<Recorder>, by: Duration) {
    kit.advance(by).await.expect("the clock moves");
}

async fn another_outbox_has_a_kit_of_its_own(db: Db) {
    let outbox = db
        .outbox_builder()
        .table("letters")
        .build()
        .expect("an outbox");
    each!(db, pool => outbox.migrate(pool).await).expect("migrates");
    let order = Order {
        lines: vec![Line {
            article: "bread".to_owned(),
            quantity: 2,
        }],
    };
    let delayed = order.publication().delay(secs(60));
    let id = db.publish_to(&outbox, &delayed).await.id;
    let mut tx = db.begin().await;
    let in_this = undelivered_in::<Order>(&outbox, &mut tx.enlist().expect("is open"))
        .await
        .expect("reads");
    assert_eq!(in_this, [order]);
    assert!(
        seen::<Order>(&db, &mut tx).await.is_empty(),
        "not in the other one"
    );
    tx.rollback().await;

    let recorder = Recorder::succeeding();
    let kit = Kit::new(relay!(db, ALL, recorder; outbox(&outbox)));
    assert_matches!(one(&kit, id).await, Outcome::NotDue { .. });
    advance(&kit, secs(60)).await;
    assert_eq!(one(&kit, id).await, Outcome::Delivered);
    assert_eq!(recorder.starts(id), 1);
}

async fn the_kit_delivers_a_chosen_message_ahead_of_others(db: Db) {
    let ids = db.publish_all(&Task::numbered(3)).await;
    let bread = db.publish(&errand("bread")).await.id;
    let recorder = Recorder::succeeding();
    let kit = kit!(db, ALL, recorder);
    assert_eq!(one(&kit, ids[2]).await, Outcome::Delivered);
    let calls = recorder.calls();
    assert_eq!(calls.len(), 1, "no other: {calls:?}");
    assert_eq!(
        (calls[0].delivery.id(), calls[0].delivery.attempt()),
        (ids[2], 1)
    );
    assert_eq!(
        db.count("state = 'pending' AND attempts = 0").await,
        3,
        "the others wait"
    );
    assert_eq!(one(&kit, bread).await, Outcome::Delivered);
    assert_eq!(drain(&kit).await.delivered, 2);
}

async fn the_kit_reports_the_outcome_of_each_delivery(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        match call.name.as_str() {
            "failing" => Err(HandlerError::retry("the bank is closed")),
            "refused" => Err(HandlerError::dead_letter("no such account")),
            _ => Ok(()),
        }
    });
    let kit = kit!(db, TASKS, recorder);
    assert_eq!(one(&kit, Uuid::now_v7()).await, Outcome::Gone);

    let delivered = db.publish(&Task::named("fine")).await.id;
    assert_eq!(one(&kit, delivered).await, Outcome::Delivered);
    assert_eq!(one(&kit, delivered).await, Outcome::Gone);
    let kept = insert(&db, "kept", &[("state", "'delivered'")]).await;
    assert_eq!(one(&kit, kept).await, Outcome::Gone);

    let failing = db.publish(&Task::named("failing")).await.id;
    let Outcome::Failed { error, due_in } = one(&kit, failing).await else {
        panic!("its handler fails")
    };
    assert_eq!(error, "the bank is closed");
    assert!((secs(50)..=secs(60)).contains(&due_in), "{due_in:?}");
    let Outcome::NotDue { due_in } = one(&kit, failing).await else {
        panic!("it is in backoff")
    };
    assert!((secs(30)..=secs(60)).contains(&due_in), "{due_in:?}");

    let refused = db.publish(&Task::named("refused")).await.id;
    let dead = Outcome::Dead {
        reason: "no such account".to_owned(),
    };
    for _ in 0..2 {
        assert_eq!(one(&kit, refused).await, dead);
    }
    let unfit = insert(&db, "", &[]).await;
    let Outcome::Dead { reason } = one(&kit, unfit).await else {
        panic!("its name is empty")
    };
    assert!(reason.contains("`name`"), "{reason}");
    assert_eq!(
        [failing, refused, unfit].map(|id| recorder.starts(id)),
        [1, 1, 0]
    );
}

async fn the_kit_reclaims_a_message_whose_lease_expired(db: Db) {
    let recorder = Recorder::succeeding();
    let kit = kit!(db, TASKS, recorder);
    let suspect = insert_expired(&db, "suspect").await;
    assert_eq!(one(&kit, suspect).await, Outcome::Delivered);
    assert_eq!(recorder.calls()[0].delivery.attempt(), 3);

    let lease = db.ahead(secs(60));
    let columns = [
        ("state", "'processing'"),
        ("attempts", "3"),
        ("unsettled", "3"),
        ("leased_until", &*lease),
    ];
    let leased = insert(&db, "leased", &columns).await;
    let Outcome::NotDue { due_in } = one(&kit, leased).await else {
        panic!("somebody has a lease on it")
    };
    assert!((secs(30)..=secs(60)).contains(&due_in), "{due_in:?}");
    advance(&kit, secs(60)).await;
    let Outcome::Dead { reason } = one(&kit, leased).await else {
        panic!("it has had its run alone")
    };
    assert!(reason.starts_with("gave up after 3 attempts"), "{reason}");
    assert_eq!(recorder.starts(leased), 0);
}

async fn the_kit_rejects_messages_that_its_relay_does_not_serve(db: Db) {
    let id = db.publish(&Task::named("foreign")).await.id;
    let future = insert(&db, "future", &[("version", "2")]).await;
    for (kit, id) in [
        (kit!(db, OTHER_TASKS, Recorder::succeeding()), id),
        (kit!(db, TASKS, Recorder::succeeding()), future),
    ] {
        let error = kit.deliver_one(id).await.expect_err("no handler takes it");
        assert!(error.is_config(), "{error}");
        assert!(error.to_string().contains("`lab.task`"), "{error}");
        assert_eq!(row(&db, id).await.attempts, 0);
    }
}

async fn a_locked_message_is_left_alone(db: Db) {
    let recorder = Recorder::succeeding();
    let kit = kit!(db, TASKS, recorder);
    let ids = [
        db.publish(&Task::named("locked")).await.id,
        insert_expired(&db, "expired").await,
    ];
    let mut blocker = db.begin().await;
    blocker.execute("SELECT 1 FROM outbox FOR UPDATE").await;
    for id in ids {
        assert_eq!(
            one(&kit, id).await,
            Outcome::NotDue {
                due_in: Duration::ZERO
            }
        );
    }
    blocker.rollback().await;
    for id in ids {
        assert_eq!(one(&kit, id).await, Outcome::Delivered);
    }
}

async fn advancing_the_clock_makes_a_delayed_message_due(db: Db) {
    let task = Task::named("later");
    let id = db.publish(&task.publication().delay(secs(3_600))).await.id;
    let recorder = Recorder::succeeding();
    let kit = kit!(db, TASKS, recorder);
    assert_eq!(drain(&kit).await.claimed, 0);
    advance(&kit, secs(3_000)).await;
    assert_eq!(drain(&kit).await.claimed, 0, "ten minutes are left");
    let Outcome::NotDue { due_in } = one(&kit, id).await else {
        panic!("ten minutes are left")
    };
    assert!((secs(570)..=secs(600)).contains(&due_in), "{due_in:?}");
    assert_eq!(committed::<Task>(&db).await[0].delay, secs(3_600));
    advance(&kit, secs(600)).await;
    assert_eq!(drain(&kit).await.delivered, 1);
    assert_eq!(recorder.starts(id), 1);
}

async fn advancing_the_clock_retries_a_message_until_it_is_dead_lettered(db: Db) {
    let recorder = Recorder::new(|_| async { Err(HandlerError::retry("the bank is closed")) });
    let kit = kit!(db, TASKS, recorder);
    let id = db.publish(&Task::named("hopeless")).await.id;
    for attempt in 1..=2 {
        let counts = drain(&kit).await;
        assert_eq!((counts.failed, counts.dead), (1, 0), "attempt {attempt}");
        assert_eq!(drain(&kit).await.claimed, 0, "it is in backoff");
        advance(&kit, secs(60)).await;
    }
    assert_eq!(
        one(&kit, id).await,
        Outcome::Dead {
            reason: "the bank is closed".to_owned()
        }
    );
    let attempts = recorder
        .calls()
        .into_iter()
        .map(|call| call.delivery.attempt());
    assert_eq!(attempts.collect::<Vec<_>>(), [1, 2, 3]);

    let letters = each!(db, pool => db.outbox().dead_letters(pool).list().await).expect("lists");
    let at = letters[0].errors.iter().map(|failure| failure.at);
    let at: Vec<_> = at.collect();
    for pair in at.windows(2) {
        let apart = pair[1]
            .duration_since(pair[0])
            .expect("one after the other");
        assert!((secs(60)..secs(90)).contains(&apart), "{apart:?}");
    }
}

async fn advancing_the_clock_shifts_all_timestamps_together(db: Db) {
    let now = db.now();
    let failure =
        r#"'[{"attempt":1,"at":1700000000000,"text":"first"},{"at":7,"text":"early"},{"else":1}]'"#;
    let columns = [
        ("state", "'dead'"),
        ("leased_until", now),
        ("settled_at", now),
        ("errors", failure),
    ];
    let full = insert(&db, "full", &columns).await;
    let empty = insert(&db, "empty", &[]).await;
    let id = db.uuid(Uuid::now_v7());
    db.execute(&format!(
        "INSERT INTO outbox_relays (id, routes, started_at, seen_at) VALUES ({id}, '[]', {now}, {now}); \
         INSERT INTO outbox_pauses (topic, subscriber, paused_at) VALUES ('lab.errand', '', {now}); \
         INSERT INTO outbox_outages (topic, subscriber, handler, reason, since, until) \
         VALUES ('lab.errand', '', 'errand', 'down', {now}, {now}); \
         INSERT INTO outbox_lanes (topic, subscriber, lane, holder, held_until) VALUES ('lab.errand', '', 1, {id}, {now}); \
         INSERT INTO outbox_schedules (topic, pattern_hash, last_tick, enabled_at) VALUES ('lab.errand', '0', {now}, {now}); \
         INSERT INTO outbox_locks (name, holder, held_until) VALUES ('purge', {id}, {now}); \
         INSERT INTO outbox_discarded (id, topic, subscriber, version, attempts, redrives, errors, reason, \
             created_at, died_at, discarded_at) \
         VALUES ({id}, 'lab.task', '', 1, 1, 0, {failure}, 'no use', {now}, {now}, {now})"
    ))
    .await;
    let controls = async || {
        let mut times = Vec::new();
        for (table, columns) in [
            ("relays", &["started_at", "seen_at"][..]),
            ("pauses", &["paused_at"]),
            ("outages", &["since", "until"]),
            ("locks", &["held_until"]),
            ("lanes", &["held_until"]),
            ("schedules", &["last_tick", "enabled_at"]),
            ("discarded", &["created_at", "died_at", "discarded_at"]),
        ] {
            for column in columns {
                let sql = format!("SELECT {} FROM outbox_{table}", db.as_millis(column));
                times.push((format!("{table}.{column}"), db.scalar(&sql).await));
            }
        }
        times
    };
    let before = [row(&db, full).await, row(&db, empty).await];
    let controls_before = controls().await;

    // Every outbox in this database uses the default tables.
    let kit = kit!(db, TASKS, Recorder::succeeding());
    advance(&kit, secs(3_600)).await;

    let moved = |time: i64| time - 3_600_000;
    for before in before {
        let after = row(&db, before.id).await;
        assert_eq!(after.available_at, moved(before.available_at));
        assert_eq!(after.created_at, moved(before.created_at));
        assert_eq!(after.leased_until, before.leased_until.map(moved));
        assert_eq!(after.settled_at, before.settled_at.map(moved));
        assert_eq!(
            (after.state, after.attempts, after.payload),
            (before.state, before.attempts, before.payload),
            "nothing else moves"
        );
    }
    let errors = serde_json::json!([
        {"attempt": 1, "at": 1_699_996_400_000_i64, "text": "first"},
        {"at": 0, "text": "early"},
        {"else": 1},
    ]);
    assert_eq!(serde_json::Value::from(row(&db, full).await.errors), errors);
    let expected = controls_before.into_iter();
    let expected: Vec<_> = expected.map(|(name, time)| (name, moved(time))).collect();
    assert_eq!(controls().await, expected);

    // Timestamps are clamped to the earliest value that the tables allow, and an unreasonably large advance is rejected.
    let century = secs(100 * 365 * 24 * 60 * 60);
    let error = kit
        .advance(century + secs(1))
        .await
        .expect_err("a mistake in the unit");
    assert!(error.is_config(), "{error}");
    advance(&kit, century).await;
    let full = row(&db, full).await;
    assert_eq!(
        (full.available_at, full.leased_until, full.settled_at),
        (0, Some(0), Some(0))
    );
    assert_eq!(
        drain(&kit).await.delivered,
        1,
        "what is left can be delivered"
    );
}

async fn a_lost_lease_delivers_again(db: Db) {
    let recorder = Recorder::succeeding();
    let kit = kit!(db, TASKS, recorder);
    let ids = db.publish_all(&Task::numbered(2)).await;
    kit.lose_next_lease(ids[0]);
    let counts = drain(&kit).await;
    assert_eq!(
        (counts.delivered, counts.lease_lost, counts.claimed),
        (1, 1, 2),
        "once each, in this drain: {counts:?}"
    );
    let left = row(&db, ids[0]).await;
    assert_eq!(
        (left.state.as_str(), left.attempts, left.errors.len()),
        ("processing", 1, 0),
        "nothing of its outcome is recorded"
    );
    assert_eq!(recorder.starts(ids[0]), 1);

    let counts = drain(&kit).await;
    assert_eq!((counts.delivered, counts.lease_lost), (1, 0), "{counts:?}");
    let calls = recorder.calls();
    let attempts = calls.iter().filter(|call| call.delivery.id() == ids[0]);
    let attempts: Vec<_> = attempts.map(|call| call.delivery.attempt()).collect();
    assert_eq!(attempts, [1, 2]);
    assert_eq!(recorder.starts(ids[1]), 1, "the other one was not touched");
}

async fn a_message_is_delivered_twice(db: Db) {
    // The effect persists, whatever happens to the lease.
    let effects = Arc::new(AtomicUsize::new(0));
    let recorder = Recorder::new({
        let effects = Arc::clone(&effects);
        move |_| {
            effects.fetch_add(1, Ordering::SeqCst);
            async { Ok(()) }
        }
    });
    let kit = kit!(db, TASKS, recorder);
    let id = db.publish(&Task::named("twice")).await.id;
    let twice = async |id| within(LONG, kit.deliver_twice(id)).await.expect("delivers");
    assert_eq!(twice(id).await, Outcome::Delivered);
    assert_eq!(effects.load(Ordering::SeqCst), 2);
    let deliveries = recorder.calls().into_iter();
    let deliveries = deliveries.map(|call| (call.delivery.id(), call.delivery.attempt()));
    assert_eq!(deliveries.collect::<Vec<_>>(), [(id, 1), (id, 2)]);

    // If nothing was delivered, no lease is lost, either now or later.
    let task = Task::named("later");
    let id = db.publish(&task.publication().delay(secs(60))).await.id;
    assert_matches!(twice(id).await, Outcome::NotDue { .. });
    advance(&kit, secs(60)).await;
    assert_eq!(one(&kit, id).await, Outcome::Delivered);
}

async fn a_running_handler_is_notified_that_its_lease_is_lost(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        if call.delivery.attempt() == 1 {
            std::future::pending::<()>().await;
        }
        Ok(())
    });
    // Without the kit's help, the next renewal would notice the loss long after the test has failed.
    let kit = Kit::new(relay!(db, TASKS, recorder; lease(HARDLY_EVER)));
    let id = db.publish(&Task::named("long")).await.id;
    kit.lose_next_lease(id);
    assert_eq!(
        within(LONG, kit.deliver_one(id)).await.expect("delivers"),
        Outcome::LeaseLost
    );
    let calls = recorder.calls();
    assert_eq!(calls.len(), 1);
    assert!(calls[0].delivery.cancellation().is_cancelled());
    assert_eq!(recorder.ends(id), [outbox_tests::recorder::End::Dropped]);

    assert_eq!(drain(&kit).await.delivered, 1);
    assert_eq!(recorder.calls()[1].delivery.attempt(), 2);
    assert!(!recorder.calls()[1].delivery.cancellation().is_cancelled());
}
