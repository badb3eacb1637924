//! The inbox: messages that arrive from another system more than once are handled once.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use outbox::{
    Delivery, State,
    inbox::{Freshness, Inbox, Received, Requested},
    relay::Retention,
};
use outbox_tests::{
    Db, each, eventually, on_every_database,
    recorder::{Recorder, TASKS, Task},
    relay,
    rng::Rng,
    scaled,
    wait::{LONG, millis, secs},
};
use uuid::Uuid;

on_every_database! {
    all: [
        the_inbox_detects_a_repeated_message,
        a_concurrent_receive_waits_for_the_first_transaction,
        messages_that_come_twice_have_one_effect,
        a_repeated_request_returns_the_stored_result,
        each_client_has_its_own_keys,
        a_request_that_was_stored_without_a_client_is_neither_run_nor_replayed,
        versions_are_compared_as_numbers,
        a_version_is_never_compared_with_a_position,
        an_id_that_is_none_is_refused,
        the_inbox_detects_an_older_message_of_a_key,
        a_relay_purges_old_inbox_entries,
    a_relay_without_an_inbox_retention_keeps_ids_as_long_as_another_asked,
    ],
    postgres: [
        a_request_in_progress_is_reported_as_running,
    ],
    // The pooler connects with a single role.
    direct: [
        a_relay_that_cannot_purge_the_inbox_reports_the_missing_privileges,
    ],
}

static BILLING: Inbox = Inbox::new("billing");
static SHIPPING: Inbox = Inbox::new("shipping");

async fn migrated(db: &Db) {
    // Migrate twice, because an application does so on every start.
    for _ in 0..2 {
        each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("there is an inbox");
    }
}

async fn the_inbox_detects_a_repeated_message(db: Db) {
    let missing = BILLING.receive("one", &mut db.begin().await).await;
    assert!(missing.expect_err("there is no table").is_schema_mismatch());
    migrated(&db).await;
    let id = Uuid::now_v7();
    for (consumer, commits, is_first) in [
        (&BILLING, false, true),
        (&BILLING, true, true),
        (&BILLING, true, false),
        (&SHIPPING, true, true),
        (&SHIPPING, true, false),
    ] {
        let mut tx = db.begin().await;
        let received = consumer.receive(id, &mut tx).await.expect("receives");
        assert_eq!(received.is_first(), is_first, "{consumer:?}");
        if commits {
            tx.commit().await
        } else {
            tx.rollback().await
        }
    }
}

async fn a_concurrent_receive_waits_for_the_first_transaction(db: Db) {
    migrated(&db).await;
    for commits in [true, false] {
        let id = Uuid::now_v7();
        let mut first = db.begin().await;
        assert!(
            BILLING
                .receive(id, &mut first)
                .await
                .expect("receives")
                .is_first()
        );
        let second = db.clone();
        let second = tokio::spawn(async move {
            let mut tx = second.begin().await;
            let received = BILLING.receive(id, &mut tx).await.expect("receives");
            tx.commit().await;
            received.is_first()
        });
        tokio::time::sleep(millis(300)).await;
        assert!(!second.is_finished(), "it did not wait");
        if commits {
            first.commit().await
        } else {
            first.rollback().await
        }
        assert_eq!(second.await.expect("ends"), !commits);
    }
}

async fn messages_that_come_twice_have_one_effect(db: Db) {
    let messages = scaled(200, 10_000);
    migrated(&db).await;
    db.execute("CREATE TABLE effects (what INT NOT NULL)").await;
    // Each message arrives at least twice, and some consumers roll back.
    let mut rng = Rng::from_env();
    let mut arrivals: Vec<_> = (0..messages).flat_map(|n| [n; 3]).collect();
    for n in (1..arrivals.len()).rev() {
        arrivals.swap(n, rng.index(n + 1));
    }
    let (arrivals, next) = (Arc::new(arrivals), Arc::new(AtomicUsize::new(0)));
    let consumers = (0..4).map(|_| {
        let (db, arrivals, next, mut rng) = (
            db.clone(),
            Arc::clone(&arrivals),
            Arc::clone(&next),
            rng.split(),
        );
        tokio::spawn(async move {
            while let Some(n) = arrivals.get(next.fetch_add(1, Ordering::Relaxed)) {
                // A broker redelivers messages that were not acknowledged.
                for is_last in [false, true] {
                    let mut tx = db.begin().await;
                    let received = BILLING.receive(format!("message-{n}"), &mut tx).await;
                    if received.expect("receives").is_first() {
                        tx.execute(&format!("INSERT INTO effects VALUES ({n})"))
                            .await;
                    }
                    if is_last || !rng.one_in(3) {
                        tx.commit().await;
                        break;
                    }
                    tx.rollback().await;
                }
            }
        })
    });
    for consumer in consumers.collect::<Vec<_>>() {
        consumer.await.expect("ends");
    }
    let messages = i64::try_from(messages).expect("few");
    for sql in [
        "SELECT COUNT(*) FROM effects",
        "SELECT COUNT(DISTINCT what) FROM effects",
    ] {
        assert_eq!(db.scalar(sql).await, messages, "{sql}");
    }
}

async fn a_repeated_request_returns_the_stored_result(db: Db) {
    const ANSWER: &str = "it's \\ \"quoted\" 🐚";
    migrated(&db).await;
    let key = Some("key 1");
    let ask = async |body: &str| {
        let mut tx = db.begin().await;
        let requested = BILLING
            .request("ann", key)
            .fingerprint(body)
            .receive(&mut tx);
        let requested = requested.await.expect("receives");
        if let Requested::First = requested {
            BILLING
                .keep("ann", key, &ANSWER, &mut tx)
                .await
                .expect("keeps");
        }
        tx.commit().await;
        requested
    };
    assert_matches!(ask("100").await, Requested::First);
    let Requested::Again(earlier) = ask("100").await else {
        panic!("it was carried out again")
    };
    let answer: Option<String> = earlier.result().expect("a text");
    assert_eq!(answer.as_deref(), Some(ANSWER));
    assert_matches!(ask("200").await, Requested::Different);
    let mut tx = db.begin().await;
    let unknown = BILLING.keep("ann", "key 2", &ANSWER, &mut tx).await;
    assert!(unknown.expect_err("is refused").is_invalid());
}

async fn a_request_in_progress_is_reported_as_running(db: Db) {
    migrated(&db).await;
    let mut first = db.begin().await;
    let requested = BILLING.request("ann", "key").receive(&mut first).await;
    assert_matches!(requested, Ok(Requested::First));
    let mut second = db.begin().await;
    let requested = BILLING.request("ann", "key").receive(&mut second).await;
    assert_matches!(requested, Ok(Requested::Running));
    // That transaction is still usable, and other requests are not blocked.
    let requested = BILLING.request("ann", "another").receive(&mut second).await;
    assert_matches!(requested, Ok(Requested::First));
}

async fn each_client_has_its_own_keys(db: Db) {
    migrated(&db).await;
    let mut tx = db.begin().await;
    // The last two pairs have the same text if they are joined.
    let requests = [("ann", "1"), ("bob", "1"), ("a", "b\nc"), ("c\na", "b")];
    for (client, key) in requests {
        let requested = BILLING.request(client, key).receive(&mut tx).await;
        assert!(
            matches!(requested, Ok(Requested::First)),
            "{client}: {requested:?}"
        );
        BILLING
            .keep(client, key, &client, &mut tx)
            .await
            .expect("keeps");
    }
    for (client, key) in requests {
        let Ok(Requested::Again(earlier)) = BILLING.request(client, key).receive(&mut tx).await
        else {
            panic!("the request of {client} would run again")
        };
        assert_eq!(
            earlier.result::<String>().expect("a text").as_deref(),
            Some(client)
        );
    }
    let anonymous = BILLING.request("", "1").receive(&mut tx).await;
    assert!(anonymous.expect_err("has no client").is_invalid());
    tx.commit().await;
    assert_eq!(
        db.scalar("SELECT COUNT(*) FROM outbox_inbox WHERE message LIKE '%ann%'")
            .await,
        0
    );
}

async fn a_request_that_was_stored_without_a_client_is_neither_run_nor_replayed(db: Db) {
    migrated(&db).await;
    let mut tx = db.begin().await;
    // This writes the row that version 0.1 wrote for a request without a fingerprint.
    assert!(
        BILLING
            .receive("key", &mut tx)
            .await
            .expect("receives")
            .is_first()
    );
    let same = BILLING.request("ann", "key").receive(&mut tx).await;
    assert_matches!(same, Ok(Requested::Running));
    let other = BILLING
        .request("ann", "key")
        .fingerprint("other")
        .receive(&mut tx)
        .await;
    assert_matches!(other, Ok(Requested::First));
}

async fn versions_are_compared_as_numbers(db: Db) {
    use Freshness::{Newer, Older};
    migrated(&db).await;
    let versions = [
        (i64::MIN, Newer),
        (-10, Newer),
        (-9, Newer),
        (9, Newer),
        (10, Newer),
        (9, Older),
        (10, Older),
        (-1, Older),
        (i64::MAX, Newer),
    ];
    for (version, expected) in versions {
        let mut tx = db.begin().await;
        let freshness = BILLING.receive_newer("a", version, &mut tx).await;
        assert_eq!(freshness.expect("receives"), expected, "{version}");
        tx.commit().await;
    }
}

async fn a_version_is_never_compared_with_a_position(db: Db) {
    migrated(&db).await;
    let mut tx = db.begin().await;
    // The second round shows that the marks have stayed.
    for expected in [Freshness::Newer, Freshness::Older] {
        let by_position = BILLING
            .receive_newer_by_publisher_clock("a", "5", &mut tx)
            .await;
        assert_eq!(by_position.expect("receives"), expected);
        assert_eq!(
            BILLING
                .receive_newer("b", 5, &mut tx)
                .await
                .expect("receives"),
            expected
        );
        for mixed in [
            BILLING.receive_newer("a", 6, &mut tx).await,
            BILLING
                .receive_newer_by_publisher_clock("b", "6", &mut tx)
                .await,
            BILLING
                .receive_newer_by_publisher_clock("b", "~~", &mut tx)
                .await,
        ] {
            assert!(mixed.expect_err("has the other kind").is_config());
        }
    }
}

async fn an_id_that_is_none_is_refused(db: Db) {
    migrated(&db).await;
    let mut tx = db.begin().await;
    let long = "x".repeat(1_025);
    for (id, why) in [
        (None, "is a header missing"),
        (Some(""), "is empty"),
        (Some(&*long), "longer than 1,024 bytes"),
        (Some("a\0b"), "NUL"),
    ] {
        let refused = BILLING.receive(id, &mut tx).await.expect_err("is refused");
        assert!(refused.is_invalid(), "{refused}");
        assert!(refused.to_string().contains(why), "{refused}");
    }
    assert!(
        BILLING
            .receive("fine", &mut tx)
            .await
            .expect("receives")
            .is_first()
    );
}

/// A message that is delivered in order per key.
#[outbox::message(topic = "lab.balance", ordered)]
#[derive(Debug, Clone)]
struct Balance {
    #[outbox(key)]
    account: String,
    number: u32,
}

type Positions = Arc<std::sync::Mutex<Vec<(u32, String)>>>;

#[outbox::handler]
async fn balance(
    balance: Balance,
    State(positions): State<Positions>,
    delivery: Delivery,
) -> Result<(), String> {
    let position = delivery.position().expect("it has one").to_owned();
    let mut positions = positions.lock().expect("not poisoned");
    positions.push((balance.number, position));
    match delivery.attempt() {
        1 if balance.number.is_multiple_of(2) => Err("not yet".to_owned()),
        _ => Ok(()),
    }
}

static BALANCES: outbox::Router<Positions> = outbox::router![balance];

async fn the_inbox_detects_an_older_message_of_a_key(db: Db) {
    migrated(&db).await;
    let changes = (1..=20).map(|number| Balance {
        account: "a".to_owned(),
        number,
    });
    db.publish_all(&changes.collect::<Vec<_>>()).await;
    let positions = Positions::default();
    let relay = relay!(db, BALANCES, positions).spawn();
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    relay.shutdown().await.expect("stops");
    let mut positions = positions.lock().expect("not poisoned").clone();
    assert_eq!(positions.len(), 30);
    // A retry does not change a message's position, and positions sort in publish order.
    positions.dedup();
    let mut sorted = positions.clone();
    sorted.sort_by(|(_, one), (_, other)| one.cmp(other));
    assert_eq!(positions, sorted);
    assert!(positions.is_sorted_by(|(one, _), (other, _)| one < other));
    // A broker may deliver the messages in any order.
    let mut rng = Rng::from_env();
    let mut newest = 0;
    for _ in 0..60 {
        let (number, position) = &positions[rng.index(positions.len())];
        let mut tx = db.begin().await;
        let freshness = BILLING
            .receive_newer_by_publisher_clock("a", position, &mut tx)
            .await;
        tx.commit().await;
        let expected = if *number > newest {
            Freshness::Newer
        } else {
            Freshness::Older
        };
        assert_eq!(
            freshness.expect("receives"),
            expected,
            "{number} after {newest}"
        );
        newest = newest.max(*number);
    }
    // Keys do not collide with message ids in the inbox.
    let mut tx = db.begin().await;
    assert_matches!(BILLING.receive("a", &mut tx).await, Ok(Received::First));
}

async fn a_relay_purges_old_inbox_entries(db: Db) {
    migrated(&db).await;
    for id in ["old", "new"] {
        let mut tx = db.begin().await;
        assert!(
            BILLING
                .receive(id, &mut tx)
                .await
                .expect("receives")
                .is_first()
        );
        tx.commit().await;
    }
    let old = match db {
        Db::Postgres(_) => "handled_at - interval '31 days'",
        Db::Mysql(_) => "handled_at - INTERVAL 31 DAY",
        Db::Sqlite(_) => "handled_at - 2678400000",
    };
    db.execute(&format!(
        "UPDATE outbox_inbox SET handled_at = {old} WHERE message = 'old'"
    ))
    .await;
    let left = || db.scalar("SELECT COUNT(*) FROM outbox_inbox");
    let by_hand = each!(db, pool => db.outbox().purge(pool).inbox(secs(40 * 86_400)).run().await);
    assert_eq!(by_hand.expect("purges"), 0);
    // The inbox retention defaults to thirty days. A relay that has other rows to purge also purges the inbox right away.
    let retention = Retention::new().discarded(Duration::from_secs(1));
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; retention(retention)).spawn();
    eventually(LONG, left, |left| *left == 1).await;
    relay.shutdown().await.expect("stops");
    let by_hand = each!(db, pool => db.outbox().purge(pool).inbox(Duration::ZERO).run().await);
    assert_eq!(by_hand.expect("purges"), 1);
}

async fn a_relay_without_an_inbox_retention_keeps_ids_as_long_as_another_asked(db: Db) {
    const DAY: u64 = 86_400;
    migrated(&db).await;
    let purges = async |retention: Retention, days: &[u64], left: i64| {
        for days in days {
            let (id, mut tx) = (format!("{days} days"), db.begin().await);
            let received = BILLING.receive(&*id, &mut tx).await.expect("receives");
            assert!(received.is_first());
            tx.commit().await;
            let old = db.ago(secs(days * DAY));
            db.execute(&format!(
                "UPDATE outbox_inbox SET handled_at = {old} WHERE message = '{id}'"
            ))
            .await;
        }
        let relay = relay!(db, TASKS, Recorder::succeeding(); retention(retention)).spawn();
        let ids = || db.scalar("SELECT COUNT(*) FROM outbox_inbox");
        let ids = eventually(LONG, ids, |ids| *ids <= left).await;
        relay.shutdown().await.expect("stops");
        assert_eq!(ids, left);
    };
    let by_default = Retention::new().discarded(secs(1));
    purges(by_default.inbox(secs(90 * DAY)), &[40, 100], 1).await;
    purges(by_default, &[101], 1).await;
    // A service can also lower the retention again.
    purges(by_default.inbox(secs(35 * DAY)), &[], 0).await;
    purges(by_default, &[31, 36], 1).await;
}

async fn a_relay_that_cannot_purge_the_inbox_reports_the_missing_privileges(db: Db) {
    let role = format!("relay_{}", Uuid::new_v4().simple());
    // Grant only the privileges that every relay needs.
    db.execute(&format!(
        "CREATE ROLE {role} LOGIN; GRANT SELECT, UPDATE, DELETE ON outbox TO {role}; \
         GRANT SELECT ON outbox_history, outbox_pauses, outbox_outages, outbox_settings, outbox_subscribers, outbox_lanes TO {role}; \
         GRANT SELECT, INSERT, UPDATE ON outbox_topics TO {role}; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON outbox_relays TO {role}"
    ))
    .await;
    let limited = db.as_role(&role);
    let check = async || each!(limited, pool => db.outbox().check_inbox(pool).await);
    check().await.expect("there is none");
    migrated(&db).await;
    let refused = check().await.expect_err("it may not");
    assert!(refused.is_config(), "{refused}");
    // The grants that the error lists are the only ones missing.
    let (_, grants) = refused
        .to_string()
        .split_once("run: ")
        .map(|(why, grants)| (why.to_owned(), grants.to_owned()))
        .expect("grants");
    assert!(grants.contains("outbox_inbox") && grants.contains("outbox_locks"));
    // The relay delivers messages even without those privileges.
    db.publish(&Task::named("one")).await;
    let relay = relay!(limited, TASKS, Recorder::succeeding());
    assert_eq!(relay.drain().await.expect("drains").delivered, 1);
    db.execute(&grants).await;
    check().await.expect("it may");
    db.execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}
