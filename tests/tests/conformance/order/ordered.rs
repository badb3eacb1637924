//! Messages with the same key in an ordered topic are handled one at a time and in order, even after failures.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

use outbox::{HandlerError, State, relay::Health};
use outbox_tests::{
    Db, Gate, Recorder,
    accounts::{
        ACCOUNTS, ACCOUNTS_10, ACCOUNTS_LEAVE, AccountChanged, Judge, Passing, change, in_hand,
    },
    each, eventually,
    forwarding::{forwarded, unavailable},
    on_every_database,
    recorder::TASKS,
    relay,
    wait::{LONG, millis, secs, within},
};

on_every_database! {
    all: [
        the_messages_of_a_key_are_handled_in_their_order,
        a_failing_message_blocks_only_its_own_key,
        a_dead_letter_blocks_its_key_until_it_is_redriven,
        a_topic_can_be_configured_to_skip_dead_letters,
        a_dead_letter_is_skipped_after_its_retries,
        an_operator_can_skip_the_dead_letter_that_blocks_a_key,
        an_ordered_message_gets_all_its_attempts,
        an_ordered_drain_respects_the_rate_limit_and_ends,
        a_drain_ends_where_a_key_waits_for_a_newer_build,
        plain_sql_messages_are_assigned_to_their_lanes,
        messages_in_flight_in_a_killed_relay_without_lanes_are_redelivered,
        an_unordered_relay_delivers_a_topic_after_unorder,
        a_sink_gets_one_message_of_a_key_at_a_time,
        a_slow_key_leaves_room_for_others,
        unsupported_options_on_an_ordered_message_are_rejected,
    ],
    servers: [
        an_open_transaction_does_not_block_other_ordered_messages,
        publishers_of_two_versions_keep_the_order,
    ],
}

fn in_order(accounts: &[&str], last: u32) -> BTreeMap<String, Vec<u32>> {
    let numbers: Vec<_> = (1..=last).collect();
    let of = |account: &&str| ((*account).to_owned(), numbers.clone());
    accounts.iter().map(of).collect()
}

async fn the_messages_of_a_key_are_handled_in_their_order(db: Db) {
    change(&db, &ACCOUNTS_10, 1..=30).await;
    // Handlers that never wait would run one after the other anyway.
    let judge = Judge::new(millis(2), |_, _, _| Ok(()));
    let relay = relay!(db, ACCOUNTS, judge);
    assert_eq!(relay.drain().await.expect("drains").delivered, 300);
    assert_eq!(judge.done(), in_order(&ACCOUNTS_10, 30));
    assert_eq!(judge.violations(), Vec::<String>::new());
    // Also publish while the relay runs.
    let running = relay.spawn();
    for number in 31..=40 {
        change(&db, &ACCOUNTS_10, number..=number).await;
    }
    eventually(LONG, async || judge.count(), |count| *count == 400).await;
    running.shutdown().await.expect("stops");
    assert_eq!(judge.done(), in_order(&ACCOUNTS_10, 40));
    assert_eq!(judge.violations(), Vec::<String>::new());
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn a_failing_message_blocks_only_its_own_key(db: Db) {
    change(&db, &ACCOUNTS_10, 1..=20).await;
    // The third change of `c` fails at least four times, and until the gate is open.
    let (gate, failures) = (Gate::closed(), Arc::new(AtomicU32::new(0)));
    let judge = Judge::new(millis(0), {
        let (gate, failures) = (gate.clone(), Arc::clone(&failures));
        move |account, number, attempt| {
            let fails = match (account, number) {
                ("c", 3) => attempt <= 4 || !gate.is_open(),
                ("d", 20) => attempt == 1,
                _ => false,
            };
            if fails {
                failures.fetch_add(1, Relaxed);
                return Err(HandlerError::retry("not now"));
            }
            Ok(())
        }
    });
    let relay = relay!(db, ACCOUNTS, judge; backoff(millis(300), millis(300)), jitter(0.0), max_attempts(1_000)).spawn();
    eventually(LONG, async || judge.count(), |count| *count >= 182).await;
    assert_eq!(judge.done()["c"], [1, 2]);
    change(&db, &ACCOUNTS_10, 21..=25).await;
    gate.open();
    eventually(LONG, async || judge.count(), |count| *count == 250).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, counts.failed, counts.dead),
        (250, failures.load(Relaxed).into(), 0),
        "{counts:?}"
    );
    assert_eq!(judge.done(), in_order(&ACCOUNTS_10, 25));
    assert_eq!(judge.violations(), Vec::<String>::new());
}

async fn a_dead_letter_blocks_its_key_until_it_is_redriven(db: Db) {
    change(&db, &["a", "b"], 1..=5).await;
    let judge = Judge::new(millis(0), |account, number, attempt| {
        match (account, number, attempt) {
            ("a", 2, 1) => Err(HandlerError::dead_letter("never")),
            _ => Ok(()),
        }
    });
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    eventually(LONG, async || judge.count(), |count| *count == 6).await;
    eventually(LONG, || in_hand(&db), |left| *left == 0).await;
    change(&db, &["a", "b"], 6..=7).await;
    eventually(LONG, async || judge.count(), |count| *count == 8).await;
    eventually(LONG, || in_hand(&db), |left| *left == 0).await;
    assert_eq!(judge.done()["a"], [1]);
    let dead = each!(db, pool => db.outbox().dead_letters(pool).topic("lab.account").list().await);
    let dead = dead.expect("lists");
    assert_eq!((dead.len(), &*dead[0].topic), (1, "lab.account"));
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("statistics");
    let [route] = &stats.routes[..] else {
        panic!("{:?}", stats.routes);
    };
    assert_eq!(
        (
            &*route.topic,
            route.dead,
            route.pending(),
            route.blocked_keys
        ),
        ("lab.account", 1, 5, 1)
    );
    assert!(!route.unrouted);
    let purged = each!(db, pool => db.outbox().purge(pool).dead(millis(0)).run().await);
    assert_eq!(purged.expect("purges"), 0);
    let blocked = each!(db, pool => db.outbox().blocked_keys(pool, "lab.account").await);
    let blocked = blocked.expect("lists");
    assert_eq!(blocked.len(), 1, "{blocked:?}");
    assert_eq!(
        (blocked[0].key.as_deref(), blocked[0].waiting),
        (Some("a"), 5)
    );
    assert_eq!((blocked[0].id, &*blocked[0].error), (dead[0].id, "never"));
    relay.shutdown().await.expect("stops");

    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive(dead[0].id).await);
    redriven.expect("redrives");
    eventually(LONG, async || judge.count(), |count| *count == 6).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [2, 3, 4, 5, 6, 7]);
    assert_eq!(judge.violations(), Vec::<String>::new());
}

async fn a_topic_can_be_configured_to_skip_dead_letters(db: Db) {
    let changes = (1..=5).map(|number| Passing {
        account: "a".to_owned(),
        number,
    });
    db.publish_all(&changes.collect::<Vec<_>>()).await;
    let judge = Judge::new(millis(0), |_, number, _| match number {
        2 => Err(HandlerError::dead_letter("never")),
        _ => Ok(()),
    });
    let counts = relay!(db, ACCOUNTS, judge).drain().await.expect("drains");
    assert_eq!((counts.delivered, counts.dead), (4, 1), "{counts:?}");
    assert_eq!(judge.done()["a"], [1, 3, 4, 5]);
}

async fn a_dead_letter_is_skipped_after_its_retries(db: Db) {
    let publish = async |numbers: std::ops::RangeInclusive<u32>| {
        let changes = numbers.map(|number| Passing {
            account: "a".to_owned(),
            number,
        });
        db.publish_all(&changes.collect::<Vec<_>>()).await;
    };
    publish(1..=3).await;
    let judge = Judge::new(millis(0), |_, number, _| match number {
        2 => Err(HandlerError::retry("never")),
        _ => Ok(()),
    });
    let relay = relay!(db, ACCOUNTS, judge; max_attempts(2)).spawn();
    eventually(LONG, || db.count("state = 'dead'"), |dead| *dead == 1).await;
    publish(4..=5).await;
    eventually(LONG, async || judge.count(), |count| *count == 4).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [1, 3, 4, 5]);
}

async fn an_operator_can_skip_the_dead_letter_that_blocks_a_key(db: Db) {
    change(&db, &["a"], 1..=3).await;
    let judge = Judge::new(millis(0), |_, number, _| match number {
        1 => Err(HandlerError::dead_letter("never")),
        _ => Ok(()),
    });
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    eventually(LONG, || db.count("state = 'dead'"), |dead| *dead == 1).await;
    unavailable(
        &relay,
        "dead letters block 1 of its keys; `outbox keys lab.account`",
    )
    .await;
    let passed = each!(db, pool => db.outbox().pass_over(pool, "lab.account", "a").await);
    assert!(passed.expect("passes"));
    eventually(LONG, async || judge.count(), |count| *count == 2).await;
    eventually(
        LONG,
        async || relay.health(),
        |health| *health == Health::Live,
    )
    .await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [2, 3]);
    assert_eq!(db.count("state = 'dead'").await, 1);
    let again = each!(db, pool => db.outbox().pass_over(pool, "lab.account", "a").await);
    assert!(!again.expect("has nothing to do"));
}

async fn an_ordered_message_gets_all_its_attempts(db: Db) {
    change(&db, &["a"], 1..=1).await;
    // More failures than the message's error list can hold.
    let judge = Judge::new(millis(0), |_, _, attempt| match attempt {
        1..20 => Err(HandlerError::retry("not now")),
        _ => Ok(()),
    });
    let relay =
        relay!(db, ACCOUNTS, judge; max_attempts(20), backoff(millis(1), millis(1))).spawn();
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.failed), (1, 19), "{counts:?}");
}

#[outbox::handler(rate = "20/s")]
async fn twenty_a_second(_change: AccountChanged) {}

static TWENTY_A_SECOND: outbox::Router = outbox::router![twenty_a_second];

async fn an_ordered_drain_respects_the_rate_limit_and_ends(db: Db) {
    change(&db, &["a", "b"], 1..=15).await;
    let drained = relay!(db, TWENTY_A_SECOND, ()).drain().await;
    assert_eq!(drained.expect("drains").delivered, 30);
}

async fn a_drain_ends_where_a_key_waits_for_a_newer_build(db: Db) {
    change(&db, &["a"], 1..=2).await;
    let judge = Judge::new(millis(0), |_, _, _| Err(HandlerError::retry("not now")));
    let blocked = relay!(db, ACCOUNTS, judge).drain().await.expect("drains");
    assert!(blocked.failed > 0, "{blocked:?}");
    db.execute("UPDATE outbox SET version = 2, retry_at = NULL WHERE attempts > 0")
        .await;
    let judge = Judge::content();
    let drained = within(LONG, relay!(db, ACCOUNTS, judge).drain()).await;
    assert_eq!(drained.expect("drains").delivered, 0);
}

async fn plain_sql_messages_are_assigned_to_their_lanes(db: Db) {
    for number in 1..=20 {
        for account in ["a", "b", "c"] {
            db.execute(&format!(
                "INSERT INTO outbox (topic, {}, payload, available_at) VALUES ('lab.account', '{account}', \
                 '{{\"account\":\"{account}\",\"number\":{number}}}', {})",
                db.pick("key", "`key`", "key"),
                db.ago(secs(60) - millis(10) * number)
            ))
            .await;
        }
    }
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    eventually(LONG, async || judge.count(), |count| *count == 60).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done(), in_order(&["a", "b", "c"], 20));
}

async fn messages_in_flight_in_a_killed_relay_without_lanes_are_redelivered(db: Db) {
    db.execute(&format!(
        "INSERT INTO outbox (topic, {}, payload, state, attempts, unsettled, fencing_token, leased_until) VALUES \
         ('lab.account', 'a', '{{\"account\":\"a\",\"number\":1}}', 'processing', 1, 1, {}, {})",
        db.pick("key", "`key`", "key"),
        db.uuid(uuid::Uuid::from_u128(1)),
        db.ago(secs(1))
    ))
    .await;
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    eventually(LONG, async || judge.count(), |count| *count == 1).await;
    relay.shutdown().await.expect("stops");
}

/// An ordered message type for the topic of the unordered `Task`.
#[outbox::message(topic = "lab.task", ordered)]
struct OrderedTask {
    #[outbox(key)]
    name: String,
    number: i64,
}

#[outbox::handler]
async fn fail(task: OrderedTask) -> Result<(), HandlerError> {
    Err(match &*task.name {
        "dead" => HandlerError::dead_letter("never"),
        _ => HandlerError::retry_after(secs(3_600), "later"),
    })
}

static FAILING: outbox::Router<Judge> = outbox::router![fail];

async fn an_unordered_relay_delivers_a_topic_after_unorder(db: Db) {
    let tasks = (0..6).map(|number| OrderedTask {
        name: ["dead", "late"][number % 2].to_owned(),
        number: 0,
    });
    db.publish_all(&tasks.collect::<Vec<_>>()).await;
    let relay = relay!(db, FAILING, Judge::content()).spawn();
    let failed = async || relay.counts().dead + relay.counts().failed;
    eventually(LONG, failed, |failed| *failed == 2).await;
    relay.shutdown().await.expect("stops");

    let moved = each!(db, pool => db.outbox().unorder(pool, "lab.task").await);
    assert_eq!(moved.expect("moves"), 6);
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder).spawn();
    forwarded(&db).await;
    relay.shutdown().await.expect("stops");
    let starts = recorder.calls().into_iter().map(|call| call.name);
    let mut starts: Vec<_> = starts.collect();
    starts.sort();
    assert_eq!(starts, ["dead", "dead", "late", "late", "late"]);
    assert_eq!(db.count("state = 'dead' AND topic = 'lab.task'").await, 1);
}

async fn a_sink_gets_one_message_of_a_key_at_a_time(db: Db) {
    change(&db, &ACCOUNTS_10, 1..=30).await;
    let calls = AtomicU32::new(0);
    let judge = Judge::new(millis(1), move |account, number, attempt| {
        match (account, number, attempt) {
            ("c", 3, 1..=2) => Err(HandlerError::retry("not now")),
            _ if calls.fetch_add(1, Relaxed) == 100 => Err(HandlerError::unavailable("no broker")),
            _ => Ok(()),
        }
    });
    let broker = judge.broker(5);
    let relay = relay!(db, ACCOUNTS_LEAVE, broker.state(); backoff(millis(50), millis(50))).spawn();
    eventually(LONG, async || judge.count(), |count| *count == 300).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.failed), (300, 2), "{counts:?}");
    assert_eq!(judge.done(), in_order(&ACCOUNTS_10, 30));
    assert_eq!(judge.violations(), Vec::<String>::new());
    let calls = broker.calls();
    for call in &calls {
        let keys: HashSet<_> = call.iter().map(|sent| &sent.key).collect();
        assert_eq!(keys.len(), call.len(), "{call:?}");
    }
    assert!(calls.iter().any(|call| call.len() > 1), "{calls:?}");
}

async fn a_slow_key_leaves_room_for_others(db: Db) {
    change(&db, &["a"], 1..=2_000).await;
    let judge = Judge::new(millis(20), |_, _, _| Ok(()));
    let relay = relay!(db, ACCOUNTS, judge; prefetch(64)).spawn();
    eventually(LONG, async || judge.count(), |count| *count >= 10).await;
    change(&db, &["b", "c", "d"], 1..=10).await;
    let changes: Vec<_> = (1..=10)
        .map(|number| Passing {
            account: "e".to_owned(),
            number,
        })
        .collect();
    db.publish_all(&changes).await;
    let others = async || {
        judge
            .done()
            .range("b".to_owned()..)
            .map(|(_, done)| done.len())
            .sum()
    };
    eventually(LONG, others, |others: &usize| *others == 40).await;
    // Handled sequentially, these messages would take 40 s.
    assert!(judge.done()["a"].len() < 1_000, "{:?}", judge.done());
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.violations(), Vec::<String>::new());
}

async fn an_open_transaction_does_not_block_other_ordered_messages(db: Db) {
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    let mut tx = db.begin().await;
    let open = AccountChanged {
        account: "a".to_owned(),
        number: 1,
    };
    open.publish(&mut tx).await.expect("is published");
    // More keys than lanes, so that some share the first key's lane.
    let others: Vec<_> = (0..100).map(|n| format!("other {n}")).collect();
    let others: Vec<_> = others.iter().map(String::as_str).collect();
    change(&db, &others, 1..=2).await;
    eventually(LONG, async || judge.count(), |count| *count == 200).await;
    tx.commit().await;
    eventually(LONG, async || judge.count(), |count| *count == 201).await;
    relay.shutdown().await.expect("stops");
}

mod older {
    #[outbox::message(topic = "lab.step", ordered)]
    pub(super) struct Step {
        #[outbox(key)]
        pub(super) account: String,
        pub(super) number: u32,
    }
}

#[outbox::message(topic = "lab.step", version = 2, from = older::Step, ordered)]
struct Step {
    #[outbox(key)]
    account: String,
    number: u32,
    is_new: bool,
}

impl From<older::Step> for Step {
    fn from(older::Step { account, number }: older::Step) -> Self {
        Self {
            account,
            number,
            is_new: false,
        }
    }
}

type Steps = Arc<Mutex<BTreeMap<String, Vec<u32>>>>;

#[outbox::handler]
async fn walk(step: Step, State(steps): State<Steps>) {
    assert_eq!(step.is_new, step.number.is_multiple_of(2));
    let mut steps = steps.lock().expect("not poisoned");
    steps.entry(step.account).or_default().push(step.number);
}

static STEPS: outbox::Router<Steps> = outbox::router![walk];

/// Simulates a deploy, with network latency between the relay and the database.
async fn publishers_of_two_versions_keep_the_order(db: Db) {
    let steps = Steps::default();
    let (far, proxy) = db.behind_a_proxy().await;
    let relay = relay!(far, STEPS, steps).spawn();
    proxy.delay(millis(5));
    let publishers = ["a", "b", "c", "d"].map(|account| {
        let db = db.clone();
        tokio::spawn(async move {
            for number in 1..=300 {
                let account = account.to_owned();
                match number % 2 {
                    1 => db.publish(&older::Step { account, number }).await,
                    _ => {
                        let is_new = true;
                        db.publish(&Step {
                            account,
                            number,
                            is_new,
                        })
                        .await
                    }
                };
            }
        })
    });
    for publisher in publishers {
        publisher.await.expect("publishes");
    }
    // Each statement takes a while on such a connection.
    eventually(LONG * 6, || db.count("1 = 1"), |left| *left == 0).await;
    relay.shutdown().await.expect("stops");
    let steps = steps.lock().expect("not poisoned").clone();
    assert_eq!(steps, in_order(&["a", "b", "c", "d"], 300));
}

async fn unsupported_options_on_an_ordered_message_are_rejected(db: Db) {
    let change = AccountChanged {
        account: "a".to_owned(),
        number: 1,
    };
    let mut tx = db.begin().await;
    let delayed = change.publication().delay(millis(1)).publish(&mut tx).await;
    let replaced = change.publication().replace("a", &mut tx).await;
    for refused in [delayed.map(drop), replaced.map(drop)] {
        let refused = refused.expect_err("is refused");
        assert!(refused.to_string().contains("ordered"), "{refused}");
    }
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 0);
}
