//! Messages that always fail without a clear reason never stop the others, and an outage never produces dead letters.

use std::{
    cell::Cell,
    collections::BTreeSet,
    sync::atomic::{AtomicUsize, Ordering},
};

use outbox::{HandlerError, Publish, relay::Health, sink::Outgoing};
use outbox_tests::{
    Db, Gate,
    accounts::{ACCOUNTS, ACCOUNTS_10, ACCOUNTS_LEAVE, AccountChanged, Judge, change, in_hand},
    broker::{Broker, FORWARDS},
    each, eventually, on_every_database,
    recorder::Task,
    relay,
    wait::{HARDLY_EVER, LONG, millis, within},
};
use uuid::Uuid;

use crate::support::{all_delivered, drained, row};

on_every_database![
    a_refused_ordered_message_blocks_only_its_key,
    an_unavailable_key_does_not_take_every_trial,
    an_operator_can_dead_letter_waiting_messages_of_an_ordered_key,
    a_message_in_flight_is_not_dead_lettered_by_an_operator,
    #[ignore = "takes long; run scripts/test --full sqlite"]
    refused_messages_die_and_do_not_starve_the_others,
    a_message_that_fails_its_whole_batch_is_the_only_one_blamed,
    nothing_dies_while_every_answer_is_ambiguous,
    a_blamed_message_stays_blamed_after_a_restart,
    a_missing_partition_costs_no_attempt_and_stops_no_other_key,
    throttling_half_of_the_requests_costs_no_attempt,
    a_flapping_broker_costs_no_attempt,
    failing_keys_take_turns_with_each_other_and_with_good_keys,
];

fn not_found() -> HandlerError {
    HandlerError::retry("the receiver answered 404")
}

/// A broker that gives an ambiguous answer for each message whose key starts with `gone`.
fn refusing(batch: usize) -> Broker {
    Broker::new(batch, |messages| async {
        for message in messages {
            if is_gone(&message) {
                message.ambiguous(not_found())
            } else {
                message.ack()
            }
        }
    })
}

fn is_gone(message: &Outgoing) -> bool {
    message.key().is_some_and(|key| key.starts_with("gone"))
}

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{prefix}-{n}")).collect()
}

fn tasks(prefix: &str, count: usize) -> Vec<Task> {
    Vec::from_iter(names(prefix, count).iter().map(|name| Task::named(name)))
}

async fn change_all(db: &Db, accounts: &[String], changes: u32) {
    let accounts = Vec::from_iter(accounts.iter().map(String::as_str));
    change(db, &accounts, 1..=changes).await;
}

async fn sent(broker: &Broker, at_least: usize) {
    let sent = async || broker.sent().len();
    eventually(LONG, sent, |sent| *sent >= at_least).await;
}

async fn rows(db: &Db, condition: &str, expected: i64) {
    eventually(LONG, || db.count(condition), |rows| *rows == expected).await;
}

/// Publishes good messages until this many rows meet the condition. Returns the number of those messages.
async fn traffic_until(db: &Db, good: &impl Publish, condition: &str, expected: i64) -> u64 {
    let published = Cell::new(0);
    let publish = async || {
        db.publish(good).await;
        published.set(published.get() + 1);
        db.count(condition).await
    };
    eventually(LONG * 4, publish, |rows| *rows == expected).await;
    published.get()
}

async fn a_refused_ordered_message_blocks_only_its_key(db: Db) {
    let broker = refusing(1);
    change(&db, &["gone"], 1..=2).await;
    let relay = relay!(db, ACCOUNTS_LEAVE, broker.state(); max_attempts(3)).spawn();
    sent(&broker, 2).await;
    assert_eq!(db.count("state = 'dead'").await, 0, "it may be an outage");

    change(&db, &ACCOUNTS_10, 1..=5).await;
    let good = AccountChanged {
        account: "good".to_owned(),
        number: 1,
    };
    let later = traffic_until(&db, &good, "state = 'dead' AND attempts = 3", 1).await;
    rows(&db, "state <> 'dead'", 1).await;
    let blocked = each!(db, pool => db.outbox().blocked_keys(pool, "lab.account").await);
    let blocked = blocked.expect("lists");
    assert_eq!(blocked.len(), 1, "{blocked:?}");
    assert_eq!(blocked[0].key.as_deref(), Some("gone"));
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, counts.dead),
        (50 + later, 1),
        "{counts:?}"
    );
    let of_key = broker.sent().into_iter();
    let of_key = of_key.filter(|sent| sent.key.as_deref() == Some("gone"));
    let of_key: BTreeSet<_> = of_key.map(|sent| sent.id).collect();
    assert_eq!(of_key.len(), 1, "the key's second message waits");
}

async fn an_unavailable_key_does_not_take_every_trial(db: Db) {
    let back = Gate::closed();
    let (is_back, tried) = (back.clone(), Gate::closed());
    let was_tried = tried.clone();
    let judge = Judge::new(millis(0), move |account, _, _| {
        was_tried.open();
        if account == "gone" && !is_back.is_open() {
            Err(HandlerError::unavailable("its shard is down"))
        } else {
            Ok(())
        }
    });
    change(&db, &["gone"], 1..=3).await;
    let relay = relay!(db, ACCOUNTS, judge; max_attempts(1)).spawn();
    within(LONG, tried.pass()).await;
    rows(&db, "blocked_key <> 0", 3).await;
    change(&db, &ACCOUNTS_10, 1..=5).await;
    eventually(LONG, async || judge.count(), |done| *done == 50).await;
    let blocked_keys = async || {
        let blocked = each!(db, pool => db.outbox().blocked_keys(pool, "lab.account").await);
        let blocked = blocked.expect("lists").into_iter();
        blocked
            .filter_map(|blocked| blocked.key)
            .collect::<Vec<_>>()
    };
    eventually(LONG, blocked_keys, |keys| *keys == ["gone"]).await;

    back.open();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.failed, counts.dead), (0, 0), "{counts:?}");
    assert_eq!(judge.done()["gone"], [1, 2, 3]);
    assert_eq!(judge.violations(), [""; 0]);
}

async fn publish_change(db: &Db, number: u32) -> Uuid {
    let account = "a".to_owned();
    db.publish(&AccountChanged { account, number }).await.id
}

async fn dead_letter(db: &Db, id: Uuid) -> bool {
    let outbox = db.outbox().operated_by("ann");
    each!(db, pool => outbox.dead_letters(pool).add(id, "no use").await).expect("answers")
}

async fn an_operator_can_dead_letter_waiting_messages_of_an_ordered_key(db: Db) {
    let judge = Judge::new(millis(0), |_, number, _| match number {
        1 => Err(HandlerError::unavailable("its shard is gone")),
        _ => Ok(()),
    });
    let mut ids = Vec::new();
    for number in 1..=4 {
        ids.push(publish_change(&db, number).await);
    }
    assert!(dead_letter(&db, ids[3]).await, "it was never claimed");
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    rows(&db, "blocked_key <> 0", 3).await;
    eventually(LONG, || dead_letter(&db, ids[0]), |is_done| *is_done).await;
    rows(&db, "state <> 'dead'", 0).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [2, 3]);
    assert_eq!(
        row(&db, ids[0]).await.last_text(),
        "dead-lettered by an operator: no use"
    );
    let entries =
        "SELECT count(*) FROM outbox_journal WHERE action = 'dead-letter' AND operator = 'ann'";
    assert_eq!(db.scalar(entries).await, 2);

    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive(ids[3]).await);
    assert!(redriven.expect("redrives"));
    assert_eq!(drained(&relay!(db, ACCOUNTS, judge)).await.delivered, 1);
}

async fn a_message_in_flight_is_not_dead_lettered_by_an_operator(db: Db) {
    let gate = Gate::closed();
    let id = publish_change(&db, 1).await;
    let relay = relay!(db, ACCOUNTS, Judge::gated(&gate, millis(0))).spawn();
    eventually(LONG, || in_hand(&db), |rows| *rows == 1).await;
    assert!(!dead_letter(&db, id).await);
    gate.open();
    all_delivered(&db).await;
    assert_eq!(relay.shutdown().await.expect("stops").lease_lost, 0);
}

async fn refused_messages_die_and_do_not_starve_the_others(db: Db) {
    let broker = refusing(1);
    db.publish_all(&tasks("gone", 100)).await;
    db.publish_all(&tasks("good", 24)).await;
    let relay = relay!(db, FORWARDS, broker.state(); concurrency(1), max_attempts(2)).spawn();
    eventually(LONG, async || relay.counts().delivered, |good| *good == 24).await;
    let later = traffic_until(
        &db,
        &Task::named("good"),
        "state = 'dead' AND attempts = 2",
        100,
    )
    .await;
    rows(&db, "state <> 'dead'", 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, counts.dead),
        (24 + later, 100),
        "{counts:?}"
    );
}

async fn a_message_that_fails_its_whole_batch_is_the_only_one_blamed(db: Db) {
    let broker = Broker::new(10, |messages| async {
        let is_refused = messages.iter().any(is_gone);
        for message in messages {
            if is_refused {
                message.ambiguous(not_found())
            } else {
                message.ack()
            }
        }
    });
    let mut all = tasks("good", 9);
    all.insert(0, Task::named("gone"));
    db.publish_all(&all).await;
    let relay = relay!(db, FORWARDS, broker.state(); concurrency(1), max_attempts(1)).spawn();
    sent(&broker, 10).await;
    traffic_until(&db, &Task::named("later"), "state = 'dead'", 1).await;
    rows(&db, "state <> 'dead'", 0).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(broker.calls()[0].len(), 10);
    assert_eq!(db.count("state = 'dead'").await, 1);
    assert_eq!(row(&db, broker.sent()[0].id).await.state, "dead");
}

async fn nothing_dies_while_every_answer_is_ambiguous(db: Db) {
    let fixed = Gate::closed();
    let is_fixed = fixed.clone();
    let broker = Broker::new(1, move |messages| {
        for message in messages {
            if is_fixed.is_open() {
                message.ack()
            } else {
                message.ambiguous(HandlerError::dead_letter("bad signature"))
            }
        }
        async {}
    });
    db.publish_all(&Task::numbered(40)).await;
    let relay = relay!(db, FORWARDS, broker.state(); max_attempts(1)).spawn();
    // Each message has then failed three times on average.
    sent(&broker, 120).await;
    let health = relay.health();
    assert!(
        format!("{health:?}").contains("bad signature"),
        "{health:?}"
    );

    fixed.open();
    all_delivered(&db).await;
    eventually(
        LONG,
        async || relay.health(),
        |health| *health == Health::Live,
    )
    .await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.failed, counts.dead), (0, 0), "{counts:?}");
}

async fn a_blamed_message_stays_blamed_after_a_restart(db: Db) {
    let broker = refusing(1);
    let id = db.publish(&Task::named("gone")).await.id;
    let relay = relay!(db, FORWARDS, broker.state(); max_attempts(2), backoff(HARDLY_EVER, HARDLY_EVER), jitter(0.0));
    let relay = relay.spawn();
    sent(&broker, 2).await;
    traffic_until(
        &db,
        &Task::named("good"),
        "state = 'pending' AND attempts = 1",
        1,
    )
    .await;
    relay.shutdown().await.expect("stops");

    db.execute("UPDATE outbox SET available_at = created_at")
        .await;
    let counts = drained(&relay!(db, FORWARDS, broker.state(); max_attempts(2))).await;
    assert_eq!(counts.dead, 1, "{counts:?}");
    assert_eq!(
        row(&db, id).await.last_text(),
        "the destination accepts other messages, but not this one: the receiver answered 404"
    );
}

async fn a_missing_partition_costs_no_attempt_and_stops_no_other_key(db: Db) {
    let back = Gate::closed();
    let is_back = back.clone();
    let judge = Judge::new(millis(0), move |account, _, _| {
        if account.starts_with("gone") && !is_back.is_open() {
            Err(HandlerError::unavailable("the partition has no leader"))
        } else {
            Ok(())
        }
    });
    let state = judge.broker(100).state();
    // The keys are mixed, as those of real partitions are. If a call has only failing keys, the relay sees a complete outage, and tries
    // one key after each wait. Twenty failing keys in a row would then take minutes.
    let mut accounts = names("good", 60);
    for (n, gone) in names("gone", 20).into_iter().enumerate() {
        accounts.insert(4 * n, gone);
    }
    change_all(&db, &accounts, 3).await;
    let relay = relay!(db, ACCOUNTS_LEAVE, state; max_attempts(1)).spawn();
    eventually(LONG, async || judge.count(), |done| *done == 180).await;
    change_all(&db, &names("later", 10), 1).await;
    eventually(LONG, async || judge.count(), |done| *done == 190).await;

    back.open();
    eventually(LONG * 2, || db.count("1 = 1"), |rows| *rows == 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.failed, counts.dead), (0, 0), "{counts:?}");
    assert!(judge.done()["gone-7"] == [1, 2, 3], "{:?}", judge.done());
    assert_eq!(judge.violations(), [""; 0]);
}

async fn throttling_half_of_the_requests_costs_no_attempt(db: Db) {
    let requests = AtomicUsize::new(0);
    let broker = Broker::new(10, move |messages| {
        for message in messages {
            match requests.fetch_add(1, Ordering::SeqCst) % 2 {
                0 => message.ack(),
                _ => message.unavailable("too many requests"),
            }
        }
        async {}
    });
    db.publish_all(&Task::numbered(20)).await;
    let relay = relay!(db, FORWARDS, broker.state(); max_attempts(1)).spawn();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.failed, counts.dead), (0, 0), "{counts:?}");
}

async fn a_flapping_broker_costs_no_attempt(db: Db) {
    let calls = AtomicUsize::new(0);
    let broker = Broker::new(5, move |messages| {
        let is_down = calls.fetch_add(1, Ordering::SeqCst) % 6 >= 4;
        for message in messages {
            if is_down {
                message.unavailable("connection refused")
            } else {
                message.ack()
            }
        }
        async {}
    });
    db.publish_all(&Task::numbered(60)).await;
    let relay = relay!(db, FORWARDS, broker.state(); max_attempts(1)).spawn();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.failed), (60, 0), "{counts:?}");
    assert!(counts.released > 0, "{counts:?}");
}

async fn failing_keys_take_turns_with_each_other_and_with_good_keys(db: Db) {
    const FAILING: usize = 200;
    // The failing keys are due again at once, so they could use every claim.
    let judge = Judge::new(millis(0), |account, _, _| {
        if account.starts_with("gone") {
            Err(HandlerError::retry_after(millis(1), "no such customer"))
        } else {
            Ok(())
        }
    });
    change_all(&db, &names("gone", FAILING), 1).await;
    let relay = relay!(db, ACCOUNTS, judge; max_attempts(1_000_000)).spawn();
    rows(&db, "attempts >= 2", FAILING as i64).await;

    let retried = relay.counts().failed;
    let good = names("good", 200).into_iter().flat_map(|account| {
        (1..=5).map(move |number| AccountChanged {
            account: account.clone(),
            number,
        })
    });
    db.publish_all(&Vec::from_iter(good)).await;
    eventually(LONG, async || judge.count(), |done| *done == 1_000).await;
    let counts = relay.shutdown().await.expect("stops");
    assert!(counts.failed > retried, "the failing keys continue");
    assert_eq!(counts.lease_lost, 0, "{counts:?}");
    assert_eq!(
        db.count("state <> 'pending'").await,
        0,
        "nothing is claimed"
    );
    assert_eq!(judge.violations(), [""; 0]);
}
