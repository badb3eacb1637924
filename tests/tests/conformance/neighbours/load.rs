//! An application's ordinary transactions, written as the manual says, beside every feature that writes.

use futures_util::future::join_all;
use outbox::{
    Delivery, HandlerError, Relay, State, Tick, inbox::Inbox, operator::MessageRef,
    relay::Retention, schedule, source::Record,
};
use outbox_tests::{
    Db, Tx, each, eventually, on_every_database, scaled,
    wait::{HARDLY_EVER, LONG, millis, secs},
};
use uuid::Uuid;

use crate::{
    receive::log::Log,
    support::{drained, pause, resume},
};

on_every_database! { no_transaction_of_the_application_fails }

const CLIENTS: i64 = 4;

#[outbox::message(topic = "shop.paid")]
struct Paid {
    round: usize,
}

#[outbox::message(topic = "shop.booked", ordered)]
struct Booked {
    #[outbox(key)]
    account: i64,
}

#[outbox::message(topic = "shop.reminded")]
struct Reminder {}

#[outbox::message(topic = "shop.shipped")]
struct Shipped {}

#[outbox::message(topic = "shop.ticked")]
struct Ticked {
    at: Tick,
}

#[derive(Clone, outbox::FromRef)]
struct Shop {
    db: Db,
    log: Log,
}

/// Retries, postpones and rejects some messages.
#[outbox::handler]
async fn mail(paid: Paid, delivery: Delivery) -> Result<(), HandlerError> {
    match (paid.round % 5, delivery.attempt()) {
        (1, 1) => Err(HandlerError::retry("not yet")),
        (2, _) => Err(HandlerError::dead_letter("refused")),
        _ => Ok(()),
    }
}

/// Commits, with an inbox and a message of its own.
#[outbox::handler(subscriber = "ledger")]
async fn book(_: Booked, State(db): State<Db>, delivery: Delivery) -> Result<(), HandlerError> {
    let mut tx = db.begin().await;
    delivery.settle_in(&mut tx).await?;
    let inbox = Inbox::new("ledger").beside(&db.outbox());
    assert!(inbox.receive(&delivery, &mut tx).await?.is_first());
    db.outbox().publish(&Paid { round: 0 }, &mut tx).await?;
    Ok(tx.try_commit().await?)
}

#[outbox::handler(subscriber = "audit", batch = 4)]
async fn audit(_: Vec<Booked>) {}

#[outbox::handler]
async fn remind(_: Reminder) {}

#[outbox::handler]
async fn ship(_: Shipped) {}

#[outbox::handler]
async fn tick(_: Ticked) {}

static ROUTER: outbox::Router<Shop> =
    outbox::router![mail, book, audit, remind, ship, tick; receives Shipped from Log];

/// Publishes in one of the ways that the manual shows.
async fn publish(db: &Db, account: i64, round: usize, tx: &mut Tx) -> Result<(), outbox::Error> {
    let (outbox, paid, key) = (db.outbox(), Paid { round }, format!("cart-{account}"));
    let reminder = Reminder {}.publication().to(&outbox).delay(HARDLY_EVER);
    match round % 7 {
        0 => {}
        1 => drop(outbox.publish_all([&paid, &paid], tx).await?),
        2 => _ = outbox.publish(&Booked { account }, tx).await?,
        3 => {
            let keyed = paid.publication().dedup_key(key, HARDLY_EVER);
            outbox.publish(&keyed, tx).await?;
        }
        4 => {
            let with_id = paid.publication().id(Uuid::now_v7()).expires_in(millis(1));
            outbox.publish(&with_id, tx).await?;
        }
        5 => {
            reminder.replace(&key, tx).await?;
            let by_key = MessageRef::dedup_key::<Reminder>(key);
            let _ = outbox.reschedule(by_key, HARDLY_EVER, tx).await?;
        }
        _ => {
            let id = reminder.publish(tx).await?.id;
            let _ = outbox.cancel(id, tx).await?;
        }
    }
    Ok(())
}

/// Reads, writes, and publishes between its own account and one that all clients share. Any error fails the test.
async fn client(db: &Db, account: i64, rounds: usize) {
    for round in 0..rounds {
        let mut tx = db.begin().await;
        tx.scalar("SELECT count(*) FROM accounts").await;
        let pay = |id| format!("UPDATE accounts SET cents = cents + 1 WHERE id = {id}");
        let (first, second) = if account % 2 == 0 {
            (account, 0)
        } else {
            (0, account)
        };
        tx.execute(&pay(first)).await;
        publish(db, account, round, &mut tx)
            .await
            .expect("publishes");
        tx.execute(&pay(second)).await;
        tx.commit().await;
        tokio::time::sleep(millis(20)).await;
    }
}

async fn no_transaction_of_the_application_fails(db: Db) {
    let (outbox, rounds) = (db.outbox(), scaled(70, 700));
    db.execute(
        "CREATE TABLE accounts (id INT PRIMARY KEY, cents BIGINT); \
         INSERT INTO accounts VALUES (0, 0), (1, 0), (2, 0), (3, 0), (4, 0)",
    )
    .await;
    each!(db, pool => outbox.migrate_inbox(pool).await).expect("migrates");
    let shop = Shop {
        db: db.another_pool(2).await,
        log: Log::new("log"),
    };
    let mut relays = Vec::new();
    for _ in 0..2 {
        let relay = each!(db, pool => Relay::builder("lab", pool, &ROUTER))
            .state(shop.clone())
            .outbox(&outbox)
            .backoff(millis(20), millis(50))
            .retention(Retention::new().inbox(HARDLY_EVER))
            .schedule(schedule![Ticked at "0 0 1 1 *" in "UTC"]);
        let relay = relay.build().await.expect("builds");
        // The drain registers the schedule, which then has a tick to catch up on.
        drained(&relay).await;
        let last_year = db.ago(secs(400 * 86_400));
        db.execute(&format!(
            "UPDATE outbox_schedules SET last_tick = {last_year}"
        ))
        .await;
        relays.push(relay.spawn());
    }
    let operator = async {
        for round in 0..rounds / 7 {
            let record = Record::new("{}").id(round.to_string());
            shop.log.append([record.topic("shop.shipped")]);
            pause(&db, "shop.booked").await;
            each!(db, pool => outbox.dead_letters(pool).redrive_all().await).expect("redrives");
            resume(&db, "shop.booked").await;
            each!(db, pool => outbox.purge(pool).delivered(millis(1)).run().await).expect("purges");
            tokio::time::sleep(millis(200)).await;
        }
    };
    let requests = super::with_advised_isolation(db.another_pool(4).await).await;
    let clients = (1..=CLIENTS).map(|account| client(&requests, account, rounds));
    tokio::join!(join_all(clients), operator);

    let transactions = CLIENTS * i64::try_from(rounds).expect("a small number");
    let shared = db.scalar("SELECT cents FROM accounts WHERE id = 0").await;
    assert_eq!(shared, transactions);
    let booked = || db.scalar("SELECT count(*) FROM outbox_inbox");
    eventually(2 * LONG, booked, |booked| *booked == transactions / 7).await;
    shop.log.all_acknowledged().await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}
