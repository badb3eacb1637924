//! While messages keep arriving, a relay on Postgres claims from all its lanes without a probe. The claim itself then has to notice
//! everything that a probe would have.

use outbox::{Router, relay::RelayHandle};
use outbox_tests::{
    Db,
    accounts::{ACCOUNTS, ACCOUNTS_10, AccountChanged, Judge, Passing, follow},
    eventually, on_every_database, relay,
    wait::{HARDLY_EVER, LONG, millis},
};

use crate::{
    relay::trickles::{LANE_PROBE, calls, withholding},
    support::{delivered, row},
};

on_every_database! {
    postgres: [
        a_claim_from_busy_lanes_honours_pauses_and_outages,
        a_claim_from_busy_lanes_keeps_the_order_of_plain_and_released_rows,
        a_claim_from_busy_lanes_stops_at_an_unknown_version,
    ],
    // It counts statements by their text, and the pooler adds none of its own.
    direct: [busy_lanes_are_claimed_without_a_probe],
}

static ONE_TOPIC: Router<Judge> = outbox::router![follow];

/// With one ordered topic, a relay claims from all lanes. With several, it first reads an overview of them.
static ROUTERS: [&Router<Judge>; 2] = [&ONE_TOPIC, &ACCOUNTS];

fn account(name: &str, number: u32) -> AccountChanged {
    AccountChanged {
        account: name.to_owned(),
        number,
    }
}

/// Empties the outbox, and returns a relay that has begun to receive a stream of messages.
/// One becomes due every 10 ms, however slow the test is.
async fn busy(db: &Db, router: &'static Router<Judge>, judge: &Judge) -> RelayHandle {
    db.execute("DELETE FROM outbox").await;
    db.execute("DELETE FROM outbox_lanes").await;
    let stream = (1..=300).flat_map(|number| ACCOUNTS_10.map(|name| account(name, number)));
    db.publish_all(&Vec::from_iter(stream)).await;
    // A self-join would take quadratic time if autovacuum has just seen the empty table.
    db.execute(
        "WITH sorted AS MATERIALIZED (SELECT array_agg(id ORDER BY available_at, seq, id) AS ids FROM outbox) \
         UPDATE outbox SET available_at = now() + array_position((SELECT ids FROM sorted), id) * interval '10 ms'",
    )
    .await;
    let relay = relay!(db, *router, judge; poll_interval(HARDLY_EVER), max_delay(millis(50)));
    let relay = relay.spawn();
    handles(judge, 30).await;
    relay
}

/// Waits until this many more messages have been handled.
async fn handles(judge: &Judge, more: usize) {
    let expected = judge.count() + more;
    eventually(LONG, async || judge.count(), |count| *count >= expected).await;
}

async fn done(judge: &Judge, account: &str, messages: usize) -> Vec<u32> {
    let done = async || judge.done().remove(account).unwrap_or_default();
    eventually(LONG, done, |done| done.len() >= messages).await
}

async fn busy_lanes_are_claimed_without_a_probe(db: Db) {
    const CLAIM: &str = "%recorded AS (%";
    let judge = Judge::content();
    let relay = busy(&db, &ONE_TOPIC, &judge).await;
    let before = (calls(&db, LANE_PROBE).await, calls(&db, CLAIM).await);
    eventually(LONG, || calls(&db, CLAIM), |all| all - before.1 >= 30).await;
    let probes = calls(&db, LANE_PROBE).await - before.0;
    let claims = calls(&db, CLAIM).await - before.1;
    assert!(probes < claims / 2, "{probes} probes, {claims} claims");
    relay.shutdown().await.expect("stops");
}

async fn a_claim_from_busy_lanes_honours_pauses_and_outages(db: Db) {
    for router in ROUTERS {
        for (table, values) in &withholding("lab.account")[..2] {
            let relay = busy(&db, router, &Judge::content()).await;
            db.execute(&format!("INSERT INTO {table} {values}")).await;
            let id = db.publish(&account("withheld", 1)).await.id;
            if std::ptr::eq(router, &raw const ACCOUNTS) {
                // The other topic continues.
                for number in 1..=2 {
                    let account = "other".to_owned();
                    delivered(&db, db.publish(&Passing { account, number }).await.id).await;
                }
            }
            // Let the relay run until it next renews its lanes.
            let held_until = || {
                db.scalar("SELECT extract(epoch FROM max(held_until))::bigint FROM outbox_lanes")
            };
            let before = held_until().await;
            eventually(LONG, held_until, |until| *until > before).await;
            relay.shutdown().await.expect("stops");
            assert_eq!(row(&db, id).await.attempts, 0, "{table}");
            db.execute(&format!("DELETE FROM {table}")).await;
        }
    }
}

async fn a_claim_from_busy_lanes_keeps_the_order_of_plain_and_released_rows(db: Db) {
    for router in ROUTERS {
        let judge = Judge::content();
        let relay = busy(&db, router, &judge).await;
        let changes = [
            ("plain", "lane = 0, fencing_token = NULL"),
            ("released", "fencing_token = NULL"),
        ];
        for (name, change) in changes {
            let mut tx = db.begin().await;
            for number in 1..=2 {
                let published = db.outbox().publish(&account(name, number), &mut tx).await;
                published.expect("publishes");
            }
            tx.execute(&format!(
                "UPDATE outbox SET {change} WHERE key = '{name}' AND payload->>'number' = '1'"
            ))
            .await;
            tx.commit().await;
            assert_eq!(done(&judge, name, 2).await, [1, 2], "{name}");
            handles(&judge, 30).await;
        }
        relay.shutdown().await.expect("stops");
    }
}

async fn a_claim_from_busy_lanes_stops_at_an_unknown_version(db: Db) {
    const SECOND: &str = "key = 'newer' AND payload->>'number' = '2'";
    for router in ROUTERS {
        let judge = Judge::content();
        let relay = busy(&db, router, &judge).await;
        let mut tx = db.begin().await;
        for number in 1..=3 {
            let published = db
                .outbox()
                .publish(&account("newer", number), &mut tx)
                .await;
            published.expect("publishes");
        }
        tx.execute(&format!("UPDATE outbox SET version = 2 WHERE {SECOND}"))
            .await;
        tx.commit().await;
        done(&judge, "newer", 1).await;
        // The other lanes continue.
        handles(&judge, 30).await;
        assert_eq!(judge.done()["newer"], [1]);
        db.execute(&format!("UPDATE outbox SET version = 1 WHERE {SECOND}"))
            .await;
        assert_eq!(done(&judge, "newer", 3).await, [1, 2, 3]);
        relay.shutdown().await.expect("stops");
    }
}
